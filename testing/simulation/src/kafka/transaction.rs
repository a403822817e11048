//! Processes with transactions: counters in groups, and a sink without a group. They abort, crash, exceed their timeout,
//! and are replaced while they run.

mod counter;
mod producer;
mod reader;
pub(crate) mod slow;
pub(crate) mod wide;

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::counter::Counter;
use self::producer::Producer;
pub(crate) use self::reader::{catch_up, run as run_reader};
use super::brokers::Brokers;
use super::requests::transactions::{FENCED, fetch_stable_offset};
use super::wire::Failure;
use crate::clients::keyed;
use crate::history::Recorder;
use crate::history::pipeline::{Counted, Isolation, Log, Position, Record};
use crate::hosts::HostResult;
use crate::scenario::pipeline::{COUNTERS, ENTRIES, TABLE};
use crate::scenario::{Pacing, RECOVERY_TIMEOUT, WAIT_MAX};
use crate::world::{SplitMix, faults_end, now};

/// The wait of a long poll that a commit must end.
pub(crate) const LONG_POLL: Duration = WAIT_MAX.saturating_add(Duration::from_secs(5));

/// What a series of processes does.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Role {
    /// With its index in [`COUNTERS`].
    Counter(u8),
    /// Writes longer transactions.
    Sink,
}

/// Starts a process whenever the last one has stopped or seems to have, until the faults end.
pub(crate) async fn run(
    role: Role,
    timeout: Duration,
    seed: u64,
    pacing: Pacing,
    recorder: Recorder,
) -> HostResult {
    let mut random = SplitMix(seed);
    let mut processes = JoinSet::new();
    for number in (0..).take_while(|_| now() < faults_end()) {
        // Only the group fences a counter whose successor has another id.
        let id = match role {
            Role::Counter(key) => format!("{}-{}", COUNTERS[usize::from(key)], random.below(3)),
            Role::Sink => "sink".to_owned(),
        };
        let (is_current, is_replaced) = oneshot::channel();
        let (seed, recorder) = (random.next(), recorder.clone());
        processes.spawn_local(async move {
            let mut producer = Producer::start(id, timeout, seed, pacing, &recorder).await?;
            let counter = match role {
                Role::Counter(key) => Some(Counter::join(key, number, &mut producer.brokers).await?),
                Role::Sink => None,
            };
            Process { producer, counter, is_current: Some(is_current) }.run().await
        });
        let _ = is_replaced.await;
    }
    for result in processes.join_all().await {
        tracing::debug!(?result, ?role, "process with transactions ended");
    }
    Ok(())
}

/// Commits a transaction in the healed cluster while long polls wait at its first offset, and records when they end.
/// `poll` is one of them, and returns whether it has received records.
pub(crate) async fn probe(
    seed: u64,
    pacing: Pacing,
    recorder: &Recorder,
    poll: impl AsyncFn(Position) -> bool,
) -> HostResult {
    let failed = |failure: Failure| format!("healed cluster refuses a transaction: {failure:?}");
    let started = Producer::start("probe".to_owned(), RECOVERY_TIMEOUT, seed, pacing, recorder).await;
    let mut producer = started.map_err(failed)?;
    producer.begin().await.map_err(failed)?;
    let records = keyed::draw(ENTRIES[0], &mut producer.brokers.random);
    producer.write(vec![(ENTRIES[0], records)]).await.map_err(failed)?;
    let written = recorder.lock().pipeline.transactions.last().and_then(|last| last.writes[0].base_offset);
    let from = ENTRIES[0].at(written.ok_or("the batch of a transaction has no offset")?);
    let may_retry = || now() < faults_end() + RECOVERY_TIMEOUT;
    let over_http = async {
        while !poll(from).await && may_retry() {}
        now()
    };
    let over_kafka = async {
        let mut brokers = Brokers::new(!seed, pacing, recorder.clone());
        while may_retry() {
            let read = reader::fetch(&mut brokers, from, Isolation::ReadCommitted, LONG_POLL).await;
            if read.is_ok_and(|read| !read.records.is_empty()) {
                break;
            }
        }
        now()
    };
    let commit = async {
        sleep(Duration::from_millis(200)).await;
        producer.commit().await.map(|()| now())
    };
    let (over_http, over_kafka, committed) = tokio::join!(over_http, over_kafka, commit);
    let committed = committed.map_err(failed)?;
    let waits = [(Isolation::Http, over_http), (Isolation::ReadCommitted, over_kafka)];
    recorder.lock().pipeline.wake_ups =
        waits.map(|(reader, at)| (reader, at.saturating_sub(committed))).into();
    Ok(())
}

/// Records the committed offsets of the counters.
pub(crate) async fn read_offsets(seed: u64, pacing: Pacing, recorder: &Recorder) -> HostResult {
    let mut brokers = Brokers::new(seed, pacing, recorder.clone());
    for (key, name) in (0..).zip(COUNTERS) {
        let result = brokers.insist(&fetch_stable_offset(counter::group(key))).await.result;
        let offset = result.map_err(|failure| format!("failed to read the offset of {name}: {failure:?}"))?;
        recorder.lock().pipeline.offsets.insert(name, offset);
    }
    Ok(())
}

struct Process {
    producer: Producer,
    counter: Option<Counter>,
    /// The successor starts when this is dropped.
    is_current: Option<oneshot::Sender<()>>,
}

impl Process {
    /// Runs until the process has a successor, or the faults end.
    async fn run(mut self) -> Result<(), Failure> {
        let recorder = self.producer.brokers.recorder.clone();
        while now() < faults_end() && self.is_current.is_some() {
            let counted = match &mut self.counter {
                Some(counter) => Some(counter.step(&mut self.producer.brokers).await?),
                None => None,
            };
            let Err(failure) = self.transact(counted).await else { continue };
            if !FENCED.iter().any(|error| failure.is(*error)) {
                recorder.count("offsets of former members refused");
                return self.producer.abort().await;
            }
            self.producer.raise_epoch().await.inspect_err(|_| recorder.count("producers fenced"))?;
            recorder.count("transactions expired");
            if let Some(counter) = &mut self.counter {
                counter.last = None;
            }
        }
        Ok(())
    }

    /// Runs a transaction to its end, unless the process crashes.
    async fn transact(&mut self, counted: Option<Counted>) -> Result<(), Failure> {
        self.producer.begin().await?;
        let rounds = if counted.is_some() { 1 } else { 1 + self.random().below(4) };
        for _ in 0..rounds {
            if !self.survives(60).await {
                return Ok(());
            }
            let batches = self.draw_batches(counted);
            if self.random().chance(60) {
                return self.producer.give_up(batches).await;
            }
            self.producer.write(batches).await?;
        }
        if let (Some(counter), Some(counted)) = (&self.counter, counted) {
            self.producer.commit_offset(counter.group, counter.caller(), counted).await?;
        }
        if !self.survives(300).await {
            return Ok(());
        }
        if self.random().chance(250) {
            return self.producer.abort().await;
        }
        self.producer.commit().await?;
        if let Some(counter) = &mut self.counter {
            counter.last = counted;
        }
        Ok(())
    }

    fn draw_batches(&mut self, counted: Option<Counted>) -> Vec<(Log, Vec<Record>)> {
        let random = &mut self.producer.brokers.random;
        let log = ENTRIES[random.index(ENTRIES.len())];
        let changes = match (&self.counter, counted) {
            (Some(counter), Some(counted)) => vec![counter.change(counted, random)],
            _ => keyed::draw(TABLE, random),
        };
        vec![(log, keyed::draw(log, random)), (TABLE, changes)]
    }

    /// With a probability per mille, the process crashes or is paused. Returns false after a crash.
    async fn survives(&mut self, per_mille: u64) -> bool {
        if now() >= faults_end() || !self.random().chance(per_mille) {
            self.producer.brokers.idle(150).await;
            return true;
        }
        let second = Duration::from_secs(1);
        let pause = match self.random().below(10) {
            0..2 => {
                self.producer.brokers.recorder.count("producers crashed");
                self.is_current = None;
                return false;
            }
            2..8 => {
                self.is_current = None;
                self.random().between(second / 4, second * 3 / 2)
            }
            _ => self.producer.timeout().min(3 * second) + self.random().between(Duration::ZERO, second),
        };
        sleep(pause).await;
        true
    }

    fn random(&mut self) -> &mut SplitMix {
        &mut self.producer.brokers.random
    }
}
