//! Changes of many unfinished messages take several entries, and end like those of level 12, which take one.

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, due};
use carnax_rpc::{
    DeleteQueue, HeldLeases, KeyHashes, QueueDescription, QueueReset, QueueStart, ReceiveMessages,
    SettleAction, SettleMessages,
};

use super::administration::reset;
use super::{LEASE, WITH_DEAD_LETTERS, Workers, name, put, range, settlement};
use crate::support::{code, delete, snapshot_bytes, trim};

/// A queue with a run for each message. Lease `n` has the offsets from `1000 * n` on.
fn filled(level: FeatureLevel, leases: u32) -> Workers {
    let mut workers = Workers::of_level(level, 1, &[WITH_DEAD_LETTERS, ("order", "key")]);
    workers.checks_entries = false;
    workers.append(0, leases * 1_000);
    for lease in 0..u64::from(leases) {
        let offsets = lease * 1_000..(lease + 1) * 1_000;
        let records = offsets.clone().map(|offset| (Offset(offset), Some(offset))).collect();
        let keys = vec![KeyHashes { range: range(0, offsets), records }];
        let request = ReceiveMessages { keys, holder: "a".parse().ok(), ..workers.request(lease, 1_000) };
        workers.call(&request).unwrap();
    }
    workers
}

fn is_paused(workers: &Workers) -> bool {
    due(&workers.writer.cluster.state, workers.now())
}

#[test]
#[ignore = "heavy"]
fn heavy_large_changes_continue_in_later_entries_and_after_a_snapshot() {
    for change in [
        trim("t", 0, 2_500),
        delete("t"),
        reset(QueueReset::All(QueueStart::Earliest)),
        Command::PutQueue(put(Some(&[]), &[])),
        Command::PutQueue(put(None, &[("deliveries.max", "1")])),
        Command::PutQueue(put(None, &[("dead.letter.topic", "")])),
    ] {
        let mut all =
            [FeatureLevel::V0_3, FeatureLevel::V0_4, FeatureLevel::V0_4].map(|level| filled(level, 3));
        for workers in &mut all {
            workers.settle(2, 2_990..2_995, SettleAction::Reject);
            workers.settle(2, 2_995..3_000, super::RELEASE);
            workers.writer.cluster.apply(change.clone()).unwrap();
        }
        assert_eq!(all.each_ref().map(is_paused), [false, true, true], "{change:?}");
        let request = all[1].request(9, 10);
        let waiting = all[1].call(&request).unwrap();
        assert_eq!((waiting.leased, waiting.read_ahead, waiting.due_in_ms), (vec![], vec![], Some(100)));
        assert_eq!(all[1].take_dead_letters(9, 10), None);
        all[2].reload();
        let [old, new, _] = all.each_mut().map(|workers| {
            workers.writer.cluster.apply(Command::ExpireSessions).unwrap();
            assert!(!is_paused(workers));
            workers.wait(LEASE);
            // Level 12 keeps no dead messages.
            (
                workers.expire_leases(),
                workers.receive(9, 10),
                QueueDescription { kept: 0, ..workers.describe() },
            )
        });
        assert_eq!(old, new, "{change:?}");
        assert!(snapshot_bytes(&all[1].writer.cluster.state) == snapshot_bytes(&all[2].writer.cluster.state));
    }
}

#[test]
fn an_append_cannot_acknowledge_a_message_that_awaits_its_removal() {
    let mut workers = filled(FeatureLevel::V0_4, 3);
    workers.apply(reset(QueueReset::All(QueueStart::Earliest))).unwrap();
    assert_eq!(workers.counts().leased, 0);
    assert_eq!(code(workers.acknowledge_in_unit(2, range(0, 2_999..3_000))), ErrorCode::LeaseLost);
}

#[test]
fn the_release_of_a_holder_changes_a_limited_number_of_runs() {
    for (level, left) in [(FeatureLevel::V0_3, 0), (FeatureLevel::V0_4, 1_000)] {
        let mut workers = filled(level, 3);
        let release = Some(HeldLeases { holder: "a".parse().unwrap(), partitions: None });
        workers
            .apply(Command::SettleMessages(SettleMessages {
                queue: name(),
                settlements: Vec::new(),
                release,
            }))
            .unwrap();
        assert_eq!(workers.counts().leased, left);
    }
}

#[test]
fn a_deleted_queue_is_freed_in_steps_and_its_name_is_free_at_once() {
    let mut workers = filled(FeatureLevel::V0_4, 7);
    workers.writer.cluster.apply(Command::DeleteQueue(DeleteQueue { queue: name() })).unwrap();
    workers.apply(Command::PutQueue(put(Some(&["t"]), &[]))).unwrap();
    assert_eq!(workers.receive(1, 10), [(0, 0..10, 1)]);
    assert!(due(&workers.writer.cluster.state, workers.now()));
    workers.apply(Command::ExpireSessions).unwrap();
    assert!(!due(&workers.writer.cluster.state, workers.now()));
}

#[test]
fn a_checkpoint_of_level_1_continues_a_sweep_under_its_own_level_only_below_level_14() {
    for (level, kept) in [(FeatureLevel::V0_4, 2_000), (FeatureLevel::V0_5, 2_500)] {
        let mut workers = Workers::of_level(level, 1, &[("dead.letter.topic", "dead")]);
        workers.checks_entries = false;
        workers.append(0, 2_500);
        for lease in 0..5 {
            workers.receive(lease, 500);
            let reject = |offset| settlement(lease, range(0, offset..offset + 1), SettleAction::Reject);
            workers.settle_all((lease * 500..lease * 500 + 500).map(reject).collect());
        }
        workers.apply(Command::PutQueue(put(None, &[("dead.letter.topic", "")]))).unwrap();
        workers.writer.cluster.level = FeatureLevel(1);
        workers.writer.cluster.apply_all(Vec::new());
        assert_eq!(workers.describe().kept, kept, "level {level}");
    }
}
