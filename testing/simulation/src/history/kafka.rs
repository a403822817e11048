//! What Kafka clients sent and received.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Subscription, Value};
use crate::world::{SplitMix, now};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KafkaHistory {
    pub(crate) batches: Vec<KafkaBatch>,
    /// Errors that real clients do not retry.
    pub(crate) fatal_errors: Vec<String>,
    pub(crate) subscriptions: Vec<Subscription>,
    /// Offsets and values of each partition at the end.
    pub(crate) stored: BTreeMap<u32, Vec<(u64, Value)>>,
    pub(crate) reads: Vec<ClassicRead>,
    pub(crate) commits: Vec<ClassicCommit>,
    /// The last generation and partitions of each member.
    pub(crate) settled: BTreeMap<&'static str, (i32, Vec<u32>)>,
    /// The offset commits of one client are in the order in which it sent them.
    pub(crate) offset_commits: Vec<OffsetCommit>,
    pub(crate) offset_reads: Vec<OffsetRead>,
}

/// A batch of a Kafka producer, including its retries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KafkaBatch {
    /// A negative number for each connection without idempotence.
    pub(crate) producer: i64,
    pub(crate) partition: u32,
    /// Increases with each batch of the producer, across its epochs.
    pub(crate) number: u64,
    pub(crate) values: Vec<Value>,
    pub(crate) outcome: BatchOutcome,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchOutcome {
    /// An old duplicate has no offset.
    Acknowledged {
        base_offset: Option<u64>,
    },
    /// It was refused for its sequence, although all earlier batches of its epoch were acknowledged or sent just before it.
    OutOfOrder,
    Unknown,
}

impl KafkaBatch {
    /// A batch with random values.
    pub(crate) fn new(producer: i64, partition: u32, number: u64, random: &mut SplitMix) -> Self {
        let values = (0..=random.below(2)).map(|_| random.next()).collect();
        let outcome = BatchOutcome::Unknown;
        Self { producer, partition, number, values, outcome, started: now(), ended: now() }
    }

    pub(crate) fn is_acknowledged(&self) -> bool {
        matches!(self.outcome, BatchOutcome::Acknowledged { .. })
    }
}

/// A generation of a classic group, as a member knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Generation {
    pub(crate) number: i32,
    /// When the member asked to join.
    pub(crate) requested: Duration,
}

/// The first read of a partition by a classic member in a generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicRead {
    pub(crate) partition: u32,
    pub(crate) generation: Generation,
    pub(crate) member: String,
    pub(crate) at: Duration,
}

/// An accepted offset commit of a classic member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicCommit {
    pub(crate) partition: u32,
    pub(crate) generation: Generation,
    pub(crate) sent: Duration,
    pub(crate) acknowledged: Duration,
}

/// One attempt to commit the offset of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OffsetCommit {
    pub(crate) group: &'static str,
    pub(crate) partition: u32,
    pub(crate) offset: u64,
    /// Whether the client wants the offset to go back.
    pub(crate) is_reset: bool,
    pub(crate) sent: Duration,
    pub(crate) acknowledged: Option<Duration>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OffsetRead {
    pub(crate) group: &'static str,
    pub(crate) partition: u32,
    pub(crate) offset: Option<u64>,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
}
