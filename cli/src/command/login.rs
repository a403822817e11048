//! `carnax login`, `logout` and `whoami`. The browser returns to a port on the loopback address (RFC 8252).

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use carnax::Client;
use carnax::admin::Identity;
use carnax_core::time::Utc;
use clap::Args;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::options::GlobalOptions;
use crate::output::{Output, message, printable};
use crate::saved_login::SavedLogin;

const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const CALLBACK_BYTES_MAX: u64 = 64 * 1024;
const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

#[derive(Debug, Args)]
#[command(after_help = "Example: carnax login --endpoint https://carnax.example.com")]
pub(crate) struct Login {
    /// Wait for the browser on this port of 127.0.0.1; 0 for any, if the provider allows that
    #[arg(long, default_value = "8250")]
    port: u16,

    /// Print the address of the provider's page instead of opening a browser
    #[arg(long)]
    no_browser: bool,
}

impl Login {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> Result<()> {
        let saved = SavedLogin::of(&global.endpoint)?;
        let admin = global.builder_without_token()?.build()?.admin();
        let listener = TcpListener::bind(("127.0.0.1", self.port)).await;
        let listener = listener.with_context(|| format!("cannot listen on port {} (--port)", self.port))?;
        let sign_in = admin.begin_sign_in(&format!("http://{}/callback", listener.local_addr()?)).await?;
        let sign_in =
            sign_in.context("no single sign-on: the frontends have no --identity file with `sign_in`")?;
        ensure!(
            matches!(sign_in.url.split_once("://"), Some(("https" | "http", _))),
            "address of the provider is not an HTTP or HTTPS URL"
        );
        message(&format!("Sign in at {}", printable(&sign_in.url)));
        if !self.no_browser {
            // If this fails, the user opens the printed address.
            let _ = Command::new(OPENER)
                .arg(&sign_in.url)
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn();
        }
        let code = timeout(SIGN_IN_TIMEOUT, wait_for_code(listener, &sign_in.state))
            .await
            .context("sign-in not completed in time")??;
        saved.save(admin.complete_sign_in(sign_in, &code).await?)?;
        if global.saved_login().is_none() {
            message("warning: CARNAX_TOKEN and CARNAX_TOKEN_FILE take precedence over this login");
        }
        whoami(&global.builder_without_token()?.token_file(saved.token_file())?.build()?, out).await
    }
}

pub(super) async fn logout(global: &GlobalOptions) -> Result<()> {
    let result =
        if SavedLogin::of(&global.endpoint)?.remove().await? { "logged out of" } else { "not logged in to" };
    message(&format!("{result} {}", global.endpoint.join(",")));
    Ok(())
}

pub(super) async fn whoami(client: &Client, out: &mut Output) -> Result<()> {
    Ok(out.document(&client.admin().whoami().await?, describe)?)
}

pub(super) fn describe(identity: &Identity) -> String {
    let Some(principal) = &identity.principal else {
        return "anonymous: access is open, and everything is allowed\n".to_owned();
    };
    let permissions = identity.grants.iter().map(ToString::to_string).chain(identity.acls.clone());
    let rows = [
        ("principal", vec![principal.clone()]),
        ("groups", identity.groups.clone()),
        ("provider", Vec::from_iter(identity.provider.clone())),
        ("expiry", Vec::from_iter(identity.expires.map(|time| Utc(time).to_string()))),
        ("permissions", permissions.collect()),
    ];
    rows.map(|(name, values)| labeled(name, &values)).concat()
}

/// A label, and a line for each value.
pub(super) fn labeled(name: &str, values: &[String]) -> String {
    let values =
        values.iter().map(|value| printable(value)).reduce(|all, value| all + &format!("\n{:13}{value}", ""));
    format!("{name:13}{}\n", values.as_deref().unwrap_or("none"))
}

/// Connections are served concurrently, because browsers open some that they never use.
async fn wait_for_code(listener: TcpListener, state: &str) -> Result<String> {
    let mut requests = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => requests.push(answer(accepted?.0, state)),
            Some(answered) = requests.next() => if let Some(code) = answered {
                return code;
            },
        }
    }
}

/// Returns the code or the refusal in a request; `None` if it does not belong to this sign-in.
async fn answer(mut stream: TcpStream, state: &str) -> Option<Result<String>> {
    let mut lines = BufReader::new((&mut stream).take(CALLBACK_BYTES_MAX)).lines();
    let request = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}
    let query = request.split(' ').nth(1)?.strip_prefix("/callback?").unwrap_or_default();
    let field = |name| {
        form_urlencoded::parse(query.as_bytes())
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.into_owned())
    };
    let is_expected = field("state").is_some_and(|returned| returned == state);
    let (status, text) = match is_expected {
        true => ("200 OK", "You can close this page and return to the terminal."),
        false => ("404 Not Found", "This address does not belong to the current `carnax login`."),
    };
    let response =
        format!("HTTP/1.1 {status}\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n{text}\n");
    let _ = stream.write_all(response.as_bytes()).await;
    let reason = field("error_description").or_else(|| field("error")).unwrap_or_default();
    is_expected.then(|| {
        field("code").ok_or_else(|| anyhow!("sign-in refused by the provider: {}", printable(&reason)))
    })
}
