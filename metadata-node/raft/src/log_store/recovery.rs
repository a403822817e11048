//! Checks the end of a log before it is opened, and sets a torn write aside.
//!
//! The acknowledged end can be outdated, so damage after it can look like a torn write. Bytes are therefore never removed
//! without a report and a durable copy. All functions block.
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use carnax_core::checksum::crc32c;
use raft_log::ChunkId;
use raft_log::chunked_wal::Config;

use super::end::AcknowledgedEnd;
use super::rewrite::files;
use super::tail::{self, Tail};
use crate::types::invalid_data;

/// `raft-log` ignores files with this suffix.
const COPY_SUFFIX: &str = "torn";

/// Leaves a log that `raft-log` opens without removing acknowledged records. A damaged log is refused, and stays unchanged.
pub(super) fn recover(log: &Config, mut ids: &[ChunkId]) -> io::Result<()> {
    let acknowledged = AcknowledgedEnd::read(Path::new(&log.dir))?;
    // A file is created before the previous one is synced, and written after that.
    while let [earlier @ .., last] = ids
        && !earlier.is_empty()
        && fs::metadata(log.chunk_path(*last))?.len() == 0
    {
        ids = earlier;
    }
    let [earlier @ .., newest] = ids else {
        return if acknowledged.is_some() { Err(invalid_data("all log files are missing")) } else { Ok(()) };
    };

    let path = log.chunk_path(*newest);
    let content = fs::read(&path)?;
    let (valid, tail) = tail::scan(&content);
    let expected = acknowledged.unwrap_or(0).saturating_sub(newest.offset());
    if (valid as u64) < expected {
        return Err(damage(&path, valid, &format!("{expected} were acknowledged")));
    }
    if valid == 0 && newest.offset() > 0 {
        // `raft-log` removes this file, and would then accept an incomplete record in the previous one.
        let previous = earlier.last().ok_or_else(|| damage(&path, 0, "there is no earlier file"))?;
        check_closed(log, &[*previous, *newest])?;
    }

    match tail {
        Tail::Empty => Ok(()),
        Tail::Changed => Err(damage(&path, valid, "the next record has changed bytes")),
        // The hole could be at any distance from the last write.
        Tail::Hole if acknowledged.is_none() => {
            Err(damage(&path, valid, "data follows an empty sector, and the acknowledged end is unknown"))
        }
        Tail::Cut | Tail::Hole => set_aside(log, *newest, valid as u64, &content[valid..]),
    }
}

/// Checks that each file has valid records up to the next one.
pub(super) fn check_closed(log: &Config, ids: &[ChunkId]) -> io::Result<()> {
    for pair in ids.windows(2) {
        let path = log.chunk_path(pair[0]);
        let (valid, tail) = tail::scan(&fs::read(&path)?);
        let expected = pair[1].offset() - pair[0].offset();
        if (valid as u64, tail) != (expected, Tail::Empty) {
            return Err(damage(&path, valid, &format!("the next file begins after {expected}")));
        }
    }
    Ok(())
}

/// Removes the copies from before the position `start`. They can contain records, whose erasure relies on purging the log.
pub(super) fn remove_copies(directory: &Path, start: u64) -> io::Result<()> {
    for path in files(directory, COPY_SUFFIX)? {
        let position =
            path.file_name().and_then(|name| name.to_str()?.split_once('-')?.0.parse::<u64>().ok());
        if position.is_some_and(|position| position < start) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn set_aside(log: &Config, id: ChunkId, valid: u64, torn: &[u8]) -> io::Result<()> {
    // With the checksum, a second torn write at the same position gets its own copy.
    let copy =
        Path::new(&log.dir).join(format!("{}-{:08x}.{COPY_SUFFIX}", id.offset() + valid, crc32c(torn)));
    let mut file = File::create(&copy)?;
    file.write_all(torn)?;
    file.sync_all()?;
    File::open(&log.dir)?.sync_all()?;

    let path = log.chunk_path(id);
    tracing::error!(
        file = %path,
        valid_bytes = valid,
        removed_bytes = torn.len(),
        copy = %copy.display(),
        "removing a torn write from the log; unless a crash or a full disk explains it, replace this node's disk"
    );
    // One byte remains, so that `raft-log` finds an incomplete record. It removes that, and continues in a new file.
    OpenOptions::new().write(true).open(path)?.set_len(valid + 1)
}

fn damage(path: &str, valid: usize, reason: &str) -> io::Error {
    invalid_data(format!("{path} has {valid} valid bytes: {reason}"))
}
