//! Batches without links across restores, deletions and undeletions. The state passes through a snapshot before each batch.

use carnax_core::id::{ClusterId, Incarnation, KafkaProducerId};
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::{Command, Entry, FeatureLevel, answer};

use super::{batch, describe};
use crate::support::{Cluster, purge, read_snapshot, snapshot_bytes, topic_id, trim, undelete};
use crate::writer::{Writer, at};

const GAP: &str = "sequence_gap";
/// Timestamps and sizes that differ from those of the first batches.
const OTHER_CONTENTS: [(i64, u64); 4] = [(6, 10), (4, 10), (5, 9), (5, 11)];

pub(super) struct Client {
    pub(super) writer: Writer,
    pub(super) id: KafkaProducerId,
    epoch: i16,
    timestamp: i64,
    bytes: u64,
}

impl Client {
    /// Has stored the sequences below `count` in topic 1, named `t`.
    pub(super) fn new(level: FeatureLevel, count: i32) -> Self {
        let mut writer = Writer::of(Cluster::of_level(level));
        writer.cluster.create("t", 1, 1);
        writer.wait(1);
        let id = writer.open_kafka_producer().unwrap();
        let mut client = Self { writer, id, epoch: 0, timestamp: 5, bytes: 10 };
        for sequence in 0..count {
            assert_eq!(client.send(1, [sequence]), [format!("accepted {sequence}")]);
        }
        client
    }

    fn send<const N: usize>(&mut self, topic: u128, sequences: [i32; N]) -> [String; N] {
        sequences.map(|sequence| {
            let state = &mut self.writer.cluster.state;
            *state = read_snapshot(&snapshot_bytes(state)).unwrap();
            let mut unit = batch(self.id, (topic_id(topic), 0), self.epoch, sequence, 1);
            unit.slices[0].max_timestamp = at(self.timestamp);
            unit.slices[0].bytes.length = self.bytes;
            describe(self.writer.append(unit))
        })
    }

    pub(super) fn restore(&mut self) {
        let cluster = &mut self.writer.cluster;
        let incarnation = Incarnation(answer::status(&cluster.state).incarnation.unwrap().0 + 1);
        let new = NewCluster {
            cluster: ClusterId::from_parts(at(1), incarnation.0.into()),
            incarnation,
            voters_wanted: 1,
            address: "node:1".to_owned(),
            disk: 3,
        };
        restore::begin(&mut cluster.state, &new).unwrap();
        cluster.index = cluster.state.applied().0;
        self.writer.renew_session();
    }

    /// Gives the name to the new topic 2.
    pub(super) fn recreate(&mut self) {
        self.writer.cluster.delete("t").unwrap();
        self.writer.cluster.create("t", 2, 1);
    }

    /// Deletes the topic that has the name, and brings back topic 1.
    pub(super) fn replace(&mut self) {
        self.writer.cluster.delete("t").unwrap();
        self.apply(undelete("t", topic_id(1), "t"));
    }

    pub(super) fn apply(&mut self, command: Command) {
        self.writer.cluster.apply(command).unwrap();
    }
}

/// A renamed topic with batches, after a restore.
pub(crate) fn golden() -> (Entry, Cluster) {
    let mut client = Client::new(FeatureLevel::V0_6, 2);
    let rename = undelete("t", topic_id(1), "old");
    client.restore();
    client.id = client.writer.open_kafka_producer().unwrap();
    client.recreate();
    client.apply(rename.clone());
    (Entry { level: FeatureLevel::V0_6, log_time: at(1), commands: vec![rename] }, client.writer.cluster)
}

#[test]
fn a_restore_recognizes_retries_and_allows_one_gap() {
    for (epoch, next) in [(0, 8), (0, 20), (3, 20)] {
        let mut client = Client::new(FeatureLevel::CURRENT, 8);
        client.restore();
        assert_eq!(client.send(1, [3, 7]), ["duplicate 3", "duplicate 7"]);
        client.epoch = epoch;
        assert_eq!(client.send(1, [next, next, next + 2]), ["accepted 8", "duplicate 8", GAP]);
    }
}

#[test]
fn the_restore_of_a_backup_without_hashes_of_batches_stores_a_possible_retry_again() {
    let mut client = Client::new(FeatureLevel::V0_5, 3);
    client.writer.cluster.raise_to_floor();
    client.restore();
    assert_eq!(client.send(1, [2, 3, 3]), ["accepted 3", "accepted 4", "duplicate 4"]);
}

#[test]
fn only_producers_from_before_a_restore_begin_with_any_sequence() {
    let mut client = Client::new(FeatureLevel::CURRENT, 0);
    client.restore();
    assert_eq!(client.send(1, [4]), ["accepted 0"]);
    client.id = client.writer.open_kafka_producer().unwrap();
    assert_eq!(client.send(1, [4, 0]), [GAP, "accepted 1"]);
}

#[test]
fn a_producer_that_has_restarted_in_the_lost_tail_loses_nothing() {
    for (timestamp, bytes) in OTHER_CONTENTS {
        for next in 0..8 {
            let mut client = Client::new(FeatureLevel::CURRENT, 8);
            client.restore();
            (client.timestamp, client.bytes) = (timestamp, bytes);
            assert_eq!(client.send(1, [next, next + 1]), ["accepted 8", "accepted 9"]);
        }
    }
}

#[test]
fn a_retry_is_recognized_after_its_records_were_removed() {
    let mut client = Client::new(FeatureLevel::CURRENT, 2);
    client.apply(trim("t", 0, 2));
    client.restore();
    assert_eq!(client.send(1, [1]), ["duplicate 1"]);
}

#[test]
fn a_deletion_does_not_affect_other_names() {
    for is_purged in [false, true] {
        let mut client = Client::new(FeatureLevel::CURRENT, 1);
        client.recreate();
        if is_purged {
            client.apply(purge("t", topic_id(1)));
        }
        client.writer.cluster.create("other", 3, 1);
        assert_eq!(client.send(3, [1, 0, 1]), [GAP, "accepted 0", "accepted 1"]);
        assert_eq!(client.send(2, [1]), ["accepted 0"]);
    }
}

#[test]
fn a_producer_without_batches_in_the_deleted_topic_begins_with_0() {
    let mut client = Client::new(FeatureLevel::CURRENT, 0);
    client.recreate();
    assert_eq!(client.send(2, [1, 0]), [GAP, "accepted 0"]);
}

#[test]
fn a_replacement_stores_retries_and_new_batches_wherever_the_producer_was() {
    let afterwards =
        [Command::ExpireSessions, purge("t", topic_id(2)), undelete("t", topic_id(2), "meanwhile")];
    for command in afterwards {
        for (stored, first) in [(0, 0), (1, 0), (4, 0), (9, 0), (4, 4)] {
            for next in [0, first, first + 1, first + 2] {
                let mut client = Client::new(FeatureLevel::CURRENT, stored);
                client.recreate();
                assert_eq!(client.send(2, [first, first + 1]), ["accepted 0", "accepted 1"]);
                client.replace();
                client.apply(command.clone());
                let answers = client.send(1, [next, next, next + 2, next + 1]).join(", ");
                let expected =
                    format!("accepted {stored}, duplicate {stored}, {GAP}, accepted {}", stored + 1);
                assert_eq!(answers, expected, "from {first}, then {next}, {command:?}");
            }
        }
    }
}

#[test]
fn a_restart_without_a_trace_in_the_replaced_topic_loses_no_batch_of_the_same_size_and_time() {
    let mut client = Client::new(FeatureLevel::CURRENT, 3);
    client.recreate();
    client.replace();
    assert_eq!(client.send(1, [0, 1]), ["accepted 3", "accepted 4"]);
}

#[test]
fn a_restore_after_a_replacement_does_not_turn_a_new_batch_into_a_retry() {
    let mut client = Client::new(FeatureLevel::CURRENT, 2);
    client.recreate();
    assert_eq!(client.send(2, [0]), ["accepted 0"]);
    client.replace();
    client.restore();
    assert_eq!(client.send(1, [1]), ["accepted 2"]);
}

#[test]
fn a_plain_undeletion_keeps_retries_and_order_and_allows_a_restart() {
    for (timestamp, bytes) in OTHER_CONTENTS {
        let mut client = Client::new(FeatureLevel::CURRENT, 3);
        client.replace();
        assert_eq!(client.send(1, [0, 2, 4]), ["duplicate 0", "duplicate 2", GAP]);
        (client.timestamp, client.bytes) = (timestamp, bytes);
        assert_eq!(client.send(1, [0, 1]), ["accepted 3", "accepted 4"]);
    }
}

#[test]
fn sequences_stay_with_the_name_of_a_renamed_topic() {
    let mut client = Client::new(FeatureLevel::CURRENT, 3);
    client.recreate();
    assert_eq!(client.send(1, [0]), ["stale_routing"]);
    client.apply(undelete("t", topic_id(1), "old"));
    client.writer.wait(60_000);
    assert_eq!(client.send(2, [3]), ["accepted 0"]);
    assert_eq!(client.send(1, [0]), ["accepted 3"]);
}

#[test]
fn a_producer_continues_after_a_rename_before_the_upgrade() {
    let mut client = Client::new(FeatureLevel::V0_5, 3);
    client.recreate();
    client.apply(undelete("t", topic_id(1), "old"));
    client.apply(Command::RaiseLevel { to: FeatureLevel::V0_6 });
    client.writer.cluster.level = FeatureLevel::V0_6;
    assert_eq!(client.send(2, [3]), ["accepted 0"]);
}

#[test]
fn level_14_decides_as_released() {
    let mut client = Client::new(FeatureLevel::V0_5, 3);
    client.recreate();
    client.writer.cluster.create("other", 3, 1);
    assert_eq!(client.send(3, [1, 0]), ["accepted 0", GAP]);
    assert_eq!(client.send(2, [0]), ["accepted 0"]);
    client.replace();
    assert_eq!(client.send(1, [1]), ["duplicate 1"]);
}
