//! The cost of guarantees: idempotence, and atomic appends to many partitions.

use std::time::{Duration, Instant};

use bytes::Bytes;
use carnax::{Client, PartitionIndex, Producer, Record};
use futures::future::try_join_all;

use super::load::{self, Measurement, Transfer, incompressible_bytes};
use super::options::BenchOptions;
use super::report::Row;
use super::rounds::{Comparison, Ratio, alternate};
use crate::output::message;

const PRODUCER_REQUESTS_MAX: usize = 5;
const PRODUCER_MEMORY_BYTES: u32 = 256 << 20;
/// Partitions of the atomic append to many partitions.
pub(super) const WIDE_PARTITIONS: u32 = 100;

/// The same load with and without each guarantee.
#[derive(Debug, Default)]
pub(super) struct Guarantees {
    /// Producers with idempotence, compared with producers without it.
    idempotence: Comparison,
    one_partition: Measurement,
    many_partitions: Measurement,
}

impl Guarantees {
    pub(super) fn rows(&self) -> Vec<Row> {
        let one_partition = Row::new("atomic, 1 partition", &self.one_partition);
        let mut many_partitions = Row::new("atomic, 100 partitions", &self.many_partitions);
        let ratio = many_partitions.percentiles.p50_ms / one_partition.percentiles.p50_ms;
        many_partitions.ratio = Ratio::of(vec![ratio]);
        let plain = self.idempotence.reference.iter().map(|plain| Row::new("produce, plain", plain));
        let idempotent = Row::compared("produce, idempotent", &self.idempotence);
        plain.chain([idempotent, one_partition, many_partitions]).collect()
    }
}

pub(super) async fn measure(
    options: &BenchOptions,
    client: &Client,
    topic: &str,
    wide_topic: &str,
) -> anyhow::Result<Guarantees> {
    let mut guarantees = Guarantees::default();
    message("measuring producers with and without idempotence …");
    let duration = options.duration / (2 * options.rounds);
    guarantees.idempotence = alternate(
        options.rounds,
        async |_| Box::pin(produce(options, client, topic, true, duration)).await,
        async |_| Box::pin(produce(options, client, topic, false, duration)).await.map(Some),
    )
    .await?;
    message("measuring atomic appends …");
    Box::pin(append(options, client, wide_topic, &mut guarantees)).await?;
    Ok(guarantees)
}

/// Each call sends a chunk of records and waits until it is stored. The workers share enough producers to keep them
/// busy.
async fn produce(
    options: &BenchOptions,
    client: &Client,
    topic: &str,
    idempotent: bool,
    duration: Duration,
) -> anyhow::Result<Measurement> {
    let workers = options.concurrency.max(1);
    let mut producers = Vec::new();
    for _ in 0..workers.div_ceil(PRODUCER_REQUESTS_MAX) {
        // The same settings for both, except that only idempotence keeps the order of the records.
        let builder = client
            .producer(topic)
            .idempotent(idempotent)
            .max_in_flight(PRODUCER_REQUESTS_MAX)
            .max_in_flight_per_partition(PRODUCER_REQUESTS_MAX)
            .memory_bytes(PRODUCER_MEMORY_BYTES);
        producers.push(builder.build().await?);
    }
    let open_producers = producers.clone();
    let value = Bytes::from(incompressible_bytes(options.record_bytes, 3));
    let records = (options.request_bytes / options.record_bytes.max(1)).max(1);
    let partitions = options.partitions;
    let end = Instant::now() + duration;
    let measurement = load::run(workers, None, move |worker, number| {
        let producer = producers[worker % producers.len()].clone();
        let value = value.clone();
        async move {
            if Instant::now() >= end {
                return Ok(None);
            }
            let partition = PartitionIndex(u32::try_from(worker + number)? % partitions);
            send_chunk(&producer, partition, &value, records).await.map(Some)
        }
    })
    .await;
    for producer in open_producers {
        producer.try_close().await.ok();
    }
    measurement
}

async fn send_chunk(
    producer: &Producer,
    partition: PartitionIndex,
    value: &Bytes,
    records: usize,
) -> anyhow::Result<Transfer> {
    let mut deliveries = Vec::with_capacity(records);
    for _ in 0..records {
        deliveries.push(producer.send(Record::new(value.clone()).to_partition(partition)).await?);
    }
    try_join_all(deliveries).await?;
    Ok(Transfer { bytes: (records * value.len()) as u64, records: records as u64 })
}

/// Appends the same number of records in turn to one partition and to many, one request after another.
async fn append(
    options: &BenchOptions,
    client: &Client,
    topic: &str,
    guarantees: &mut Guarantees,
) -> anyhow::Result<()> {
    let value = Bytes::from(incompressible_bytes(options.record_bytes, 4));
    let records = u64::from(WIDE_PARTITIONS);
    let transfer = Transfer { bytes: records * value.len() as u64, records };
    for _ in 0..options.samples {
        for partitions in [1, WIDE_PARTITIONS] {
            let mut append = client.append();
            for number in 0..WIDE_PARTITIONS {
                let partition = PartitionIndex(number % partitions);
                append = append.to_partition(topic, partition, Record::new(value.clone()));
            }
            let started = Instant::now();
            append.send().await?;
            let duration = started.elapsed();
            let measurement =
                if partitions == 1 { &mut guarantees.one_partition } else { &mut guarantees.many_partitions };
            measurement.add(transfer, duration);
            measurement.elapsed += duration;
        }
    }
    Ok(())
}
