//! The tables of the metadata core.
//!
//! Design: `docs/dev/design/state-machine.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, NodeId, TopicPartition};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;

use crate::backlog::Backlog;
use crate::cluster::fence::Fence;
use crate::cluster::node::Cluster;
use crate::cluster::session::Sessions;
use crate::cluster::settings::Settings;
use crate::feature_level::FeatureLevel;
use crate::group::Groups;
use crate::limit_share::Shares;
use crate::log::inline::{InlineRate, InlineWindow};
use crate::log::page::DeadPages;
use crate::log::segment::Segments;
use crate::log::topic::Topics;
use crate::maintenance::compact::Compactions;
use crate::maintenance::erasure::{Erasure, LogCut};
use crate::maintenance::job::Jobs;
use crate::maintenance::table::Tables;
use crate::mirror::Mirrors;
use crate::producer::http::Producers;
use crate::producer::idempotency::IdempotencyKeys;
use crate::producer::kafka::KafkaProducers;
use crate::producer::kafka_table::KafkaTable;
use crate::producer::once::OnceKeys;
use crate::producer::transaction::Transactions;
use crate::registry::Registry;
use crate::token::Tokens;
use crate::usage::Usage;
use crate::wakeup::Wakeups;

/// The complete state of the metadata core. Cloning is cheap: clones share their content until one of them changes.
#[derive(Debug, Clone)]
pub struct State {
    pub(crate) applied: LogIndex,
    pub(crate) log_time: Timestamp,
    pub(crate) cluster: Option<Cluster>,
    pub(crate) settings: Settings,
    pub(crate) sessions: Sessions,
    pub(crate) producers: Producers,
    pub(crate) keys: IdempotencyKeys,
    pub(crate) once: OnceKeys,
    pub(crate) kafka_producers: KafkaTable,
    pub(crate) transactions: Transactions,
    pub(crate) topics: Topics,
    pub(crate) segments: Segments,
    pub(crate) inline_window: InlineWindow,
    pub(crate) inline_rate: InlineRate,
    pub(crate) groups: Groups,
    pub(crate) wakeups: Wakeups,
    pub(crate) jobs: Jobs,
    pub(crate) compactions: Compactions,
    pub(crate) erasure: Erasure,
    pub(crate) tables: Tables,
    pub(crate) mirrors: Mirrors,
    pub(crate) dead_pages: DeadPages,
    pub(crate) tokens: Tokens,
    pub(crate) usage: Usage,
    pub(crate) registry: Registry,
    pub(crate) shares: Shares,
    pub(crate) backlog: Backlog,
}

impl Default for State {
    fn default() -> Self {
        Self {
            applied: LogIndex(0),
            log_time: Timestamp::EPOCH,
            cluster: None,
            settings: Settings::default(),
            sessions: Sessions::default(),
            producers: Producers::default(),
            keys: IdempotencyKeys::default(),
            once: OnceKeys::default(),
            kafka_producers: KafkaTable::Full(KafkaProducers::default()),
            transactions: Transactions::default(),
            topics: Topics::default(),
            segments: Segments::default(),
            inline_window: InlineWindow::default(),
            inline_rate: InlineRate::UNUSED,
            groups: Groups::default(),
            wakeups: Wakeups::default(),
            jobs: Jobs::default(),
            compactions: Compactions::default(),
            erasure: Erasure::default(),
            tables: Tables::default(),
            mirrors: Mirrors::default(),
            dead_pages: DeadPages::default(),
            tokens: Tokens::default(),
            usage: Usage::default(),
            registry: Registry::default(),
            shares: Shares::default(),
            backlog: Backlog::default(),
        }
    }
}

impl State {
    /// A clone for readers, without the Kafka producers. While only views exist, each batch changes its sequence in place.
    ///
    /// [`snapshot::write`](crate::snapshot::write) refuses a view. Applying an entry to it, checking its invariants and
    /// asking it about Kafka producers panic, even if the cluster has none.
    #[must_use]
    pub fn view(&self) -> Self {
        let mut view = self.clone();
        view.kafka_producers.omit();
        view
    }

    /// The index of the last applied entry.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The highest log time of the applied entries.
    pub fn log_time(&self) -> Timestamp {
        self.log_time
    }

    /// The time by which stored data expires: `now`, unless deletions are paused.
    pub fn deletion_time(&self, now: Timestamp) -> Timestamp {
        self.deletions_paused_at().map_or(now, |paused| paused.min(now))
    }

    /// The time by which records, rows and tombstones with this retention expire. It is [`Self::late_by`] before the
    /// [deletion time](Self::deletion_time) until the retention has passed for all that may have got a late time.
    pub(crate) fn retention_time(&self, now: Timestamp, retention: Option<Duration>) -> Timestamp {
        let time = self.deletion_time(now);
        let late_records = self.late_until().zip(retention);
        if late_records.is_some_and(|(until, retention)| time.saturating_sub(retention) <= until) {
            time.saturating_sub(self.late_by())
        } else {
            time
        }
    }

    /// The setting `delete.late.by.ms`: how far log time may have been behind the right time.
    pub fn late_by(&self) -> Duration {
        self.settings.typed.delete_late_by
    }

    /// The setting `delete.late.until.ms`: until then, log time may have been behind the right time.
    pub fn late_until(&self) -> Option<Timestamp> {
        let millis = self.settings.typed.delete_late_until;
        (millis > 0).then(|| Timestamp::from_millis(millis.cast_signed()))
    }

    /// The setting `delete.paused.at.ms`.
    pub fn deletions_paused_at(&self) -> Option<Timestamp> {
        let millis = self.settings.typed.delete_paused_at;
        (millis > 0).then(|| Timestamp::from_millis(millis.cast_signed()))
    }

    /// The setting `delete.paused.until.ms`, on which only the leader acts.
    pub fn deletions_paused_until(&self) -> Option<Timestamp> {
        let millis = self.settings.typed.delete_paused_until;
        (millis > 0).then(|| Timestamp::from_millis(millis.cast_signed()))
    }

    /// The level at which entries are proposed; none before the cluster is bootstrapped.
    pub fn feature_level(&self) -> Option<FeatureLevel> {
        self.cluster.as_ref().map(|cluster| cluster.level)
    }

    /// The level whose rules queries follow. A state without a cluster has no rows to which they could apply.
    pub(crate) fn served_level(&self) -> FeatureLevel {
        self.feature_level().unwrap_or(FeatureLevel::CURRENT)
    }

    /// The entry before which the Raft log and its snapshots must be removed, because they contain records.
    pub fn log_cut(&self) -> Option<LogCut> {
        self.erasure.cut
    }

    /// Whether the cluster is closed for writes.
    pub fn fence(&self) -> Fence {
        self.cluster.as_ref().map(|cluster| cluster.fence).unwrap_or_default()
    }

    /// The node with a disk, if it is registered.
    pub fn node_of_disk(&self, disk: u128) -> Option<NodeId> {
        self.cluster.as_ref()?.node_of_disk(disk)
    }

    /// Whether expired and deleted rows may remain for some entries.
    pub(crate) fn removes_in_steps(&self) -> bool {
        self.feature_level() >= Some(FeatureLevel::BOUNDED_ENTRIES)
    }

    /// Whether an idempotency key or a once key has expired.
    pub(crate) fn has_expired_keys(&self, now: Timestamp) -> bool {
        let window = self.settings.typed.idempotency_window;
        self.once.due(now).is_some()
            || self.feature_level().is_some_and(|level| self.keys.due(level, window, now))
    }

    pub(crate) fn has_expired_producers(&self, now: Timestamp) -> bool {
        let window = self.settings.typed.producer_window;
        self.feature_level().is_some_and(|level| self.producers.expired(level, window, now).is_some())
    }

    /// Whether the state may contain a row that expires one `window` after its last use.
    pub(crate) fn may_keep(&self, last_used: Timestamp, window: Duration) -> bool {
        last_used <= self.log_time && (self.removes_in_steps() || self.log_time.since(last_used) < window)
    }

    /// Whether groups and producers may refer to a partition: it exists, or the deletion of its topic is not complete.
    pub(crate) fn may_refer_to(&self, on: TopicPartition) -> bool {
        match self.topics.get(on.topic) {
            Some(topic) => on.partition.0 < topic.partition_count(),
            None => self.backlog.topics.iter().any(|change| change.deleted == Some(on.topic)),
        }
    }

    /// Whether a transaction may include a partition. It keeps those of deleted topics until it ends.
    pub(crate) fn may_include(&self, on: TopicPartition) -> bool {
        self.topics
            .get(on.topic)
            .map_or(self.removes_in_steps(), |topic| on.partition.0 < topic.partition_count())
    }

    pub(crate) fn cluster(&self) -> Result<&Cluster, Problem> {
        self.cluster.as_ref().ok_or_else(not_bootstrapped)
    }

    pub(crate) fn cluster_mut(&mut self) -> Result<&mut Cluster, Problem> {
        self.cluster.as_mut().ok_or_else(not_bootstrapped)
    }
}

fn not_bootstrapped() -> Problem {
    Problem::new(ErrorCode::Unavailable, "cluster is not bootstrapped")
}
