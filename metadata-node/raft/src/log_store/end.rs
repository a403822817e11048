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
use std::io::{self, BufReader, Seek};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use carnax_core::checksum::crc32c;
use raft_log::codeq::Decode;
use raft_log::{ChunkId, chunked_wal};

use crate::types::invalid_data;

const SUFFIX: &str = "end";

#[derive(Debug)]
pub(super) struct AcknowledgedEnd {
    file: File,
    position: AtomicU64,
}

impl AcknowledgedEnd {
    /// Checks that the `files` of a log have valid records up to the recorded position. The log must not have been opened
    /// yet, because that removes an incomplete record with everything after it. Blocks.
    pub(super) fn check<Record: Decode>(log: &chunked_wal::Config, files: &[ChunkId]) -> io::Result<()> {
        let Some(position) = read(&Path::new(&log.dir).with_extension(SUFFIX))? else { return Ok(()) };
        if files.is_empty() {
            return Err(invalid_data("all log files are missing"));
        }
        // An outdated position may be in a file that was purged.
        let Some(id) = files.iter().rfind(|id| id.offset() < position) else { return Ok(()) };
        let path = log.chunk_path(*id);
        let expected = position - id.offset();
        let mut file = BufReader::new(File::open(&path)?);
        let mut valid = 0;
        while valid < expected {
            Record::decode(&mut file).map_err(|error| {
                invalid_data(format!(
                    "{expected} bytes from the start of {path} were acknowledged, {valid} are valid: {error}"
                ))
            })?;
            valid = file.stream_position()?;
        }
        Ok(())
    }

    /// Replaces the record for the log in `directory`, which is durable up to `position`. Blocks.
    pub(super) fn create(directory: &Path, position: u64) -> io::Result<Self> {
        let temporary = directory.with_extension("tmp");
        let end = Self { file: File::create(&temporary)?, position: AtomicU64::new(0) };
        end.set(position)?;
        end.file.sync_all()?;
        fs::rename(temporary, directory.with_extension(SUFFIX))?;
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

fn read(path: &Path) -> io::Result<Option<u64>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    match bytes.first_chunk().copied().map(u64::from_be_bytes) {
        Some(position) if encode(position) == bytes => Ok(Some(position)),
        _ => Err(invalid_data(format!("checksum mismatch in {}", path.display()))),
    }
}
