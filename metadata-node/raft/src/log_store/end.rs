//! Records how much of the log was acknowledged, in a file beside its directory.
//!
//! A log that has lost its end looks like one whose last write was interrupted. The record tells them apart. It is written
//! after each fsync of the log and before the acknowledgement, without an fsync of its own. So it is never ahead of an intact
//! log, and behind it only after a power failure, or after a version without the record has run.
//!
//! | at | bytes | field, big-endian |
//! |--|--|--|
//! | 0 | 8 | the position after the last acknowledged record, counted over all files that the log ever had |
//! | 8 | 4 | CRC32C of the position |
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use carnax_core::checksum::crc32c;

use crate::types::invalid_data;

const SUFFIX: &str = "end";

#[derive(Debug)]
pub(super) struct AcknowledgedEnd {
    file: File,
    position: AtomicU64,
}

impl AcknowledgedEnd {
    /// The recorded position of the log in `directory`. Blocks.
    pub(super) fn read(directory: &Path) -> io::Result<Option<u64>> {
        let path = directory.with_extension(SUFFIX);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        match bytes.first_chunk().copied().map(u64::from_be_bytes) {
            Some(position) if encode(position) == bytes => Ok(Some(position)),
            _ => Err(invalid_data(format!("checksum mismatch in {}", path.display()))),
        }
    }

    /// Replaces the record for the log in `directory`, which is durable up to `position`. Blocks.
    pub(super) fn create(directory: &Path, position: u64) -> io::Result<Self> {
        let temporary = directory.with_extension("tmp");
        let end = Self { file: File::create(&temporary)?, position: AtomicU64::new(0) };
        end.set(position)?;
        end.file.sync_all()?;
        fs::rename(temporary, directory.with_extension(SUFFIX))?;
        File::open(directory.join(".."))?.sync_all()?;
        Ok(end)
    }

    pub(super) fn get(&self) -> u64 {
        self.position.load(Ordering::Acquire)
    }

    pub(super) fn set(&self, position: u64) -> io::Result<()> {
        self.position.store(position, Ordering::Release);
        self.file.write_all_at(&encode(position), 0)
    }
}

fn encode(position: u64) -> Vec<u8> {
    let bytes = position.to_be_bytes();
    bytes.into_iter().chain(crc32c(&bytes).to_be_bytes()).collect()
}
