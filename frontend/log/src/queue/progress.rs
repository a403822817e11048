//! The second queue, on the dead-letter topic of a queue, that records which dead letters were sent back or discarded.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::{CommandError, MetadataClient};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    ClaimMessages, DescribeQueue, LeaseId, LeaseRef, LetterErasure, MessageRange, MessagesSettled, PutQueue,
    QueueConfig, QueueOrder, QueueStart, SettleAction, SettleMessages, Settlement, redrive_queue,
};

/// If one of its futures is dropped, the outcome is unknown.
#[derive(Debug)]
pub(super) struct Progress<'a> {
    pub(super) queue: GroupName,
    /// All requests between two erasures share a lease, so that they do not end each other's. Only the first acknowledgement
    /// of a message succeeds.
    pub(super) lease: LeaseId,
    client: &'a MetadataClient,
    caller: &'a Caller,
}

impl<'a> Progress<'a> {
    /// `erasure` comes from the list that names the letters.
    ///
    /// # Errors
    /// `forbidden`.
    pub(super) fn new(
        source: &GroupName,
        erasure: Option<LetterErasure>,
        client: &'a MetadataClient,
        caller: &'a Caller,
    ) -> Result<Self, Problem> {
        let queue = redrive_queue(source);
        caller.check(Operation::Read, Resource::Group(queue.as_str()))?;
        let lease = LeaseId(erasure.map_or(0, |erasure| erasure.number));
        Ok(Self { queue, lease, client, caller })
    }

    /// Whether the queue exists, and is on this dead-letter topic.
    ///
    /// # Errors
    /// `conflict` if another queue has its name.
    async fn has_topic(&self, topic: &TopicName) -> Result<bool, Problem> {
        let Self { queue, client, .. } = self;
        match client.query(DescribeQueue { queue: queue.clone(), with_details: false }).await {
            Ok(known) if config().iter().any(|(name, value)| known.config.get(*name) != Some(value)) => {
                let detail =
                    format!("queue {queue} exists with other settings, and cannot store the progress");
                Err(Problem::new(ErrorCode::Conflict, detail))
            }
            Ok(known) => Ok(known.topics.iter().any(|known| known.name == *topic)),
            Err(problem) if problem.code == ErrorCode::QueueNotFound => Ok(false),
            Err(problem) => Err(problem),
        }
    }

    /// Creates the queue, or moves it to a new dead-letter topic.
    pub(super) async fn put(&self, topic: &TopicName) -> Result<(), Problem> {
        let Self { queue, client, caller, .. } = self;
        if self.has_topic(topic).await? {
            return Ok(());
        }
        let put = PutQueue {
            queue: queue.clone(),
            topics: Some(vec![topic.clone()]),
            start: Some(QueueStart::Earliest),
            config: config().into_iter().map(|(name, value)| (name.to_owned(), Some(value))).collect(),
            token: caller.account().cloned(),
        };
        client.idempotent_command(put).await.map(drop).map_err(CommandError::into_problem)
    }

    /// Leases the unfinished letters among some, and returns them.
    pub(super) async fn claim(&self, ranges: Vec<MessageRange>) -> Result<Vec<MessageRange>, Problem> {
        let claim = ClaimMessages { queue: self.queue.clone(), lease: self.lease, ranges };
        Ok(self.client.idempotent_command(claim).await.map_err(CommandError::into_problem)?.ranges)
    }

    /// Gives claimed letters up.
    pub(super) async fn discard(&self, claimed: &[MessageRange]) -> Result<MessagesSettled, Problem> {
        self.settle(claimed, SettleAction::Acknowledge).await
    }

    /// Passes claimed offsets that have no letter of the queue. If they had one, the queue counts it as skipped.
    pub(super) async fn skip(&self, claimed: &[MessageRange]) -> Result<MessagesSettled, Problem> {
        self.settle(claimed, SettleAction::Skip).await
    }

    async fn settle(
        &self,
        claimed: &[MessageRange],
        action: SettleAction,
    ) -> Result<MessagesSettled, Problem> {
        let settlement = |range: &MessageRange| Settlement {
            range: *range,
            lease: LeaseRef::Id(self.lease),
            action,
            error: None,
        };
        let settlements = claimed.iter().map(settlement).collect();
        let settle = SettleMessages { queue: self.queue.clone(), settlements, release: None };
        self.client.idempotent_command(settle).await.map_err(CommandError::into_problem)
    }
}

/// The settings by which a stored queue of this kind is recognized.
fn config() -> BTreeMap<&'static str, String> {
    BTreeMap::from([
        (QueueConfig::LEASE_MS, "5000".to_owned()),
        (QueueConfig::DELIVERIES_MAX, limits::QUEUE_DELIVERIES_MAX.to_string()),
        (QueueConfig::ORDER, QueueOrder::Partition.as_str().to_owned()),
    ])
}
