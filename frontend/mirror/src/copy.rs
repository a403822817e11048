//! Copies the records of the partitions of one part.
//!
//! ```text
//! parked ─▶ locate ─▶ lane of its broker ─▶ fetch, check, submit ─▶ commit
//!    ▲                        ▲                     │
//!    └────── obstacle ────────┴─────────────────────┘
//! ```
//!
//! The next fetch does not wait for the commit. If a commit fails, the conditions of later ones fail too, and the partition
//! returns to its last commit. After any other surprise, the copy starts again from the ends in the state.

pub(super) mod batches;
mod cursor;
mod fetch;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::{Backoff, Timestamp};
use carnax_rpc::OpenKafkaProducer;
use carnax_rpc::mirror::{Mirror, TopicStatus};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep, sleep_until};

use self::batches::Recent;
use self::cursor::{Cursor, Obstacle};
use self::fetch::Fetched;
pub(super) use self::fetch::Memory;
use carnax_frontend_base::metadata_client::is_at_limit;

use super::part::Part;
use super::source::Position;

const TICK: Duration = Duration::from_millis(250);
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), max: Duration::from_secs(5) };
/// A change of the leader causes fewer failures in a row.
const FAILURES_REPORTED: u32 = 4;
const LOCATES_MAX: usize = 16;
/// A fetch asks for twice the last response, within these sizes. So idle lanes reserve little memory.
const FETCH_BYTES_MIN: usize = 256 * 1024;
const FETCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// After a small response, so that a trickle does not become a unit for each batch.
const FETCH_PAUSE: Duration = Duration::from_millis(20);
/// Then the leader is asked again, which also measures the lag.
const REPLICA_TIME: Duration = Duration::from_secs(5);
/// In the first copy of a partition, the producers of older batches are not recorded.
const RETRY_TIME: Duration = Duration::from_secs(60 * 60);
/// More ends would only make a large lag more exact.
const ENDS_MAX: usize = 8;

/// A broker, and a range of the partitions of this part.
type LaneId = (i32, usize);

struct Copier<'a> {
    part: &'a Part,
    mirror: &'a Mirror,
    /// With the latest time up to which each can be complete, which a stopped partition limits.
    topics: Vec<(TopicId, Option<Timestamp>)>,
    partitions: Vec<Progress>,
    /// Partitions that wait for their backoff and their commits.
    parked: BTreeMap<usize, (Instant, Obstacle)>,
    unlocated: VecDeque<(usize, Option<Obstacle>)>,
    locating: usize,
    lanes: BTreeMap<LaneId, Lane>,
    jobs: FuturesUnordered<BoxFuture<'a, Event>>,
    /// When the limit of bytes per second allows the next fetch.
    allowed_at: Instant,
    is_outdated: bool,
}

struct Progress {
    committed: Cursor,
    commits_pending: u32,
    /// Ends of the source that the copy has not reached, with their times.
    ends: VecDeque<(Timestamp, Offset)>,
    complete_at: Option<Timestamp>,
    failures: u32,
    problem: String,
}

#[derive(Default)]
struct Lane {
    waiting: Vec<Cursor>,
    is_busy: bool,
    last_bytes: usize,
}

enum Event {
    Tick,
    Located(Cursor, Result<bool, Problem>),
    Fetched(LaneId, Vec<Fetched>),
    Committed(Cursor, Result<(), Problem>),
}

pub(super) async fn run(part: &Part) {
    loop {
        let mirror = part.mirror();
        let copy = async {
            match prepare(part, &mirror).await {
                Ok((topics, own_id)) => Copier::new(part, &mirror, topics, own_id).run().await,
                Err(problem) if is_at_limit(&problem) => {
                    part.report("records", [problem.detail]);
                    sleep(BACKOFF.max).await;
                }
                Err(_) => sleep(TICK).await,
            }
        };
        tokio::select! {
            biased;
            () = part.revised(mirror.revision) => {}
            () = copy => {}
        }
    }
}

/// The topics, and a producer id of this cluster if their first copy can meet forwarded batches.
async fn prepare(
    part: &Part,
    mirror: &Mirror,
) -> Result<(Vec<TopicStatus>, Option<KafkaProducerId>), Problem> {
    let topics = part.mirrors.topics(mirror.id).await?;
    if !mirror.options.forward || topics.iter().all(|topic| topic.complete_at.is_some()) {
        return Ok((topics, None));
    }
    Ok((topics, Some(part.mirrors.ask_leader(OpenKafkaProducer {}).await?.producer)))
}

impl<'a> Copier<'a> {
    fn new(
        part: &'a Part,
        mirror: &'a Mirror,
        mut topics: Vec<TopicStatus>,
        own_id: Option<KafkaProducerId>,
    ) -> Self {
        topics.retain(|topic| !topic.stored.phase.is_promoted());
        let (mut partitions, mut limits) = (Vec::new(), Vec::new());
        for TopicStatus { id, stored, complete_at, partitions: own } in
            topics.iter().filter(|topic| !mirror.is_paused && !topic.has_diverged())
        {
            let first = u32::from(id.to_bytes()[15]);
            let is_own =
                |index: u32| (first + index) % u32::from(mirror.options.workers) == u32::from(part.id.index);
            for (index, known) in
                (0..).zip(own).filter(|(index, known)| is_own(*index) && known.stored.stop.is_none())
            {
                let position = Position {
                    topic: stored.name.to_string(),
                    topic_id: stored.source_id.to_bytes(),
                    partition: index.cast_signed(),
                    offset: known.end.as_i64(),
                    leader_epoch: -1,
                };
                let committed = Cursor {
                    index: partitions.len(),
                    on: TopicPartition { topic: *id, partition: PartitionIndex(index) },
                    position,
                    epoch: known.stored.epoch,
                    may_skip_to: Offset(known.stored.may_skip_to),
                    leader: -1,
                    replica: None,
                    recent: Recent { since: part.now().saturating_sub(RETRY_TIME), own_id },
                    generation: 0,
                };
                let (ends, problem) = Default::default();
                partitions.push(Progress {
                    committed,
                    commits_pending: 0,
                    ends,
                    complete_at: *complete_at,
                    failures: 0,
                    problem,
                });
            }
        }
        for topic in &topics {
            let is_held = mirror.is_paused || topic.stops().next().is_some();
            limits.push((
                topic.id,
                if is_held { topic.complete_at } else { Some(Timestamp::from_millis(i64::MAX)) },
            ));
        }
        Self {
            part,
            mirror,
            topics: limits,
            unlocated: (0..partitions.len()).map(|index| (index, None)).collect(),
            partitions,
            parked: BTreeMap::new(),
            locating: 0,
            lanes: BTreeMap::new(),
            jobs: FuturesUnordered::from_iter([async { Event::Tick }.boxed()]),
            allowed_at: Instant::now(),
            is_outdated: false,
        }
    }

    /// Returns when the state must be read again, and its own commits are decided.
    async fn run(mut self) {
        while let Some(event) = self.jobs.next().await {
            match event {
                Event::Tick
                    if self.is_outdated && self.partitions.iter().all(|one| one.commits_pending == 0) =>
                {
                    return;
                }
                Event::Tick => self.tick(),
                Event::Located(cursor, result) => {
                    self.locating -= 1;
                    match result {
                        Ok(true) => {
                            self.partitions[cursor.index].committed = cursor.clone();
                            self.enqueue(cursor);
                        }
                        Ok(false) => self.is_outdated = true,
                        Err(problem) => self.park(cursor.index, Obstacle::Failure(problem)),
                    }
                }
                Event::Fetched(lane, all) => self.fetched(lane, all),
                Event::Committed(cursor, result) => self.committed(cursor, result),
            }
            self.start_jobs();
        }
    }

    fn tick(&mut self) {
        self.jobs.push(sleep(TICK).map(|()| Event::Tick).boxed());
        let now = Instant::now();
        let due = self
            .parked
            .extract_if(.., |index, (due, _)| *due <= now && self.partitions[*index].commits_pending == 0);
        self.unlocated.extend(due.map(|(index, (_, obstacle))| (index, Some(obstacle))));

        let now = Some(self.part.now());
        let mut topics = BTreeMap::from_iter(self.topics.iter().map(|(id, limit)| (*id, now.min(*limit))));
        for Progress { committed, complete_at, .. } in &self.partitions {
            topics.entry(committed.on.topic).and_modify(|time| *time = (*time).min(*complete_at));
        }
        self.part.set_progress(
            self.mirror.options.workers,
            topics.into_iter().filter_map(|(id, time)| Some((id, time?))).collect(),
        );
        let failing = self.partitions.iter().filter(|one| one.failures >= FAILURES_REPORTED);
        self.part
            .report("records", BTreeSet::from_iter(failing.map(|one| &one.problem)).into_iter().cloned());
    }

    fn start_jobs(&mut self) {
        let part = self.part;
        while self.locating < LOCATES_MAX
            && let Some((index, obstacle)) = self.unlocated.pop_front()
        {
            self.locating += 1;
            let mut cursor = self.partitions[index].committed.clone();
            self.jobs.push(Box::pin(async move {
                let result = cursor.locate(part, obstacle).await;
                Event::Located(cursor, result)
            }));
        }
        let rate = self.rate().map_or(usize::MAX, |rate| usize::try_from(rate).unwrap_or(usize::MAX));
        for (&id, lane) in self
            .lanes
            .iter_mut()
            .filter(|(_, lane)| !self.is_outdated && !lane.is_busy && !lane.waiting.is_empty())
        {
            lane.is_busy = true;
            let (cursors, bytes) = (
                take(&mut lane.waiting),
                (2 * lane.last_bytes).clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX).min(rate),
            );
            let pause = if lane.last_bytes < FETCH_BYTES_MIN / 2 { FETCH_PAUSE } else { Duration::ZERO };
            let start = self.allowed_at.max(Instant::now() + pause);
            self.jobs.push(Box::pin(async move {
                sleep_until(start).await;
                Event::Fetched(id, fetch::fetch(part, id.0, cursors, bytes).await)
            }));
        }
    }

    fn fetched(&mut self, id: LaneId, mut all: Vec<Fetched>) {
        let bytes: usize = all.iter().map(|one| one.bytes).sum();
        let lane = self.lanes.entry(id).or_default();
        (lane.is_busy, lane.last_bytes) = (false, bytes);
        if let Some(rate) = self.rate() {
            self.allowed_at =
                self.allowed_at.max(Instant::now()) + Duration::from_micros(bytes as u64 * 1_000_000 / rate);
        }
        // The broker fills its response in order, so those that got records go last.
        all.sort_by_key(|one| one.commit.is_some());
        for Fetched { cursor, end, obstacle, commit, .. } in all {
            let progress = &mut self.partitions[cursor.index];
            progress.reach(end);
            if let Some(commit) = commit {
                progress.commits_pending += 1;
                let cursor = cursor.clone();
                self.jobs.push(commit.map(|result| Event::Committed(cursor, result)).boxed());
            }
            match obstacle {
                _ if cursor.generation != progress.committed.generation => {}
                Some(obstacle) => self.park(cursor.index, obstacle),
                None => {
                    if progress.commits_pending == 0 {
                        progress.failures = 0;
                    }
                    self.enqueue(cursor);
                }
            }
        }
    }

    fn committed(&mut self, cursor: Cursor, result: Result<(), Problem>) {
        let progress = &mut self.partitions[cursor.index];
        progress.commits_pending -= 1;
        match result {
            _ if cursor.generation != progress.committed.generation => {}
            Ok(()) if cursor.offset() < progress.committed.offset() => {}
            Ok(()) => {
                (progress.committed, progress.failures) = (cursor, 0);
                progress.reach(None);
            }
            Err(problem) => {
                self.is_outdated |= matches!(problem.code, ErrorCode::ConditionFailed | ErrorCode::Conflict);
                progress.committed.generation += 1;
                self.lanes
                    .values_mut()
                    .for_each(|lane| lane.waiting.retain(|waiting| waiting.index != cursor.index));
                let detail = format!("failed to append to {}: {}", cursor.position.topic, problem.detail);
                self.park(cursor.index, Obstacle::Failure(problem.with_detail(detail)));
            }
        }
    }

    fn enqueue(&mut self, mut cursor: Cursor) {
        cursor.replica.take_if(|(_, since)| self.part.now().since(*since) >= REPLICA_TIME);
        if self.partitions[cursor.index].complete_at.is_some() {
            cursor.recent.since = Timestamp::MIN;
        }
        let broker = cursor.replica.map_or(cursor.leader, |(broker, _)| broker);
        self.lanes
            .entry((broker, cursor.index / limits::FETCH_PARTITIONS_MAX))
            .or_default()
            .waiting
            .push(cursor);
    }

    fn park(&mut self, index: usize, obstacle: Obstacle) {
        let progress = &mut self.partitions[index];
        progress.failures = progress.failures.saturating_add(1);
        if let Obstacle::Failure(problem) = &obstacle {
            progress.problem.clone_from(&problem.detail);
        }
        self.parked.insert(index, (Instant::now() + BACKOFF.delay(progress.failures), obstacle));
    }

    /// The bytes per second of this part.
    fn rate(&self) -> Option<u64> {
        self.mirror.options.bytes_per_second.map(|rate| rate / u64::from(self.mirror.options.workers))
    }
}

impl Progress {
    /// Adds an end of the source, and takes the time of those that the copy has reached.
    fn reach(&mut self, end: Option<(Timestamp, Offset)>) {
        if let Some(end) = end {
            self.ends.truncate(ENDS_MAX - 1);
            self.ends.push_back(end);
        }
        while let Some(&(time, _)) = self.ends.front().filter(|(_, end)| *end <= self.committed.offset()) {
            self.complete_at = self.complete_at.max(Some(time));
            self.ends.pop_front();
        }
    }
}
