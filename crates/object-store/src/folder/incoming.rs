//! Files with content that is not yet published.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use carnax_core::segment::JoinedChunks;

use super::version_of;
use crate::version::Version;

/// Age at which an unpublished file is abandoned: no write takes this long.
const STALE_AGE: Duration = Duration::from_secs(60 * 60);

/// The next file number, shared by all stores of this process.
static NEXT_INCOMING: AtomicU64 = AtomicU64::new(0);

/// A complete and synced file that is not yet an object. Deleted on drop unless published.
pub(super) struct Incoming {
    pub(super) path: PathBuf,
    pub(super) version: Version,
    pub(super) published: bool,
}

impl Incoming {
    pub(super) fn write(
        folder: &Path,
        mode: u32,
        chunks: &[Bytes],
        modified: SystemTime,
    ) -> io::Result<Self> {
        let (path, mut file) = create_unique(folder, mode)?;
        let mut incoming = Self { path, version: Version::new(""), published: false };
        for chunk in JoinedChunks::new(chunks) {
            file.write_all(&chunk)?;
        }
        file.set_modified(modified)?;
        file.sync_all()?;
        incoming.version = version_of(&file.metadata()?);
        Ok(incoming)
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if !self.published {
            // If this fails, the file is removed when the folder is opened next.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn create_unique(folder: &Path, mode: u32) -> io::Result<(PathBuf, File)> {
    loop {
        let number = NEXT_INCOMING.fetch_add(1, Ordering::Relaxed);
        let path = folder.join(format!("{}-{number}", std::process::id()));
        match OpenOptions::new().write(true).create_new(true).mode(mode).open(&path) {
            Ok(file) => return Ok((path, file)),
            // Process ids are reused after restarts and in containers that share the folder.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
}

/// Removes unpublished files: all of them if no other process has the folder open, otherwise only abandoned ones.
pub(super) fn clean(incoming: &Path, alone: bool) -> io::Result<()> {
    for entry in fs::read_dir(incoming)? {
        let entry = entry?;
        let age = entry.metadata().and_then(|metadata| metadata.modified());
        let stale = age.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > STALE_AGE));
        if alone || stale {
            match fs::remove_file(entry.path()) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
    Ok(())
}
