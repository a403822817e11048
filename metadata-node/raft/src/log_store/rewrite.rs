//! Makes the contents of a log durable before the log is opened.
//!
//! After a failed fsync, Linux marks the pages as written, and some file systems keep their contents in memory. The
//! next process reads these pages, and its own fsync succeeds without writing them. Therefore the contents are written
//! to a new file, whose fsync only succeeds if the new pages reach the disk. The old file stays unchanged until then.
//!
//! Such pages can be only in the newest file, because `raft-log` begins a new file only after a successful fsync of
//! the previous one.
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

const SUFFIX: &str = "wal";
/// `raft-log` ignores files with this suffix.
const TEMPORARY_SUFFIX: &str = "rewritten";
const BUFFER_BYTES: usize = 1024 * 1024;

/// Replaces the newest file of a log by a durable copy. The log must not be open. Blocks.
pub(super) fn rewrite_newest(directory: &Path) -> io::Result<()> {
    for abandoned in files(directory, TEMPORARY_SUFFIX)? {
        fs::remove_file(abandoned)?;
    }
    let mut newest = None;
    for file in files(directory, SUFFIX)? {
        // The next file may already exist, without records.
        if fs::metadata(&file)?.len() > 0 {
            newest = newest.max(Some(file));
        }
    }
    let Some(newest) = newest else { return Ok(()) };
    let temporary = newest.with_extension(TEMPORARY_SUFFIX);
    if let Err(error) = copy(&newest, &temporary) {
        // Free its space, since the disk may be full. If this fails, the next process removes the file.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    fs::rename(&temporary, &newest)?;
    File::open(directory)?.sync_all()
}

/// Reads and writes every byte. With `std::fs::copy` and `std::io::copy`, both files may share blocks, including blocks
/// that were never written.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut from = File::open(from)?;
    let mut to = File::create(to)?;
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let read = from.read(&mut buffer)?;
        if read == 0 {
            return to.sync_all();
        }
        to.write_all(&buffer[..read])?;
    }
}

pub(super) fn files(directory: &Path, suffix: &str) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == suffix) {
            files.push(path);
        }
    }
    Ok(files)
}
