//! Goal: a message can be cancelled, rescheduled or discarded in each state that allows it, its state is never reported
//! wrongly, and the totals account for it.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{MessageId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::MessageChange::{Cancel, Discard};
use carnax_rpc::MessageStatus::{
    Cancelled, Dead, DeadLettered, Discarded, Done, Finished, Interrupted, Leased, Scheduled, Uncommitted,
    Waiting,
};
use carnax_rpc::UnsettledReason::LeaseLost;
use carnax_rpc::{
    ChangeMessages, DeclareQueue, DescribeQueue, FindMessages, MessageChange, MessageState, MessageStatus,
    PurgeQueue, PutQueue, QUEUE_BITMAPS_MAX, QueueReset, QueueStart, SettleAction, Settlement,
};

use super::administration::reset;
use super::{LEASE, RELEASE, WITH_DEAD_LETTERS, Workers, name, on, put, range, settlement};
use crate::support::{Cluster, START, code, slice, topic_id, trim, unit};
use crate::writer::{alter_settings, at};

const ACKNOWLEDGE: SettleAction = SettleAction::Acknowledge;
const DAY: i64 = 86_400_000;

pub(super) fn id(offset: u64) -> MessageId {
    MessageId::new(on(0), Offset(offset))
}

fn change(offsets: &[u64], change: MessageChange) -> Command {
    Command::ChangeMessages(ChangeMessages {
        queue: name(),
        ids: offsets.iter().copied().map(id).collect(),
        change,
    })
}

/// All records of the tests have the key 1.
pub(super) fn reschedule(time: i64, count: usize) -> MessageChange {
    MessageChange::Reschedule { time: at(time), keys: vec![Some(1); count] }
}

impl Workers {
    /// Returns the states after a change of messages in partition 0.
    pub(super) fn change(
        &mut self,
        offsets: &[u64],
        wanted: MessageChange,
    ) -> Result<Vec<MessageStatus>, Problem> {
        match self.apply(change(offsets, wanted))? {
            Reply::MessagesChanged { changed, .. } => {
                Ok(changed.results.iter().map(|result| result.status).collect())
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn states(&self, offsets: impl IntoIterator<Item = u64>) -> Vec<MessageStatus> {
        let request = FindMessages { queue: name(), ids: offsets.into_iter().map(id).collect() };
        let found = answer::find_messages(&self.writer.cluster.state, &request, self.now()).unwrap();
        found.messages.iter().map(|message| message.status.unwrap()).collect()
    }

    /// The messages in all states and totals.
    pub(super) fn accounted(&self) -> u64 {
        let queue = self.describe();
        let (counts, totals) = (queue.counts, queue.counts.totals);
        let present = counts.backlog + counts.leased + counts.dead + queue.scheduled + queue.kept;
        let ended = totals.acknowledged + totals.dead_lettered + totals.expired + queue.forgotten;
        present + ended + queue.cancelled + queue.discarded
    }

    pub(super) fn purge(&mut self) {
        self.apply(Command::PurgeQueue(PurgeQueue { queue: name() })).unwrap();
    }
}

/// Messages that are done, dead, waiting for a retry, leased twice, and new twice.
fn in_each_state(config: &[(&str, &str)]) -> Workers {
    in_each_state_at(FeatureLevel::CURRENT, config)
}

fn in_each_state_at(level: FeatureLevel, config: &[(&str, &str)]) -> Workers {
    let mut workers = Workers::of_level(level, 1, config);
    workers.append(0, 7);
    workers.receive(1, 5);
    workers.settle(1, 0..1, ACKNOWLEDGE);
    workers.settle(1, 1..2, SettleAction::Reject);
    workers.settle(1, 2..3, SettleAction::Release { delay_ms: 60_000 });
    assert_eq!(workers.states(0..7), [Done, Dead, Waiting, Leased, Leased, Waiting, Waiting]);
    workers
}

#[test]
fn a_cancellation_says_whether_it_came_in_time_and_its_worker_stores_nothing() {
    let mut workers = in_each_state(&[]);
    for _ in 0..2 {
        assert_eq!(
            workers.change(&[0, 1, 2, 3, 6], Cancel).unwrap(),
            [Done, Dead, Cancelled, Interrupted, Cancelled]
        );
        workers.reload();
    }
    assert_eq!((workers.describe().cancelled, workers.accounted()), (3, 7));
    assert_eq!(code(workers.acknowledge_in_unit(1, range(0, 3..5))), ErrorCode::LeaseLost);
    for action in [SettleAction::Renew { lease_ms: None }, ACKNOWLEDGE] {
        assert_eq!(workers.settle(1, 3..5, action), [(3..4, LeaseLost)]);
    }
    workers.wait(100_000);
    assert_eq!(workers.receive(2, 10), [(0, 5..6, 1)]);
    assert_eq!(workers.change(&[1, 5], Discard).unwrap(), [Discarded, Leased]);
    assert_eq!((workers.redrive(range(0, 0..7)), workers.describe().kept), (Ok(0), 0));
    assert_eq!(workers.states(0..5), [Done, Discarded, Cancelled, Interrupted, Done]);
    workers.apply(trim("t", 0, 5)).unwrap();
    assert_eq!(workers.states([0, 4, 6]), [Finished, Finished, Cancelled]);
    assert_eq!((workers.counts().totals.expired, workers.accounted()), (0, 7));
}

#[test]
fn an_interrupted_message_holds_its_partition_until_its_worker_ends() {
    for (settles, purges) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut workers = Workers::new(1, &[("order", "partition")]);
        workers.append(0, 1);
        workers.receive(1, 1);
        if purges {
            workers.purge();
            workers.purge();
        } else {
            workers.change(&[0], Cancel).unwrap();
        }
        workers.append(0, 1);
        assert_eq!(workers.states([0]), [Interrupted]);
        workers.reload();
        assert_eq!(workers.settle(1, 0..1, SettleAction::Renew { lease_ms: None }), [(0..1, LeaseLost)]);
        assert_eq!(code(workers.acknowledge_in_unit(1, range(0, 0..1))), ErrorCode::LeaseLost);
        assert_eq!((workers.receive(2, 1), workers.accounted()), (vec![], 2));
        if settles {
            assert_eq!(workers.settle(1, 0..1, RELEASE), [(0..1, LeaseLost)]);
        } else {
            workers.wait(LEASE);
            assert!(workers.expire_leases());
        }
        assert_eq!(workers.woken, [0]);
        assert_eq!((workers.receive(2, 5), workers.describe().kept), (vec![(0, 1..2, 1)], 0));
    }
}

#[test]
fn a_rescheduled_message_keeps_its_deliveries_and_takes_no_room() {
    let mut workers = in_each_state(&[]);
    let later = START + 5_000;
    assert_eq!(workers.change(&[2], reschedule(START + DAY, 1)).unwrap(), [Scheduled]);
    assert_eq!(
        workers.change(&[1, 2, 3, 6], reschedule(later, 4)).unwrap(),
        [Dead, Scheduled, Leased, Scheduled]
    );
    workers.apply(alter_settings(&[("queue.unfinished.max", Some("3"))])).unwrap();
    assert_eq!((workers.receive(2, 10), workers.describe().scheduled), (vec![(0, 5..6, 1)], 2));
    assert_eq!(workers.change(&[2], reschedule(0, 1)).unwrap(), [Waiting]);
    assert_eq!((workers.woken.clone(), workers.receive(3, 10)), (vec![0], vec![(0, 2..3, 2)]));
    workers.settle(3, 2..3, SettleAction::Release { delay_ms: 60_000 });
    workers.change(&[2], reschedule(0, 1)).unwrap();
    workers.wait(5_000);
    assert_eq!((workers.receive(4, 10), workers.accounted()), (vec![(0, 2..3, 3), (0, 6..7, 1)], 7));
    assert_eq!(code(workers.change(&[6], reschedule(START + 400 * 86_400_000, 1))), ErrorCode::InvalidValue);
}

#[test]
fn a_rescheduled_retry_keeps_its_place_and_its_error() {
    let mut workers = Workers::new(1, &[("order", "partition")]);
    workers.append(0, 2);
    workers.receive(1, 1);
    let release = settlement(1, range(0, 0..1), SettleAction::Release { delay_ms: 60_000 });
    workers.settle_all(vec![Settlement { error: Some("e".to_owned()), ..release }]);
    assert_eq!(workers.change(&[0], reschedule(START + 90_000, 1)).unwrap(), [Waiting]);
    workers.wait(89_999);
    assert_eq!(workers.receive(2, 1), []);
    assert_eq!(workers.list("t", MessageState::Waiting, 10)[0], ((0, 0), 1, Some("e".to_owned())));
    workers.wait(1);
    assert_eq!(workers.receive(3, 1), [(0, 0..1, 2)]);
}

#[test]
fn committed_messages_behind_an_open_transaction_refuse_a_purge_and_a_reset_to_the_end() {
    for command in
        [Command::PurgeQueue(PurgeQueue { queue: name() }), reset(QueueReset::All(QueueStart::Latest))]
    {
        let mut workers = Workers::new(1, &[]);
        workers.append_open(0, 1);
        workers.apply(command.clone()).unwrap();
        workers.append(0, 2);
        assert_eq!(code(workers.apply(command.clone())), ErrorCode::TooManyRequests);
        workers.end_transaction(true);
        workers.apply(command).unwrap();
        assert_eq!(workers.receive(1, 10), []);
    }
}

#[test]
fn unknown_and_foreign_ids_refuse_the_whole_request_and_open_transactions_stay() {
    let mut workers = Workers::new(1, &[]);
    workers.append_open(0, 1);
    workers.append(0, 2);
    assert_eq!(workers.change(&[1, 3], Cancel).unwrap_err().reason(), Some(Reason::UnknownMessage));
    let foreign = MessageId::new(TopicPartition { topic: topic_id(2), ..on(0) }, Offset::ZERO);
    let command = ChangeMessages { queue: name(), ids: vec![id(1), foreign], change: Cancel };
    assert_eq!(
        workers.apply(Command::ChangeMessages(command)).unwrap_err().reason(),
        Some(Reason::ForeignMessage)
    );
    assert_eq!(workers.change(&[0, 2], Cancel).unwrap(), [Uncommitted, Cancelled]);
    workers.end_transaction(false);
    assert_eq!(workers.change(&[0], Cancel).unwrap(), [Finished]);
    assert_eq!((workers.receive(1, 10), workers.accounted()), (vec![(0, 1..2, 1)], 2));
}

#[test]
fn only_known_acknowledgements_are_reported_as_done() {
    let mut workers = Workers::of_level(FeatureLevel::V0_4, 1, &[WITH_DEAD_LETTERS]);
    workers.append(0, 4);
    let finish = |workers: &mut Workers, first: u64| {
        workers.receive(first + 1, 2);
        workers.settle(first + 1, first..first + 1, ACKNOWLEDGE);
        workers.settle(first + 1, first + 1..first + 2, SettleAction::Reject);
        workers.take_dead_letters(9, 1).unwrap();
        workers.acknowledge_in_unit(9, range(0, first + 1..first + 2)).unwrap();
    };
    finish(&mut workers, 0);
    assert_eq!(code(workers.change(&[2], Cancel)), ErrorCode::FeatureLevelTooLow);
    workers.apply(Command::RaiseLevel { to: FeatureLevel::V0_5 }).unwrap();
    workers.writer.cluster.level = FeatureLevel::V0_5;
    finish(&mut workers, 2);
    assert_eq!(workers.states(0..4), [Finished, Finished, Done, DeadLettered]);
    assert_eq!(workers.describe().dead_letters, 2);
    let other = PutQueue { queue: "other".parse().unwrap(), ..put(Some(&["t"]), &[WITH_DEAD_LETTERS]) };
    workers.apply(Command::PutQueue(other)).unwrap();
    let count = |workers: &Workers, queue: &str| {
        let request = DescribeQueue { queue: queue.parse().unwrap(), with_details: false };
        answer::describe_queue(&workers.writer.cluster.state, &request, workers.now()).unwrap().dead_letters
    };
    assert_eq!(
        [count(&workers, "q"), count(&workers, "other")],
        [2, 1],
        "a letter of level 13 counts in both"
    );
    workers.append(0, 1);
    workers.apply(reset(QueueReset::All(QueueStart::Latest))).unwrap();
    assert_eq!(workers.states(0..5), [Finished; 5]);
}

#[test]
fn a_purge_accounts_for_each_message_and_a_reset_forgets_cancellations() {
    let mut workers = in_each_state(&[]);
    workers.append(0, 1);
    workers.change(&[2, 5], reschedule(START + DAY, 2)).unwrap();
    workers.change(&[7], Cancel).unwrap();
    workers.purge();
    assert_eq!(
        workers.states(0..8),
        [Finished, Discarded, Cancelled, Interrupted, Interrupted, Cancelled, Cancelled, Cancelled]
    );
    assert_eq!((workers.describe().cancelled, workers.describe().discarded, workers.accounted()), (6, 1, 8));
    assert_eq!(workers.settle(1, 3..4, ACKNOWLEDGE), [(3..4, LeaseLost)]);
    workers.wait(100_000);
    workers.append(0, 1);
    assert_eq!(workers.receive(2, 10), [(0, 8..9, 1)]);
    workers.apply(reset(QueueReset::All(QueueStart::Earliest))).unwrap();
    assert_eq!(workers.receive(3, 10), [(0, 0..9, 1)]);
}

#[test]
fn at_the_limit_of_bitmaps_history_makes_room_and_cancellations_ahead_are_refused() {
    let mut workers = Workers::new(1, &[]);
    workers.checks_entries = false;
    for _ in 0..=QUEUE_BITMAPS_MAX / 500 {
        workers.commit(unit(vec![slice(topic_id(1), 0, 0, 1_000_000, 500 * 1_024, 5)]), Default::default());
    }
    let offsets: Vec<u64> = (0..=QUEUE_BITMAPS_MAX).map(|block| block * 1_024 + 1).collect();
    let (last, first) = offsets.split_last().unwrap();
    for chunk in first.chunks(1_000) {
        workers.change(chunk, Cancel).unwrap();
    }
    assert_eq!(workers.change(&[*last], Cancel).unwrap_err().reason(), Some(Reason::QueueFull));
    let entry = Entry {
        level: FeatureLevel::V0_5,
        log_time: at(START),
        commands: vec![change(&first[..1_000], Cancel)],
    };
    assert!(entry.encode().len() < 6_000, "nodes keep recent entries in memory");
    assert_eq!(workers.receive(1, 2), [(0, 0..1, 1), (0, 2..3, 1)]);
    workers.settle(1, 0..3, ACKNOWLEDGE);
    assert_eq!(workers.change(&[*last], Cancel).unwrap(), [Cancelled]);
    assert_eq!(workers.states([0, 1, 2, 1_025]), [Finished, Finished, Done, Cancelled]);
}

/// An entry with the commands of level 14, and a cluster with their rows in a removed topic.
pub(crate) fn golden() -> (Entry, Cluster) {
    let mut workers = in_each_state_at(FeatureLevel::V0_5, &[WITH_DEAD_LETTERS]);
    workers.take_dead_letters(2, 1).unwrap();
    workers.acknowledge_in_unit(2, range(0, 1..2)).unwrap();
    workers.settle(1, 4..5, SettleAction::Reject);
    let mut commands = vec![
        change(&[3, 5], Cancel),
        change(&[2], reschedule(START + 1_000, 1)),
        change(&[4], Discard),
        Command::DeclareQueue(DeclareQueue { definition: put(Some(&["t"]), &[("order", "key")]) }),
    ];
    // Only a long delay gives a retry the row of a rescheduled message. The declaration would change nothing.
    workers.change(&[2], reschedule(START + DAY, 1)).unwrap();
    for command in &commands[..3] {
        workers.apply(command.clone()).unwrap();
    }
    workers.apply(Command::PutQueue(put(Some(&[]), &[]))).unwrap();
    commands.push(Command::PurgeQueue(PurgeQueue { queue: name() }));
    assert!(commands.iter().all(|command| command.level() == FeatureLevel::V0_5));
    (Entry { level: FeatureLevel::V0_5, log_time: at(START), commands }, workers.writer.cluster)
}
