//! Queues: a topic `t` with a queue `q`, and short forms of the calls of its workers.

mod administration;
mod dead_letter_access;
mod dead_letters;
mod delivery;
mod fates;
pub(crate) mod golden;
mod growth;
mod held;
mod holes;
pub(crate) mod identity;
mod kept;
mod limits;
mod losses;
mod model;
mod order;
mod priorities;
mod removed;
pub(crate) mod schedule;
pub(crate) mod single;
mod sweeps;
mod tenants;
mod turns;
pub(crate) mod undo;

use std::ops::Range;

use carnax_core::id::{CommitNumber, LogIndex, PartitionIndex, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Outcome, Reply, answer};
use carnax_rpc::{
    BatchStamp, CommitExtendedSegments, CommitSegments, DeadLetters, DescribeQueue, EndTransaction, LeaseId,
    LeaseRef, ListMessages, MessagePosition, MessageRange, MessageSelection, MessageState, MessagesReceived,
    MessagesSettled, OpenTransactionalProducer, PauseQueue, ProducerPair, PutQueue, QueueCounts,
    QueueDescription, QueueStart, ReceiveMessages, ReceiveScope, RedriveMessages, SegmentCommit,
    SegmentOutcome, SettleAction, SettleMessages, Settlement, TakeDeadLetters, UnitCommit, UnitExtension,
    UnitOutcome, UnitSettlement, UnitTransaction, UnsettledReason,
};

use crate::support::{Cluster, INCARNATION, read_snapshot, slice, snapshot_bytes, topic_id, unit};
use crate::writer::{Writer, at};

/// The default of `lease.ms`.
const LEASE: i64 = 30_000;
const RELEASE: SettleAction = SettleAction::Release { delay_ms: 0 };
const WITH_DEAD_LETTERS: (&str, &str) = ("dead.letter.topic", "dead");

/// A cluster with the topics `t` and `dead`, and a queue `q` that reads `t` from its start.
struct Workers {
    writer: Writer,
    /// The partitions of `t` that the commit feed reported for the last command.
    woken: Vec<u32>,
    /// The producer of the open transaction, and the next sequence number in each partition.
    transaction: Option<(ProducerPair, [i32; 3])>,
    /// Whether each entry is encoded and decoded, and followed by a check of the invariants. That takes most of the time.
    checks_entries: bool,
}

impl Workers {
    fn new(partitions: u32, config: &[(&str, &str)]) -> Self {
        Self::of_level(FeatureLevel::CURRENT, partitions, config)
    }

    fn of_level(level: FeatureLevel, partitions: u32, config: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::of_level(level);
        let session = cluster.open_session();
        let mut writer = Writer { cluster, session, number: 0 };
        writer.cluster.create("t", 1, partitions);
        writer.cluster.create("dead", 2, 1);
        let mut workers = Self::of(writer);
        workers.apply(Command::PutQueue(put(Some(&["t"]), config))).unwrap();
        workers
    }

    fn of(writer: Writer) -> Self {
        Self { writer, woken: Vec::new(), transaction: None, checks_entries: true }
    }

    fn apply(&mut self, command: Command) -> Outcome {
        let cluster = &mut self.writer.cluster;
        let outcome = if self.checks_entries {
            cluster.apply(command)
        } else {
            cluster.index += 1;
            let entry = Entry { level: cluster.level, log_time: at(cluster.now), commands: vec![command] };
            cluster.state.apply(LogIndex(cluster.index), &entry).remove(0)
        };
        let notices = answer::grown_partitions(std::slice::from_ref(&outcome)).into_iter();
        self.woken =
            notices.filter(|notice| notice.topic == topic_id(1)).map(|notice| notice.partition.0).collect();
        outcome
    }

    fn now(&self) -> Timestamp {
        at(self.writer.cluster.now)
    }

    fn wait(&mut self, millis: i64) {
        self.writer.wait(millis);
    }

    /// Appends one slice of ten bytes per record.
    fn append(&mut self, partition: u32, records: u32) {
        let slice = slice(topic_id(1), partition, 0, u64::from(records) * 10, records, 5);
        let outcome = self.commit(unit(vec![slice]), UnitExtension::default());
        assert!(matches!(outcome, UnitOutcome::Accepted { .. }), "{outcome:?}");
    }

    /// Appends records to the open transaction, or to a new one.
    fn append_open(&mut self, partition: u32, records: u32) {
        self.append_unit_open(unit(vec![slice(topic_id(1), partition, 0, 10, records, 5)]));
    }

    fn append_unit_open(&mut self, unit: UnitCommit) {
        let (partition, records) = (unit.slices[0].partition.0, unit.slices[0].records);
        let (pair, mut sequences) = self.transaction.take().unwrap_or_else(|| {
            let (id, attempt) = ("tx".parse().unwrap(), self.writer.cluster.index);
            let open =
                OpenTransactionalProducer { id, timeout_millis: 60_000, pair: None, attempt, token: None };
            match self.apply(Command::OpenTransactionalProducer(open)) {
                Ok(Reply::TransactionalProducerOpened(opened)) => (opened.status.pair, [0; 3]),
                other => panic!("{other:?}"),
            }
        });
        let sequence = &mut sequences[partition as usize];
        let batch = Some(BatchStamp { producer: pair.producer, epoch: pair.epoch, sequence: *sequence });
        *sequence += i32::try_from(records).unwrap();
        self.transaction = Some((pair, sequences));
        let unit = UnitCommit { batch, ..unit };
        let transaction = Some(UnitTransaction { id: "tx".parse().unwrap(), adds: true });
        let outcome = self.commit(unit, UnitExtension { transaction, ..UnitExtension::default() });
        assert!(matches!(outcome, UnitOutcome::Accepted { .. }), "{outcome:?}");
    }

    fn end_transaction(&mut self, commit: bool) {
        let (pair, _) = self.transaction.take().unwrap();
        let end =
            EndTransaction { id: "tx".parse().unwrap(), pair, commit, raises_epoch: true, transaction: None };
        self.apply(Command::EndTransaction(end)).unwrap();
    }

    fn commit(&mut self, unit: UnitCommit, extension: UnitExtension) -> UnitOutcome {
        self.writer.number += 1;
        let Writer { cluster, session, number } = &self.writer;
        let segment = cluster.segment(u128::from(cluster.index) << 32);
        let segments = vec![SegmentCommit { segment, size: 1_000_000, units: vec![unit], content: None }];
        let commit = CommitSegments {
            incarnation: INCARNATION,
            session: *session,
            number: CommitNumber(*number),
            segments,
        };
        let extended = CommitExtendedSegments { commit, extensions: vec![extension] };
        match self.apply(Command::CommitExtendedSegments(extended)).unwrap() {
            Reply::SegmentsCommitted(committed) | Reply::SegmentsSettled { committed, .. } => {
                let SegmentOutcome::Decided(units) = &committed.outcomes[0] else { panic!("{committed:?}") };
                units[0].clone()
            }
            other => panic!("{other:?}"),
        }
    }

    /// Appends one record to the topic `dead` in a unit that acknowledges messages.
    fn acknowledge_in_unit(&mut self, lease: u64, range: MessageRange) -> Result<(), Problem> {
        match self.commit(unit(vec![slice(topic_id(2), 0, 0, 10, 1, 5)]), acknowledging(lease, range)) {
            UnitOutcome::Refused(problem) => Err(problem),
            _ => Ok(()),
        }
    }

    fn request(&self, lease: u64, max_messages: u32) -> ReceiveMessages {
        ReceiveMessages {
            queue: name(),
            scope: ReceiveScope::Queue { version: self.describe().version },
            lease: LeaseId(lease),
            holder: None,
            lease_ms: None,
            max_messages,
            max_bytes: u64::MAX,
            settlements: Vec::new(),
            keys: Vec::new(),
            times: Vec::new(),
        }
    }

    /// Serves a receive as the leader does.
    fn call(&mut self, request: &ReceiveMessages) -> Result<MessagesReceived, Problem> {
        let mut settled = MessagesSettled::default();
        if answer::must_receive(&self.writer.cluster.state, request, self.now())? {
            settled = settled_of(self.apply(Command::ReceiveMessages(request.clone()))?);
        }
        Ok(answer::received(&self.writer.cluster.state, request, settled, self.now()))
    }

    /// Partition, offsets and deliveries of the leased messages.
    fn receive(&mut self, lease: u64, max_messages: u32) -> Vec<(u32, Range<u64>, u32)> {
        let request = self.request(lease, max_messages);
        leased(&self.call(&request).unwrap())
    }

    /// Settles offsets of partition 0; returns those that were not changed.
    fn settle(
        &mut self,
        lease: u64,
        offsets: Range<u64>,
        action: SettleAction,
    ) -> Vec<(Range<u64>, UnsettledReason)> {
        let settled = self.settle_all(vec![settlement(lease, range(0, offsets), action)]);
        settled.unsettled.iter().map(|part| (part.from.0..part.to.0, part.reason)).collect()
    }

    fn settle_all(&mut self, settlements: Vec<Settlement>) -> MessagesSettled {
        let request = SettleMessages { queue: name(), settlements, release: None };
        settled_of(self.apply(Command::SettleMessages(request)).unwrap())
    }

    /// Ends the last leases as the leader does; returns whether there were any.
    fn expire_leases(&mut self) -> bool {
        let queue = answer::queues_with_expired_leases(&self.writer.cluster.state, self.now()).pop();
        queue.is_some_and(|queue| self.apply(Command::ExpireLeases { queue }).is_ok())
    }

    fn take_dead_letters(&mut self, lease: u64, max_messages: u32) -> Option<DeadLetters> {
        let (_, queue) = answer::due_dead_letters(&self.writer.cluster.state, self.now())?;
        let request = TakeDeadLetters { lease: LeaseId(lease), max_messages, max_bytes: u64::MAX };
        self.apply(Command::LeaseDeadLetters { queue: queue.clone(), request }).unwrap();
        answer::dead_letters(&self.writer.cluster.state, &queue, LeaseId(lease))
    }

    fn set(&mut self, setting: &str, value: &str) {
        self.apply(Command::PutQueue(put(None, &[(setting, value)]))).unwrap();
    }

    fn set_paused(&mut self, paused: bool) {
        self.apply(Command::PauseQueue(PauseQueue { queue: name(), paused })).unwrap();
    }

    /// Returns the number of messages.
    fn redrive(&mut self, range: MessageRange) -> Result<u64, Problem> {
        match self.apply(Command::RedriveMessages(RedriveMessages { queue: name(), ranges: vec![range] }))? {
            Reply::MessagesRedriven { redriven, .. } => {
                Ok(redriven.ranges.iter().map(MessageRange::count).sum())
            }
            other => panic!("{other:?}"),
        }
    }

    /// Partition, offset, deliveries and error of the messages on all pages.
    fn list(&self, topic: &str, state: MessageState, max: u32) -> Vec<((u32, u64), u32, Option<String>)> {
        let (topics, selection) = (vec![topic.parse().unwrap()], MessageSelection::After(None));
        let (mut request, mut all) =
            (ListMessages { queue: name(), state, topics, selection, max, soonest: None }, Vec::new());
        loop {
            let page = answer::list_messages(&self.writer.cluster.state, &request, self.now()).unwrap();
            for listed in page.ranges {
                let MessageRange { on, from, to } = listed.messages.range;
                let error = |offset| page.errors.get(on, Offset(offset)).map(str::to_owned);
                all.extend(
                    (from.0..to.0)
                        .map(|offset| ((on.partition.0, offset), listed.history.deliveries, error(offset))),
                );
                let last = MessagePosition {
                    topic: listed.messages.topic,
                    partition: on.partition,
                    offset: Offset(to.0 - 1),
                };
                request.selection = MessageSelection::After(Some(last));
            }
            if !page.more {
                return all;
            }
        }
    }

    fn describe(&self) -> QueueDescription {
        let request = DescribeQueue { queue: name(), with_details: true };
        answer::describe_queue(&self.writer.cluster.state, &request, self.now()).unwrap()
    }

    fn counts(&self) -> QueueCounts {
        self.describe().counts
    }

    /// Continues with the state that is read from a snapshot.
    fn reload(&mut self) {
        let bytes = snapshot_bytes(&self.writer.cluster.state);
        self.writer.cluster.state = read_snapshot(&bytes).unwrap();
        assert!(snapshot_bytes(&self.writer.cluster.state) == bytes);
    }
}

/// The seeds of a model. `QUEUE_SEEDS` replaces their number, and `QUEUE_SEED` selects one.
fn seeds(count: u64) -> Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    number("QUEUE_SEED").map_or(0..number("QUEUE_SEEDS").unwrap_or(count), |seed| seed..seed + 1)
}

fn name() -> GroupName {
    "q".parse().unwrap()
}

fn put(topics: Option<&[&str]>, config: &[(&str, &str)]) -> PutQueue {
    PutQueue {
        queue: name(),
        topics: topics.map(|topics| topics.iter().map(|topic| topic.parse().unwrap()).collect()),
        start: Some(QueueStart::Earliest),
        token: None,
        config: config.iter().map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned()))).collect(),
    }
}

fn on(partition: u32) -> TopicPartition {
    TopicPartition { topic: topic_id(1), partition: PartitionIndex(partition) }
}

fn range(partition: u32, offsets: Range<u64>) -> MessageRange {
    MessageRange { on: on(partition), from: Offset(offsets.start), to: Offset(offsets.end) }
}

fn settlement(lease: u64, range: MessageRange, action: SettleAction) -> Settlement {
    Settlement { range, lease: LeaseRef::Id(LeaseId(lease)), action, error: None }
}

fn acknowledging(lease: u64, range: MessageRange) -> UnitExtension {
    let settlement = Some(UnitSettlement { queue: name(), acknowledged: vec![(LeaseId(lease), range)] });
    UnitExtension { settlement, ..UnitExtension::default() }
}

fn leased(received: &MessagesReceived) -> Vec<(u32, Range<u64>, u32)> {
    let ranges = received.leased.iter().map(|leased| (leased.messages.range, leased.deliveries));
    ranges.map(|(range, deliveries)| (range.on.partition.0, range.from.0..range.to.0, deliveries)).collect()
}

fn settled_of(reply: Reply) -> MessagesSettled {
    match reply {
        Reply::MessagesSettled { settled, .. } => settled,
        other => panic!("{other:?}"),
    }
}
