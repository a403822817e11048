//! Batches with links, where they meet expiry, deletions, restores and an upgrade. The state passes through a snapshot before
//! each batch. The rule itself has a model beside its code.

use std::num::NonZeroU32;

use carnax_core::id::KafkaProducerId;
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, Entry, FeatureLevel, answer};
use carnax_rpc::Predecessor::{self, Unknown};
use carnax_rpc::{BatchLink, FindAppend, UnitCommit};

use super::interruptions::Client;
use super::{HOUR, batch, describe};
use crate::formats::columns::entry_with;
use crate::support::{Cluster, purge, read_snapshot, snapshot_bytes, topic_id, undelete};
use crate::writer::at;

const GAP: &str = "sequence_gap";
const OLDEST: Predecessor = Predecessor::None;

fn after(content: u32) -> Predecessor {
    Predecessor::Named(NonZeroU32::new(content).unwrap())
}

fn restart_at(end: u64) -> Predecessor {
    Predecessor::Restart(Offset(end))
}

fn linked(
    id: KafkaProducerId,
    topic: u128,
    sequence: i32,
    content: u32,
    predecessor: Predecessor,
) -> UnitCommit {
    let link = BatchLink { content: NonZeroU32::new(content).unwrap(), predecessor, sends_ahead: false };
    UnitCommit { link: Some(link), ..batch(id, (topic_id(topic), 0), 0, sequence, 1) }
}

impl Client {
    /// Has stored the sequences 0 to 2 with the contents 10 to 12.
    fn with_links() -> Self {
        let mut client = Self::new(FeatureLevel::V0_7, 0);
        client.expect(
            1,
            &[
                (0, 10, OLDEST, "accepted 0"),
                (1, 11, after(10), "accepted 1"),
                (2, 12, Unknown, "accepted 2"),
            ],
        );
        client
    }

    /// Renames the topic, and waits until it accepts appends.
    fn rename(&mut self) {
        self.writer.cluster.delete("t").unwrap();
        self.apply(undelete("t", topic_id(1), "new"));
        self.writer.wait(HOUR);
        self.writer.renew_session();
    }

    /// All batches have the same content.
    fn send_as_java(&mut self, sequence: i32) -> String {
        let state = &mut self.writer.cluster.state;
        *state = read_snapshot(&snapshot_bytes(state)).unwrap();

        let mut unit = linked(self.id, 1, sequence, 10, OLDEST);
        unit.link = unit.link.map(|link| BatchLink { sends_ahead: true, ..link });
        describe(self.writer.append(unit))
    }

    /// Sends batches with a sequence, a content and a predecessor each.
    #[track_caller]
    fn expect(&mut self, topic: u128, batches: &[(i32, u32, Predecessor, &str)]) {
        for &(sequence, content, predecessor, expected) in batches {
            let state = &mut self.writer.cluster.state;
            *state = read_snapshot(&snapshot_bytes(state)).unwrap();

            // Each attempt has new timestamps, as with kafkajs and Sarama.
            let mut unit = linked(self.id, topic, sequence, content, predecessor);
            unit.slices[0].max_timestamp = at(self.writer.cluster.index.try_into().unwrap());
            assert_eq!(describe(self.writer.append(unit)), expected, "{sequence} after {predecessor:?}");
        }
    }
}

/// A commit in columns, a batch that has reused its numbers, and a restore after a change of the name.
pub(crate) fn golden() -> (Entry, Cluster) {
    let mut client = Client::with_links();
    client.expect(1, &[(2, 22, OLDEST, "accepted 3")]);
    client.rename();
    client.restore();

    let units = vec![linked(client.id, 1, 3, 13, Unknown), linked(client.id, 1, 4, 14, after(13))];
    (Entry { level: FeatureLevel::V0_7, ..entry_with(vec![units]) }, client.writer.cluster)
}

#[test]
fn a_producer_that_cannot_have_other_batches_begins_with_0() {
    let mut client = Client::new(FeatureLevel::V0_7, 0);
    client.expect(1, &[(1, 11, OLDEST, GAP), (0, 10, OLDEST, "accepted 0"), (2, 12, OLDEST, GAP)]);

    client.recreate();
    client.writer.wait(1);
    client.id = client.writer.open_kafka_producer().unwrap();
    client.expect(2, &[(1, 11, OLDEST, GAP), (0, 10, OLDEST, "accepted 0")]);
}

#[test]
fn only_a_batch_without_a_predecessor_begins_a_sequence_after_an_expiry() {
    let mut client = Client::with_links();
    client.writer.wait(25 * HOUR);
    client.writer.renew_session();

    client.expect(1, &[(4, 14, after(13), GAP), (4, 14, Unknown, GAP), (3, 13, OLDEST, "accepted 3")]);
    client.expect(1, &[(4, 14, after(99), GAP), (4, 14, after(13), "accepted 4")]);
}

#[test]
fn a_producer_continues_or_restarts_in_any_topic_that_gets_the_name() {
    for afterwards in [Command::ExpireSessions, purge("t", topic_id(1)), undelete("t", topic_id(1), "old")] {
        for first in [0, 3] {
            let mut client = Client::with_links();
            client.recreate();
            client.expect(1, &[(2, 12, OLDEST, "stale_routing")]);
            client.apply(afterwards.clone());

            client.expect(2, &[(first + 1, 21, after(20), GAP), (first, 20, OLDEST, "accepted 0")]);
            client.expect(2, &[(first + 1, 21, after(20), "accepted 1")]);
        }
    }
}

#[test]
fn after_a_restore_or_an_undeletion_only_the_content_tells_a_retry() {
    for interrupt in [Client::restore, Client::replace] {
        for first in 0..6 {
            let mut client = Client::with_links();
            interrupt(&mut client);
            client.expect(1, &[(1, 11, OLDEST, "duplicate 1"), (2, 12, after(11), "duplicate 2")]);

            client.expect(1, &[(first + 1, 21, after(20), GAP), (first + 1, 21, Unknown, GAP)]);
            if first < 2 {
                client.expect(1, &[(first, 20, OLDEST, GAP), (first, 20, restart_at(2), GAP)]);
            }
            let oldest = if first < 2 { restart_at(3) } else { OLDEST };
            client.expect(1, &[(first, 20, oldest, "accepted 3"), (first, 20, OLDEST, "duplicate 3")]);
            client.expect(1, &[(first + 2, 22, OLDEST, GAP), (first + 1, 21, after(20), "accepted 4")]);
        }
    }
}

#[test]
fn batches_under_a_former_name_make_no_batch_a_duplicate() {
    for is_restored in [false, true] {
        let mut client = Client::new(FeatureLevel::V0_7, 0);
        for sequence in 0..10 {
            assert_eq!(client.send_as_java(sequence), format!("accepted {sequence}"));
        }
        client.rename();
        if is_restored {
            client.restore();
        }

        for sequence in 0..12 {
            assert_eq!(client.send_as_java(sequence), format!("accepted {}", 10 + sequence));
        }

        client.restore();
        assert_eq!(client.send_as_java(11), "duplicate 21", "the batches under this name still count");
    }
}

#[test]
fn batches_in_flight_during_an_upgrade_are_stored_once() {
    let mut client = Client::new(FeatureLevel::V0_6, 2);
    let lookup = FindAppend { unit: linked(client.id, 1, 1, 11, OLDEST) };
    assert_eq!(
        answer::find_append(&client.writer.cluster.state, &lookup).outcome.map(describe).as_deref(),
        Some("duplicate 1")
    );

    client.apply(Command::RaiseLevel { to: FeatureLevel::V0_7 });
    client.writer.cluster.level = FeatureLevel::V0_7;
    client.expect(
        1,
        &[(1, 11, OLDEST, "duplicate 1"), (2, 12, after(11), "accepted 2"), (0, 10, OLDEST, "duplicate 0")],
    );
}
