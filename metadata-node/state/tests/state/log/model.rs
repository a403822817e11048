//! Random commands of topics and segments, some of them invalid, against a naive model: a list of records per
//! partition.
//!
//! After every entry, the invariants hold and the plans match the model. The same entries give the same snapshot, also
//! if the state was restored in between.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{SegmentId, SessionId, TopicId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Outcome, Reply, State};
use carnax_rpc::{AlterTopic, FetchFrom, PlannedSlice, SegmentOutcome, UnitOutcome, UnitSlice};
use proptest::prelude::*;

use crate::support::{
    Cluster, commit, create, delete, open_session, read_snapshot, segment, slice, snapshot_bytes, topic_id,
    topic_ref, trim,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

#[derive(Debug, Clone)]
enum Step {
    Create { name: usize, partitions: u32 },
    Alter { name: usize, partitions: u32 },
    Delete { name: usize },
    Trim { name: usize, partition: u32, percent: u64 },
    Commit { session: usize, number: Number, appends: Vec<Append> },
    OpenSession,
    ExpireSessions,
    Wait { millis: i64 },
}

/// The number of a segment commit, relative to the previous one of its session.
#[derive(Debug, Clone, Copy)]
enum Number {
    Next,
    Repeated,
    Skipped,
}

#[derive(Debug, Clone)]
struct Append {
    /// Index in the list of all topics, including deleted ones; 0 is the newest.
    topic: usize,
    partition: u32,
    records: u32,
    time: i64,
    /// Whether a byte separates it from the previous append.
    has_gap: bool,
}

#[derive(Default)]
struct Model {
    topics: BTreeMap<&'static str, Topic>,
    /// The ids and names of all topics, including deleted ones.
    ids: Vec<(TopicId, &'static str)>,
    /// The sessions with their last commit numbers.
    sessions: Vec<(SessionId, u64)>,
    segments: u128,
}

struct Topic {
    id: TopicId,
    partitions: Vec<Partition>,
}

#[derive(Clone, Default)]
struct Partition {
    log_start: usize,
    /// The timestamp and the segment of each record since offset 0.
    records: Vec<(i64, SegmentId)>,
}

/// The expected outcome of a command.
#[derive(Debug)]
enum Expected {
    Accepted,
    Refused(ErrorCode),
    SessionOpened,
    /// The base offset of each unit, or the reason why it is refused.
    Units(Vec<Result<u64, ErrorCode>>),
}

impl Model {
    fn step(&mut self, step: &Step, cluster: &Cluster) -> Option<(Command, Expected)> {
        Some(match step {
            Step::Wait { .. } => return None,
            Step::OpenSession => (open_session(), Expected::SessionOpened),
            Step::ExpireSessions => (Command::ExpireSessions, Expected::Accepted),
            Step::Create { name, partitions } => self.create(NAMES[*name], *partitions),
            Step::Alter { name, partitions } => {
                let partitions = *partitions;
                let topic = topic_ref(NAMES[*name]);
                let request = AlterTopic { topic, partitions: Some(partitions), config: BTreeMap::new() };
                let expected = match self.topics.get_mut(NAMES[*name]) {
                    None => Expected::Refused(ErrorCode::TopicNotFound),
                    Some(topic) if topic.partitions.len() > partitions as usize => {
                        Expected::Refused(ErrorCode::InvalidValue)
                    }
                    Some(topic) => {
                        topic.partitions.resize(partitions as usize, Partition::default());
                        Expected::Accepted
                    }
                };
                (Command::AlterTopic(request), expected)
            }
            Step::Delete { name } => {
                let expected = match self.topics.remove(NAMES[*name]) {
                    Some(_) => Expected::Accepted,
                    None => Expected::Refused(ErrorCode::TopicNotFound),
                };
                (delete(NAMES[*name]), expected)
            }
            Step::Trim { name, partition, percent } => self.trim(NAMES[*name], *partition, *percent),
            Step::Commit { session, number, appends } => self.commit(*session, *number, appends, cluster)?,
        })
    }

    fn create(&mut self, name: &'static str, partitions: u32) -> (Command, Expected) {
        let id = topic_id(self.ids.len() as u128);
        let command = create(name, id, partitions, &[]);
        if let Some(topic) = self.topics.get(name) {
            let is_equal = topic.partitions.len() == partitions as usize;
            let expected =
                if is_equal { Expected::Accepted } else { Expected::Refused(ErrorCode::TopicExists) };
            return (command, expected);
        }
        self.ids.push((id, name));
        let partitions = vec![Partition::default(); partitions as usize];
        self.topics.insert(name, Topic { id, partitions });
        (command, Expected::Accepted)
    }

    fn trim(&mut self, name: &str, partition: u32, percent: u64) -> (Command, Expected) {
        let Some(topic) = self.topics.get_mut(name) else {
            return (trim(name, partition, 0), Expected::Refused(ErrorCode::TopicNotFound));
        };
        let Some(found) = topic.partitions.get_mut(partition as usize) else {
            return (trim(name, partition, 0), Expected::Refused(ErrorCode::PartitionNotFound));
        };
        let before = found.records.len() as u64 * percent / 100;
        let command = trim(name, partition, before);
        if percent > 100 && before > found.records.len() as u64 {
            return (command, Expected::Refused(ErrorCode::OffsetAboveHighWatermark));
        }
        found.log_start = found.log_start.max(before as usize);
        (command, Expected::Accepted)
    }

    fn commit(
        &mut self,
        session: usize,
        number: Number,
        appends: &[Append],
        cluster: &Cluster,
    ) -> Option<(Command, Expected)> {
        let count = self.sessions.len().max(1);
        let (session, last) = self.sessions.get_mut(session % count)?;
        let commit_number = match number {
            Number::Next => *last + 1,
            Number::Repeated => *last,
            Number::Skipped => *last + 2,
        };
        let mut start = 0;
        let mut slices = Vec::new();
        for append in appends {
            let known = self.ids.len().max(1);
            let (topic, _) = *self.ids.iter().rev().nth(append.topic % known)?;
            start += u64::from(append.has_gap);
            slices.push(slice(topic, append.partition, start, 10, append.records, append.time));
            start += 10;
        }
        self.segments += 1;
        let id = cluster.segment(self.segments);
        let command = commit(*session, commit_number, vec![segment(id, slices.clone())]);
        if !matches!(number, Number::Next) {
            let is_repeated = matches!(number, Number::Repeated) && *last > 0;
            let expected = if is_repeated {
                Expected::Accepted
            } else {
                Expected::Refused(ErrorCode::StaleCommitNumber)
            };
            return Some((command, expected));
        }
        *last = commit_number;
        let append = |slice: &UnitSlice| {
            self.append(slice.topic, slice.partition.0, slice.records, slice.max_timestamp.millis(), id)
        };
        Some((command, Expected::Units(slices.iter().map(append).collect())))
    }

    fn append(
        &mut self,
        topic: TopicId,
        partition: u32,
        records: u32,
        time: i64,
        segment: SegmentId,
    ) -> Result<u64, ErrorCode> {
        let (_, name) = self.ids.iter().find(|(id, _)| *id == topic).unwrap();
        let current = self.topics.get_mut(name).ok_or(ErrorCode::TopicNotFound)?;
        if current.id != topic {
            return Err(ErrorCode::StaleRouting);
        }
        let partition = current.partitions.get_mut(partition as usize).ok_or(ErrorCode::PartitionNotFound)?;
        if records == 0 {
            return Err(ErrorCode::InvalidValue);
        }
        let base = partition.records.len() as u64;
        partition.records.extend((0..records).map(|_| (time, segment)));
        Ok(base)
    }

    fn check_outcome(&mut self, outcome: &Outcome, expected: &Expected) {
        match (outcome, expected) {
            (Err(problem), Expected::Refused(code)) => assert_eq!(problem.code, *code),
            (Ok(Reply::SessionOpened(opened)), Expected::SessionOpened) => {
                self.sessions.push((opened.session, 0))
            }
            (Ok(Reply::SegmentsCommitted(reply)), Expected::Units(expected)) => {
                let SegmentOutcome::Decided(units) = &reply.outcomes[0] else { panic!("{reply:?}") };
                let actual: Vec<_> = units.iter().map(result_of).collect();
                assert_eq!(actual, *expected);
            }
            (Ok(_), Expected::Accepted) => {}
            other => panic!("{other:?}"),
        }
    }

    /// Checks that the plans of all partitions match the model.
    fn check_plans(&self, cluster: &Cluster) {
        for (name, topic) in &self.topics {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let plan_from = |from| cluster.plan(name, index, from).unwrap();
                let plan = plan_from(FetchFrom::Earliest);
                let log_start = partition.log_start;
                let end = partition.records.len();
                assert_eq!((plan.log_start.0, plan.high_watermark.0), (log_start as u64, end as u64));
                for (offset, (time, segment)) in partition.records.iter().enumerate().skip(log_start) {
                    let offset = offset as u64;
                    let contains =
                        |slice: &&PlannedSlice| slice.base_offset.0 <= offset && offset < slice.end_offset.0;
                    let found: Vec<_> = plan.slices.iter().filter(contains).collect();
                    assert_eq!(found.len(), 1);
                    assert_eq!(found[0].segment.segment, *segment);
                    assert!(found[0].max_timestamp.millis() >= *time);
                }
                let last = plan_from(FetchFrom::Last(3)).start.0;
                assert_eq!(last, end.saturating_sub(3).max(log_start) as u64);
                for time in [-10, 0, 10, 20] {
                    let plan = plan_from(FetchFrom::Timestamp(Timestamp::from_millis(time)));
                    let first = partition.records.iter().skip(log_start).position(|(at, _)| *at >= time);
                    let first = first.map_or(end, |position| position + log_start) as u64;
                    assert!(plan.start.0 <= first, "the plan skips a record");
                    let first_slice = plan.slices.first();
                    // A negative timestamp is unset, and the time of the append stands in for it.
                    let latest = |slice: &PlannedSlice| match slice.max_timestamp.millis() {
                        ..0 => slice.append_time.millis(),
                        set => set,
                    };
                    let has_record = first_slice.is_none_or(|slice| latest(slice) >= time);
                    assert!(has_record, "the plan starts too early");
                }
            }
        }
    }
}

fn result_of(outcome: &UnitOutcome) -> Result<u64, ErrorCode> {
    match outcome {
        UnitOutcome::Accepted { slices, .. } => Ok(slices[0].base_offset.0),
        UnitOutcome::Refused(problem) => Err(problem.code),
        UnitOutcome::Duplicate { .. } => unreachable!("units have no producer or key"),
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let append = (0..4_usize, 0..4_u32, 0..4_u32, -20..20_i64, any::<bool>()).prop_map(
        |(topic, partition, records, time, has_gap)| Append {
            topic: topic / 2,
            partition,
            records,
            time,
            has_gap,
        },
    );
    let number =
        prop_oneof![8 => Just(Number::Next), 1 => Just(Number::Repeated), 1 => Just(Number::Skipped)];
    let appends = proptest::collection::vec(append, 0..6);
    let name = 0..NAMES.len();
    let step = prop_oneof![
        3 => (name.clone(), 1..4_u32).prop_map(|(name, partitions)| Step::Create { name, partitions }),
        1 => (name.clone(), 1..5_u32).prop_map(|(name, partitions)| Step::Alter { name, partitions }),
        1 => name.clone().prop_map(|name| Step::Delete { name }),
        2 => (name, 0..4_u32, 0..120_u64)
            .prop_map(|(name, partition, percent)| Step::Trim { name, partition, percent }),
        9 => (0..3_usize, number, appends)
            .prop_map(|(session, number, appends)| Step::Commit { session, number, appends }),
        1 => Just(Step::OpenSession),
        1 => Just(Step::ExpireSessions),
        2 => (-100_000..200_000_i64).prop_map(|millis| Step::Wait { millis }),
    ];
    proptest::collection::vec(step, 1..80)
}

/// Runs the steps, up to three per entry. The state is restored from a snapshot after entry `restart`.
fn run(steps: &[Step], restart: Option<usize>) -> State {
    let mut cluster = Cluster::new();
    let mut model = Model::default();
    model.check_outcome(&cluster.apply(open_session()), &Expected::SessionOpened);
    for (number, entry_steps) in steps.chunks(3).enumerate() {
        for step in entry_steps {
            // Log time never decreases, and frontends use it for their segment ids.
            if let Step::Wait { millis } = step {
                cluster.now = (cluster.now + millis).max(cluster.state.log_time().millis());
            }
        }
        let (commands, expected): (Vec<_>, Vec<_>) =
            entry_steps.iter().filter_map(|step| model.step(step, &cluster)).unzip();
        let outcomes = cluster.apply_all(commands);
        for (outcome, expected) in outcomes.iter().zip(&expected) {
            model.check_outcome(outcome, expected);
        }
        model.check_plans(&cluster);
        if restart == Some(number) {
            cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
        }
    }
    cluster.state
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_log_matches_a_naive_model(steps in steps(), restart in 0..30_usize) {
        let state = run(&steps, None);
        let bytes = snapshot_bytes(&state);
        prop_assert!(snapshot_bytes(&run(&steps, None)) == bytes, "the result is not deterministic");
        let restored = snapshot_bytes(&run(&steps, Some(restart)));
        prop_assert!(restored == bytes, "a restored state behaves differently");
        prop_assert!(snapshot_bytes(&read_snapshot(&bytes).unwrap()) == bytes);
    }

    #[test]
    fn extreme_values_in_a_segment_commit_do_not_violate_the_invariants(
        records in proptest::collection::vec(prop_oneof![Just(0_u32), Just(1), Just(u32::MAX)], 1..8),
        start in prop_oneof![Just(0_u64), Just(u64::MAX), Just(u64::from(u32::MAX)), 0..2_000_000_u64],
        length in prop_oneof![Just(0_u64), Just(u64::MAX), Just(1), 0..2_000_000_u64],
        size in prop_oneof![Just(0_u64), Just(u64::MAX), Just(1_000_000)],
        time in prop_oneof![Just(i64::MIN), Just(i64::MAX), Just(0)],
        log_time in prop_oneof![Just(i64::MIN), Just(i64::MAX), Just(0)],
        number in prop_oneof![Just(0_u64), Just(u64::MAX), Just(1)],
    ) {
        let mut cluster = Cluster::new();
        let topic = cluster.create("a", 1, 1);
        let session = cluster.open_session();
        let slices = records.iter().map(|records| slice(topic, 0, start, length, *records, time)).collect();
        let mut appended = segment(cluster.segment(1), slices);
        appended.size = size;
        cluster.now = log_time;
        let _ = cluster.apply(commit(session, number, vec![appended]));
        cluster.plan("a", 0, FetchFrom::Timestamp(Timestamp::from_millis(time))).unwrap();
        let _ = cluster.plan("a", 0, FetchFrom::Offset(Offset(start)));
    }
}
