//! Kafka clients. They use the Kafka port of the frontends, and find leaders and coordinators as real clients do.

mod brokers;
mod connection;
mod consumer;
mod member;
pub(crate) mod mirror;
mod offsets;
mod producer;
mod reader;
mod requests;
pub(crate) mod returning;
pub(crate) mod share;
pub(crate) mod transaction;
mod wire;

use std::time::Duration;

pub(crate) use self::connection::run as run_connection;
pub(crate) use self::consumer::run as run_consumer;
pub(crate) use self::member::run as run_member;
pub(crate) use self::offsets::{run_committer, run_watcher};
pub(crate) use self::producer::run as run_producer;
pub(crate) use self::reader::{read_all, run as run_reader};
use crate::clients;
use crate::scenario::{FRONTENDS, KAFKA_PARTITIONS, KAFKA_TOPIC};
use crate::world::{SplitMix, faults_end, now};

/// As many requests as Kafka clients have in flight.
const IN_FLIGHT_MAX: usize = 5;
/// Retries continue for this time after the faults.
const RETRY_DURATION_AFTER_FAULTS: Duration = Duration::from_secs(15);

/// Creates the topic of Kafka clients, as soon as the cluster works.
async fn create_topic(seed: u64) -> Result<(), carnax::error::BuildError> {
    let client = clients::client(&FRONTENDS, seed)?;
    clients::create_topic(&client, KAFKA_TOPIC, KAFKA_PARTITIONS, &clients::KEEP_ALL).await;
    Ok(())
}

fn may_retry() -> bool {
    now() < faults_end() + RETRY_DURATION_AFTER_FAULTS
}

fn random_partition(random: &mut SplitMix) -> u32 {
    u32::try_from(random.below(KAFKA_PARTITIONS.into())).unwrap_or(0)
}
