//! Writes the flights and reads them back.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use carnax::producer::{Delivery, RecordMetadata};
use carnax::{Client, Compression, Producer, Record, Start};
use carnax_core::record::{BatchBuilder, NewRecord};
use carnax_platform::clock::{Clock, SystemClock};
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::cluster::ProcessCluster;
use crate::flights::{Flights, TOPIC};
use crate::ledger::{Ledger, StoredLines};
use crate::setup::Settings;
use crate::wait::PATIENCE;

/// The header that contains the line number of a record.
const LINE_HEADER: &str = "line";
/// Approximate time to write one part, so that a kill in its middle interrupts requests.
const PART_DURATION: Duration = Duration::from_millis(1_500);
const BATCH_BYTES_MAX: usize = 64 * 1_024;
/// Unacknowledged records per producer.
const IN_FLIGHT_RECORDS_MAX: usize = 100_000;

/// Reads all records of a topic whose values are JSON.
///
/// # Errors
/// The topic cannot be read, or a value is not valid JSON.
pub async fn read_json<T: DeserializeOwned>(client: &Client, topic: &str) -> Result<Vec<T>> {
    let described = client.admin().topic_details(topic).await.context("failed to describe the topic")?;
    let expected: u64 =
        described.partition_offsets.iter().map(|details| details.bounds.high_watermark.0).sum();
    let mut consumer = client.consumer(topic).start(Start::Earliest).build().await?;
    let mut values = Vec::new();
    while (values.len() as u64) < expected {
        let records = consumer.poll(5_000, PATIENCE).await?;
        ensure!(!records.is_empty(), "read {} of {expected} records within {PATIENCE:?}", values.len());
        for record in records {
            values.push(serde_json::from_slice(&record.value.context("record without a value")?)?);
        }
    }
    Ok(values)
}

/// Encodes a batch for [`carnax::Client::raw`].
///
/// # Errors
/// The values are too large for one batch.
pub fn batch(values: &[String]) -> Result<Bytes> {
    let mut batch = BatchBuilder::new(BATCH_BYTES_MAX);
    // Retention deletes records with old timestamps.
    let timestamp = SystemClock::new().wall();
    for value in values {
        batch.push(&NewRecord { timestamp, key: None, value: Some(value.as_bytes()), headers: &[] })?;
    }
    Ok(batch.build(Compression::None))
}

/// Counts acknowledged lines.
#[derive(Debug, Clone)]
pub struct Progress {
    acknowledged: watch::Sender<usize>,
    total: usize,
}

impl Progress {
    pub fn new(flights: &Flights) -> Self {
        Self { acknowledged: watch::Sender::new(0), total: flights.0.len() }
    }

    /// Waits until this percentage of all lines is acknowledged.
    ///
    /// # Errors
    /// The deadline has passed.
    pub async fn wait_for_percent(&self, percent: usize) -> Result<()> {
        self.wait_for(self.total * percent / 100).await
    }

    /// Waits until half of a part is acknowledged. Parts are counted from 0.
    ///
    /// # Errors
    /// The deadline has passed.
    pub async fn wait_for_half_of_part(&self, part: usize, parts: usize) -> Result<()> {
        self.wait_for(self.total * (2 * part + 1) / (2 * parts)).await
    }

    async fn wait_for(&self, lines: usize) -> Result<()> {
        let mut acknowledged = self.acknowledged.subscribe();
        let reached = tokio::time::timeout(4 * PATIENCE, acknowledged.wait_for(|now| *now >= lines)).await;
        reached.with_context(|| {
            format!("deadline exceeded: {} of {lines} lines are acknowledged", *self.acknowledged.borrow())
        })??;
        Ok(())
    }
}

/// Writes every line once, with one idempotent producer per client. All lines of a carrier use the same producer.
///
/// The lines are divided into `settings.rounds` parts. Producers start a part when `parts_released` reaches its number.
///
/// # Errors
/// A record is not acknowledged.
pub async fn write_flights(
    clients: &[Client],
    settings: &Settings,
    progress: &Progress,
    parts_released: &watch::Receiver<usize>,
) -> Result<Ledger> {
    let mut ledger = Ledger::new(&settings.flights);
    let mut writers = JoinSet::new();
    for (index, client) in clients.iter().enumerate() {
        let keys = settings.flights.by_key().into_values().enumerate();
        let own_keys = keys.filter(|(number, _)| number % clients.len() == index);
        let mut lines: Vec<usize> = own_keys.flat_map(|(_, lines)| lines).collect();
        lines.sort_unstable();
        let producer = client.producer(TOPIC).producer_id(format!("writer-{index}"));
        let producer =
            producer.max_in_flight(5).linger(Duration::from_millis(2)).delivery_timeout(8 * PATIENCE);
        let producer = producer.build().await.context("failed to start a producer")?;
        let settings = settings.clone();
        let progress = progress.clone();
        let parts_released = parts_released.clone();
        writers.spawn(async move {
            let (sender, deliveries) = mpsc::channel(IN_FLIGHT_RECORDS_MAX);
            let sending = send(&producer, &settings, lines, parts_released, sender);
            let receiving = receive(deliveries, &progress);
            tokio::try_join!(sending, receiving).map(|((), stored)| stored)
        });
    }
    while let Some(stored) = writers.join_next().await {
        for (line, stored) in stored?? {
            ledger.0[line] = Some((stored.partition, stored.offset));
        }
    }
    Ok(ledger)
}

async fn send(
    producer: &Producer,
    settings: &Settings,
    lines: Vec<usize>,
    mut parts_released: watch::Receiver<usize>,
    sender: mpsc::Sender<(usize, Delivery)>,
) -> Result<()> {
    // Small requests, so that some are always in flight.
    let request_lines = (settings.chunk / 10).max(1);
    let requests = u32::try_from(lines.len() / request_lines / settings.rounds.max(1))?;
    let pause = PART_DURATION / requests.max(1);
    for (number, line) in lines.into_iter().enumerate() {
        let part = line * settings.rounds / settings.flights.0.len();
        let released = parts_released.wait_for(|parts| *parts >= part);
        tokio::time::timeout(4 * PATIENCE, released).await.context("next part not released")??;
        sender.send((line, producer.send(record(&settings.flights, line)).await?)).await?;
        if number % request_lines == 0 {
            tokio::time::sleep(pause).await;
        }
    }
    drop(sender);
    producer.try_close().await.ok();
    Ok(())
}

pub fn record(flights: &Flights, line: usize) -> Record {
    let flight = &flights.0[line];
    Record::new(flight.value.clone()).with_key(flight.key.clone()).with_header(LINE_HEADER, line.to_string())
}

async fn receive(
    mut deliveries: mpsc::Receiver<(usize, Delivery)>,
    progress: &Progress,
) -> Result<Vec<(usize, RecordMetadata)>> {
    let mut stored = Vec::new();
    while let Some((line, delivery)) = deliveries.recv().await {
        stored.push((line, delivery.await.with_context(|| format!("line {line} not acknowledged"))?));
        progress.acknowledged.send_modify(|now| *now += 1);
    }
    Ok(stored)
}

/// Reads a topic with flights up to its current high watermarks. Checks that offsets are dense and records unchanged.
///
/// # Errors
/// The topic cannot be read, an offset is missing, or a record was changed.
pub async fn read_flights(client: &Client, topic: &str, flights: &Flights) -> Result<StoredLines> {
    let mut consumer = client.consumer(topic).start(Start::Earliest).build().await?;
    let topic = client.admin().topic_details(topic).await.context("failed to describe the topic")?;
    let expected: u64 = topic.partition_offsets.iter().map(|details| details.bounds.high_watermark.0).sum();
    let mut stored = StoredLines::default();
    let mut read = 0;
    while read < expected {
        let records = consumer.poll(5_000, PATIENCE).await?;
        ensure!(!records.is_empty(), "read {read} of {expected} records within {PATIENCE:?}");
        for record in records {
            let lines = stored.0.entry(record.partition).or_default();
            ensure!(
                record.offset.0 == lines.len() as u64,
                "offset mismatch in partition {}: expected {}, actual {}",
                record.partition,
                lines.len(),
                record.offset
            );
            lines.push(line_of(flights, &record.headers, record.key.as_ref(), record.value.as_ref())?);
            read += 1;
        }
    }
    Ok(stored)
}

fn line_of(
    flights: &Flights,
    headers: &[carnax::record::Header],
    key: Option<&Bytes>,
    value: Option<&Bytes>,
) -> Result<usize> {
    let [header] = headers else { bail!("expected one header, actual {}", headers.len()) };
    let text = header.value.as_deref().context("header without a value")?;
    let line: usize = std::str::from_utf8(text)?.parse()?;
    let flight = flights.0.get(line).with_context(|| format!("unknown line {line}"))?;
    ensure!(key == Some(&flight.key) && value == Some(&flight.value), "line {line} was changed");
    Ok(line)
}

/// Reads the flights through two frontends, and compares them with each other and with the ledger.
pub(crate) async fn check_flights(
    cluster: &ProcessCluster,
    settings: &Settings,
    ledger: &Ledger,
) -> Result<StoredLines> {
    let first = read_flights(&cluster.client(&[0])?, TOPIC, &settings.flights).await?;
    let second = read_flights(&cluster.client(&[1])?, TOPIC, &settings.flights).await?;
    ensure!(first == second, "the frontends return different records");
    ledger.check(&settings.flights, &first)?;
    Ok(first)
}
