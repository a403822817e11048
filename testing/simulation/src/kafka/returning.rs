//! Idempotent producers that return after their expiry, while the table of producers is full again and again.
//!
//! The cluster has never seen their ids, which is the same to it as an expiry. A short window instead would also end the
//! promises to the other producers.

use std::time::Duration;

use bytes::Bytes;
use carnax::admin::{AlterSettingsRequest, ConfigValue};
use carnax_kafka::KafkaError;
use tokio::time::sleep;

use super::brokers::Brokers;
use super::requests::{self, Stamp, stamped};
use super::{IN_FLIGHT_MAX, create_topic, may_retry, random_partition};
use crate::clients::{self, encode, retry};
use crate::history::{BatchOutcome, KafkaBatch, Recorder};
use crate::hosts::HostResult;
use crate::scenario::{FRONTENDS, Pacing};
use crate::world::{SplitMix, faults_end, now};

/// The longest time between two batches in flight, in which the limit can end.
const SPACING_MAX: Duration = Duration::from_millis(150);
const LIMIT_DURATION_MAX: Duration = Duration::from_millis(400);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Library {
    /// Its later batches can overtake those that wait in a paused frontend.
    Java,
    /// It takes the success of a batch for that of all earlier ones.
    Librdkafka,
}

/// Sets the limit of producers to 0 and back, until the faults end.
pub(crate) async fn change_limit(seed: u64) -> HostResult {
    let mut random = SplitMix(seed);
    let client = clients::client(&FRONTENDS, seed)?;
    while now() < faults_end() {
        for limit in [Some(ConfigValue("0".to_owned())), None] {
            let request = AlterSettingsRequest {
                settings: [("kafka.producer.partitions.max".to_owned(), limit)].into(),
            };
            retry(async || client.admin().alter_settings(&request).await).await;
            sleep(random.between(Duration::ZERO, LIMIT_DURATION_MAX)).await;
        }
    }
    Ok(())
}

/// Lets one producer after the other return, until the faults end.
pub(crate) async fn run(library: Library, seed: u64, pacing: Pacing, recorder: Recorder) -> HostResult {
    let software = (library == Library::Java).then_some("apache-kafka-java");
    let mut brokers = Brokers::new(seed, pacing, recorder).named(software).spaced(SPACING_MAX);
    create_topic(seed).await?;
    while now() < faults_end() {
        deliver(library, &mut brokers).await?;
        brokers.recorder.count("returning Kafka producers");
    }
    Ok(())
}

/// Sends the next batches of a producer until they are acknowledged.
async fn deliver(library: Library, brokers: &mut Brokers) -> HostResult {
    let random = &mut brokers.random;
    let producer = (random.next() >> 1).cast_signed();
    let partition = random_partition(random);
    let mut stamp = Stamp { producer, epoch: 0, sequence: 1_000, is_transactional: false };
    let mut pending = Vec::new();
    for number in 0..2 + random.below(IN_FLIGHT_MAX as u64 - 1) {
        let batch = KafkaBatch::new(producer, partition, number, random);
        let encoded = stamped(&encode(&batch.values)?, stamp);
        stamp.sequence += i32::try_from(batch.values.len())?;
        pending.push((batch, encoded));
    }

    let mut first = if library == Library::Java { random.index(pending.len()) } else { 0 };
    while !pending.is_empty() && may_retry() {
        send(library, brokers, partition, &mut pending[first..]).await;
        let ended = pending.extract_if(.., |(batch, _)| batch.outcome != BatchOutcome::Unknown);
        brokers.recorder.lock().kafka.batches.extend(ended.map(|(batch, _)| batch));
        first = 0;
    }
    brokers.recorder.lock().kafka.batches.extend(pending.into_iter().map(|(batch, _)| batch));
    Ok(())
}

/// Sends batches once, and notes their outcomes.
async fn send(library: Library, brokers: &mut Brokers, partition: u32, pending: &mut [(KafkaBatch, Bytes)]) {
    let timeout = brokers.pacing.timeout;
    let requests =
        Vec::from_iter(pending.iter().map(|(_, encoded)| requests::produce(partition, encoded, timeout)));
    let results = brokers.send_to_leader(partition, &requests).await;

    let last_success = results.iter().rposition(Result::is_ok).filter(|_| library == Library::Librdkafka);
    for (at, ((batch, _), result)) in pending.iter_mut().zip(results).enumerate() {
        batch.ended = now();
        batch.outcome = match result {
            Ok(base_offset) => BatchOutcome::Acknowledged { base_offset },
            Err(failure) if failure.is(KafkaError::OutOfOrderSequenceNumber) => BatchOutcome::OutOfOrder,
            Err(_) if Some(at) < last_success => BatchOutcome::Acknowledged { base_offset: None },
            Err(_) => BatchOutcome::Unknown,
        };
    }
}
