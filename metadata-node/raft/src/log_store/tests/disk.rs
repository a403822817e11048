//! Crashes of the log on disk.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::*;
use crate::OpenLogError;

const BYTES: usize = 700;
/// Set for the child process with a full disk.
const FULL_DISK: &str = "CARNAX_TEST_FULL_DISK";

fn open(directory: &Path) -> Result<Log, OpenLogError> {
    DiskLog::open(&directory.join("log"), FILE_BYTES, Flushes::default()).map(Log::Disk)
}

/// A log on disk with ten acknowledged entries, and ten more that count as unacknowledged.
struct Written {
    directory: TempDir,
    file: PathBuf,
    /// The end of the acknowledged data in the file.
    acknowledged: u64,
    end: u64,
    /// The record of the acknowledged end.
    end_record: Vec<u8>,
}

async fn written() -> Written {
    let directory = tempfile::tempdir().unwrap();
    let mut log = open(directory.path()).unwrap();
    log.save_vote(&vote(3)).await.unwrap();
    append(&mut log, entries(0..10, BYTES)).await.unwrap().await.unwrap().unwrap();
    let file = wal_file(directory.path());
    let acknowledged = fs::metadata(&file).unwrap().len();
    let end_record = fs::read(directory.path().join("log.end")).unwrap();
    append(&mut log, entries(10..20, BYTES)).await.unwrap().await.unwrap().unwrap();
    let end = fs::metadata(&file).unwrap().len();
    drop(log);
    Written { directory, file, acknowledged, end, end_record }
}

fn wal_file(directory: &Path) -> PathBuf {
    let files = fs::read_dir(directory.join("log")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "wal")).max().unwrap()
}

impl Written {
    /// Opens a copy of the log after `damage` to its file, and returns the number of entries.
    async fn after(&self, damage: impl FnOnce(&File)) -> Result<u64, OpenLogError> {
        let copy = tempfile::tempdir().unwrap();
        fs::create_dir(copy.path().join("log")).unwrap();
        fs::write(copy.path().join("log.end"), &self.end_record).unwrap();
        let file = copy.path().join("log").join(self.file.file_name().unwrap());
        fs::copy(&self.file, &file).unwrap();
        damage(&OpenOptions::new().write(true).open(&file).unwrap());
        let mut log = open(copy.path())?;
        assert_eq!(log.read_vote().await.unwrap(), Some(vote(3)), "the vote is kept");
        let count = entry_count(&mut log, BYTES).await;
        assert!(count >= 10, "acknowledged entries are missing: {count}");
        // The log can be continued.
        append(&mut log, entries(count..count + 3, BYTES)).await.unwrap().await.unwrap().unwrap();
        Ok(count)
    }
}

#[tokio::test]
async fn a_log_is_refused_wherever_its_last_acknowledged_record_is_cut_or_changed() {
    let written = written().await;
    let content = fs::read(&written.file).unwrap();
    let record_bytes = (written.end - written.acknowledged) / 10;
    for at in written.acknowledged - record_bytes..written.acknowledged {
        // In a length, this makes the record look like an interrupted write.
        let changed = [content[usize::try_from(at).unwrap()] ^ 1];
        let flipped = written.after(|file| file.write_all_at(&changed, at).unwrap()).await;
        for opened in [flipped, written.after(|file| file.set_len(at).unwrap()).await] {
            assert!(matches!(opened, Err(OpenLogError::Damaged { .. })), "at {at}: {opened:?}");
        }
    }
}

#[tokio::test]
async fn a_log_in_use_or_damaged_before_its_end_has_a_specific_error() {
    let written = written().await;
    let holder = open(written.directory.path()).unwrap();
    let second = open(written.directory.path()).unwrap_err();
    assert!(matches!(second, OpenLogError::InUse { .. }), "{second:?}");
    drop(holder);

    let flipped = |file: &File| file.write_all_at(&[0xff; 16], written.acknowledged / 2).unwrap();
    let damaged = written.after(flipped).await.unwrap_err();
    assert!(matches!(damaged, OpenLogError::Damaged { .. }), "{damaged:?}");
}

/// An fsync of the existing file would not write pages whose previous fsync has failed.
#[tokio::test]
async fn opening_a_log_rewrites_its_newest_file() {
    let written = written().await;
    let identity = |path: &Path| fs::metadata(path).unwrap().ino();
    let before = identity(&written.file);
    let content = fs::read(&written.file).unwrap();
    // The incomplete copy of a process that crashed while opening the log.
    let abandoned = written.file.with_extension("rewritten");
    fs::write(&abandoned, "half").unwrap();
    // The previous process had created the next file before its last fsync failed.
    let next = written.directory.path().join("log/r-10_000_000_000_000_000_000.wal");
    fs::write(&next, "").unwrap();
    let old = File::open(&written.file).unwrap();

    let mut log = open(written.directory.path()).unwrap();
    assert_ne!(identity(&written.file), before, "the file must be replaced");
    assert_eq!(fs::read(&written.file).unwrap(), content);
    assert!(!abandoned.exists() && !next.exists());
    assert_eq!(entry_count(&mut log, BYTES).await, 20);
    drop(old);
}

#[tokio::test]
async fn acknowledged_entries_survive_a_full_disk() {
    if let Some(directory) = std::env::var_os(FULL_DISK) {
        return fill(Path::new(&directory)).await;
    }
    let directory = tempfile::tempdir().unwrap();
    // A limit on the file size makes writes fail like a full disk.
    let run = "trap '' XFSZ; ulimit -f 200; exec \"$0\" --exact log_store::tests::disk::acknowledged_entries_survive_a_full_disk";
    let child = Command::new("sh")
        .args(["-c", run])
        .arg(std::env::current_exe().unwrap())
        .env(FULL_DISK, directory.path())
        .output()
        .unwrap();
    assert!(child.status.success(), "{}", String::from_utf8_lossy(&child.stdout));
    let acknowledged: u64 =
        fs::read_to_string(directory.path().join("acknowledged")).unwrap().parse().unwrap();
    assert!(acknowledged > 0);
    let mut log = open(directory.path()).unwrap();
    assert!(entry_count(&mut log, BYTES).await >= acknowledged);
}

/// Writes until the disk is full, and stores the number of acknowledged entries.
async fn fill(directory: &Path) {
    let mut log = open(directory).unwrap();
    let mut acknowledged = 0;
    loop {
        let flushed = append(&mut log, entries(acknowledged..acknowledged + 10, BYTES)).await;
        let Ok(flushed) = flushed else { break };
        if !matches!(flushed.await, Ok(Ok(()))) {
            break;
        }
        acknowledged += 10;
        assert!(acknowledged < 100_000, "the file size is not limited");
    }
    assert!(log.save_vote(&vote(9)).await.is_err(), "a failed log must not accept a vote");
    fs::write(directory.join("acknowledged"), acknowledged.to_string()).unwrap();
}
