//! Goal: partitions take turns in key compaction, although all are always due and no worker remembers the previous job.

use carnax_core::offset::Offset;
use carnax_metadata_state::answer::CompactionPlanner;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_rpc::{FinishCompaction, PlanCompaction};

use crate::support::{Cluster, INCARNATION, create, read_snapshot, snapshot_bytes, topic_id};
use crate::writer::{Writer, at, records};

fn compacted_topic() -> Writer {
    let mut cluster = Cluster::of_level(FeatureLevel::CURRENT);
    let config = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "5000")];
    cluster.apply(create("t", topic_id(1), 5, &config)).unwrap();
    Writer::of(cluster)
}

/// Makes all partitions due, and runs a job that ends after two rounds or at a failing partition. Returns the compacted ones.
fn run_job(writer: &mut Writer, planner: &mut CompactionPlanner, failing: &[u32]) -> Vec<u32> {
    writer.accepted(records(topic_id(1), &[0, 1, 2, 3, 4]));
    writer.wait(5_000);

    let cluster = &mut writer.cluster;
    let mut request = PlanCompaction { after: None };
    let mut compacted = Vec::new();
    for _ in 0..2 {
        let round = planner.plan(&cluster.state, &request, at(cluster.now)).unwrap().round.unwrap();
        if failing.contains(&round.on.partition.0) {
            break;
        }
        let finish = FinishCompaction {
            incarnation: INCARNATION,
            on: round.on,
            follows: round.follows,
            clean_until: round.until,
            tombstones_until: Offset::ZERO,
            tombstones_left: false,
        };
        cluster.apply(Command::FinishCompaction(finish)).unwrap();
        request.after = Some(round.on);
        compacted.push(round.on.partition.0);
    }
    compacted
}

#[test]
fn a_job_continues_after_the_last_one_even_with_a_new_leader() {
    let mut writer = compacted_topic();
    for expected in [[0, 1], [2, 3], [4, 0], [1, 2]] {
        writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
        assert_eq!(run_job(&mut writer, &mut CompactionPlanner::default(), &[]), expected);
    }
}

#[test]
fn failing_partitions_get_a_whole_job_each_and_stop_no_others() {
    let mut writer = compacted_topic();
    let mut planner = CompactionPlanner::default();
    let jobs: Vec<_> = (0..5).map(|_| run_job(&mut writer, &mut planner, &[1, 2])).collect();
    assert_eq!(jobs, [vec![0], vec![], vec![], vec![3, 4], vec![0]]);
    assert_eq!(run_job(&mut writer, &mut planner, &[]), [1, 2]);
}
