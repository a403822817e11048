//! The bytes of a snapshot.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use carnax_metadata_state::State;
use openraft::type_config::alias;

use super::frame;
use crate::read_back::UnreadableSnapshot;
use crate::runtime::blocking;
use crate::types::{SnapshotMeta, Types};

/// The suffix of incomplete files.
pub(super) const TEMPORARY_SUFFIX: &str = ".partial";

pub(crate) type Snapshot = alias::SnapshotOf<Types, SnapshotData>;

/// The bytes of a snapshot. They stay readable when a newer snapshot replaces it.
#[derive(Debug, Clone)]
pub(crate) enum SnapshotData {
    File {
        file: Arc<File>,
        path: PathBuf,
        /// Keeps a received file until it is installed, even if the connection to the sender closes before that.
        _temporary: Option<Arc<TemporaryFile>>,
    },
    Memory(Bytes),
}

impl SnapshotData {
    pub(crate) fn len(&self) -> io::Result<u64> {
        match self {
            Self::File { file, .. } => Ok(file.metadata()?.len()),
            Self::Memory(bytes) => Ok(bytes.len() as u64),
        }
    }

    /// Up to `bytes_max` bytes from `at` on; empty at the end. Reads files on a blocking thread.
    pub(crate) async fn chunk(&self, at: u64, bytes_max: usize) -> io::Result<Bytes> {
        match self {
            Self::Memory(bytes) => {
                let start = usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
                Ok(bytes.slice(start..bytes.len().min(start.saturating_add(bytes_max))))
            }
            Self::File { file, .. } => {
                let file = Arc::clone(file);
                blocking(move || {
                    let remaining = file.metadata()?.len().saturating_sub(at);
                    let mut chunk = vec![0; bytes_max.min(usize::try_from(remaining).unwrap_or(usize::MAX))];
                    file.read_exact_at(&mut chunk, at)?;
                    Ok(Bytes::from(chunk))
                })
                .await
            }
        }
    }

    /// Decodes the snapshot. Blocks.
    pub(super) fn read(&self) -> Result<(SnapshotMeta, State), UnreadableSnapshot> {
        match self {
            Self::Memory(bytes) => frame::read(bytes.as_ref()),
            Self::File { path, .. } => frame::read(io::BufReader::new(File::open(path)?)),
        }
    }
}

/// A file that is removed when its last owner is dropped, unless it was renamed before.
#[derive(Debug)]
pub(crate) struct TemporaryFile(pub(super) PathBuf);

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
