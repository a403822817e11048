//! The result of `carnax login`: a private folder for each set of endpoints, so that no other cluster gets the token.

use std::convert::Infallible;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use carnax::admin::Login;
use carnax::{Admin, Timestamp};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;

use crate::clock::now;
use crate::output::message;

const TOKEN: &str = "token";
const RENEWAL: &str = "renewal.json";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct SavedLogin {
    folder: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Renewal {
    due: Timestamp,
    refresh_token: Option<String>,
}

impl SavedLogin {
    pub(crate) fn of(endpoints: &[String]) -> Result<Self> {
        let configured =
            std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let base = configured
            .or_else(|| Some(std::env::home_dir()?.join(".config")))
            .context("no home folder: set XDG_CONFIG_HOME")?;
        let mut endpoints: Vec<&str> = endpoints.iter().map(|url| url.trim().trim_end_matches('/')).collect();
        endpoints.sort_unstable();
        let name: String =
            Sha256::digest(endpoints.join(",")).iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        Ok(Self { folder: base.join("carnax/logins").join(name) })
    }

    pub(crate) fn token_file(&self) -> PathBuf {
        self.folder.join(TOKEN)
    }

    pub(crate) fn save(&self, login: Login) -> Result<()> {
        let due = now().saturating_add(Duration::from_millis(login.expires_in_ms / 2));
        let renewal = serde_json::to_string(&Renewal { due, refresh_token: login.refresh_token })?;
        let written = self.write(TOKEN, &login.token).and_then(|()| self.write(RENEWAL, &renewal));
        written.with_context(|| format!("cannot write to {}", self.folder.display()))
    }

    /// Returns whether there was a login.
    pub(crate) async fn remove(&self) -> Result<bool> {
        if !self.folder.exists() {
            return Ok(false);
        }
        let _lock = self.lock().await?;
        fs::remove_dir_all(&self.folder)
            .with_context(|| format!("cannot remove {}", self.folder.display()))?;
        Ok(true)
    }

    /// Renews the token if half of its time has passed, and returns the future that continues to do so.
    pub(crate) async fn keep_fresh(self, admin: Admin) -> impl Future<Output = Infallible> {
        let mut pause = self.check(&admin).await;
        async move {
            loop {
                tokio::time::sleep(pause).await;
                pause = self.check(&admin).await;
            }
        }
    }

    /// Returns the time until the next check. A failure is only reported, because the token may still be valid.
    async fn check(&self, admin: &Admin) -> Duration {
        let Err(error) = self.renew(admin).await else { return CHECK_INTERVAL };
        message(&format!("warning: failed to renew the token of `carnax login`: {error:#}"));
        RETRY_INTERVAL
    }

    async fn renew(&self, admin: &Admin) -> Result<()> {
        if self.due_refresh_token().is_none() {
            return Ok(());
        }
        // Providers end a session whose refresh token is used twice, as two commands could.
        let _lock = self.lock().await?;
        let Some(refresh_token) = self.due_refresh_token() else { return Ok(()) };
        let mut login = admin.renew_login(&refresh_token).await?;
        login.refresh_token.get_or_insert(refresh_token);
        self.save(login)
    }

    fn due_refresh_token(&self) -> Option<String> {
        let Renewal { due, refresh_token } =
            serde_json::from_slice(&fs::read(self.folder.join(RENEWAL)).ok()?).ok()?;
        refresh_token.filter(|_| due <= now())
    }

    async fn lock(&self) -> io::Result<File> {
        let file = File::create(self.folder.join("lock"))?;
        tokio::task::spawn_blocking(move || file.lock().map(|()| file)).await?
    }

    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let mut file = NamedTempFile::new_in(&self.folder)?;
        file.write_all(text.as_bytes())?;
        file.persist(self.folder.join(name))?;
        Ok(())
    }
}
