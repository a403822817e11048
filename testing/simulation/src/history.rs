//! What the clients of a simulation sent and received. The checker uses nothing else.

pub(crate) mod combined;
mod kafka;
pub(crate) mod pipeline;
pub(crate) mod progress;
pub(crate) mod tables;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::time::Timestamp;

use self::combined::{Change, CombinedHistory};
pub(crate) use self::kafka::{
    BatchOutcome, ClassicCommit, ClassicRead, Generation, KafkaBatch, KafkaHistory, OffsetCommit, OffsetRead,
};
use self::pipeline::PipelineHistory;
use self::progress::ProgressHistory;
use self::tables::TableHistory;
use crate::world::now;

/// An archive object contains all entries that were applied this long before it was stored.
const ARCHIVE_DELAY_MAX: Duration = Duration::from_secs(1);

/// The value of a record. It is random, so that it identifies the append.
pub(crate) type Value = u64;
/// A partition, numbered over all topics of a simulation.
pub(crate) type Partition = u32;

/// One append unit, including its retries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Append {
    /// The values for each partition, in order.
    pub(crate) parts: BTreeMap<Partition, Vec<Value>>,
    /// The expected next offset of a partition.
    pub(crate) condition: Option<(Partition, u64)>,
    /// Identifies retries. Appends without it are sent once.
    pub(crate) identity: Option<Identity>,
    pub(crate) attempts: Vec<Attempt>,
    pub(crate) outcome: AppendOutcome,
    /// When the outcome was known.
    pub(crate) ended: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    /// The base offset for each partition. A duplicate may be acknowledged without offsets.
    Acknowledged { base_offsets: BTreeMap<Partition, u64> },
    /// Every attempt was rejected with `side_effects: none`.
    Rejected,
    #[default]
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Identity {
    Sequence { producer: String, epoch: u32, sequence: u128 },
    Key(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
    pub(crate) response: AttemptResponse,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AttemptResponse {
    /// The offsets are empty if they are not remembered any more.
    Stored {
        duplicate: bool,
        base_offsets: BTreeMap<Partition, u64>,
    },
    /// Not stored by this attempt, with the error code.
    Rejected(String),
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fetch {
    pub(crate) partition: Partition,
    pub(crate) from: u64,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
    pub(crate) high_watermark: u64,
    pub(crate) next_offset: u64,
    /// Offsets and values in the order of the response.
    pub(crate) records: Vec<(u64, Value)>,
}

/// The period in which a member of a group owned a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Tenure {
    pub(crate) partition: Partition,
    pub(crate) id: u64,
    pub(crate) from: Duration,
    pub(crate) until: Duration,
}

/// An accepted output or offset commit of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberCommit {
    pub(crate) partition: Partition,
    pub(crate) tenure: u64,
    pub(crate) sent: Duration,
    pub(crate) acknowledged: Duration,
}

/// Topics whose records are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CleanupTopic {
    /// Retention removes old records.
    Expiring,
    /// Key compaction keeps the newest record of each key.
    Compacted,
}

/// A record of a [`CleanupTopic`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyedRecord {
    pub(crate) key: Option<u8>,
    pub(crate) value: Option<Value>,
}

/// An append of one batch to a [`CleanupTopic`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CleanupAppend {
    pub(crate) topic: CleanupTopic,
    pub(crate) records: Vec<KeyedRecord>,
    /// The size of the batch.
    pub(crate) bytes: u64,
    /// The offset of the first record, if the append was acknowledged.
    pub(crate) base_offset: Option<u64>,
    /// Rejected with `side_effects: none`.
    pub(crate) rejected: bool,
    /// The start of the append, which is also the timestamp of its records.
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
}

/// A fetch from a [`CleanupTopic`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CleanupFetch {
    pub(crate) topic: CleanupTopic,
    pub(crate) from: u64,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
    pub(crate) response: FetchResponse,
    /// The offsets and timestamps of the records.
    pub(crate) timestamps: Vec<(u64, Timestamp)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FetchResponse {
    BelowLogStart,
    Records(FetchedRecords),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FetchedRecords {
    pub(crate) log_start: u64,
    pub(crate) high_watermark: u64,
    pub(crate) next_offset: u64,
    pub(crate) records: Vec<(u64, KeyedRecord)>,
}

impl CleanupFetch {
    pub(crate) fn records(&self) -> Option<&FetchedRecords> {
        match &self.response {
            FetchResponse::Records(records) => Some(records),
            FetchResponse::BelowLogStart => None,
        }
    }
}

/// A request to delete all records below an offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Trim {
    pub(crate) before: u64,
    pub(crate) started: Duration,
}

/// The last time at which a metadata node listed an object.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LastReference {
    /// When the request was sent.
    pub(crate) requested: Duration,
    /// A lower bound of the log time at the response, since the start.
    pub(crate) log_time: Duration,
}

/// The retention of [`CleanupTopic::Expiring`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Retention {
    /// Clients delete records.
    #[default]
    Trims,
    Age(Duration),
    Bytes(u64),
}

/// The restore of a cluster that has lost all metadata disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Restore {
    pub(crate) lost_at: Duration,
    /// The log time at the end of the archive. Everything that was committed before is restored.
    pub(crate) archived_until: Duration,
    /// Offsets that are never used again, by topic and partition.
    pub(crate) skipped: BTreeMap<(String, u32), Range<u64>>,
}

impl Restore {
    pub(crate) fn skipped_in(&self, topic: &str, partition: u32) -> Range<u64> {
        self.skipped.get(&(topic.to_owned(), partition)).cloned().unwrap_or(0..0)
    }
}

/// Messages that became records, and the events about these records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct QueueHistory {
    /// The bodies of the sent messages by message group.
    pub(crate) sent: BTreeMap<String, Vec<String>>,
    /// The values of the records at the end, by key.
    pub(crate) stored: BTreeMap<String, Vec<String>>,
    /// The high watermark of each partition.
    pub(crate) ends: BTreeMap<u32, u64>,
    /// The offsets in the received events, by partition.
    pub(crate) notified: BTreeMap<u32, Vec<Range<u64>>>,
}

/// What a client has received that follows a partition from its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscription {
    /// The index in its topic.
    pub(crate) partition: u32,
    pub(crate) delivered: Vec<Delivery>,
    pub(crate) ended: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) offset: u64,
    pub(crate) value: Value,
    pub(crate) at: Duration,
}

/// The time from the first attempt of an operation until its success, or until the client gave up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) client: &'static str,
    pub(crate) from: Duration,
    pub(crate) duration: Duration,
}

/// The last measurement of the small appends that the metadata nodes store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Backlog {
    pub(crate) last_append: Duration,
    pub(crate) measured: Duration,
    /// None if no majority has responded.
    pub(crate) bytes: Option<u64>,
}

/// The configuration by which the removal of records and objects is checked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CleanupRules {
    pub(crate) retention: Retention,
    /// How long tombstones are kept.
    pub(crate) tombstones: Duration,
    /// How long unreferenced objects are kept.
    pub(crate) grace: Duration,
    /// Whether log time can be compared with simulated time. False if the clocks of several nodes are wrong.
    pub(crate) clocks_are_right: bool,
    /// Whether the cluster may have taken its first time from clocks that were a few minutes behind. Nothing showed whether they
    /// or the store were wrong, so its first records can expire early.
    pub(crate) may_begin_late: bool,
}

impl CleanupRules {
    /// Whether the age of a record in log time is its true age.
    pub(crate) fn knows_ages(&self) -> bool {
        self.clocks_are_right && !self.may_begin_late
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct History {
    pub(crate) appends: Vec<Append>,
    pub(crate) fetches: Vec<Fetch>,
    pub(crate) tenures: Vec<Tenure>,
    pub(crate) member_commits: Vec<MemberCommit>,
    /// Offsets and values of each partition after all faults have ended.
    pub(crate) final_records: BTreeMap<Partition, Vec<(u64, Value)>>,
    /// The committed input offset for each partition of outputs, at the end.
    pub(crate) final_offsets: BTreeMap<Partition, u64>,
    pub(crate) rules: CleanupRules,
    /// Whether all metadata nodes have lost their disks at the same time.
    pub(crate) disks_were_lost: bool,
    pub(crate) restore: Option<Restore>,
    pub(crate) cleanup_appends: Vec<CleanupAppend>,
    pub(crate) cleanup_fetches: Vec<CleanupFetch>,
    pub(crate) trims: Vec<Trim>,
    /// By object key.
    pub(crate) references: BTreeMap<String, LastReference>,
    /// The creation time of every object by key.
    pub(crate) stored: BTreeMap<String, Duration>,
    /// The deletion time of deleted objects by key.
    pub(crate) deleted: BTreeMap<String, Duration>,
    /// All records of the cleanup topics at the end.
    pub(crate) final_cleanup_fetches: BTreeMap<CleanupTopic, CleanupFetch>,
    /// The last [`Tenure::id`].
    pub(crate) last_tenure: u64,
    pub(crate) queues: QueueHistory,
    pub(crate) kafka: KafkaHistory,
    pub(crate) pipeline: PipelineHistory,
    pub(crate) tables: TableHistory,
    pub(crate) combined: CombinedHistory,
    pub(crate) progress: ProgressHistory,
    /// Event streams of the input.
    pub(crate) streams: Vec<Subscription>,
    /// Whether a majority of the nodes and one frontend were healthy all the time.
    pub(crate) must_always_serve: bool,
    /// How long their own timeouts may hold Kafka clients at a paused frontend, in addition to the usual wait.
    pub(crate) kafka_held: Duration,
    pub(crate) waits: Vec<Wait>,
    pub(crate) backlog: Option<Backlog>,
    /// The number of faults and operations by kind.
    pub(crate) events: BTreeMap<&'static str, u64>,
}

impl History {
    /// When an append was acknowledged first. The cluster is complete then, and all topics exist.
    pub(crate) fn first_acknowledged_append(&self) -> Option<Duration> {
        let is_acknowledged = |append: &&Append| matches!(append.outcome, AppendOutcome::Acknowledged { .. });
        self.appends.iter().filter(is_acknowledged).map(|append| append.ended).min().or(self.pipeline.set_up)
    }

    /// Whether the cluster can be restored with its topics, which the clients do not create again.
    pub(crate) fn has_archived_topics(&self) -> bool {
        let archives = self.stored.iter().filter(|(key, _)| key.contains("/archive/"));
        let last_archive = archives.map(|(_, stored)| *stored).max();
        self.first_acknowledged_append().is_some_and(|first| last_archive > Some(first + ARCHIVE_DELAY_MAX))
    }

    /// Whether a restore may have lost a topic. `acknowledged` has the times of its acknowledged appends.
    pub(crate) fn may_have_lost_topic(&self, mut acknowledged: impl Iterator<Item = Duration>) -> bool {
        self.restore.as_ref().is_some_and(|restore| acknowledged.all(|ended| ended > restore.archived_until))
    }
}

/// A record that covers the input offsets `from..to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Output {
    pub(crate) partition: Partition,
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Output {
    const OFFSET_BITS: u32 = 24;
    /// Distinguishes outputs from random values.
    const MARK: u64 = 0xcafe << 48;

    pub(crate) fn encode(self) -> Value {
        let offsets = (self.from << Self::OFFSET_BITS) | self.to;
        Self::MARK ^ (u64::from(self.partition) << (2 * Self::OFFSET_BITS)) ^ offsets
    }

    /// Returns `None` for other values.
    pub(crate) fn decode(partition: Partition, value: Value) -> Option<Self> {
        let mask = (1 << Self::OFFSET_BITS) - 1;
        let output = Self { partition, from: (value >> Self::OFFSET_BITS) & mask, to: value & mask };
        (output.encode() == value).then_some(output)
    }
}

/// A history that is shared by all clients.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recorder(Arc<Mutex<History>>);

impl Recorder {
    pub(crate) fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that an operation ends now.
    pub(crate) fn served(&self, client: &'static str, from: Duration) {
        self.lock().waits.push(Wait { client, from, duration: now() - from });
    }

    /// Records that a change succeeds now.
    pub(crate) fn changed(&self, action: &'static str, resource: String, sent: Duration) {
        self.lock().combined.changes.push(Change { action, resource, request: sent..now() });
    }

    /// Counts a fault or an operation.
    pub(crate) fn count(&self, event: &'static str) {
        *self.lock().events.entry(event).or_default() += 1;
    }
}
