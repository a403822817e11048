//! Exactly-once processing: the outputs of each record are stored once, although requests and processes fail.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use carnax::group::ProcessError;
use carnax::{ConsumedRecord, ErrorCode, GroupConsumer, OffsetReset, Record};
use carnax_core::http::read_envelope;
use http::Method;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::coordinator::Coordinator;
use crate::server::{Received, Reply, Server, client_builder, in_time};

const PARTITIONS: u32 = 4;
const RECORDS: u64 = 300;

async fn member(server: &Server, name: &str) -> GroupConsumer {
    let client = client_builder([server]).operation_timeout(Duration::from_millis(300)).build().unwrap();
    let group = client.group("g").topics(["flights"]).member(name).offset_reset(OffsetReset::Earliest);
    in_time(group.fetch_wait(Duration::ZERO).build()).await.unwrap()
}

/// Returns the position of each record as its output, except for every seventh record.
fn copies(records: Vec<ConsumedRecord>) -> Vec<(&'static str, Record)> {
    let wanted = records.into_iter().filter(|record| record.offset.0 % 7 != 6);
    let output = |record: ConsumedRecord| {
        let value = format!("{}/{}", record.partition, record.offset);
        ("copies", Record::new(value).with_key(record.partition.to_string()))
    };
    wanted.map(output).collect()
}

/// Checks that all outputs are stored once, in order for each input partition.
fn check(coordinator: &Coordinator) {
    let mut outputs: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    for value in (0..2).flat_map(|partition| coordinator.log("copies").values(partition)) {
        let (partition, offset) = value.split_once('/').unwrap();
        outputs.entry(partition.parse().unwrap()).or_default().push(offset.parse().unwrap());
    }
    let expected: Vec<u64> = (0..RECORDS).filter(|offset| offset % 7 != 6).collect();
    for partition in 0..PARTITIONS {
        assert_eq!(outputs.get(&partition), Some(&expected), "partition {partition}");
        assert_eq!(coordinator.committed("flights", partition), Some(RECORDS));
    }
}

fn filled() -> Coordinator {
    let coordinator = Coordinator::new(&[("flights", PARTITIONS as usize), ("copies", 2)]);
    (0..PARTITIONS).for_each(|partition| coordinator.fill("flights", partition, RECORDS));
    coordinator
}

fn done(coordinator: &Coordinator) -> bool {
    (0..PARTITIONS).all(|partition| coordinator.committed("flights", partition) == Some(RECORDS))
}

#[derive(Clone, Copy)]
enum Fault {
    None,
    /// The request does not arrive.
    RequestLost,
    /// The request takes effect.
    ResponseLost,
    /// The request takes effect after its timeout.
    Delayed,
}

/// A deterministic generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

/// A server with random faults. Most of them affect offset commits.
async fn faulty_server(coordinator: &Coordinator, seed: u64) -> Server {
    let coordinator = coordinator.clone();
    let random = Arc::new(Mutex::new(Random(seed)));
    let delayed: Arc<Mutex<Vec<Received>>> = Arc::default();
    Server::start(move |received: Received| {
        let is_commit = received.method == Method::POST && !received.path.contains("/members");
        let mut random = random.lock().unwrap();
        let fault = match (is_commit, random.below(10)) {
            (true, 0) => Fault::RequestLost,
            (true, 1 | 2) => Fault::ResponseLost,
            (true, 3) => Fault::Delayed,
            (false, 0) => Fault::RequestLost,
            _ => Fault::None,
        };
        let mut delayed = delayed.lock().unwrap();
        if random.below(3) == 0 {
            delayed.drain(..).for_each(|received| drop(coordinator.serve(&received)));
        }
        let reply = match fault {
            Fault::None => coordinator.serve(&received),
            Fault::RequestLost => Reply::problem(ErrorCode::Unavailable, |_| {}),
            Fault::ResponseLost => {
                coordinator.serve(&received);
                Reply::problem(ErrorCode::OutcomeUnknown, |_| {})
            }
            Fault::Delayed => {
                delayed.push(received);
                Reply::problem(ErrorCode::OutcomeUnknown, |_| {})
            }
        };
        std::future::ready(reply)
    })
    .await
}

/// A running member. Dropping `stop` ends it regularly, and aborting `task` simulates a crash.
struct RunningMember {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// Batches of 300 records or more can include several partitions.
async fn run_member(server: &Server, name: &str, max: usize) -> RunningMember {
    let mut group = member(server, name).await;
    let (stop, stopped) = oneshot::channel::<()>();
    let task = tokio::spawn(async move {
        let mut stopped = Box::pin(async move { drop(stopped.await) });
        loop {
            let handler = async |records: Vec<ConsumedRecord>| {
                tokio::task::yield_now().await;
                Ok::<_, std::io::Error>(copies(records))
            };
            match group.process(max, &mut stopped, handler).await {
                Ok(()) => break,
                Err(error) => assert!(error.retryable(), "{error:?}"),
            }
        }
        // Leaving the group may fail, and then the session expires.
        let _ = group.close().await;
    });
    RunningMember { stop, task }
}

#[tokio::test]
async fn each_output_is_stored_once_despite_faults_and_crashes() {
    for seed in 1..=4_u64 {
        let coordinator = filled();
        let server = faulty_server(&coordinator, seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)).await;
        let mut random = Random(seed);
        let mut members = BTreeMap::new();
        let run = async {
            while !done(&coordinator) {
                let name = ["a", "b", "c"][usize::try_from(random.below(3)).unwrap()];
                match (members.remove(name), random.below(4)) {
                    (None, _) => {
                        drop(members.insert(
                            name,
                            run_member(&server, name, if name == "a" { 25 } else { 400 }).await,
                        ))
                    }
                    (Some(RunningMember { task, .. }), 0) => task.abort(),
                    (Some(RunningMember { stop, task }), 1) => {
                        drop(stop);
                        task.await.unwrap();
                        coordinator.remove(name);
                    }
                    (Some(member), 2) => {
                        members.insert(name, member);
                        coordinator.remove(name);
                    }
                    (Some(member), _) => drop(members.insert(name, member)),
                }
                let received = server.received_count();
                while !members.is_empty() && server.received_count() < received + 30 && !done(&coordinator) {
                    tokio::task::yield_now().await;
                }
            }
        };
        in_time(run).await;
        members.into_values().for_each(|member| member.task.abort());
        check(&coordinator);
    }
}

#[tokio::test]
async fn a_hole_at_the_end_of_a_partition_is_committed() {
    let coordinator = filled();
    let server = {
        let coordinator = coordinator.clone();
        Server::start(move |received: Received| std::future::ready(coordinator.serve(&received))).await
    };
    let member = run_member(&server, "a", 400).await;
    let run = async {
        while !done(&coordinator) {
            tokio::task::yield_now().await;
        }
        coordinator.log("flights").change(|state| state.partitions[0].next += 5);
        // Records of another partition end the polls.
        let mut end = RECORDS;
        while coordinator.committed("flights", 0) != Some(RECORDS + 5) {
            if coordinator.committed("flights", 1) == Some(end) {
                coordinator.fill("flights", 1, 1);
                end += 1;
            }
            tokio::task::yield_now().await;
        }
    };
    in_time(run).await;
    member.task.abort();
    assert_eq!(coordinator.committed("flights", 2), Some(RECORDS));
}

#[tokio::test]
async fn a_matching_committed_offset_does_not_show_that_a_batch_is_stored() {
    let coordinator = filled();
    let written = Arc::new(AtomicBool::new(false));
    let server = {
        let coordinator = coordinator.clone();
        let written = Arc::clone(&written);
        Server::start(move |received: Received| {
            let envelope =
                (received.path == "/v1/append").then(|| read_envelope(received.body.clone()).unwrap());
            let moves = envelope.map(|(head, _)| head.group.unwrap().offsets).unwrap_or_default();
            if moves.len() > 1 && !written.swap(true, Ordering::SeqCst) {
                // A late request of an earlier process arrives first, with some of the same records.
                let moved = moves[0].clone();
                let value = |offset: u64| format!("{}/{offset}", moved.partition);
                let from = moved.from.map_or(0, |from| from.0);
                let earlier = (from..moved.to.0).filter(|offset| offset % 7 != 6).map(value);
                coordinator.store_late_request("copies", &moved, earlier);
            }
            std::future::ready(coordinator.serve(&received))
        })
        .await
    };
    let member = run_member(&server, "a", 1_000).await;
    in_time(async {
        while !done(&coordinator) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    drop(member.stop);
    in_time(member.task).await.unwrap();
    check(&coordinator);
    assert!(written.load(Ordering::SeqCst) && coordinator.change(|state| state.members.is_empty()));
}

#[tokio::test]
async fn after_an_error_of_the_handler_or_the_outputs_no_record_is_skipped() {
    let coordinator = filled();
    let server = {
        let coordinator = coordinator.clone();
        Server::start(move |received| std::future::ready(coordinator.serve(&received))).await
    };
    let mut group = member(&server, "a").await;
    let never = || Box::pin(std::future::pending::<()>());
    let mut calls = 0;
    let failing = async |records: Vec<ConsumedRecord>| {
        calls += 1;
        if calls < 3 { Ok(copies(records)) } else { Err(std::io::Error::other("no more")) }
    };
    let error = in_time(group.process(10, never(), failing)).await.unwrap_err();
    assert!(matches!(&error, ProcessError::Handler(source) if source.to_string() == "no more"), "{error:?}");
    let missing_topic =
        async |_: Vec<ConsumedRecord>| Ok::<_, std::io::Error>([("missing", Record::new("x"))]);
    let error = in_time(group.process(10, never(), missing_topic)).await.unwrap_err();
    assert!(
        matches!(&error, ProcessError::Append(source) if source.is(ErrorCode::TopicNotFound)),
        "{error:?}"
    );
    // The outputs of a large batch do not fit into one append, so the batch is split.
    let large = vec![b'x'; 24 << 20];
    let big = async |records: Vec<ConsumedRecord>| {
        let mut outputs = copies(records);
        let count = outputs.len();
        if let Some((_, record)) = outputs.first_mut().filter(|_| count > 12) {
            *record = record.clone().with_header("padding", large.clone());
        }
        Ok::<_, std::io::Error>(outputs)
    };
    let watch = async {
        while !done(&coordinator) {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        result = group.process(100, never(), big) => panic!("{result:?}"),
        () = in_time(watch) => {}
    }
    check(&coordinator);
}
