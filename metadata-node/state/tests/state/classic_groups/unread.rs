//! Offsets of topics to which a running group does not subscribe.

use carnax_metadata_state::FeatureLevel;

use super::lag::consumer;
use super::*;
use crate::support::trim;

const DAY: i64 = 24 * 60 * 60 * 1_000;

/// A commit for partition 0 of a topic.
fn commit_of(member: Option<(&str, u32)>, topic: u128, offset: Option<u64>) -> Command {
    let mut request = commit(member, 0);
    request.offsets[0].on.topic = topic_id(topic);
    request.offsets[0].offset = offset.map(Offset);
    Command::CommitOffsets(request)
}

/// A group with offsets in topics 1 to 3, whose member reads 1 and 2. Returns it with its generation.
fn running(level: u32) -> (Cluster, u32) {
    let mut cluster = Cluster::of_level(FeatureLevel(level));
    for (name, id) in [("busy", 1), ("quiet", 2), ("former", 3)] {
        cluster.create(name, id, 1);
        cluster.apply(commit_of(None, id, Some(0))).unwrap();
    }
    let request = consumer("a", &["busy", "quiet"]);
    cluster.join_classic(&request).unwrap();
    cluster.end_phase();
    let generation = cluster.join_classic(&request).unwrap().unwrap();
    cluster.sync_classic(&sync("a", &generation)).unwrap();
    (cluster, generation.generation)
}

#[test]
fn they_can_be_deleted_from_level_12_on() {
    for (level, left) in [(11, 3), (12, 2)] {
        let (mut cluster, _) = running(level);
        assert_eq!(code(cluster.apply(commit_of(None, 2, None))), ErrorCode::GroupNotEmpty);
        assert_eq!(code(cluster.apply(commit_of(None, 3, Some(0)))), ErrorCode::GroupNotEmpty);
        assert_eq!(cluster.apply(commit_of(None, 3, None)).is_ok(), level == 12);
        assert_eq!(cluster.describe_classic().offsets, left);
    }
}

#[test]
fn they_expire_from_level_12_on() {
    for (level, left) in [(11, 3), (12, 2)] {
        let (mut cluster, generation) = running(level);
        for (days, expected) in [(6, 3), (2, left), (30, left)] {
            cluster.now += days * DAY;
            cluster.apply(commit_of(Some(("a", generation)), 1, Some(0))).unwrap();
            assert_eq!(cluster.describe_classic().offsets, expected, "level {level}, {days} days");
        }
    }
}

#[test]
fn they_stay_from_level_17_on_until_the_log_start_passes_them() {
    let (mut cluster, generation) = running(17);
    cluster.append(topic_id(3), 0, 1);
    let offsets_later = |cluster: &mut Cluster| {
        cluster.now += 30 * DAY;
        cluster.apply(commit_of(Some(("a", generation)), 1, Some(0))).unwrap();
        cluster.describe_classic().offsets
    };

    assert_eq!(offsets_later(&mut cluster), 3);
    cluster.apply(trim("former", 0, 1)).unwrap();
    assert_eq!(offsets_later(&mut cluster), 2);
}
