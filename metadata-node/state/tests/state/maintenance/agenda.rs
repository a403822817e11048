//! Goal: the leader visits only partitions that have changed or are due.
//! Method: counts the visits of its periodic queries. The generator compares their results with those of full scans.

use carnax_core::id::{LogIndex, TopicId};
use carnax_metadata_state::answer::{self, DueWork, MergePlanner};
use carnax_rpc::JobKind;

use crate::maintenance::retention::{DAY, MINUTE, alter};
use crate::support::{START, create, read_snapshot, snapshot_bytes, topic_id};
use crate::writer::{Writer, at, records};

const PARTITIONS: u32 = 200;
const ALL: usize = PARTITIONS as usize;

struct Leader {
    writer: Writer,
    planner: MergePlanner,
    topics: Vec<TopicId>,
}

/// The result of the periodic queries.
#[derive(Debug, Default, PartialEq, Eq)]
struct Scan {
    visits: u64,
    expired: usize,
    merges: u64,
    compactions: u64,
}

impl Leader {
    /// An idle leader of empty topics that have `PARTITIONS` together.
    fn new(topics: u32, config: &[(&str, &str)]) -> Self {
        let mut writer = Writer::new();
        let ids = Vec::from_iter((1..=topics).map(|number| topic_id(number.into())));
        for (index, id) in ids.iter().enumerate() {
            writer
                .cluster
                .apply_unchecked(create(&format!("t{index}"), *id, PARTITIONS / topics, config))
                .unwrap();
        }

        let mut leader = Self { writer, planner: MergePlanner::default(), topics: ids };
        leader.rest();
        leader
    }

    /// Appends a slice to each partition, which leaves a round that is not due.
    fn fill(&mut self) {
        let partitions = Vec::from_iter(0..PARTITIONS / u32::try_from(self.topics.len()).unwrap());
        self.writer.commit(self.topics.iter().map(|topic| records(*topic, &partitions)).collect());
        self.rest();
    }

    fn rest(&mut self) {
        self.scan();
        self.scan();
    }

    fn scan(&mut self) -> Scan {
        let state = &self.writer.cluster.state;
        let now = at(self.writer.cluster.now);
        let visits_before = self.planner.agenda.visits();

        let due = DueWork::find_with(&mut self.planner, state, now, LogIndex(0));
        let agenda = &mut self.planner.agenda;
        let expired = agenda.due_retention(state, now, usize::MAX).len();
        answer::pending_work(state, agenda, &due, now, LogIndex(0));

        Scan {
            visits: agenda.visits() - visits_before,
            expired,
            merges: answer::describe_job(state, &due, JobKind::Merge, now).backlog,
            compactions: answer::describe_job(state, &due, JobKind::CompactKeys, now).backlog,
        }
    }
}

#[test]
fn an_idle_leader_visits_no_partition() {
    for topics in [2, PARTITIONS / 2] {
        let mut leader = Leader::new(topics, &[]);
        assert_eq!(leader.scan(), Scan::default(), "empty partitions");

        leader.fill();
        for _ in 0..3 {
            leader.writer.wait(DAY);
            leader.writer.renew_session();
            assert_eq!(leader.scan(), Scan::default(), "partitions with records");
        }
    }
}

#[test]
fn an_append_causes_visits_of_its_partition_only() {
    let mut leader = Leader::new(2, &[]);
    leader.writer.accepted(records(leader.topics[0], &[7]));
    assert_eq!(leader.scan().visits, 3, "once for jobs, retention and concerns");
    assert_eq!(leader.scan().visits, 1, "to index it");
    assert_eq!(leader.scan().visits, 0);
}

#[test]
fn many_slices_that_cannot_be_merged_cause_no_visits() {
    let mut leader = Leader::new(2, &[("retention.ms", "86400000")]);
    leader.writer.alter_settings(&[("merge.slices", Some("4"))]).unwrap();
    // Each is more than an eighth of the retention after the previous one.
    for _ in 0..5 {
        leader.writer.wait(200 * MINUTE);
        leader.writer.renew_session();
        leader.fill();
    }

    // Rounds take such slices nevertheless, so only the search for runs is idle.
    let state = &leader.writer.cluster.state;
    let agenda = &mut leader.planner.agenda;
    let visits = agenda.visits();
    assert_eq!(agenda.due_retention(state, at(leader.writer.cluster.now), usize::MAX), []);
    assert_eq!(agenda.visits(), visits);
}

#[test]
fn partitions_are_due_in_the_first_scan_after_their_time_and_follow_the_clock_back() {
    let mut leader = Leader::new(2, &[("retention.ms", "86400000")]);
    leader.fill();

    leader.writer.cluster.now = START + DAY - 1;
    assert_eq!(leader.scan(), Scan::default());
    leader.writer.wait(2);
    assert_eq!(leader.scan().expired, ALL);
    leader.writer.cluster.now = START + MINUTE;
    assert_eq!(leader.scan(), Scan::default());
}

#[test]
fn compacted_partitions_are_not_visited_during_their_minimum_lag() {
    let mut leader = Leader::new(2, &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "60000")]);
    leader.fill();

    leader.writer.wait(MINUTE - 1);
    assert_eq!(leader.scan(), Scan::default());
    leader.writer.wait(1);
    assert_eq!(leader.scan().compactions, u64::from(PARTITIONS));
}

#[test]
fn topic_entries_settings_and_snapshots_take_effect_in_the_next_scan() {
    let mut leader = Leader::new(2, &[]);
    leader.fill();
    leader.fill();
    let snapshot = snapshot_bytes(&leader.writer.cluster.state);

    leader.writer.alter_settings(&[("merge.slices", Some("2"))]).unwrap();
    assert_eq!(leader.scan().merges, u64::from(PARTITIONS));

    leader.writer.cluster.state = read_snapshot(&snapshot).unwrap();
    assert_eq!(leader.scan().merges, 0);

    leader.rest();
    leader.writer.wait(DAY);
    leader.writer.cluster.apply(alter("t1", "retention.ms", Some("3600000"))).unwrap();
    assert_eq!(leader.scan().expired, ALL / 2);
}
