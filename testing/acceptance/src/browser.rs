//! A minimal WebDriver client for headless Chromium.
//!
//! Input uses the keyboard or scripts. The content security policy does not apply to these scripts.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use carnax_test_support::free_port;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::process::Process;
use crate::wait;

/// Maximum duration of one WebDriver command.
const TIMEOUT: Duration = Duration::from_secs(60);
const DRIVER: &str = "chromedriver";
/// Maximum number of tab presses to reach an element.
const TABS_MAX: usize = 80;

/// WebDriver codes of keys.
pub mod key {
    pub const TAB: &str = "\u{E004}";
    pub const ENTER: &str = "\u{E007}";
    pub const ESCAPE: &str = "\u{E00C}";
}

/// A browser with one page. On drop the driver is killed, which closes its pipe to the browser and so ends it.
#[derive(Debug)]
pub struct Browser {
    client: Client<HttpConnector, Full<Bytes>>,
    base: String,
    driver: Process,
    _folder: TempDir,
}

#[derive(Debug, Clone, Deserialize)]
pub struct LogEntry {
    pub level: String,
    /// `network`, `security`, `javascript` and others.
    pub source: String,
    pub message: String,
}

impl Browser {
    /// Starts `chromedriver` and Chromium.
    ///
    /// # Errors
    /// They are not installed or do not start.
    pub async fn start() -> Result<Self> {
        let program = find_in_path(DRIVER)?;
        let folder = tempfile::tempdir().context("failed to create a folder for the browser")?;
        let home = folder.path().display().to_string();
        // Profile and caches are removed with the folder.
        let mut environment: Vec<_> = ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"]
            .map(|name| (name.to_owned(), home.clone()))
            .into();
        environment.push(("PATH".to_owned(), std::env::var("PATH").unwrap_or_default()));

        // With port 0, the driver would take a free port of IPv6, and exit if that number is in use on IPv4.
        let port = free_port();
        let mut driver =
            Process::new(DRIVER, &program, vec![format!("--port={port}")], environment, folder.path());
        driver.start()?;
        wait::until("chromedriver starts", async || {
            driver.check()?;
            Ok(driver.log().contains("started successfully").then_some(()))
        })
        .await?;

        let client = Client::builder(TokioExecutor::new()).build_http();
        let mut browser = Self { client, base: format!("http://127.0.0.1:{port}"), driver, _folder: folder };
        browser
            .open_session()
            .await
            .with_context(|| format!("failed to start chromium: {}", browser.driver.log()))?;
        Ok(browser)
    }

    async fn open_session(&mut self) -> Result<()> {
        let arguments = [
            "--headless=new",
            "--remote-debugging-pipe",
            // The sandbox needs privileges that containers do not have; the browser opens only pages of this test.
            "--no-sandbox",
            "--disable-dev-shm-usage",
            "--disable-gpu",
            "--window-size=1280,900",
        ];
        let capabilities = json!({"capabilities": {"alwaysMatch": {
            "goog:chromeOptions": {"args": arguments},
            "goog:loggingPrefs": {"browser": "ALL"},
        }}});
        let session = self.call("POST", "/session", &capabilities).await?;
        let id = session["sessionId"].as_str().context("session without an id")?;
        self.base = format!("{}/session/{id}", self.base);
        Ok(())
    }

    /// Opens a URL.
    ///
    /// # Errors
    /// The command fails.
    pub async fn open(&self, url: &str) -> Result<()> {
        self.call("POST", "/url", &json!({"url": url})).await.map(drop)
    }

    /// Returns the value of a script.
    ///
    /// # Errors
    /// The script throws an exception.
    pub async fn evaluate(&self, script: &str) -> Result<Value> {
        self.call("POST", "/execute/sync", &json!({"script": script, "args": []})).await
    }

    /// Waits until a script returns a truthy value, and returns it.
    ///
    /// # Errors
    /// The deadline has passed; the error contains the text of the page.
    pub async fn wait_for(&self, condition: &str, script: &str) -> Result<Value> {
        let seen = wait::until(condition, async || {
            let value = self.evaluate(script).await?;
            let is_truthy = !matches!(&value, Value::Null | Value::Bool(false)) && value != "" && value != 0;
            Ok(is_truthy.then_some(value))
        })
        .await;
        if seen.is_err() {
            let page = self.evaluate("return location.href + '\\n' + document.body.innerText").await?;
            return seen.with_context(|| format!("page: {page}"));
        }
        seen
    }

    /// Presses keys one after the other.
    ///
    /// # Errors
    /// The command fails.
    pub async fn press(&self, keys: &str) -> Result<()> {
        let mut actions = Vec::new();
        for pressed in keys.chars() {
            actions.push(json!({"type": "keyDown", "value": pressed.to_string()}));
            actions.push(json!({"type": "keyUp", "value": pressed.to_string()}));
        }
        let body = json!({"actions": [{"type": "key", "id": "keyboard", "actions": actions}]});
        self.call("POST", "/actions", &body).await.map(drop)
    }

    /// The label or the text of the focused element.
    ///
    /// # Errors
    /// The command fails.
    pub async fn focused(&self) -> Result<String> {
        let script = "const e = document.activeElement; \
            return e.getAttribute('aria-label') ?? e.labels?.[0]?.textContent \
                ?? (e === document.body ? '' : e.textContent)";
        Ok(self.evaluate(script).await?.as_str().unwrap_or_default().trim().to_owned())
    }

    /// Presses tab until the element with this label has the focus.
    ///
    /// # Errors
    /// No such element can be reached.
    pub async fn tab_to(&self, label: &str) -> Result<()> {
        let mut visited = Vec::new();
        for _ in 0..TABS_MAX {
            self.press(key::TAB).await?;
            let focused = self.focused().await?;
            if focused == label {
                return Ok(());
            }
            visited.push(focused);
        }
        bail!("no element {label:?} reached with the tab key, visited {visited:?}")
    }

    /// Returns the log entries since the last call.
    ///
    /// # Errors
    /// The command fails.
    pub async fn take_log(&self) -> Result<Vec<LogEntry>> {
        let entries = self.call("POST", "/se/log", &json!({"type": "browser"})).await?;
        serde_json::from_value(entries).context("invalid browser log")
    }

    /// Closes the session.
    ///
    /// # Errors
    /// The command fails.
    pub async fn close(self) -> Result<()> {
        self.call("DELETE", "", &Value::Null).await.map(drop)
    }

    async fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let bytes = if body.is_null() { Bytes::new() } else { Bytes::from(serde_json::to_vec(body)?) };
        let request = http::Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(Full::new(bytes))?;
        let exchange = async {
            let response = self.client.request(request).await?;
            let status = response.status();
            anyhow::Ok((status, response.into_body().collect().await?.to_bytes()))
        };
        let (status, body) =
            tokio::time::timeout(TIMEOUT, exchange).await.context("timeout of a WebDriver command")??;
        let mut response: Value = serde_json::from_slice(&body).context("invalid WebDriver response")?;
        ensure!(status.is_success(), "{path}: {}", response["value"]["message"].as_str().unwrap_or_default());
        Ok(response["value"].take())
    }
}

fn find_in_path(program: &str) -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|folder| folder.join(program)).find(|path| path.is_file());
    found.with_context(|| format!("{program} not found: install chromium and chromium-driver"))
}
