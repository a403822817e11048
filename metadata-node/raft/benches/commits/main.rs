//! Measures segment commits per second through the proposer, compared with plain openraft on the same log store.
//!
//! `cargo bench -p carnax-metadata-raft --bench commits -- [clients] [seconds] [directory]`
//!
//! Like a frontend, each client has a session and one commit in flight, with one slice. Plain openraft writes an entry
//! without commands per call, from the same number of clients, so it does not encode, group or apply anything.
//!
//! With three nodes, the commits are measured again while the nodes store [`SMALL_PER_SECOND`] small appends.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod cluster;

use std::time::{Duration, Instant};

use bytes::Bytes;
use carnax_core::id::{CommitNumber, Incarnation, PartitionIndex, SegmentId, SessionId, TopicId};
use carnax_core::limits;
use carnax_core::offset::ByteRange;
use carnax_metadata_raft::RaftNode;
use carnax_metadata_state::{Command, Reply};
use carnax_platform::clock::{Clock, SystemClock};
use carnax_platform::entropy::{Entropy, SystemEntropy};
use carnax_rpc::{
    CommitSegments, OpenSession, SegmentCommit, SegmentOutcome, UnitCommit, UnitOutcome, UnitSlice,
};

use cluster::{DEADLINE, Failure};

const PARTITIONS: u32 = 12;
/// Small appends of the maximum size per second: 1 MiB.
const SMALL_PER_SECOND: u32 = 64;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let clients = arguments.next().map_or(Ok(256), |text| text.parse())?;
    let seconds = arguments.next().map_or(Ok(10), |text| text.parse())?;
    let directory = arguments.next().map_or_else(std::env::temp_dir, Into::into);
    for nodes in [1, 3] {
        let directory = tempfile::tempdir_in(&directory)?;
        let running = cluster::start(directory.path(), nodes).await?;
        let leader = &running[0];
        let topic = cluster::prepare(leader, PARTITIONS).await?;
        let duration = Duration::from_secs(seconds);
        let bare = measure(clients, duration, |_| bare(leader.clone())).await?;
        let commits = measure(clients, duration, |client| commit(leader.clone(), topic, client)).await?;
        println!("{nodes} node(s), {clients} clients, {seconds} s each");
        println!("  plain openraft   {bare}");
        println!("  segment commits  {commits}");
        println!("  ratio            {:.2}", commits.per_second / bare.per_second);
        let reads = measure(clients, duration, |_| read(leader.clone())).await?;
        println!("  linearizable reads on the leader {reads}");
        if nodes == 3 {
            let small = cluster::prepare_small_appends(&running).await?;
            let commits = async |round| {
                let client = |client| commit(leader.clone(), topic, round * clients + client);
                measure(clients, duration, client).await
            };
            let before = commits(1).await?;
            let appending = tokio::spawn(append(leader.clone(), small));
            let beside = commits(2).await?;
            if appending.is_finished() {
                appending.await??;
            } else {
                appending.abort();
            }
            let after = commits(3).await?;
            println!("  segment commits beside 1 MiB/s of small appends {beside}");
            println!(
                "  ratio            {:.2}",
                2.0 * beside.per_second / (before.per_second + after.per_second)
            );
        }
        for node in &running {
            node.shutdown().await;
        }
    }
    Ok(())
}

/// A client that commits segments one after the other.
async fn commit(node: RaftNode, topic: TopicId, client: usize) -> Result<Work, Failure> {
    let session = open_session(&node, format!("client {client}")).await?;
    let partition = PartitionIndex(u32::try_from(client)? % PARTITIONS);
    let mut number = CommitNumber::FIRST;
    Ok(Box::new(move || {
        let command = segment_commit(session, number, topic, partition, None);
        number = number.next();
        let node = node.clone();
        Box::pin(async move { accepted(node.propose(command, DEADLINE).await?.outcome?) })
    }))
}

fn accepted(reply: Reply) -> Result<(), Failure> {
    let Reply::SegmentsCommitted(reply) = reply else {
        return Err("unexpected reply to CommitSegments".into());
    };
    match &reply.outcomes[..] {
        [SegmentOutcome::Decided(units)] if matches!(units[..], [UnitOutcome::Accepted { .. }]) => Ok(()),
        refused => Err(format!("{refused:?}").into()),
    }
}

async fn open_session(node: &RaftNode, frontend: String) -> Result<SessionId, Failure> {
    let open = Command::OpenSession(OpenSession { frontend });
    match node.propose(open, DEADLINE).await?.outcome? {
        Reply::SessionOpened(opened) => Ok(opened.session),
        _ => Err("unexpected reply to OpenSession".into()),
    }
}

/// Commits small segments with their objects at a constant rate.
async fn append(node: RaftNode, topic: TopicId) -> Result<(), Failure> {
    let session = open_session(&node, "small appends".to_owned()).await?;
    let object = Bytes::from(vec![7; limits::INLINE_SEGMENT_BYTES_MAX_V0_2]);
    let mut number = CommitNumber::FIRST;
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / SMALL_PER_SECOND);
    loop {
        ticks.tick().await;
        let command = segment_commit(session, number, topic, PartitionIndex(0), Some(object.clone()));
        number = number.next();
        accepted(node.propose(command, DEADLINE).await?.outcome?)?;
    }
}

fn segment_commit(
    session: SessionId,
    number: CommitNumber,
    topic: TopicId,
    partition: PartitionIndex,
    content: Option<Bytes>,
) -> Command {
    let now = SystemClock::new().wall();
    let size = content.as_ref().map_or(1_001_000, |object| object.len() as u64);
    let bytes = ByteRange { start: 16, length: size - 1_000 };
    let records = u32::try_from(size / 1_000).unwrap_or(u32::MAX);
    let slice = UnitSlice { topic, partition, bytes, records, max_timestamp: now };
    let segment = SegmentCommit {
        segment: SegmentId::from_parts(now, SystemEntropy.next_u128()),
        size,
        units: vec![UnitCommit { slices: vec![slice], ..UnitCommit::default() }],
        content,
    };
    Command::CommitSegments(CommitSegments {
        incarnation: Incarnation(1),
        session,
        number,
        segments: vec![segment],
    })
}

async fn bare(node: RaftNode) -> Result<Work, Failure> {
    Ok(Box::new(move || {
        let node = node.clone();
        Box::pin(async move { Ok(node.write_bare(Vec::new()).await?) })
    }))
}

async fn read(node: RaftNode) -> Result<Work, Failure> {
    Ok(Box::new(move || {
        let node = node.clone();
        Box::pin(async move { Ok(node.linearizable(DEADLINE).await.map(drop)?) })
    }))
}

/// An operation that a client repeats.
type Work = Box<dyn FnMut() -> futures::future::BoxFuture<'static, Result<(), Failure>> + Send>;

struct Figures {
    per_second: f64,
    p50: Duration,
    p99: Duration,
}

impl std::fmt::Display for Figures {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:>8.0}/s   p50 {:>9.2?}   p99 {:>9.2?}", self.per_second, self.p50, self.p99)
    }
}

async fn measure<F>(
    clients: usize,
    duration: Duration,
    client: impl Fn(usize) -> F,
) -> Result<Figures, Failure>
where
    F: Future<Output = Result<Work, Failure>>,
{
    let mut works = Vec::new();
    for number in 0..clients {
        works.push(client(number).await?);
    }
    let begin = Instant::now();
    let run = |mut work: Work| async move {
        let mut times = Vec::new();
        while begin.elapsed() < duration {
            let start = Instant::now();
            work().await?;
            times.push(start.elapsed());
        }
        Ok::<_, Failure>(times)
    };
    let tasks: Vec<_> = works.into_iter().map(|work| tokio::spawn(run(work))).collect();
    let mut times = Vec::new();
    for task in tasks {
        times.extend(task.await??);
    }
    let elapsed = begin.elapsed();
    times.sort_unstable();
    let at = |percent: usize| times.get(times.len() * percent / 100).copied().unwrap_or_default();
    let count = u32::try_from(times.len())?;
    Ok(Figures { per_second: f64::from(count) / elapsed.as_secs_f64(), p50: at(50), p99: at(99) })
}
