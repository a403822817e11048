//! What the clients of a pipeline sent and received: producers with transactions, readers, and the workers of a queue.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use super::Value;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PipelineHistory {
    /// When the topics and the queue existed.
    pub(crate) set_up: Option<Duration>,
    /// The retention of the topic `latest`.
    pub(crate) retention: Option<Duration>,
    /// The latest delivery time, if records have any.
    pub(crate) last_due: Option<Duration>,
    /// The time in which the topic `latest` may have been deleted.
    pub(crate) deletion: Option<Range<Duration>>,
    pub(crate) erasure: Option<ErasedKey>,
    pub(crate) starts: Vec<ProducerStart>,
    pub(crate) transactions: Vec<Transaction>,
    /// Appends outside of transactions.
    pub(crate) plain_writes: Vec<Write>,
    pub(crate) reads: Vec<Read>,
    /// The records of each log by offset, after all transactions have ended.
    pub(crate) stored: BTreeMap<Log, BTreeMap<u64, Record>>,
    /// When they were read.
    pub(crate) stored_at: Duration,
    /// What the metadata says at the end about each key of the topic `entries`.
    pub(crate) locations: BTreeMap<u8, KeyLocation>,
    /// The committed offset of each group at that time.
    pub(crate) offsets: BTreeMap<&'static str, u64>,
    /// How long long polls went on after a commit in the healed cluster.
    pub(crate) wake_ups: Vec<(Isolation, Duration)>,
    pub(crate) queue: WorkHistory,
}

/// Where a read by key would search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyLocation {
    pub(crate) partition_count: u32,
    /// The offsets of each other partition.
    pub(crate) others: BTreeMap<u32, Range<u64>>,
}

/// The erasure of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ErasedKey {
    pub(crate) log: Log,
    pub(crate) key: u8,
    /// The records that were acknowledged before are erased.
    pub(crate) requested: Duration,
    /// The records that were sent later stay. An attempt without a response may start another erasure at any time.
    pub(crate) started: Duration,
    /// When the cluster reported that the records are no longer readable.
    pub(crate) unreadable: Duration,
}

/// A partition that transactions write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Log {
    pub(crate) topic: &'static str,
    pub(crate) index: u32,
}

/// A place in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) log: Log,
    pub(crate) offset: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: u8,
    pub(crate) value: Value,
}

/// A batch, including its retries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Write {
    pub(crate) log: Log,
    pub(crate) records: Vec<Record>,
    pub(crate) sent: Duration,
    pub(crate) acknowledged: Option<Duration>,
    /// An old duplicate is acknowledged without it.
    pub(crate) base_offset: Option<u64>,
}

/// The first InitProducerId of a process, which fences all earlier ones with its transactional id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ProducerStart {
    pub(crate) id: String,
    pub(crate) sent: Duration,
    pub(crate) acknowledged: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Transaction {
    pub(crate) producer: ProducerStart,
    pub(crate) writes: Vec<Write>,
    pub(crate) counted: Option<Counted>,
    /// When the producer first asked for the commit.
    pub(crate) commit_sent: Option<Duration>,
    pub(crate) end: TransactionEnd,
}

/// What a producer knows about the end of its transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TransactionEnd {
    /// With the time of the response.
    Committed(Duration),
    /// With the time of the response.
    Aborted(Duration),
    /// The only request for the commit was refused.
    Refused,
    #[default]
    Unknown,
}

/// The input offsets `from..to` that a transaction has counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Counted {
    pub(crate) group: &'static str,
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// The count of all inputs so far, according to the changelog.
    pub(crate) total: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    Http,
    ReadCommitted,
    ReadUncommitted,
}

/// A fetch from a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) isolation: Isolation,
    pub(crate) from: Position,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
    pub(crate) stable_offset: u64,
    /// The end offset, which only Kafka clients receive.
    pub(crate) end_offset: Option<u64>,
    /// Where the client continues.
    pub(crate) next_offset: u64,
    pub(crate) records: Vec<(u64, Record)>,
}

/// The workers of the queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WorkHistory {
    pub(crate) rules: QueueRules,
    pub(crate) leases: Vec<Lease>,
    /// Refusals that a worker cannot retry.
    pub(crate) fatal_errors: Vec<String>,
    /// None until the queue is empty at the end.
    pub(crate) outputs: Option<QueueOutputs>,
}

/// The configuration of the queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueueRules {
    pub(crate) order: Order,
    pub(crate) lease: Duration,
    pub(crate) deliveries_max: u32,
    /// Whether the queue also reads the topic with key compaction.
    pub(crate) reads_table: bool,
    pub(crate) limits: QueueLimits,
}

/// Limits on leases, where 0 is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueueLimits {
    /// Whether they apply to each partition instead of the whole queue.
    pub(crate) are_per_partition: bool,
    pub(crate) per_second: u32,
    pub(crate) burst: u32,
    pub(crate) concurrency: u32,
}

impl QueueLimits {
    pub(crate) const fn are_set(self) -> bool {
        self.per_second > 0 || self.concurrency > 0
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Order {
    #[default]
    None,
    Partition,
    Key,
}

/// One delivery of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) message: Position,
    pub(crate) record: Record,
    pub(crate) deliveries: u32,
    /// The same for all messages of a response.
    pub(crate) response: usize,
    pub(crate) requested: Duration,
    pub(crate) received: Duration,
    pub(crate) settlements: Vec<Settlement>,
}

/// One request for a receipt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Settlement {
    pub(crate) action: Action,
    pub(crate) sent: Duration,
    pub(crate) ended: Duration,
    pub(crate) outcome: Settled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Acknowledge,
    /// Acknowledges in an atomic append of this result.
    Append(Value),
    /// With a delay.
    Release(Duration),
    Renew,
    Reject,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Settled {
    Done,
    LeaseLost,
    Unknown,
}

/// The topics that the queue and its workers write to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct QueueOutputs {
    pub(crate) results: Vec<Value>,
    pub(crate) dead_letters: Vec<DeadLetter>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    pub(crate) origin: Position,
    pub(crate) record: Record,
    pub(crate) deliveries: u32,
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.index)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.log, self.offset)
    }
}

impl Log {
    pub(crate) const fn at(self, offset: u64) -> Position {
        Position { log: self, offset }
    }
}

impl Record {
    /// The delivery time, which a third of the random values have. It may have passed when the record is sent.
    pub(crate) fn due(self, last_due: Option<Duration>) -> Option<Duration> {
        let last_due = last_due.filter(|_| (self.value >> 32) % 3 == 1)?;
        Some(last_due.saturating_sub(Duration::from_millis((self.value >> 40) % 4_000)))
    }
}

impl PipelineHistory {
    /// Whether the erasure of a key may have removed a record of a batch.
    pub(crate) fn may_be_erased(&self, write: &Write, key: u8) -> bool {
        self.erasure.is_some_and(|it| it.log == write.log && it.key == key && write.sent <= it.started)
    }
}

impl Write {
    pub(crate) const fn new(log: Log, records: Vec<Record>, sent: Duration) -> Self {
        Self { log, records, sent, acknowledged: None, base_offset: None }
    }
}
