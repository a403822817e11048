//! The partitions that a connection fetches, and which of them have to be read.
//!
//! A partition is *idle* if a read has shown that there is nothing at its fetch offset, and the commit feed has reported
//! no change since before that read. All others are *due*, except while they are being read.
//!
//! Invariant: only the methods that concern all partitions or all topics take longer if more partitions are idle.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use carnax_core::id::TopicPartition;
use carnax_frontend_base::metadata_client::feed::{Changed, CommitFeed, Registration};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_kafka::KafkaError;
use carnax_kafka::message::fetch::{
    FetchPartition, FetchTopic, FetchedPartition, FetchedTopic, ForgottenTopic,
};
use carnax_rpc::WatchedSubject;

use super::slot::{Key, Slot};

/// The estimated memory of a partition, with its registration.
const PARTITION_BYTES: usize = 768;
/// The same for a topic without its name. Most of it is the first node of the map of its partitions.
const TOPIC_BYTES: usize = 1_536;

/// A topic, or the error of its partitions.
pub(super) type Found = Result<Arc<Topic>, KafkaError>;

#[derive(Debug)]
pub(super) struct Assignment {
    /// Each one has a partition.
    topics: BTreeMap<Key, AssignedTopic>,
    due: BTreeSet<Slot>,
    /// The topics that have quotas.
    limited: BTreeSet<Key>,
    /// The subjects of the registration.
    watched: BTreeMap<TopicPartition, Slot>,
    registration: Registration,
    partition_count: usize,
    name_bytes: usize,
    next_turn: u64,
}

#[derive(Debug)]
struct AssignedTopic {
    /// The result of the last lookup.
    found: Found,
    partitions: BTreeMap<i32, Partition>,
}

#[derive(Debug)]
struct Partition {
    wanted: FetchPartition,
    /// Lower turns come first in a response, and have precedence if not all records fit.
    turn: u64,
    /// The fetch offset at which there is nothing to read, until the next change.
    idle_offset: Option<i64>,
    /// What the client knows; `None` if it has got nothing or an error.
    reported: Option<Bounds>,
    watched: Option<TopicPartition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Bounds {
    high_watermark: i64,
    last_stable_offset: i64,
    log_start_offset: i64,
}

/// A partition to read.
pub(super) struct DuePartition {
    pub(super) slot: Slot,
    pub(super) topic: Found,
    pub(super) wanted: FetchPartition,
    turn: u64,
}

/// The changes that requests make.
impl Assignment {
    pub(super) fn new(feed: &Arc<CommitFeed>) -> Self {
        Self {
            topics: BTreeMap::new(),
            due: BTreeSet::new(),
            limited: BTreeSet::new(),
            watched: BTreeMap::new(),
            registration: feed.register([]),
            partition_count: 0,
            name_bytes: 0,
            next_turn: 0,
        }
    }

    /// Keeps exactly the partitions of a full request, in its order.
    pub(super) fn replace(&mut self, entries: &[FetchTopic]) {
        let first_turn = self.next_turn;
        for entry in entries {
            self.insert(entry, Some(first_turn));
        }

        if self.next_turn - first_turn < self.partition_count as u64 {
            let omitted = self.partitions().filter(|(_, partition)| partition.turn < first_turn);
            for slot in Vec::from_iter(omitted.map(|(key, partition)| partition.slot(key))) {
                self.remove(&slot);
            }
        }
    }

    /// Applies an incremental request. New partitions get the last turns.
    pub(super) fn update(&mut self, entries: &[FetchTopic], forgotten: &[ForgottenTopic]) {
        for entry in entries {
            self.insert(entry, None);
        }
        for entry in forgotten {
            let topic = Key::new(&entry.topic, entry.topic_id);
            for index in &entry.partitions {
                self.remove(&Slot { topic: topic.clone(), index: *index });
            }
        }
    }

    /// `first_turn` is that of a full request, in which only the first mention of a partition counts.
    fn insert(&mut self, entry: &FetchTopic, first_turn: Option<u64>) {
        if entry.partitions.is_empty() {
            return;
        }
        let assigned = self.topics.entry(Key::new(&entry.topic, entry.topic_id));
        // All slots share the name in the map.
        let key = assigned.key().clone();
        let assigned = assigned.or_insert_with(|| {
            self.name_bytes += key.name_bytes();
            AssignedTopic { found: Err(KafkaError::UnknownTopicOrPartition), partitions: BTreeMap::new() }
        });

        for wanted in &entry.partitions {
            let partition = match assigned.partitions.entry(wanted.partition) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(vacant) => {
                    self.due.insert(vacant.insert(Partition::new(*wanted, self.next_turn)).slot(&key));
                    self.next_turn += 1;
                    self.partition_count += 1;
                    continue;
                }
            };
            if let Some(first_turn) = first_turn {
                if partition.turn >= first_turn {
                    continue;
                }
                partition.turn = self.next_turn;
                self.next_turn += 1;
            }

            let has_moved = partition.wanted.fetch_offset != wanted.fetch_offset;
            partition.wanted = *wanted;
            if has_moved && partition.idle_offset == Some(wanted.fetch_offset) {
                self.due.remove(&partition.slot(&key));
            } else if has_moved {
                self.due.insert(partition.slot(&key));
            }
        }
    }

    fn remove(&mut self, slot: &Slot) {
        self.watch(slot, None);
        self.due.remove(slot);

        let Some(assigned) = self.topics.get_mut(&slot.topic) else { return };
        if assigned.partitions.remove(&slot.index).is_some() {
            self.partition_count -= 1;
        }
        if assigned.partitions.is_empty() {
            self.topics.remove(&slot.topic);
            self.limited.remove(&slot.topic);
            self.name_bytes -= slot.topic.name_bytes();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partition_count == 0
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.partition_count * PARTITION_BYTES + self.topics.len() * TOPIC_BYTES + self.name_bytes
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.partitions().map(|(key, partition)| partition.slot(key))
    }

    pub(super) fn slots_of(&self, key: &Key) -> impl Iterator<Item = Slot> {
        self.topics[key].partitions.values().map(move |partition| partition.slot(key))
    }

    fn partitions(&self) -> impl Iterator<Item = (&Key, &Partition)> {
        self.topics.iter().flat_map(|(key, topic)| topic.partitions.values().map(move |one| (key, one)))
    }
}

/// Topics. A key must be that of a partition of the assignment.
impl Assignment {
    pub(super) fn topic(&self, key: &Key) -> Result<&Arc<Topic>, KafkaError> {
        self.topics[key].found.as_ref().map_err(|error| *error)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = (&Key, &Found)> {
        self.topics.iter().map(|(key, assigned)| (key, &assigned.found))
    }

    /// Each topic with its highest partition.
    pub(super) fn all_topics(&self) -> Vec<Slot> {
        self.topics.iter().filter_map(|(key, assigned)| assigned.last_slot(key)).collect()
    }

    /// The same for the topics that have a due partition.
    pub(super) fn due_topics(&self) -> Vec<Slot> {
        let mut keys = Vec::from_iter(self.due.iter().map(|slot| &slot.topic));
        keys.dedup();
        keys.into_iter().filter_map(|key| self.topics[key].last_slot(key)).collect()
    }

    /// The topics whose quotas apply. If there are none, any other one stands for the quotas of the caller.
    pub(super) fn charged_topics(&self) -> Vec<Arc<Topic>> {
        if self.limited.is_empty() {
            return Vec::from_iter(self.topics.values().find_map(|assigned| assigned.found.clone().ok()));
        }
        self.limited.iter().filter_map(|key| self.topic(key).ok().cloned()).collect()
    }

    /// Notes the result of a lookup.
    pub(super) fn set_topic(&mut self, key: &Key, found: Found) {
        let Some(assigned) = self.topics.get_mut(key) else { return };
        if found.as_ref().is_ok_and(|topic| !topic.quotas.is_unlimited()) {
            self.limited.insert(key.clone());
        } else {
            self.limited.remove(key);
        }

        let stays_idle = match (&assigned.found, &found) {
            (Ok(last), Ok(topic)) => last.id == topic.id && !topic.may_lack_forwarded_records(),
            _ => false,
        };
        assigned.found = found;
        if !stays_idle {
            for partition in assigned.partitions.values_mut() {
                partition.idle_offset = None;
                self.due.insert(partition.slot(key));
            }
        }
    }
}

/// Changes and reads.
impl Assignment {
    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn has_idle(&self) -> bool {
        self.due.len() < self.partition_count
    }

    /// Makes the partitions due for which the feed has reported changes.
    pub(super) fn take_changes(&mut self) {
        let changed = self.registration.take();
        self.mark_changed(changed);
    }

    /// Waits until a change makes an idle partition due. Cancellation loses no change.
    pub(super) async fn idle_partition_changes(&mut self) {
        loop {
            let changed = self.registration.changed().await;
            if self.mark_changed(changed) {
                return;
            }
        }
    }

    /// Makes a partition due. Returns whether it had an idle offset, which it has not while it is being read.
    pub(super) fn mark(&mut self, slot: Slot) -> bool {
        let Some(partition) = partition_mut(&mut self.topics, &slot) else { return false };
        self.due.insert(slot);
        partition.idle_offset.take().is_some()
    }

    /// As [`mark`](Self::mark) for all partitions.
    pub(super) fn mark_all(&mut self) -> bool {
        self.mark_each(Vec::from_iter(self.slots()))
    }

    fn mark_changed(&mut self, changed: Changed) -> bool {
        match changed {
            Changed::Nothing => false,
            Changed::Partitions(partitions) => {
                let slots = partitions.iter().filter_map(|on| self.watched.get(on).cloned());
                self.mark_each(slots.collect())
            }
            Changed::Everything => self.mark_all(),
        }
    }

    fn mark_each(&mut self, slots: Vec<Slot>) -> bool {
        let mut had_idle_offset = false;
        for slot in slots {
            had_idle_offset |= self.mark(slot);
        }
        had_idle_offset
    }

    /// Begins a read of the due partitions, and returns them in their turns. The caller must [`settle`](Self::settle) or
    /// [`mark`](Self::mark) each one.
    pub(super) fn take_due(&mut self) -> Vec<DuePartition> {
        let mut taken = Vec::with_capacity(self.due.len());
        for slot in std::mem::take(&mut self.due) {
            let Some(assigned) = self.topics.get_mut(&slot.topic) else { continue };
            let Some(partition) = assigned.partitions.get_mut(&slot.index) else { continue };
            partition.idle_offset = None;
            let topic = assigned.found.clone();
            taken.push(DuePartition { slot, topic, wanted: partition.wanted, turn: partition.turn });
        }
        taken.sort_unstable_by_key(|due| due.turn);
        taken
    }

    /// Registers a slot for the changes of a partition, or of none. Returns whether it is registered.
    ///
    /// Two names have the same id for a moment if a topic is undeleted under another name. The first one keeps it.
    pub(super) fn watch(&mut self, slot: &Slot, on: Option<TopicPartition>) -> bool {
        let Some(partition) = partition_mut(&mut self.topics, slot) else { return false };
        if partition.watched == on {
            return on.is_some();
        }
        if let Some(former) = partition.watched.take() {
            self.watched.remove(&former);
            self.registration.remove(&subject(former));
        }

        let Some(on) = on.filter(|on| !self.watched.contains_key(on)) else { return false };
        partition.watched = Some(on);
        self.watched.insert(on, slot.clone());
        self.registration.add(subject(on));
        true
    }

    /// Ends the read of a partition, which has found nothing at `idle_offset`.
    pub(super) fn settle(&mut self, slot: &Slot, idle_offset: i64) {
        // The read may lack a change that was taken after its start.
        if self.due.contains(slot) {
            return;
        }
        let Some(partition) = partition_mut(&mut self.topics, slot) else { return };
        partition.idle_offset = Some(idle_offset);
        if partition.wanted.fetch_offset != idle_offset {
            self.due.insert(slot.clone());
        }
    }

    /// The topics of a response, from the partitions that were read or refused.
    ///
    /// An incremental response has those with records, an error, a referral or other bounds. A full one has all.
    pub(super) fn respond(
        &mut self,
        answers: HashMap<Slot, FetchedPartition>,
        is_full: bool,
    ) -> Vec<FetchedTopic> {
        let mut included = Vec::with_capacity(if is_full { self.partition_count } else { answers.len() });
        if is_full {
            for (key, partition) in self.partitions() {
                let slot = partition.slot(key);
                if !answers.contains_key(&slot) {
                    included.push((partition.turn, slot, partition.unchanged()));
                }
            }
        }
        for (slot, answer) in answers {
            let Some(partition) = partition_mut(&mut self.topics, &slot) else { continue };
            let bounds = Bounds::of(&answer);
            let is_known = bounds.is_some() && bounds == partition.reported && answer.records.is_empty();
            partition.reported = bounds;
            if bounds.is_none() {
                partition.idle_offset = None;
                self.due.insert(slot.clone());
            }
            if is_full || !is_known {
                included.push((partition.turn, slot, answer));
            }
        }
        included.sort_unstable_by_key(|(turn, ..)| *turn);

        let mut topics = Vec::new();
        let mut last_key = None;
        for (_, slot, answer) in included {
            if !answer.records.is_empty() {
                self.move_to_end(&slot);
            }
            if last_key.as_ref() != Some(&slot.topic) {
                topics.push(slot.topic.entry());
                last_key = Some(slot.topic);
            }
            topics.last_mut().expect("the first partition adds a topic").partitions.push(answer);
        }
        topics
    }

    /// In a session, the client cannot rotate the partitions itself.
    fn move_to_end(&mut self, slot: &Slot) {
        if let Some(partition) = partition_mut(&mut self.topics, slot) {
            partition.turn = self.next_turn;
            self.next_turn += 1;
        }
    }
}

impl AssignedTopic {
    fn last_slot(&self, key: &Key) -> Option<Slot> {
        self.partitions.last_key_value().map(|(_, partition)| partition.slot(key))
    }
}

impl Partition {
    fn new(wanted: FetchPartition, turn: u64) -> Self {
        Self { wanted, turn, idle_offset: None, reported: None, watched: None }
    }

    fn slot(&self, topic: &Key) -> Slot {
        Slot { topic: topic.clone(), index: self.wanted.partition }
    }

    /// The entry of an idle partition in a full response.
    fn unchanged(&self) -> FetchedPartition {
        let bounds = self.reported.expect("a partition is due until its bounds are reported");
        FetchedPartition {
            partition_index: self.wanted.partition,
            error: KafkaError::None,
            high_watermark: bounds.high_watermark,
            last_stable_offset: bounds.last_stable_offset,
            log_start_offset: bounds.log_start_offset,
            preferred_broker: None,
            records: Vec::new(),
        }
    }
}

impl Bounds {
    /// `None` for an error or a referral.
    fn of(answer: &FetchedPartition) -> Option<Self> {
        let FetchedPartition { high_watermark, last_stable_offset, log_start_offset, .. } = *answer;
        (high_watermark >= 0).then_some(Self { high_watermark, last_stable_offset, log_start_offset })
    }
}

fn partition_mut<'a>(topics: &'a mut BTreeMap<Key, AssignedTopic>, slot: &Slot) -> Option<&'a mut Partition> {
    topics.get_mut(&slot.topic)?.partitions.get_mut(&slot.index)
}

fn subject(on: TopicPartition) -> WatchedSubject {
    WatchedSubject { topic: on.topic, partition: Some(on.partition) }
}
