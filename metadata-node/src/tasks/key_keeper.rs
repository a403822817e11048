//! Keeps the server key of this node equal to that in the bucket, with a copy on its disk.
//!
//! The bucket decides. If it has no key of this cluster, the node writes its own, or a new one. A node compares them at its
//! start, and when a peer has another key or none.
//!
//! Design: `docs/dev/design/tls.md`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use carnax_core::cluster_document::KeyDocument;
use carnax_core::id::ClusterId;
use carnax_core::object_key::SERVER_KEY;
use carnax_metadata_state::FeatureLevel;
use carnax_object_store::{ObjectStore, ObjectStoreError, Version, read_server_key};
use carnax_platform::entropy::Entropy;
use carnax_platform::log_repeated;
use futures::FutureExt;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::startup::identity::Disk;

/// The shortest time between two comparisons.
const PERIOD: Duration = Duration::from_secs(1);
/// How long a node without a key on its disk delays its start for the bucket.
const START_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct KeyKeeper {
    handle: Handle,
    disk: Disk,
    entropy: Arc<dyn Entropy>,
    saved: Option<KeyDocument>,
    /// The key at the last comparison that has succeeded, unless a peer has raised a doubt since.
    compared: Option<KeyDocument>,
}

impl KeyKeeper {
    /// Loads the key from the disk. Without one, it tries the bucket once, so that the first connections can prove the key.
    pub(crate) async fn start(handle: Handle, disk: Disk, entropy: Arc<dyn Entropy>) -> Self {
        let saved = disk.server_key().unwrap_or_else(|_| {
            tracing::warn!("cannot read server-key.json, using the key of the object store");
            None
        });
        let mut keeper = Self { handle, disk, entropy, saved: saved.clone(), compared: None };
        match saved {
            Some(saved) => keeper.handle.server_key().set(saved),
            None => drop(tokio::time::timeout(START_TIMEOUT, keeper.update()).await),
        }
        keeper
    }

    /// Runs until `shutdown`.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        let keep = async {
            loop {
                self.update().await;
                tokio::time::sleep(PERIOD).await;
                if self.handle.server_key().doubted.notified().now_or_never().is_some() {
                    self.compared = None;
                }
            }
        };
        shutdown.run_until_cancelled(keep).await;
    }

    async fn update(&mut self) {
        let known = self.handle.server_key();
        if !known.is_required()
            && self.has_level()
            && let Some(own) = known.document()
        {
            known.set(KeyDocument::new(own.cluster, own.secret, true));
        }
        self.save();

        if self.compared.is_some() && self.compared == self.handle.server_key().document() {
            return;
        }
        match Box::pin(self.compare()).await {
            Ok(agreed) => {
                self.handle.server_key().set(agreed.clone());
                self.compared = Some(agreed);
                self.save();
            }
            Err(error) => {
                log_repeated!(warn, error = format!("{error:#}"), "failed to check the server key, retrying")
            }
        }
    }

    /// Returns the key that the bucket has afterwards.
    async fn compare(&self) -> Result<KeyDocument> {
        let cluster = self.handle.cluster();
        let (stored, version) = read(self.handle.store(), cluster).await?;
        let own = self.handle.server_key().document();
        let is_required = self.has_level() || own.iter().chain(&stored).any(|key| key.is_required);
        let chosen = stored.clone().or(own).unwrap_or_else(|| generate(cluster, &*self.entropy, is_required));
        let agreed = KeyDocument::new(cluster, chosen.secret, is_required);
        if stored.as_ref() == Some(&agreed) {
            return Ok(agreed);
        }

        // A cluster that a restore has replaced must leave the key of its successor alone.
        self.handle.check_identity().await?;
        let bytes = serde_json::to_vec(&agreed)?;
        match self.handle.store().compare_and_swap(SERVER_KEY, version, bytes.into()).await {
            Ok(_) => Ok(agreed),
            // Another node was faster.
            Err(error @ ObjectStoreError::VersionMismatch { .. }) => {
                read(self.handle.store(), cluster).await?.0.ok_or_else(|| error.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn save(&mut self) {
        let Some(known) = self.handle.server_key().document() else { return };
        if self.saved.as_ref() == Some(&known) {
            return;
        }
        match self.disk.save_server_key(&known) {
            Ok(()) => self.saved = Some(known),
            Err(error) => log_repeated!(warn, %error, "failed to save the server key, retrying"),
        }
    }

    fn has_level(&self) -> bool {
        self.handle.feature_level() >= FeatureLevel::SERVER_KEY
    }
}

/// A new random key.
pub(crate) fn generate(cluster: ClusterId, entropy: &dyn Entropy, is_required: bool) -> KeyDocument {
    let mut secret = [0; 32];
    entropy.fill(&mut secret);
    KeyDocument::new(cluster, secret, is_required)
}

/// The key of a cluster in the bucket, and the version of its object. That may be damaged, or of a former cluster.
pub(crate) async fn read(
    store: &dyn ObjectStore,
    cluster: ClusterId,
) -> Result<(Option<KeyDocument>, Option<Version>), ObjectStoreError> {
    let (document, version) = read_server_key(store).await?;
    Ok((document.filter(|document| document.cluster == cluster), version))
}
