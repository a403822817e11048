//! What the step accept passes to the pipeline.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::id::PartitionIndex;
use carnax_core::name::TokenId;
use carnax_core::problem::Problem;
use carnax_core::record::BATCH_HEADER_BYTES;
use carnax_core::time::Timestamp;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_platform::requests::Cause;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::acknowledge::Appended;
use super::topic_batch_builder::RoutedRecord;
use super::unit::{SLICE_COMMIT_BYTES, UNIT_COMMIT_BYTES, Unit};
use super::writer::{Batching, Growth, PendingRequest};

/// Upper bound of the bytes that a batch adds to the footer of an object.
pub(super) const BATCH_FOOTER_BYTES: u64 = 61;
/// Upper bound of the bytes of a record in a small batch, besides its key, value and headers.
const RECORD_OVERHEAD_BYTES: usize = 24;

/// A validated append request.
#[derive(Debug)]
pub struct Submission {
    pub content: Content,
    pub(crate) reply: oneshot::Sender<Result<Appended, Problem>>,
    pub memory: Arc<OwnedSemaphorePermit>,
    pub token: Option<TokenId>,
    pub cause: Cause,
    pub(crate) request: PendingRequest,
}

/// Submissions in order, which share a segment if they fit into one.
pub(super) type SubmissionGroup = Vec<Submission>;

/// The content of a submission.
#[derive(Debug)]
pub enum Content {
    /// Records that may share batches with those of other requests.
    Shared(SharedRecords),
    /// A separate unit.
    Unit(Box<Unit>),
}

impl Content {
    /// The number of complete batches.
    pub(super) fn batches(&self) -> usize {
        match self {
            Self::Unit(unit) => unit.batches(),
            Self::Shared(_) => 0,
        }
    }

    /// Whether the batches that an HTTP client has built could have grown. Records that arrived as JSON have none.
    pub(super) fn growth(&self, now: Timestamp) -> Growth {
        let mut batching = Batching::new(now);
        if let Self::Unit(unit) = self {
            let parts = unit.parts.iter().filter(|part| !part.encoded_by_frontend);
            parts.flat_map(|part| &part.batches).for_each(|batch| batching.add(batch, batch.bytes().len()));
        }
        // The default size is that of Kafka's clients.
        batching.growth(false)
    }

    /// Whether all topics with records have `append.durability=quorum`.
    pub(crate) fn has_quorum(&self) -> bool {
        match self {
            Self::Unit(unit) => unit.quorum,
            Self::Shared(shared) => shared.topic.quorum,
        }
    }

    /// Upper bound of the bytes that it adds to a small object.
    pub(super) fn object_bytes_max(&self) -> u64 {
        match self {
            Self::Unit(unit) => unit.bytes() + unit.batches() as u64 * BATCH_FOOTER_BYTES,
            Self::Shared(shared) => {
                let records: usize =
                    shared.records.iter().map(|record| RECORD_OVERHEAD_BYTES + record.bytes()).sum();
                records as u64
                    + shared.partitions_max() as u64 * (BATCH_HEADER_BYTES as u64 + BATCH_FOOTER_BYTES)
            }
        }
    }

    /// Upper bound of its size in the commit command.
    pub(crate) fn commit_bytes_max(&self) -> usize {
        match self {
            Self::Unit(unit) => unit.commit_bytes(),
            Self::Shared(shared) => UNIT_COMMIT_BYTES + SLICE_COMMIT_BYTES * shared.partitions_max(),
        }
    }
}

/// Records of one topic.
#[derive(Debug)]
pub struct SharedRecords {
    pub topic: Arc<Topic>,
    /// Whether the routing depends on the partition count of the topic.
    pub(crate) keyed: bool,
    /// The partitions of the records that have one.
    pub partitions: BTreeSet<PartitionIndex>,
    pub records: Vec<RoutedRecord>,
    /// The memory of `records`, until they are in batches.
    pub(crate) _memory: OwnedSemaphorePermit,
}

impl SharedRecords {
    /// Whether there are records for any partition.
    pub(crate) fn has_unrouted(&self) -> bool {
        self.records.iter().any(|record| record.partition.is_none())
    }

    /// Upper bound of the number of partitions.
    fn partitions_max(&self) -> usize {
        self.partitions.len() + usize::from(self.has_unrouted()) + 1
    }
}
