//! Queues: groups whose workers lease single messages.
//!
//! ```text
//!  log start                                     next            stable offset
//!  ├─────────[ leased ]───[ dead ][ waiting ]─────┼───── new ─────┤
//!            └─────── runs; the rest is finished ─┘
//! ```
//!
//! Finished and new messages take no memory. A lease expires without a command: its run is due from its end on. Only
//! the end of a last allowed lease is proposed by the leader, because it changes the message into a dead one.
//!
//! Invariants (see [`invariant`](crate::invariant)): a queue has a position for each partition of its existing topics;
//! runs do not overlap, and lie between the log start and `next`, which is not above the stable offset. Those on
//! runs hold once the [`sweep`] is done.
//!
//! Design: `docs/dev/design/queues.md`.

mod access;
mod admin;
mod bookmark;
mod capacity;
mod check;
mod copies;
mod endings;
mod enqueue;
mod erasure;
mod errors;
mod extent;
mod growth;
mod holes;
mod inactive;
mod job;
mod kept;
mod lease;
mod letter_losses;
mod letters;
mod line;
mod marks;
mod member;
mod moved;
mod outlook;
mod position;
mod priority;
mod purge;
mod redrive;
mod removed;
mod room;
mod rotation;
mod run;
mod schedule;
mod settle;
mod single;
mod slots;
mod sweep;
mod throttle;
mod timetable;
mod topic_losses;
mod withdrawn;

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::name::{GroupName, MemberId, TokenId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_rpc::{MessageRange, QueueConfig, QueueMemberDescription, QueueStart, QueueTotals};
use imbl::{OrdMap, OrdSet, Vector};

pub(crate) use self::access::Edit;
pub(crate) use self::admin::QueueChange;
pub(crate) use self::bookmark::Bookmark;
use self::capacity::{Sizes, Usage};
pub(crate) use self::check::{check_budget, check_receive, check_settle, name_in_use};
pub(crate) use self::copies::{Copies, CopyKind, Link, Place};
pub(crate) use self::endings::{Bitmap, Ending, Endings, end as bitmap_end};
use self::errors::Errors;
pub(crate) use self::extent::Extent;
pub(crate) use self::holes::Holes;
pub(crate) use self::job::Fate;
pub(crate) use self::lease::{Budget, Offsets};
pub(crate) use self::letters::{Floor, Letters};
use self::line::Line;
pub(crate) use self::marks::{Marks, PAST_RANGES_MAX, PastRange};
pub(crate) use self::member::QUEUE_MEMBER_EPOCH;
pub(crate) use self::moved::{Move, Moved};
pub(crate) use self::outlook::Outlook;
pub(crate) use self::position::{Position, Turn, notice, partition_of};
pub(crate) use self::priority::{Scope, Turns};
use self::removed::{Removals, Removed};
pub(crate) use self::room::Room;
pub(crate) use self::run::{Lease, Run, Runs};
pub(crate) use self::settle::DEATHS_MAX;
pub(crate) use self::single::{check_ids, range_of};
pub(crate) use self::sweep::Sweep;
pub(crate) use self::throttle::Bucket;
pub(crate) use self::timetable::Timetable;
use crate::log::topic::Topics;

/// Maximum number of versions that a lost tail of the log has assigned.
const VERSIONS_SKIPPED: u64 = 1 << 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Queue {
    pub(crate) version: u64,
    /// The token that created it, to whose share of the limits it counts.
    pub(crate) owner: Option<TokenId>,
    /// The token that set the dead-letter topic.
    pub(crate) dead_letter_token: Option<TokenId>,
    /// Whether that was a token, or a user with a password. Absent before feature level 14, and for administrators that only
    /// frontends know.
    pub(crate) dead_letter_credential: Option<bool>,
    pub(crate) start: QueueStart,
    /// The entries that were set, with normalized values.
    pub(crate) entries: Arc<ConfigEntries>,
    /// All settings, including defaults.
    pub(crate) config: QueueConfig,
    /// The topics, with their ids while they exist.
    pub(crate) topics: OrdMap<TopicName, Option<TopicId>>,
    /// The topics that Kafka clients have added, and that the definition does not name.
    pub(crate) implicit: OrdSet<TopicName>,
    /// Its [default topic](Self::default_topic), if added topics would have changed that.
    pub(crate) kept_default: Option<TopicName>,
    pub(crate) members: OrdMap<MemberId, Arc<QueueMemberDescription>>,
    pub(crate) totals: QueueTotals,
    /// Below level 16: the partition from which new messages were last taken; the following ones have their turn.
    pub(crate) turn: Option<TopicPartition>,
    pub(crate) turns: Turns,
    /// For `rate.max`.
    pub(crate) bucket: Bucket,
    pub(crate) positions: OrdMap<TopicPartition, Position>,
    pub(crate) runs: Runs,
    /// The messages below `next` that wait for their delivery time.
    pub(crate) schedule: Timetable,
    /// Those of deleted topics.
    pub(crate) inactive_schedule: Timetable,
    /// Dead messages that get no dead letter. Their `due` is the time of their death.
    pub(crate) kept: Runs,
    /// The number of kept messages and dead letters that were removed before a redrive.
    pub(crate) forgotten: u64,
    pub(crate) moved: Moved,
    pub(crate) endings: Endings,
    /// The number of cancelled and purged messages.
    pub(crate) cancelled: u64,
    /// The number of dead messages and dead letters that were discarded.
    pub(crate) discarded: u64,
    /// An upper bound for the messages and dead letters whose records were gone when the queue reached them.
    pub(crate) skipped: u64,
    /// The offsets of its dead letters, in place of holes. They tell them from those of other queues in the same topic.
    pub(crate) letters: Holes,
    pub(crate) floor: Floor,
    pub(crate) copies: Copies,
    pub(crate) errors: Errors,
    pub(crate) paused: bool,
    pub(crate) sweep: Sweep,
    /// Its progress in deleted and [removed] topics.
    pub(crate) bookmarks: OrdMap<TopicId, Arc<Bookmark>>,
    pub(crate) removed: Removed,
    /// What the bookmarks take of the limits.
    bookmarked: Sizes,
    /// The messages that died last, in that order. It tells them from acknowledged ones when both are finished.
    pub(crate) deaths: Arc<Vec<MessageRange>>,
    /// The partitions with offsets from `next` on, unless these wait for earlier messages (`order=partition`).
    with_new: OrdSet<TopicPartition>,
    /// The partitions by their [`Position::due`].
    by_due: OrdSet<(Timestamp, TopicPartition)>,
    line: Line,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Queues {
    pub(crate) by_name: OrdMap<GroupName, Arc<Queue>>,
    /// The queues of each topic name.
    by_topic: OrdMap<TopicName, OrdSet<GroupName>>,
    /// The queues by the topic of their [`Queue::letters`].
    by_letter_topic: OrdMap<TopicId, OrdSet<GroupName>>,
    /// The highest version that a queue has had.
    pub(crate) last_version: u64,
    usage: Usage,
    removals: Removals,
    /// The sweeping queues, by their number of runs.
    sweeping: OrdSet<(usize, GroupName)>,
    /// The runs of deleted queues, whose memory is freed in steps. They decide nothing, and are not in snapshots.
    deleted: Vector<Runs>,
    /// The holes of all partitions, because a queue can be created later.
    pub(crate) holes: Holes,
    /// The [`Queue::letters`] of queues that were deleted or have left their dead-letter topic, from level 16 on.
    pub(crate) abandoned_letters: Holes,
    /// The end that a partition had at the last [growth] of its topic, until the log start reaches it. Empty below level 17.
    pub(crate) grown_at: OrdMap<TopicPartition, Offset>,
    pub(crate) marks: Marks,
}

impl Queue {
    /// A queue without topics. `config` must be what `entries` mean.
    pub(crate) fn new(entries: ConfigEntries, config: QueueConfig) -> Self {
        Self {
            version: 0,
            owner: None,
            dead_letter_token: None,
            dead_letter_credential: None,
            implicit: OrdSet::new(),
            kept_default: None,
            sweep: Sweep::default(),
            bookmarks: OrdMap::new(),
            removed: Removed::new(),
            bookmarked: Sizes::default(),
            deaths: Arc::default(),
            start: QueueStart::default(),
            entries: Arc::new(entries),
            runs: Runs::new(&config),
            kept: Runs::new(&QueueConfig::default()),
            forgotten: 0,
            moved: Moved::default(),
            endings: Endings::default(),
            cancelled: 0,
            discarded: 0,
            skipped: 0,
            letters: Holes::default(),
            floor: Floor::default(),
            copies: Copies::default(),
            schedule: Timetable::default(),
            inactive_schedule: Timetable::default(),
            errors: Errors::default(),
            paused: false,
            config,
            topics: OrdMap::new(),
            members: OrdMap::new(),
            totals: QueueTotals::default(),
            turn: None,
            turns: Turns::default(),
            bucket: Bucket::default(),
            positions: OrdMap::new(),
            with_new: OrdSet::new(),
            by_due: OrdSet::new(),
            line: Line::default(),
        }
    }

    /// Whether it leases no messages to workers.
    pub(crate) fn is_halted(&self) -> bool {
        self.paused || self.is_sweeping()
    }

    /// Its entry in [`Queues::sweeping`].
    fn sweeping_entry(&self, name: &GroupName) -> Option<(usize, GroupName)> {
        self.is_sweeping().then(|| (self.runs.len() + self.kept.len(), name.clone()))
    }

    /// Changes each run, and builds all indexes anew.
    fn rebuild(&mut self, topics: &Topics, now: Timestamp, change: impl Fn(Run) -> Run) {
        let empty = self.runs.emptied(&self.config);
        let former = std::mem::replace(&mut self.runs, empty);
        for (on, from, run) in former.iter() {
            self.runs.insert(on, from, change(run.clone()));
        }
        self.with_new.clear();
        self.by_due.clear();
        self.line = Line::default();
        for (on, position) in &self.positions.clone() {
            self.positions.insert(*on, Position { due: None, in_line: None, ..*position });
            self.refresh(topics, now, *on);
        }
    }
}

impl Queues {
    pub(crate) fn get(&self, name: &GroupName) -> Result<&Queue, Problem> {
        self.by_name.get(name).map(|queue| &**queue).ok_or_else(|| not_found(name))
    }

    /// Changes a queue, but not the names of its topics.
    pub(crate) fn change<T>(
        &mut self,
        name: &GroupName,
        change: impl FnOnce(&mut Queue) -> T,
    ) -> Result<T, Problem> {
        let queue = Arc::make_mut(self.by_name.get_mut(name).ok_or_else(|| not_found(name))?);
        let (before, removed) = (Sizes::of(queue), queue.removed.clone());
        if let Some(entry) = queue.sweeping_entry(name) {
            self.sweeping.remove(&entry);
        }
        let letter_topic = queue.noted_letter_topic();
        let result = change(queue);
        self.sweeping.extend(queue.sweeping_entry(name));
        self.usage.replace(queue.owner.as_ref(), before, Sizes::of(queue));
        self.removals.replace(name, &removed, &queue.removed);
        let new_letter_topic = queue.noted_letter_topic();
        self.index_letters(name, letter_topic, new_letter_topic);
        Ok(result)
    }

    /// Stores a queue without checks.
    pub(crate) fn insert(&mut self, name: &GroupName, queue: Queue) {
        self.remove(name);
        for topic in queue.topics.keys() {
            self.by_topic.entry(topic.clone()).or_default().insert(name.clone());
        }
        self.sweeping.extend(queue.sweeping_entry(name));
        self.usage.replace(queue.owner.as_ref(), Sizes::default(), Sizes::of(&queue));
        self.removals.replace(name, &Removed::new(), &queue.removed);
        self.index_letters(name, None, queue.noted_letter_topic());
        self.by_name.insert(name.clone(), Arc::new(queue));
    }

    fn remove(&mut self, name: &GroupName) {
        let Some(queue) = self.by_name.remove(name) else { return };
        for topic in queue.topics.keys() {
            let Some(queues) = self.by_topic.get_mut(topic) else { continue };
            queues.remove(name);
            if queues.is_empty() {
                self.by_topic.remove(topic);
            }
        }
        if let Some(entry) = queue.sweeping_entry(name) {
            self.sweeping.remove(&entry);
        }
        self.usage.replace(queue.owner.as_ref(), Sizes::of(&queue), Sizes::default());
        self.removals.replace(name, &queue.removed, &Removed::new());
        self.index_letters(name, queue.noted_letter_topic(), None);
    }

    /// The partitions of all queues. Only a restore adds some beyond the limit.
    pub(crate) fn partition_count(&self) -> u64 {
        self.usage.all.partitions
    }

    /// The number of queues that read a topic.
    pub(crate) fn readers(&self, topic: &TopicName) -> usize {
        self.by_topic.get(topic).map_or(0, OrdSet::len)
    }

    /// Notes new records in a partition.
    pub(crate) fn appended(&mut self, topics: &Topics, now: Timestamp, on: TopicPartition) {
        for name in self.of_partition(topics, on).iter().flatten() {
            if self
                .by_name
                .get(name)
                .is_some_and(|queue| !queue.with_new.contains(&on) && !queue.is_blocked(on))
            {
                self.change_known(name, |queue| queue.refresh(topics, now, on));
            }
        }
    }

    /// Removes the messages below the log start of a partition.
    pub(crate) fn trimmed(&mut self, topics: &Topics, now: Timestamp, on: TopicPartition) {
        let Some(partition) = partition_of(topics, on) else { return };
        for name in self.of_partition(topics, on).iter().flatten() {
            let holes = self.holes.clone();
            self.change_known(name, |queue| queue.trim(topics, &holes, now, on));
        }
        self.holes.trim(on, partition.log_start);
        self.abandoned_letters.trim(on, partition.log_start);
        self.marks.trim(on, partition.log_start);
        if self.grown_at.get(&on).is_some_and(|end| *end <= partition.log_start) {
            self.grown_at.remove(&on);
        }
    }

    /// Adds the partitions of a new topic, or the new partitions of a topic, which are empty.
    pub(crate) fn topic_grew(&mut self, topics: &Topics, topic: &TopicName) {
        for name in self.by_topic.get(topic).cloned().iter().flatten() {
            if self.change_known(name, |queue| queue.add_partitions(topics, topic)) {
                self.raise_version(name);
            }
        }
    }

    pub(crate) fn topic_purged(&mut self, id: TopicId, topic: &TopicName) {
        self.holes.topic_deleted(id);
        self.abandoned_letters.topic_deleted(id);
        self.marks.topic_deleted(id);
        self.forget_growth(id);
        self.remove_bookmarks(id, topic);
        for name in &self.removals.queues(id) {
            self.change_known(name, |queue| queue.drop_bookmark(id));
        }
    }

    /// Removes the messages of a deleted topic, unless they are [inactive]. The queues keep its name.
    pub(crate) fn topic_deleted(&mut self, topic: &TopicName) {
        for name in self.by_topic.get(topic).cloned().iter().flatten() {
            self.change_known(name, |queue| queue.remove_partitions(topic));
            self.raise_version(name);
        }
    }

    /// The queues after a restore: without members, with all leases ended, and with versions that were never assigned.
    pub(crate) fn restored(&self, topics: &Topics, now: Timestamp) -> Self {
        let is_used = self.last_version > 0;
        let last_version = if is_used { self.last_version.saturating_add(VERSIONS_SKIPPED) } else { 0 };
        let mut restored = Self { last_version, ..self.without_queues() };
        for (name, queue) in &self.by_name {
            let mut queue = Queue { version: last_version, members: OrdMap::new(), ..(**queue).clone() };
            let end_lease =
                |run: Run| if run.lease.is_some() { Run { due: run.due.min(now), ..run } } else { run };
            queue.rebuild(topics, now, end_lease);
            for topic in queue.abandoned(topics, &queue.implicit) {
                queue.remove_topic(&topic);
            }
            restored.insert(name, queue);
        }
        restored
    }

    /// Stops reporting the messages that are finished by now as acknowledged. Dropped rows would look the same.
    pub(crate) fn doubt_endings(&mut self) {
        for name in self.by_name.clone().keys() {
            self.change_known(name, |queue| {
                for (on, _) in queue.endings.clone().partitions() {
                    queue.endings.doubt_below(on, queue.next(on).unwrap_or(Offset::MAX));
                }
            });
        }
    }

    /// The same queues with all counters and indexes built anew.
    pub(crate) fn reindexed(&self, topics: &Topics, now: Timestamp) -> Self {
        let mut reindexed = self.without_queues();
        for (name, queue) in &self.by_name {
            let mut queue = (**queue).clone();
            queue.rebuild(topics, now, |run| run);
            reindexed.insert(name, queue);
        }
        reindexed
    }

    fn without_queues(&self) -> Self {
        Self {
            last_version: self.last_version,
            holes: self.holes.clone(),
            abandoned_letters: self.abandoned_letters.clone(),
            grown_at: self.grown_at.clone(),
            marks: self.marks.clone(),
            ..Self::default()
        }
    }

    fn of_partition(&self, topics: &Topics, on: TopicPartition) -> Option<OrdSet<GroupName>> {
        if self.by_topic.is_empty() {
            return None;
        }
        self.by_topic.get(&topics.live(on.topic)?.name).cloned()
    }

    fn change_known<T>(&mut self, name: &GroupName, change: impl FnOnce(&mut Queue) -> T) -> T {
        self.change(name, change).expect("the caller has found the queue")
    }

    fn raise_version(&mut self, name: &GroupName) {
        self.last_version = self.last_version.saturating_add(1);
        let version = self.last_version;
        self.change_known(name, |queue| queue.version = version);
    }
}

fn not_found(name: &GroupName) -> Problem {
    Problem::of(ErrorCode::QueueNotFound).with(|facts| facts.actual = Some(name.to_string()))
}
