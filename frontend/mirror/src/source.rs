//! The Kafka client of mirrors.
//!
//! ```text
//! Sources ── NAME.properties ─▶ Source ── leaders, coordinators ─▶ pooled connections: TLS, ApiVersions, SASL
//! ```
//!
//! Invariants: a request is sent at most once, and has a deadline. A call can be dropped at any time, which closes its
//! connection. Secrets appear in no error and no `Debug` output.
//!
//! Design: `docs/dev/design/mirror-client.md`.

mod aws;
mod client;
mod connection;
mod error;
mod groups;
mod http;
mod login;
mod partitions;
mod properties;
mod registry;
mod settings;
mod stores;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_platform::network::Network;
use carnax_rpc::mirror::{NAME_BYTES_MAX, is_name};
use futures::future::BoxFuture;

use client::lock;
pub(crate) use client::{Source, Target};
use error::Cause;
pub(crate) use error::SourceError;
pub(crate) use groups::GroupPosition;
pub(crate) use partitions::{Bound, FetchLimits, Position};
pub(crate) use registry::RegisteredVersion;
use settings::Settings;

const REREAD_AFTER: Duration = Duration::from_secs(5);

/// Where the sources of mirrors are described.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SourceFiles {
    /// A folder with a file `NAME.properties` for each.
    Folder(PathBuf),
    /// The names with the text of such files, for simulations.
    Fixed(BTreeMap<String, String>),
}

/// The sources of a frontend. Clones share their connections.
#[derive(Debug, Clone)]
pub struct Sources {
    files: Option<SourceFiles>,
    network: Arc<dyn Network>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    loaded: Arc<Mutex<BTreeMap<String, Loaded>>>,
}

#[derive(Debug, Clone)]
struct Loaded {
    source: Arc<Source>,
    read_at: Duration,
}

impl Sources {
    pub fn new(
        files: Option<SourceFiles>,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self { files, network, clock, entropy, loaded: Arc::default() }
    }

    /// The client of a source, which is replaced when its file or its certificates change.
    pub fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Arc<Source>, SourceError>> {
        Box::pin(async move {
            let now = self.clock.monotonic();
            let known = lock(&self.loaded).get(name).cloned();
            if let Some(known) = known {
                if now < known.read_at + REREAD_AFTER {
                    return Ok(known.source);
                }
                // Decrypting a key store is slow, so other callers keep the client meanwhile.
                lock(&self.loaded).entry(name.to_owned()).and_modify(|known| known.read_at = now);
            }
            let invalid = |reason| Cause::File(reason).of(name);
            let settings = self.read(name).await;
            let mut loaded = lock(&self.loaded);
            let source = match (loaded.remove(name), settings.map_err(invalid)?) {
                (Some(known), settings) if known.source.settings == settings => known.source,
                (_, settings) => {
                    for warning in &settings.warnings {
                        tracing::warn!(source = name, warning, "loaded a source file with a warning");
                    }
                    let Self { network, clock, entropy, .. } = self.clone();
                    Arc::new(Source::new(name, settings, network, clock, entropy).map_err(invalid)?)
                }
            };
            loaded.insert(name.to_owned(), Loaded { source: Arc::clone(&source), read_at: now });
            Ok(source)
        })
    }

    async fn read(&self, name: &str) -> Result<Settings, String> {
        if !is_name(name) {
            return Err(format!("a name has up to {NAME_BYTES_MAX} letters, digits, `_` and `-`"));
        }
        match &self.files {
            None => Err(format!(
                "start all frontends with --mirror-sources FOLDER, and describe it in FOLDER/{name}.properties"
            )),
            Some(SourceFiles::Fixed(texts)) => {
                Settings::parse(texts.get(name).ok_or("no such source")?.as_bytes(), Path::new(""))
            }
            Some(SourceFiles::Folder(folder)) => {
                let (path, folder) = (folder.join(format!("{name}.properties")), folder.clone());
                let read = move || {
                    Settings::parse(&properties::read_file(&path)?, &folder)
                        .map_err(|reason| format!("{}: {reason}", path.display()))
                };
                tokio::task::spawn_blocking(read).await.map_err(|error| error.to_string())?
            }
        }
    }
}
