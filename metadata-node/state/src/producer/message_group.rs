//! The message groups of SQS FIFO queues. Each is a producer with the id `ARN/GROUP`.

use carnax_core::limits;
use carnax_core::name::ProducerId;
use carnax_core::time::Timestamp;
use carnax_rpc::{INGEST_TOKEN, IdempotencyStamp, ProducerStamp, SequenceMode, UnitCommit};

/// The limit of SQS. With it, a sequence and a group fit into an idempotency key.
const GROUP_BYTES_MAX: usize = 128;

/// A unit that stores a message of a FIFO queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GroupMessage<'a> {
    pub(crate) stamp: &'a ProducerStamp,
    queue: &'a str,
    group: &'a str,
}

impl<'a> GroupMessage<'a> {
    /// Frontends of version 0.4 send no token. A client with a token must not use the share of the ingest.
    pub(crate) fn of(unit: &'a UnitCommit) -> Option<Self> {
        let stamp = unit.producer.as_ref()?;
        let (queue, group) = split(&stamp.producer)?;
        let is_ingested = unit.token.as_ref().is_none_or(|token| token.as_str() == INGEST_TOKEN);
        let has_sqs_stamp =
            stamp.mode == SequenceMode::Increasing && stamp.epoch == 0 && unit.idempotency.is_none();
        (is_ingested && has_sqs_stamp).then_some(Self { stamp, queue, group })
    }

    /// The idempotency key of the message while its group has no producer. SQS orders sequences only within a group.
    pub(crate) fn key(self, arrived: Option<Timestamp>) -> Option<IdempotencyStamp> {
        let key = format!("{}/{}", self.stamp.sequence, self.group).parse().ok()?;
        Some(IdempotencyStamp {
            principal: self.queue.to_owned(),
            key,
            body_hash: self.stamp.body_hash,
            arrived,
        })
    }
}

pub(crate) fn is_message_group(id: &ProducerId) -> bool {
    split(id).is_some()
}

/// The ARN of the queue, which has no slash, and the group.
fn split(id: &ProducerId) -> Option<(&str, &str)> {
    let (queue, group) = id.as_str().strip_prefix("arn:").and_then(|_| id.as_str().split_once('/'))?;
    let fits = queue.len() <= limits::PRINCIPAL_BYTES_MAX && group.len() <= GROUP_BYTES_MAX;
    (fits && queue.ends_with(".fifo")).then_some((queue, group))
}
