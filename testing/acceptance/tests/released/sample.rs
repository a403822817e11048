//! An unpacked sample of a cluster. `testing/released/samples/main.py` describes its files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use carnax_core::time::Timestamp;
use carnax_metadata_node::standby::Bucket;
use carnax_object_store::{MemoryStore, ObjectStore};
use serde::Deserialize;
use tempfile::TempDir;

use crate::exchanges::Exchange;
use crate::jobs::Jobs;
use crate::records::{Load, Partition};
use crate::replay::Checksum;
use crate::tables::Table;

#[derive(Debug)]
pub(crate) struct Sample {
    folder: TempDir,
    pub(crate) expected: Expected,
}

/// What the release has answered and acknowledged.
#[derive(Debug, Deserialize)]
pub(crate) struct Expected {
    /// The second number of the version: 4 for 0.4.
    pub(crate) minor: u32,
    pub(crate) killed: Timestamp,
    /// The address of each node, by the name of its folder.
    pub(crate) nodes: BTreeMap<String, String>,
    /// The node whose log ends with uncommitted entries.
    pub(crate) leader: String,
    pub(crate) checksums: Vec<Checksum>,
    pub(crate) exchanges: Vec<Exchange>,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) loads: Vec<Load>,
    pub(crate) jobs: Vec<Jobs>,
    pub(crate) tables: Vec<Table>,
    /// Access tokens, by the topic that they may read.
    pub(crate) tokens: BTreeMap<String, String>,
}

/// How a sample was opened, which decides what may differ from the release's responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Opening {
    /// From the folders of the nodes, at the time of writing.
    AtOnce,
    /// From the same folders, after leases, transactions and idempotency keys have timed out.
    WeeksLater,
    /// From a backup, by a restore or a promotion. Offsets are skipped, leases end, and the unarchived tail is lost.
    Restored,
}

impl Sample {
    pub(crate) fn unpack(commit: &str) -> Result<Self> {
        let folder = unpack(&release_folder(commit).join("cluster.tar.gz"))?;
        let expected = serde_json::from_slice(&std::fs::read(folder.path().join("expected.json"))?)?;
        Ok(Self { folder, expected })
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The files in a folder, by their keys. A missing folder has none.
    pub(crate) fn objects(&self, name: &str) -> Result<BTreeMap<String, Bytes>> {
        let root = self.path(name);
        let mut objects = BTreeMap::new();
        let mut paths = vec![root.clone()];

        while let Some(path) = paths.pop() {
            if path.is_file() {
                let key = path.strip_prefix(&root)?.to_string_lossy().into_owned();
                objects.insert(key, std::fs::read(path)?.into());
            } else if path.is_dir() {
                for entry in path.read_dir()? {
                    paths.push(entry?.path());
                }
            }
        }
        Ok(objects)
    }

    pub(crate) async fn primary(&self) -> Result<Bucket> {
        self.bucket("bucket", "s3://primary").await
    }

    /// Empty before version 0.5.
    pub(crate) async fn standby(&self) -> Result<Bucket> {
        self.bucket("standby", "s3://standby").await
    }

    /// A store in memory, under the URL that the files of its tables contain. Like a local folder, it has no clock.
    async fn bucket(&self, name: &str, url: &str) -> Result<Bucket> {
        let store = MemoryStore::new();
        for (key, bytes) in self.objects(name)? {
            store.put_if_absent(&key, bytes.into()).await?;
        }
        Ok(Bucket { store: Arc::new(store), url: url.parse()? })
    }
}

pub(crate) fn release_folder(commit: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(commit)
}

pub(crate) fn unpack(archive: &Path) -> Result<TempDir> {
    let folder = tempfile::tempdir()?;
    let status = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()).status();
    ensure!(status.context("failed to run tar")?.success(), "failed to extract {}", archive.display());
    Ok(folder)
}
