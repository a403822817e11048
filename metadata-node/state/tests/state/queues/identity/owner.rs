//! Goal: a queue owns its dead letters and frees the keys of the jobs that it gives up, also where the model of fates does
//! not reach: removed and deleted topics, offsets, old command lines, upgrades and limits.

use carnax_core::id::MessageId;
use carnax_core::offset::Offset;
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, Entry, FeatureLevel, answer, due};
use carnax_rpc::MessageChange::Cancel;
use carnax_rpc::MessageStatus::{Cancelled, DeadLettered, Discarded, Waiting};
use carnax_rpc::{
    DeleteQueue, DescribeQueue, FindMessages, ForcePutQueue, OnceKey, PutQueue, QueueDescription, QueueReset,
    QueueStart, ResetQueue, SettleAction, UnitCommit, UnitExtension, UnitOutcome,
};

use super::{MINUTE, PROGRESS, WITH_DEAD_LETTERS, Workers, id, job_unit, letter, name, put, reset};
use crate::queues::administration::named;
use crate::queues::on;
use crate::support::{Cluster, START, delete, topic_id, undelete};
use crate::writer::at;

impl Workers {
    /// Jobs 0 and 1 have letters, and the first one is discarded.
    fn with_letters(level: FeatureLevel) -> Self {
        let mut workers = Self::of_level(level, 1, &[WITH_DEAD_LETTERS]);
        for (offset, key) in (0..).zip(["a", "b"]) {
            assert!(workers.enqueue(key, MINUTE));
            workers.dead_letter(offset, true);
        }
        workers.discard_letter(0);
        workers
    }

    fn progress(&self) -> Option<QueueDescription> {
        let request = DescribeQueue { queue: PROGRESS.parse().unwrap(), with_details: false };
        answer::describe_queue(&self.writer.cluster.state, &request, self.now()).ok()
    }

    fn has_room_for(&mut self, key: &str) -> bool {
        matches!(self.commit(job_unit(key, MINUTE), UnitExtension::default()), UnitOutcome::Accepted { .. })
    }
}

#[test]
fn no_command_moves_the_progress_back() {
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    let queue = || PROGRESS.parse().unwrap();
    let reset =
        |to| Command::ResetQueue(ResetQueue { queue: queue(), to, only_if_empty: false, token: None });
    for command in [
        Command::DeleteQueue(DeleteQueue { queue: queue() }),
        reset(QueueReset::All(QueueStart::Earliest)),
        reset(QueueReset::Offsets(vec![(letter(0).on, Offset::ZERO)])),
        reset(QueueReset::WithoutTopics(vec!["dead".parse().unwrap()])),
        named(PROGRESS, put(Some(&["t"]), &[])),
        named(PROGRESS, put(None, &[("order", "none")])),
    ] {
        assert_eq!(workers.apply(command).unwrap_err().reason(), Some(Reason::RedriveQueue));
        assert_eq!(workers.states(0..2), [Discarded, DeadLettered]);
    }
}

#[test]
fn the_progress_is_deleted_with_its_queue_and_a_new_one_delivers_no_earlier_letter() {
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    workers.apply(Command::DeleteQueue(DeleteQueue { queue: name() })).unwrap();
    assert_eq!(workers.progress(), None);

    workers.apply(Command::PutQueue(put(Some(&["t"]), &[WITH_DEAD_LETTERS]))).unwrap();
    workers.dead_letter(0, true);
    workers.apply(named(PROGRESS, put(Some(&["dead"]), &[("order", "partition")]))).unwrap();
    assert_eq!(workers.progress().unwrap().counts.backlog, 1);
}

#[test]
fn another_queue_with_the_name_of_the_progress_is_left_alone() {
    let mut workers = Workers::new(1, &[WITH_DEAD_LETTERS]);
    workers.apply(named(PROGRESS, put(Some(&["t"]), &[("order", "partition")]))).unwrap();
    workers.append(0, 1);
    workers.purge();
    workers.apply(Command::DeleteQueue(DeleteQueue { queue: name() })).unwrap();
    assert_eq!(workers.progress().unwrap().counts.backlog, 1);
}

#[test]
fn a_job_with_a_listed_letter_does_not_run_again_from_its_record() {
    let to_offset = |offset| reset(QueueReset::Offsets(vec![(on(0), Offset(offset))]));
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    assert_eq!(workers.apply(to_offset(1)).unwrap_err().reason(), Some(Reason::DeadJobs));
    workers.apply(to_offset(2)).unwrap();

    workers.apply(reset(QueueReset::WithoutTopics(vec!["t".parse().unwrap()]))).unwrap();
    let definition = put(Some(&["t"]), &[]);
    assert_eq!(
        workers.apply(Command::PutQueue(definition.clone())).unwrap_err().reason(),
        Some(Reason::DeadJobs)
    );
    assert_eq!(workers.describe().dead_letters, 1);

    workers.apply(Command::ForcePutQueue(ForcePutQueue { definition })).unwrap();
    assert_eq!((workers.states(0..2), workers.describe().dead_letters), (vec![Waiting; 2], 0));
}

#[test]
fn a_confirmed_change_discards_nothing_if_it_is_harmless_or_invalid() {
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    let forced = |config| Command::ForcePutQueue(ForcePutQueue { definition: put(None, &[config]) });
    workers.apply(forced(("deliveries.max", "9"))).unwrap();
    workers.apply(forced(("dead.letter.topic", "missing"))).unwrap_err();
    assert_eq!((workers.states([1]), workers.holder("b")), (vec![DeadLettered], Some(1)));
}

#[test]
fn purged_letters_do_not_return_with_their_deleted_topic() {
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    workers.apply(delete("dead")).unwrap();
    workers.purge();
    workers.reload();
    workers.apply(undelete("dead", topic_id(2), "dead")).unwrap();
    assert_eq!((workers.describe().dead_letters, workers.progress().unwrap().counts.backlog), (0, 0));
}

#[test]
fn the_letters_in_a_deleted_topic_need_a_confirmation_too() {
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    workers.apply(delete("dead")).unwrap();

    let refusal = workers.apply(Command::PutQueue(put(None, &[("dead.letter.topic", "")]))).unwrap_err();
    assert_eq!((refusal.reason(), refusal.facts.actual.as_deref()), (Some(Reason::DeadJobs), Some("1")));
    workers.apply(undelete("dead", topic_id(2), "dead")).unwrap();
    assert_eq!(workers.describe().dead_letters, 1);
}

#[test]
fn the_letters_in_a_renamed_topic_need_a_confirmation_and_stay_purged() {
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    workers.apply(delete("dead")).unwrap();
    workers.apply(undelete("dead", topic_id(2), "renamed")).unwrap();

    let refusal =
        workers.apply(Command::PutQueue(put(None, &[("dead.letter.topic", "renamed")]))).unwrap_err();
    assert_eq!(refusal.reason(), Some(Reason::DeadJobs));

    workers.purge();
    workers.reload();
    workers.apply(delete("renamed")).unwrap();
    workers.apply(undelete("renamed", topic_id(2), "dead")).unwrap();
    assert_eq!(workers.describe().dead_letters, 0);
}

#[test]
fn the_letters_of_a_former_queue_count_for_no_other() {
    let definition = put(None, &[("dead.letter.topic", "")]);
    for leave in [
        Command::DeleteQueue(DeleteQueue { queue: name() }),
        Command::ForcePutQueue(ForcePutQueue { definition }),
    ] {
        let mut workers = Workers::new(1, &[WITH_DEAD_LETTERS]);
        workers.apply(named("other", put(Some(&[]), &[WITH_DEAD_LETTERS]))).unwrap();
        assert!(workers.enqueue("a", MINUTE));
        workers.dead_letter(0, true);

        workers.apply(leave).unwrap();
        workers.reload();
        workers.apply(named("other", put(None, &[("dead.letter.topic", "")]))).unwrap();
    }
}

#[test]
fn the_letters_of_level_15_stay_listed_after_the_upgrade_until_a_reset() {
    let mut workers = Workers::with_letters(FeatureLevel::V0_6);
    workers.apply(Command::RaiseLevel { to: FeatureLevel::V0_7 }).unwrap();
    workers.writer.cluster.level = FeatureLevel::V0_7;
    workers.set("deliveries.max", "9");
    assert_eq!(workers.states(0..2), [Discarded, DeadLettered]);

    workers.apply(reset(QueueReset::All(QueueStart::Latest))).unwrap();
    assert_eq!((workers.describe().dead_letters, workers.holder("b")), (0, None));
}

#[test]
fn a_job_in_a_removed_topic_can_be_cancelled_after_that_has_become_the_dead_letter_topic() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 1);
    workers.apply(Command::PutQueue(put(Some(&["dead"]), &[("dead.letter.topic", "t")]))).unwrap();
    assert_eq!((workers.states([0]), workers.describe().dead_letters), (vec![Waiting], 0));
    assert_eq!(workers.change(&[0], Cancel), Ok(vec![Cancelled]));

    workers.append(0, 1);
    let ids: Vec<MessageId> = vec![id(0), id(1)];
    let found = answer::find_messages(
        &workers.writer.cluster.state,
        &FindMessages { queue: name(), ids },
        workers.now(),
    );
    assert!(found.unwrap().messages.iter().map(|message| message.history.is_letter).eq([false, true]));
}

#[test]
fn all_keys_of_a_large_purge_leave_room_from_level_16_on() {
    for level in [FeatureLevel::V0_6, FeatureLevel::V0_7] {
        let mut workers = Workers::of_level(level, 1, &[]);
        workers.checks_entries = false;
        for batch in 0..40 {
            let unit = |index: u32| job_unit(&format!("{batch} {index}"), MINUTE);
            let units: Vec<UnitCommit> = (0..100).map(unit).collect();
            assert!(
                workers
                    .writer
                    .commit(units)
                    .iter()
                    .all(|outcome| matches!(outcome, UnitOutcome::Accepted { .. }))
            );
        }
        workers.writer.alter_settings(&[("idempotency.once.max", Some("1"))]).unwrap();

        workers.purge();
        workers.reload();
        while due(&workers.writer.cluster.state, workers.now()) {
            workers.apply(Command::ExpireSessions).unwrap();
        }
        assert_eq!(workers.has_room_for("new"), level == FeatureLevel::V0_7);
    }
}

#[test]
fn the_key_of_a_discarded_letter_leaves_room() {
    let mut workers = Workers::with_letters(FeatureLevel::CURRENT);
    workers.writer.alter_settings(&[("idempotency.once.max", Some("1"))]).unwrap();
    assert!(!workers.has_room_for("new"));
    workers.discard_letter(1);
    assert!(workers.has_room_for("new"));
}

#[test]
fn a_key_can_end_when_its_job_starts_in_any_queue() {
    let mut workers = Workers::new(1, &[]);
    workers.apply(named("idle", put(Some(&["t"]), &[]))).unwrap();
    assert!(workers.enqueue("k", OnceKey::UNTIL_START) && workers.enqueue("other", OnceKey::WHILE_PENDING));
    workers.sleep(3 * super::DAY);
    assert!(!workers.enqueue("k", OnceKey::UNTIL_START));

    workers.receive(1, 2);
    assert!(workers.enqueue("k", OnceKey::UNTIL_START) && !workers.enqueue("other", OnceKey::UNTIL_START));

    // Neither the retry nor the end of the first job affects the key of the second.
    workers.settle(1, 0..1, SettleAction::Release { delay_ms: 60_000 });
    workers.change(&[0], Cancel).unwrap();
    assert_eq!(workers.holder("k"), Some(2));
}

/// An entry with the command of level 16, and a cluster with a floor, abandoned letters, rates and an unfinished scan of its keys.
pub(crate) fn golden() -> (Entry, Cluster) {
    let mut workers = Workers::with_letters(FeatureLevel::V0_7);
    let definition = put(None, &[("dead.letter.topic", ""), ("rate.max", "5"), ("partition.rate.max", "3")]);
    workers.apply(Command::ForcePutQueue(ForcePutQueue { definition })).unwrap();
    workers.apply(Command::PutQueue(put(None, &[WITH_DEAD_LETTERS]))).unwrap();
    workers.append(0, 1);
    workers.receive(9, 1);

    for batch in 0..11 {
        workers.writer.commit(
            (0..100).map(|index| job_unit(&format!("{batch} {index}"), OnceKey::UNTIL_START)).collect(),
        );
    }
    workers.apply(reset(QueueReset::All(QueueStart::Earliest))).unwrap();

    let definition: PutQueue = put(None, &[("dead.letter.topic", "")]);
    let commands = vec![Command::ForcePutQueue(ForcePutQueue { definition })];
    (Entry { level: FeatureLevel::V0_7, log_time: at(START), commands }, workers.writer.cluster)
}
