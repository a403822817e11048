//! Runs CPU-bound work, such as decompression, without blocking the async runtime: a small batch can decompress to many
//! bytes.
//!
//! Work is first tried on the current thread, with a limit on the bytes. If it needs more, it is repeated as a blocking
//! task. There are at most as many blocking tasks as cores, which also limits the memory that such work needs while it
//! runs. Results that are kept for longer need a reservation.
//!
//! Design: `docs/dev/design/frontend-memory.md`.

mod computation;

use std::num::NonZero;
use std::sync::{Condvar, Mutex, OnceLock, PoisonError};
use std::thread::available_parallelism;

use carnax_core::record::{Batch, BatchError, RecordStream};
use tokio::runtime::{Handle, RuntimeFlavor};

pub use computation::compute;

/// Bytes that are processed on the current thread, which takes a few milliseconds.
pub const INLINE_BYTES_MAX: usize = 1024 * 1024;
/// A record counts with at least this size, because small ones take more time than their bytes.
const RECORD_BYTES_MIN: usize = 128;

static TASKS_MAX: OnceLock<usize> = OnceLock::new();
static BLOCKING: BlockingLimit = BlockingLimit { running: Mutex::new(0), finished: Condvar::new() };

/// A limit on the decompressed bytes of records.
#[derive(Debug)]
pub struct Budget {
    /// `None` in a blocking task.
    left: Option<usize>,
    exceeded: bool,
}

impl Budget {
    /// Reads the records of a stored batch.
    ///
    /// # Errors
    /// As [`Batch::record_stream`], and if the records exceed the budget.
    pub fn records(&mut self, batch: &Batch) -> Result<RecordStream, BatchError> {
        let Some(left) = self.left else { return batch.record_stream() };
        let least = (batch.record_count() as usize).saturating_mul(RECORD_BYTES_MIN);
        let records =
            if least <= left { batch.records_within(left) } else { Err(BatchError::DecompressedTooLong) };
        match &records {
            Ok(records) => self.left = Some(left - records.bytes().max(least)),
            Err(error) => self.exceeded |= *error == BatchError::DecompressedTooLong,
        }
        records.map(RecordStream::from)
    }
}

/// Processes records with a budget. If the budget is exceeded, `work` is called a second time, in a blocking task
/// without a limit.
pub fn with_records<T>(mut work: impl FnMut(&mut Budget) -> T) -> T {
    let mut budget = Budget { left: Some(INLINE_BYTES_MAX), exceeded: false };
    let result = work(&mut budget);
    if !budget.exceeded {
        return result;
    }
    drop(result);
    with_all_records(work)
}

/// Processes records in a blocking task without a limit.
pub fn with_all_records<T>(work: impl FnOnce(&mut Budget) -> T) -> T {
    run_blocking(|| work(&mut Budget { left: None, exceeded: false }))
}

/// Processes this many bytes, in a blocking task if they are many.
pub fn with_bytes<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes <= INLINE_BYTES_MAX { work() } else { run_blocking(work) }
}

/// Runs blocking work, which must not call this again. A single-threaded runtime does not support this, so the work then
/// blocks the runtime.
pub fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    let is_multi_threaded =
        Handle::try_current().is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread);
    if !is_multi_threaded {
        return work();
    }
    tokio::task::block_in_place(|| {
        let _permit = BLOCKING.acquire();
        work()
    })
}

/// Replaces the number of cores as the limit of blocking tasks. It has no effect after the first task.
pub(crate) fn limit_tasks(count: u64) {
    TASKS_MAX.get_or_init(|| usize::try_from(count).unwrap_or(usize::MAX));
}

/// Limits blocking tasks, for all frontends in the process.
struct BlockingLimit {
    running: Mutex<usize>,
    finished: Condvar,
}

struct BlockingPermit;

impl BlockingLimit {
    fn acquire(&self) -> BlockingPermit {
        let limit = *TASKS_MAX.get_or_init(|| available_parallelism().map_or(1, NonZero::get));
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let running = self.finished.wait_while(running, |running| *running >= limit);
        *running.unwrap_or_else(PoisonError::into_inner) += 1;
        BlockingPermit
    }
}

impl Drop for BlockingPermit {
    fn drop(&mut self) {
        *BLOCKING.running.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        BLOCKING.finished.notify_one();
    }
}

#[cfg(test)]
mod tests {
    //! Goal: large batches do not block a runtime with a single worker thread.
    use bytes::Bytes;
    use carnax_core::record::{BatchBuilder, Compression, NewRecord};
    use carnax_core::time::Timestamp;

    use super::*;

    fn batch(bytes: usize) -> Batch {
        let mut builder = BatchBuilder::new(bytes + 1_024);
        let value = vec![0; bytes];
        let record = NewRecord { timestamp: Timestamp::EPOCH, key: None, value: Some(&value), headers: &[] };
        builder.push(&record).unwrap();
        let bytes: Bytes = builder.build(Compression::Zstd);
        Batch::parse_all(bytes).unwrap().remove(0)
    }

    #[test]
    fn work_is_repeated_without_a_limit_if_it_exceeds_the_budget() {
        const MAX: usize = INLINE_BYTES_MAX;
        for (sizes, expected_calls) in
            [(&[10, MAX / 2][..], 1), (&[MAX + 1], 2), (&[MAX / 2, MAX / 2 + 1], 2)]
        {
            let batches: Vec<Batch> = sizes.iter().map(|bytes| batch(*bytes)).collect();
            let mut calls = 0;
            let read = with_records(|budget| {
                calls += 1;
                batches
                    .iter()
                    .map(|batch| budget.records(batch).map(Iterator::count))
                    .sum::<Result<usize, _>>()
            });
            assert_eq!(read, Ok(batches.len()), "{sizes:?}");
            assert_eq!(calls, expected_calls, "{sizes:?}");
        }
    }

    /// The blocking task waits for a message from another task, which needs the only worker thread.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn blocking_work_does_not_block_other_tasks() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let blocking = tokio::spawn(async move { run_blocking(|| receiver.recv()) });
        let other = tokio::spawn(async move { sender.send(7) });
        other.await.unwrap().unwrap();
        assert_eq!(blocking.await.unwrap(), Ok(7));
    }
}
