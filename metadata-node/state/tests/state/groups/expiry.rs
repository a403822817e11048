//! Goal: a quiet group keeps its offsets while it can resume at one of them, at little cost for an idle leader.

use carnax_core::time::Timestamp;
use carnax_metadata_state::{FeatureLevel, due};

use super::*;
use crate::support::{purge, trim, undelete};

const DAY: i64 = 24 * 60 * 60 * 1_000;

/// A cluster whose group has committed offset 5 in both partitions of a topic, which have 10 records each.
fn quiet_group(level: FeatureLevel) -> Cluster {
    let mut cluster = Cluster::of_level(level);
    let topic = cluster.create("flights", 1, 2);
    cluster.append(topic, 0, 10);
    cluster.append(topic, 1, 10);
    let offsets = vec![offset_commit(on(topic, 0), 5), offset_commit(on(topic, 1), 5)];
    cluster.commit_offsets(commit_request(None, offsets)).unwrap();
    cluster
}

/// Lets time pass, and proposes what the leader would, with a restart after each entry. Returns the number of entries.
fn wait(cluster: &mut Cluster, millis: i64) -> usize {
    cluster.now += millis;
    let mut entries = 0;
    while due(&cluster.state, Timestamp::from_millis(cluster.now)) {
        cluster.apply(Command::ExpireSessions).unwrap();
        cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
        entries += 1;
        assert!(entries < 100, "the leader would propose entries without end");
    }
    entries
}

fn group_count(cluster: &Cluster) -> u64 {
    answer::status(&cluster.state).groups
}

#[test]
fn a_quiet_group_keeps_its_offsets_from_level_17_on() {
    for (level, offset) in [(FeatureLevel(16), None), (FeatureLevel::KEPT_OFFSETS, Some(5))] {
        let mut cluster = quiet_group(level);
        wait(&mut cluster, 8 * DAY);
        wait(&mut cluster, 400 * DAY);
        assert_eq!(cluster.committed_offsets("flights"), [offset; 2]);
    }
}

#[test]
fn a_kept_group_expires_within_a_day_after_the_log_start_has_passed_its_last_offset() {
    let mut cluster = quiet_group(FeatureLevel::CURRENT);
    cluster.apply(trim("flights", 0, 10)).unwrap();
    cluster.apply(trim("flights", 1, 5)).unwrap();
    wait(&mut cluster, 8 * DAY);
    assert_eq!(cluster.committed_offsets("flights"), [Some(5); 2], "an offset at the log start is valid");

    cluster.apply(trim("flights", 1, 6)).unwrap();
    wait(&mut cluster, DAY);
    assert_eq!(group_count(&cluster), 0);
}

#[test]
fn a_deleted_topic_keeps_its_groups_until_it_is_purged() {
    let mut cluster = quiet_group(FeatureLevel::CURRENT);
    wait(&mut cluster, 7 * DAY - 1);
    let topic = cluster.delete("flights").unwrap();
    wait(&mut cluster, 1);
    cluster.apply(undelete("flights", topic, "flights")).unwrap();
    assert_eq!(cluster.committed_offsets("flights"), [Some(5); 2]);

    cluster.apply_all(vec![delete("flights"), purge("flights", topic)]);
    wait(&mut cluster, DAY);
    assert_eq!(group_count(&cluster), 0);
}

#[test]
fn kept_groups_are_checked_together_once_a_day() {
    let mut cluster = quiet_group(FeatureLevel::CURRENT);
    for number in 0..10 {
        wait(&mut cluster, DAY / 10);
        let request = commit_request(None, vec![offset_commit(on(topic_id(1), 0), 5)]);
        let group = format!("g{number}").parse().unwrap();
        cluster.commit_offsets(CommitOffsets { group, ..request }).unwrap();
    }
    wait(&mut cluster, 8 * DAY);

    let entries: usize = (0..3 * 24).map(|_| wait(&mut cluster, DAY / 24)).sum();
    assert_eq!((entries, group_count(&cluster)), (3, 11));
}
