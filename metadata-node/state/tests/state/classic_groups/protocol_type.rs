//! The protocol type of a group without members.

use carnax_metadata_state::FeatureLevel;
use carnax_rpc::ListGroups;

use super::*;

/// The type in a listing, after a restart.
fn listed(cluster: &Cluster) -> Option<String> {
    let state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    let request = ListGroups { prefix: String::new(), after: None, limit: 1, topic: None };
    answer::list_groups(&state, &request).unwrap().groups.remove(0).protocol_type
}

#[test]
fn it_outlasts_the_members_from_level_12_on() {
    for (level, before, after) in [(11, None, None), (12, Some(""), Some("connect"))] {
        let mut cluster = Cluster::of_level(FeatureLevel(level));
        cluster.create("flights", 1, 1);
        cluster.apply(Command::CommitOffsets(commit(None, 0))).unwrap();
        assert_eq!(listed(&cluster).as_deref(), before);
        let request = JoinClassicGroup { protocol_type: "connect".to_owned(), ..join("a", 1) };
        cluster.join_classic(&request).unwrap();
        assert_eq!(listed(&cluster).as_deref(), Some("connect"));
        assert!(cluster.leave_classic("a"));
        assert_eq!(listed(&cluster).as_deref(), after);
    }
}
