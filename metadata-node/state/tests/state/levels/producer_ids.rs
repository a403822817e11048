//! Ids of Kafka producers differ between clusters from feature level 13 on.

use std::collections::BTreeSet;

use carnax_core::id::{ClusterId, Incarnation};
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::{Command, FeatureLevel, State};
use carnax_rpc::UnitOutcome;

use crate::kafka_producers::batch;
use crate::support::{Cluster, INCARNATION, START, delete, read_snapshot, snapshot_bytes, topic_id};
use crate::writer::{Writer, at};

fn writer(random: u128, level: FeatureLevel) -> Writer {
    let mut cluster = Cluster { state: State::default(), index: 0, now: START, level };
    let id = ClusterId::from_parts(at(START), random);
    cluster
        .apply(Command::Bootstrap {
            cluster: id,
            incarnation: INCARNATION,
            voters_wanted: 1,
            address: "node:1".to_owned(),
            disk: 1,
        })
        .unwrap();
    cluster.create("t", 1, 1);
    Writer::of(cluster)
}

#[test]
fn a_producer_that_follows_its_address_to_another_cluster_loses_no_batch() {
    let (old, new) = (FeatureLevel::V0_3, FeatureLevel::V0_4);
    // The last pair of clusters has the same prefix.
    for (created, level, random) in
        [(old, old, 8), (old, new, 8), (new, new, 8), (new, new, 7 + 32_767 * 1_000)]
    {
        let [(_, moved), (mut standby, local)] = [7, random].map(|random| {
            let mut writer = writer(random, created);
            writer.open_kafka_producer().unwrap();
            writer.cluster.apply(Command::RaiseLevel { to: level }).unwrap();
            writer.cluster.level = level;
            let producer = writer.open_kafka_producer().unwrap();
            (writer, producer)
        });
        standby.accepted(batch(local, (topic_id(1), 0), 0, 0, 5));
        let outcome = standby.append(batch(moved, (topic_id(1), 0), 0, 2, 3));
        assert_eq!(matches!(outcome, UnitOutcome::Accepted { .. }), level == new, "{outcome:?}");
    }
}

#[test]
fn restored_copies_have_their_own_ids() {
    let mut original = writer(500, FeatureLevel::V0_4);
    let mut ids = BTreeSet::from([original.open_kafka_producer().unwrap()]);
    for random in [3, 500, u128::MAX] {
        let mut state = original.cluster.state.clone();
        let new = NewCluster {
            cluster: ClusterId::from_parts(at(START + 1), random),
            incarnation: Incarnation(2),
            voters_wanted: 1,
            address: "copy:1".to_owned(),
            disk: 2,
        };
        restore::raise_to_floor(&mut state).unwrap();
        restore::begin(&mut state, &new).unwrap();
        let mut copy = Writer::of(Cluster { index: state.applied().0, state, ..original.cluster });
        copy.cluster.apply(delete("t")).unwrap();
        let id = copy.open_kafka_producer().unwrap();
        assert!(id.0 > 0 && ids.insert(id), "{id}");
        read_snapshot(&snapshot_bytes(&copy.cluster.state)).unwrap();
    }
}
