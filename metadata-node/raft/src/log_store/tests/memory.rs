//! Crashes of the simulated disk.

use std::time::Duration;

use futures::FutureExt;

use super::*;

const BYTES: usize = 100;

fn open(disk: MemoryDisk, flushes: Flushes) -> io::Result<Log> {
    MemoryLog::open(disk, flushes).map(Log::Memory)
}

#[tokio::test]
async fn a_crash_only_loses_writes_without_an_fsync() {
    for kept in 0..=5 {
        let disk = MemoryDisk::new();
        let mut log = open(disk.clone(), Flushes::default()).unwrap();
        log.save_vote(&vote(3)).await.unwrap();
        append(&mut log, entries(0..10, BYTES)).await.unwrap().await.unwrap().unwrap();

        disk.set_fsync_delay(Duration::from_secs(3_600));
        let lost = append(&mut log, entries(10..15, BYTES)).await.unwrap();
        assert_eq!(entry_count(&mut log, BYTES).await, 15, "appended entries can be read immediately");
        disk.crash(kept);

        let mut log = open(disk.clone(), Flushes::default()).unwrap();
        assert_eq!(entry_count(&mut log, BYTES).await, 10 + kept as u64);
        assert_eq!(log.read_vote().await.unwrap(), Some(vote(3)));
        append(&mut log, entries([], BYTES)).await.unwrap();
        assert!(lost.now_or_never().is_none(), "a lost write must not be acknowledged");
    }
}

#[tokio::test]
async fn after_a_failed_write_or_fsync_nothing_is_acknowledged_until_the_log_is_reopened() {
    let faults: [fn(&MemoryDisk); 2] = [MemoryDisk::fail_fsync, |disk| disk.fill_up_after(5 * (BYTES + 64))];
    for fault in faults {
        let disk = MemoryDisk::new();
        let mut log = open(disk.clone(), Flushes::default()).unwrap();
        append(&mut log, entries(0..10, BYTES)).await.unwrap().await.unwrap().unwrap();
        fault(&disk);
        let failed = match append(&mut log, entries(10..20, BYTES)).await {
            Ok(flushed) => flushed.await.unwrap().is_err(),
            Err(_) => true,
        };
        assert!(failed);
        let refused = log.save_vote(&vote(9)).await;
        assert!(refused.is_err(), "a failed log must not accept a vote that it may lose");

        disk.crash(0);
        let mut log = open(disk, Flushes::default()).unwrap();
        assert_eq!(entry_count(&mut log, BYTES).await, 10);
        append(&mut log, entries(10..20, BYTES)).await.unwrap().await.unwrap().unwrap();
        assert_eq!(entry_count(&mut log, BYTES).await, 20);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_the_log_ends_at_the_first_lost_write() {
    let disk = MemoryDisk::new();
    disk.set_fsync_delay(Duration::from_secs(1));
    let mut log = open(disk.clone(), Flushes::default()).unwrap();
    disk.fail_fsync();
    let failed = append(&mut log, entries(0..5, BYTES)).await.unwrap();
    append(&mut log, entries(5..10, BYTES)).await.unwrap();
    assert!(failed.await.unwrap().is_err());
    disk.crash(5);
    let mut log = open(disk, Flushes::default()).unwrap();
    assert_eq!(entry_count(&mut log, BYTES).await, 0);
}

#[tokio::test]
async fn an_fsync_that_hangs_is_detected() {
    let disk = MemoryDisk::new();
    let flushes = Flushes::default();
    let mut log = open(disk.clone(), flushes.clone()).unwrap();
    append(&mut log, entries(0..1, BYTES)).await.unwrap().await.unwrap().unwrap();
    assert_eq!(flushes.stalled_for(), None);
    disk.set_fsync_delay(Duration::from_secs(3_600));
    append(&mut log, entries(1..2, BYTES)).await.unwrap();
    let before = flushes.stalled_for().unwrap();
    append(&mut log, entries(2..3, BYTES)).await.unwrap();
    assert!(flushes.stalled_for().unwrap() > before, "the age of the oldest write increases");
}

/// The writes of a killed process stay readable. The next process reports them to its peers, so they must be durable.
#[tokio::test]
async fn the_writes_of_a_killed_process_are_durable_after_the_log_is_reopened() {
    let disk = MemoryDisk::new();
    disk.set_fsync_delay(Duration::from_secs(3_600));
    let mut log = open(disk.clone(), Flushes::default()).unwrap();
    append(&mut log, entries(0..10, BYTES)).await.unwrap();
    drop(log);
    open(disk.clone(), Flushes::default()).unwrap();
    disk.crash(0);
    let mut log = open(disk, Flushes::default()).unwrap();
    assert_eq!(entry_count(&mut log, BYTES).await, 10);
}

/// After a failed fsync, Linux marks the pages as written, and no later fsync covers them.
#[tokio::test]
async fn the_contents_of_a_log_are_durable_when_it_is_reopened_after_a_failed_fsync() {
    let disk = MemoryDisk::new();
    let mut log = open(disk.clone(), Flushes::default()).unwrap();
    append(&mut log, entries(0..10, BYTES)).await.unwrap().await.unwrap().unwrap();
    disk.fail_fsync();
    let failed = append(&mut log, entries(10..20, BYTES)).await.unwrap();
    assert!(failed.await.unwrap().is_err());
    assert_eq!(disk.unsynced(), 0, "no later fsync covers them");
    drop(log);

    let mut log = open(disk.clone(), Flushes::default()).unwrap();
    let shown = entry_count(&mut log, BYTES).await;
    assert_eq!(shown, 20, "the writes are readable");
    disk.crash(0);
    let mut log = open(disk, Flushes::default()).unwrap();
    assert_eq!(entry_count(&mut log, BYTES).await, shown);
}
