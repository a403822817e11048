//! The folder and the object store of the embedded servers, which must belong together.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use carnax_metadata_node::{
    BackupMode, BackupSettings, Disk, Pairing, RestoreComponents, RestoreError, RestoreOptions,
    RestoreSettings, Restored,
};
use carnax_object_store::{ObjectStore, ObjectStoreSettings, ObjectStoreUrl};
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::private_folder;

use super::network::{EmbeddedNetwork, NODE_ADDRESS, NODE_HTTP_ADDRESS};

pub(crate) struct Storage {
    dir: PathBuf,
    pub(super) url: ObjectStoreUrl,
    pub(super) store: Arc<dyn ObjectStore>,
    /// Whether the objects outlive the folder, so that a backup among them is of use.
    pub(super) is_separate: bool,
}

impl Storage {
    /// Keeps everything in `dir`.
    pub(crate) async fn in_folder(dir: &Path) -> Result<Self> {
        let objects = dir.join("objects");
        for folder in [dir, &objects] {
            private_folder::create(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        }
        let url = ObjectStoreUrl::Folder(objects.canonicalize()?);
        let store = carnax_object_store::open(&url, &ObjectStoreSettings::default()).await?;
        Ok(Self { dir: dir.to_owned(), url, store, is_separate: false })
    }

    /// Keeps only the metadata log in `dir`.
    pub(crate) fn in_bucket(dir: &Path, url: ObjectStoreUrl, store: Arc<dyn ObjectStore>) -> Self {
        Self { dir: dir.to_owned(), url, store, is_separate: true }
    }

    pub(super) fn node_settings(&self) -> carnax_metadata_node::Settings {
        let mut settings = carnax_metadata_node::Settings::local(self.dir.join("metadata"), self.url.clone());
        settings.node_listen = NODE_ADDRESS.to_owned();
        settings.bootstrap = vec![NODE_ADDRESS.to_owned()];
        settings.http_listen = NODE_HTTP_ADDRESS.to_owned();
        if self.is_separate {
            settings.backup = BackupSettings { backup: BackupMode::On, at_shutdown: true, ..settings.backup };
        }
        settings
    }

    /// Refuses a bucket of another folder. The node would try to join its cluster.
    pub(super) async fn check(&self) -> Result<()> {
        let (dir, url) = (self.dir.display(), &self.url);
        match self.pairing().await? {
            Pairing::Matching => Ok(()),
            Pairing::EmptyBucket(cluster) => bail!(
                "the folder {dir} belongs to cluster {cluster}, whose records are not in {url}: set or omit \
                 --object-store as at its first start, or choose another --dir for a new cluster"
            ),
            Pairing::EmptyDisk(cluster) if self.is_separate => bail!(
                "{url} belongs to cluster {cluster}, whose metadata is not in the folder {dir}: name its folder with \
                 --dir, or choose another prefix for a new cluster. If its folder is lost, repeat this command once \
                 with --restore"
            ),
            Pairing::OtherCluster(cluster) if self.is_separate => bail!(
                "{url} belongs to another cluster, {cluster}: use the bucket of the folder {dir}, or an empty \
                 prefix and a new --dir"
            ),
            Pairing::EmptyDisk(cluster) | Pairing::OtherCluster(cluster) => bail!(
                "the folder {dir} has the objects of cluster {cluster} without its metadata: choose another --dir"
            ),
            Pairing::Standby(cluster) => {
                bail!("{url} is a standby of cluster {cluster}: choose another bucket or prefix")
            }
        }
    }

    /// Creates the folder from the backup in the bucket. Returns `None` if the folder has that cluster already.
    pub(crate) async fn restore(&self) -> Result<Option<Restored>> {
        if !matches!(self.pairing().await?, Pairing::EmptyDisk(_)) {
            self.check().await?;
            let has_log = self.node_settings().dir.join("raft").exists();
            ensure!(has_log, "no cluster to restore in {}: check the bucket and the prefix", self.url);
            return Ok(None);
        }
        let node = self.node_settings();
        let settings = RestoreSettings::new(node.object_store, node.dir.clone(), node.node_listen);
        let components = RestoreComponents {
            clock: Arc::new(SystemClock::new()),
            entropy: Arc::new(SystemEntropy),
            object_store: Arc::clone(&self.store),
            disk: Disk::Directory(node.dir),
        };
        let restore = async |dry_run| {
            let options = RestoreOptions { dry_run, ..RestoreOptions::default() };
            Box::pin(carnax_metadata_node::restore_with(
                &settings,
                options,
                &components,
                Arc::new(EmbeddedNetwork::default()),
            ))
            .await
            .map_err(explain)
        };
        // A cluster may have grown since its first node.
        let voters = restore(true).await?.voters_wanted;
        ensure!(
            voters == 1,
            "{} belongs to a cluster of {voters} nodes: use `carnax-metadata-node restore`",
            self.url
        );
        restore(false).await.map(Some)
    }

    async fn pairing(&self) -> Result<Pairing> {
        let disk = Disk::Directory(self.node_settings().dir);
        Pairing::of(&disk, &*self.store).await.with_context(|| format!("cannot use {}", self.url))
    }
}

fn explain(error: RestoreError) -> anyhow::Error {
    match error {
        RestoreError::StillRunning(signs) => {
            anyhow!("another server still uses this bucket: {}; stop it first", signs.join("; "))
        }
        other => anyhow!(other).context("restore failed (`carnax-metadata-node restore` has more options)"),
    }
}
