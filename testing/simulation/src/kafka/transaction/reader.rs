//! Reads the logs of a pipeline with both isolation levels.

use std::time::Duration;

use carnax_kafka::KafkaError;

use super::super::brokers::Brokers;
use super::super::requests;
use super::super::requests::transactions::{level, list_start};
use super::super::wire::Failure;
use crate::clients::keyed::Decoded;
use crate::history::Recorder;
use crate::history::pipeline::{Isolation, Position, Read};
use crate::hosts::HostResult;
use crate::scenario::pipeline::{LOGS, TABLE};
use crate::scenario::{Pacing, RECOVERY_TIMEOUT};
use crate::world::{faults_end, now};

pub(super) const WAIT: Duration = Duration::from_millis(400);
const LATE_READS_TIMEOUT: Duration = Duration::from_secs(10);

/// Fetches from random offsets, most often from the end, until the faults end.
pub(crate) async fn run(seed: u64, pacing: Pacing, recorder: Recorder) -> HostResult {
    let mut brokers = Brokers::new(seed, pacing, recorder);
    let mut ends = [0; LOGS.len()];
    while now() < faults_end() {
        let random = &mut brokers.random;
        let index = random.index(LOGS.len());
        let from = if random.chance(500) { ends[index] } else { random.below(ends[index] + 1) };
        let isolation =
            if random.chance(500) { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        if let Ok(read) = fetch(&mut brokers, LOGS[index].at(from), isolation, WAIT).await {
            ends[index] = ends[index].max(read.next_offset);
        }
        brokers.idle(500).await;
    }
    Ok(())
}

/// Reads the committed records of each log until it has reached the end, which includes open transactions.
pub(crate) async fn catch_up(seed: u64, pacing: Pacing, recorder: &Recorder) -> HostResult {
    let mut brokers = Brokers::new(seed, pacing, recorder.clone());
    // The reads may start late: an erasure can wait a minute for the job of a crashed worker, or for an upload.
    let deadline = (faults_end() + RECOVERY_TIMEOUT / 2).max(now() + LATE_READS_TIMEOUT);
    for log in LOGS {
        let mut last: Option<Read> = None;
        while last.as_ref().is_none_or(|last| Some(last.next_offset) != last.end_offset) {
            if now() > deadline {
                return Err(format!("committed reads do not reach the end of {log}: {last:?}").into());
            }
            let (from, wait) = last.as_ref().map_or((0, Duration::ZERO), |last| (last.next_offset, WAIT));
            last = fetch(&mut brokers, log.at(from), Isolation::ReadCommitted, wait).await.ok().or(last);
        }
    }
    Ok(())
}

/// Fetches once, and records the response. Skips expired records.
pub(super) async fn fetch(
    brokers: &mut Brokers,
    from: Position,
    isolation: Isolation,
    wait: Duration,
) -> Result<Read, Failure> {
    let started = now();
    let request = requests::fetch(from.log.topic, from.log.index, from.offset, level(isolation), wait);
    let expires = from.log == TABLE && brokers.recorder.lock().pipeline.retention.is_some();
    let request = request.expecting(if expires { &[KafkaError::OffsetOutOfRange] } else { &[] });
    let response = match brokers.ask_any(request).await {
        Err(failure) if expires && failure.is(KafkaError::OffsetOutOfRange) => {
            let start = brokers.ask_any(list_start(from.log)).await?;
            return Box::pin(fetch(brokers, from.log.at(start), isolation, wait)).await;
        }
        response => response?,
    };
    let decoded = Decoded::new(response.batches, from.offset);
    let read = Read {
        isolation,
        from,
        started,
        ended: now(),
        stable_offset: response.stable_offset,
        end_offset: Some(response.end_offset),
        next_offset: decoded.next_offset,
        records: decoded.keyed(),
    };
    brokers.recorder.lock().pipeline.reads.push(read.clone());
    Ok(read)
}
