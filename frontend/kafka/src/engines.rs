//! The operations for which Kafka requests need tables and mirrors.

use std::fmt::Debug;

use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_log::append::accept::partitions::PartitionAppend;
use carnax_kafka::client::records::{ListedOffset, ProducedPartition, WantedOffset};
use carnax_kafka::message::IsolationLevel;
use carnax_rpc::{TrimPartition, TrimmedPartition};
use futures::future::BoxFuture;

/// The answer of the source of a mirror. After a problem, the source may or may not have the batch.
pub type Answer = Result<ProducedPartition, Problem>;

/// Gives access to tables and mirrors without a dependency on their crates.
///
/// Cancellation: the outcome of an operation is unknown.
pub trait Engines: Debug + Send + Sync {
    /// Trims a partition, after exporting the records that its table still needs.
    fn trim(&self, command: TrimPartition) -> BoxFuture<'_, Result<TrimmedPartition, Problem>>;

    /// Checks that no mirror is about to add a topic with this name. If one is, the reason is `topic_follows_mirror`.
    fn check_creation<'a>(
        &'a self,
        name: &'a TopicName,
        is_automatic: bool,
    ) -> BoxFuture<'a, Result<(), Problem>>;

    /// Sends appends to the sources of their topics, and returns one answer for each, in the same order.
    ///
    /// The caller passes only topics that have a mirror, and no partition twice.
    fn forward<'a>(&'a self, appends: &'a [&'a PartitionAppend]) -> BoxFuture<'a, Vec<Answer>>;

    /// Asks the sources of topics for offsets, and returns one answer for each, in the same order. All errors are retryable.
    ///
    /// The caller passes only topics that have a mirror, and no partition twice. Leader epochs are ignored.
    fn source_offsets<'a>(
        &'a self,
        wanted: &'a [(&'a Topic, WantedOffset)],
        isolation: IsolationLevel,
    ) -> BoxFuture<'a, Vec<Result<ListedOffset, Problem>>>;
}
