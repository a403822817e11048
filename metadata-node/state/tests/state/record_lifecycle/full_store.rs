//! Goal: without the expendable objects, the backup lacks only records that the cluster has deleted.
//! Method: a copy of the state stands for the backup, and the log continues.

use carnax_core::id::LogIndex;
use carnax_core::time::Timestamp;
use carnax_metadata_state::State;
use carnax_metadata_state::answer::{self, Expendable};
use carnax_rpc::{DeadObjects, FindDead};

use super::disable_retention;
use super::simulation::{LogSimulation, RETENTION};
use super::steps::{Append, Step};
use crate::bucket::GRACE;

fn expendable(simulation: &LogSimulation, backup: &State, wait: i64) -> DeadObjects {
    let current = &simulation.cluster.state;
    let now = Timestamp::from_millis(simulation.cluster.now + wait);
    let expendable = Expendable::find(backup, current);
    answer::find_dead_with(current, &FindDead { limit: 1_000 }, now, LogIndex(0), &expendable).unwrap()
}

#[test]
fn the_sources_of_a_merge_stay_until_all_their_records_are_deleted() {
    let mut simulation = LogSimulation::new();
    for _ in 0..12 {
        simulation.append(&[Append { partition: 0, records: 1 }, Append { partition: 1, records: 1 }]);
    }
    let backup = simulation.cluster.state.clone();

    simulation.step(&Step::PlanMerge);
    simulation.step(&Step::Merge { all_parts: true });
    simulation.append(&[Append { partition: 0, records: 1 }]);
    simulation.step(&Step::Trim { partition: 0, percent: 100 });
    assert_eq!(answer::status(&simulation.cluster.state).dead_segments, 13);
    assert_eq!(expendable(&simulation, &backup, GRACE).objects, []);

    simulation.step(&Step::Trim { partition: 1, percent: 50 });
    assert_eq!(expendable(&simulation, &backup, GRACE).objects.len(), 6);
    assert_eq!(expendable(&simulation, &backup, 0).objects, [], "readers keep their grace period");

    simulation.cluster.delete_and_purge("t");
    assert_eq!(
        expendable(&simulation, &backup, GRACE).objects.len(),
        12,
        "two objects are newer than the backup"
    );
}

#[test]
fn a_page_is_expendable_only_if_the_backup_knows_it() {
    let mut simulation = LogSimulation::new();
    for _ in 0..4 {
        for _ in 0..12 {
            simulation.append(&[Append { partition: 0, records: 2 }]);
        }
        simulation.step(&Step::PlanMerge);
        simulation.step(&Step::Merge { all_parts: true });
        simulation.cluster.now += RETENTION / 7;
    }
    simulation.cluster.apply(disable_retention()).unwrap();

    let without_page = simulation.cluster.state.clone();
    simulation.step(&Step::PlanPage);
    simulation.step(&Step::WritePage);
    let with_page = simulation.cluster.state.clone();

    simulation.step(&Step::Trim { partition: 0, percent: 50 });
    assert_eq!(expendable(&simulation, &with_page, GRACE).pages.len(), 1);
    assert_eq!(expendable(&simulation, &without_page, GRACE).pages, []);
}
