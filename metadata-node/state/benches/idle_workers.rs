//! Measures the load that thirty idle maintenance workers cause on the leader at 100,000 partitions: their requests,
//! and the scan every two seconds.
//!
//! `cargo bench -p carnax-metadata-state --bench idle_workers`
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a measurement needs clocks")]
#![allow(clippy::print_stdout, reason = "prints its results")]

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use carnax_core::id::{
    ClusterId, CommitNumber, Incarnation, LogIndex, PartitionIndex, SegmentId, SessionId, TopicId,
};
use carnax_core::offset::ByteRange;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, State, answer};
use carnax_rpc::{CommitSegments, CreateTopic, OpenSession, SegmentCommit, UnitCommit, UnitSlice};

const PARTITIONS: u32 = 100_000;
/// Too few for a merge.
const SLICES_PER_PARTITION: u32 = 10;
const PARTITIONS_PER_TOPIC: u32 = 1_000;
/// Thirty workers that ask every 5 to 10 seconds.
const REQUESTS_PER_SECOND: u32 = 4;
const ROUNDS: u32 = 20;
const START: i64 = 1_700_000_000_000;
const EVERYTHING: LogIndex = LogIndex(u64::MAX);

fn main() {
    let state = state();
    let now = answer::status(&state).log_time;

    // The second scan indexes the partitions.
    let mut planner = answer::MergePlanner::default();
    for _ in 0..2 {
        answer::DueWork::find_with(&mut planner, &state, now, EVERYTHING);
    }

    let scan = mean(|| {
        let due = answer::DueWork::find_with(&mut planner, &state, now, EVERYTHING);
        let described = answer::describe_maintenance(&state, &due, now).jobs.len();
        described + answer::due_jobs(&state, &due, now).len()
    });
    let due = answer::DueWork::find(&state, now, EVERYTHING);
    let request = mean(|| {
        usize::from(answer::next_job(&state, &due, "w", now) == answer::NextJob::Wait(now.since(now)))
    });
    println!("{PARTITIONS} partitions with {SLICES_PER_PARTITION} slices each");
    println!("  scan, every 2 s                {scan:?}");
    println!("  request, {REQUESTS_PER_SECOND} in a second         {request:?}");
    println!("  together, in a second          {:?}", scan / 2 + request * REQUESTS_PER_SECOND);
}

fn mean(mut work: impl FnMut() -> usize) -> Duration {
    let start = Instant::now();
    for _ in 0..ROUNDS {
        std::hint::black_box(work());
    }
    start.elapsed() / ROUNDS
}

fn state() -> State {
    let mut state = State::default();
    let mut index = 0;
    let mut now = START;
    let mut apply = |now: i64, command: Command| {
        index += 1;
        let log_time = Timestamp::from_millis(now);
        let entry = Entry { level: FeatureLevel::CURRENT, log_time, commands: vec![command] };
        state.apply(LogIndex(index), &entry).remove(0).expect("every command here is right")
    };
    apply(
        now,
        Command::Bootstrap {
            cluster: ClusterId::from_parts(Timestamp::from_millis(START), 1),
            incarnation: Incarnation(1),
            voters_wanted: 1,
            address: "127.0.0.1:7001".to_owned(),
            disk: 1,
        },
    );
    let opened = apply(now, Command::OpenSession(OpenSession { frontend: "measure".to_owned() }));
    let Reply::SessionOpened(opened) = opened else { panic!("a reply of another command") };
    let mut number = 0;
    for topic in 0..PARTITIONS / PARTITIONS_PER_TOPIC {
        let name = format!("topic-{topic}").parse().expect("a topic name");
        let request =
            CreateTopic { name, partitions: PARTITIONS_PER_TOPIC, config: BTreeMap::new(), token: None };
        apply(now, Command::CreateTopic { id: topic_id(topic), request });
        for _ in 0..SLICES_PER_PARTITION {
            number += 1;
            now += 10;
            apply(now, commit(opened.session, number, topic, now));
        }
    }
    state
}

/// A segment with a slice for each partition of a topic.
fn commit(session: SessionId, number: u64, topic: u32, now: i64) -> Command {
    let slices = (0..PARTITIONS_PER_TOPIC).map(|partition| UnitSlice {
        topic: topic_id(topic),
        partition: PartitionIndex(partition),
        bytes: ByteRange { start: 8 + u64::from(partition) * 1_000, length: 1_000 },
        records: 10,
        max_timestamp: Timestamp::from_millis(now),
    });
    let units = vec![UnitCommit { slices: slices.collect(), ..UnitCommit::default() }];
    let segment = SegmentId::from_parts(Timestamp::from_millis(now), number.into());
    let size = u64::from(PARTITIONS_PER_TOPIC) * 1_100;
    let segments = vec![SegmentCommit { segment, size, units, content: None }];
    let number = CommitNumber(number);
    Command::CommitSegments(CommitSegments { incarnation: Incarnation(1), session, number, segments })
}

fn topic_id(topic: u32) -> TopicId {
    TopicId::from_parts(Timestamp::from_millis(START), u128::from(topic) + 1)
}
