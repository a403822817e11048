//! Errors while reading planned bytes.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::object_key::PageKey;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_object_store::ObjectStoreError;
use carnax_platform::log_repeated;

use crate::read_cache::ReadError;

#[derive(Debug)]
pub(super) enum ReadFailure {
    /// The object does not exist or is shorter than expected.
    Missing(ReadError),
    /// The object store failed.
    Store(ReadError),
    /// Batches are damaged.
    Damaged { on: TopicPartition, from: Offset, to: Offset, reason: String },
    /// A manifest page is damaged.
    DamagedPage { page: PageKey, reason: String },
}

impl ReadFailure {
    pub(super) fn into_problem(self) -> Problem {
        match self {
            Self::Missing(error) => {
                Problem::new(ErrorCode::DamagedBatch, format!("object with these records missing: {error}"))
            }
            Self::Store(error) => {
                let is_refused = matches!(&error, ReadError::Store(error) if !error.is_transient());
                if is_refused {
                    log_repeated!(warn, %error, "object store refused a read");
                }
                Problem::new(ErrorCode::ObjectStoreUnavailable, format!("failed to read records: {error}"))
                    .with(|facts| facts.retry_after_seconds = (!is_refused).then_some(1))
            }
            Self::DamagedPage { page, reason } => damaged_page(&page, &reason),
            Self::Damaged { on, from, to, reason } => {
                let problem = damaged_batch(from, to, &reason);
                problem.with(|facts| {
                    facts.topic_id = Some(on.topic);
                    facts.partition = Some(on.partition);
                })
            }
        }
    }
}

impl From<ReadError> for ReadFailure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Store(ObjectStoreError::NotFound { .. } | ObjectStoreError::ShortRead { .. }) => {
                Self::Missing(error)
            }
            ReadError::Store(_) | ReadError::Timeout(_) => Self::Store(error),
        }
    }
}

/// Whether an object does not exist, for example because it was deleted after the plan was made.
pub(super) fn is_not_found(failure: &ReadFailure) -> bool {
    matches!(failure, ReadFailure::Missing(ReadError::Store(ObjectStoreError::NotFound { .. })))
}

/// The error for an object that is still missing after a new plan. A reader can continue at `next_offset`.
pub(super) fn lost_object(
    error: ReadError,
    partition: PartitionIndex,
    next_offset: Option<Offset>,
) -> Problem {
    ReadFailure::Missing(error).into_problem().with(|facts| {
        facts.partition = Some(partition);
        facts.next_offset = next_offset;
    })
}

/// The error for a damaged batch with the offsets `from..to`.
pub(super) fn damaged_batch(from: Offset, to: Offset, reason: &str) -> Problem {
    let last = to.0.saturating_sub(1);
    let detail = format!("damaged batch with offsets {from} to {last}: {reason}");
    Problem::new(ErrorCode::DamagedBatch, detail).with(|facts| facts.next_offset = Some(to))
}

fn damaged_page(page: &PageKey, reason: &str) -> Problem {
    let detail = format!("damaged manifest page {page}, which locates these records: {reason}");
    Problem::new(ErrorCode::DamagedBatch, detail).with(|facts| {
        facts.topic_id = Some(page.on.topic);
        facts.partition = Some(page.on.partition);
    })
}
