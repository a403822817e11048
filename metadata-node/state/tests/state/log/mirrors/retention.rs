//! A copy has the log start of its source until its promotion, unless its own retention was changed.

use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_rpc::mirror::TopicChange;

use super::{add, alter, changes, copy, put};
use crate::maintenance::retention::{DAY, Log};
use crate::support::Cluster;
use crate::writer::Writer;

/// A mirrored topic with the default retention and three records.
fn copied(level: FeatureLevel) -> Log {
    let mut writer = Writer::of(Cluster::of_level(level));
    writer.cluster.apply(put()).unwrap();
    assert!(changes(&mut writer, add(3, None)));
    for offset in 0..3 {
        writer.accepted(copy(offset));
    }
    Log { writer }
}

#[test]
fn only_the_source_expires_the_records_of_a_copy_until_its_promotion() {
    let mut log = copied(FeatureLevel::CURRENT);
    assert_eq!(log.start_after(30 * DAY), 0);
    log.writer.cluster.apply(Command::Retain { partitions: vec![Log::on()] }).unwrap();
    assert_eq!(log.start_after(30 * DAY), 0, "a delayed command removes nothing either");

    let bounds = vec![(Offset(1), Offset(7))];
    let observation = TopicChange::Observe { bounds, complete_at: None, direct_write_at: None };
    assert!(changes(&mut log.writer, observation));
    assert_eq!(log.start_after(30 * DAY), 1);

    assert!(changes(&mut log.writer, TopicChange::Force { margin: 0, complete_at: None }));
    assert!(log.start_after(30 * DAY) >= 3);
}

#[test]
fn a_local_retention_applies_to_a_copy() {
    let mut log = copied(FeatureLevel::CURRENT);
    log.writer.cluster.apply(alter("retention.ms", &DAY.to_string())).unwrap();
    assert_eq!([log.start_after(DAY), log.start_after(DAY + 1)], [0, 3]);
}

#[test]
fn below_level_17_a_copy_expires_by_its_own_retention() {
    assert_eq!(copied(FeatureLevel(16)).start_after(30 * DAY), 3);
}
