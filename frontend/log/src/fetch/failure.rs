//! Errors while reading planned bytes.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::object_key::PageKey;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_object_store::ObjectStoreError;
use carnax_platform::log_repeated;

use crate::read_cache::ReadError;

/// Maximum number of different missing objects for which a partition is planned again.
pub(super) const MISSING_OBJECTS_MAX: usize = 4;

#[derive(Debug)]
pub(super) enum ReadFailure {
    /// The object or inline slice does not exist, or the object is shorter than expected.
    Missing(ReadError),
    /// The object store or the metadata nodes failed.
    Store(ReadError),
    /// Batches are damaged.
    Damaged { on: TopicPartition, from: Offset, to: Offset, reason: String },
    /// A manifest page is damaged.
    DamagedPage { page: PageKey, reason: String },
}

impl ReadFailure {
    pub(super) fn into_problem(self) -> Problem {
        match self {
            // Inline slices have no grace time, so a reader can fall behind several trims or flushes in a row.
            Self::Missing(error @ ReadError::InlineSliceGone { .. }) => {
                Problem::new(ErrorCode::Unavailable, format!("records moved while they were read: {error}"))
            }
            Self::Missing(error) => {
                Problem::new(ErrorCode::DamagedBatch, format!("object with these records missing: {error}"))
            }
            Self::Store(ReadError::Metadata(problem)) => problem,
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
            ReadError::Store(ObjectStoreError::NotFound { .. } | ObjectStoreError::ShortRead { .. })
            | ReadError::InlineSliceGone { .. } => Self::Missing(error),
            ReadError::Store(_) | ReadError::Timeout(_) | ReadError::Metadata(_) => Self::Store(error),
        }
    }
}

/// The objects and inline slices that one reader has not found.
///
/// A slice can be merged, flushed or deleted after its plan was made, and a new plan then names another one. This can happen
/// to a slow reader several times. If the same object is missing again, it is lost.
#[derive(Debug, Default)]
pub(super) struct MissingSlices(Vec<String>);

impl MissingSlices {
    /// Notes an error, and returns whether a new plan can avoid it.
    pub(super) fn needs_new_plan(&mut self, error: &ReadError) -> bool {
        if self.0.len() == MISSING_OBJECTS_MAX || self.contains(error) {
            return false;
        }

        tracing::debug!(%error, "planned object not found, planning again");
        self.0.push(error.to_string());
        true
    }

    pub(super) fn contains(&self, error: &ReadError) -> bool {
        self.0.contains(&error.to_string())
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
