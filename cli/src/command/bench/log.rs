//! The log: appends, end-to-end latency and catch-up reads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::{Bytes, BytesMut};
use carnax::raw::FetchRequest;
use carnax::{Client, Compression, Offset, PartitionIndex, Record, Start, Timestamp, TopicId};
use carnax_core::limits;
use carnax_core::record::{BatchBuilder, NewRecord, RecordRefused};
use futures::StreamExt;

use super::load::{self, Measurement, Transfer, incompressible_bytes};
use super::options::BenchOptions;
use crate::clock::now;

pub(super) struct LogBench {
    pub(super) client: Client,
    /// The client of catch-up reads.
    pub(super) fetch_client: Client,
    pub(super) topic: String,
}

/// The part of a partition that is still to be read.
#[derive(Debug, Clone, Copy)]
struct Unread {
    position: Offset,
    /// The position after the current round.
    round_end: Offset,
    end: Offset,
}

/// Reads all records from the log start, in several rounds.
#[derive(Debug)]
pub(super) struct CatchUp {
    client: Client,
    topic: String,
    pub(super) topic_id: TopicId,
    unread: Arc<Mutex<BTreeMap<PartitionIndex, Unread>>>,
}

impl LogBench {
    /// Appends encoded batches for some time. Each worker uses one partition.
    pub(super) async fn append(
        &self,
        options: &BenchOptions,
        request: &AppendBody,
        duration: Duration,
    ) -> anyhow::Result<Measurement> {
        let client = self.client.clone();
        let topic = self.topic.clone();
        let partitions = options.partitions;
        let request = request.clone();
        let end = Instant::now() + duration;
        let schedule = options.schedule(0.0, end);
        load::run(options.concurrency, schedule, move |worker, _| {
            let raw = client.raw();
            let topic = topic.clone();
            let request = request.clone();
            async move {
                if Instant::now() >= end {
                    return Ok(None);
                }
                let partition = PartitionIndex(u32::try_from(worker)? % partitions);
                let bytes = request.body.len() as u64;
                raw.append(&topic, partition, request.body).await?;
                Ok(Some(Transfer { bytes, records: request.records }))
            }
        })
        .await
    }

    /// Sends each record after a consumer received the previous one.
    pub(super) async fn end_to_end(&self, options: &BenchOptions) -> anyhow::Result<Measurement> {
        let producer = self.client.producer(&self.topic).linger(Duration::ZERO).build().await?;
        let mut consumer =
            self.client.consumer(&self.topic).stop_at_outage(true).start(Start::Latest).build().await?;
        let value = Bytes::from(incompressible_bytes(options.record_bytes, 2));
        let mut measurement = Measurement::default();
        let started = Instant::now();
        for number in 0..options.samples {
            let partition = PartitionIndex(u32::try_from(number)? % options.partitions);
            let sent = Instant::now();
            let delivery = producer.send(Record::new(value.clone()).to_partition(partition)).await?;
            let read = consumer.next().await.context("all partitions failed")??;
            measurement.add(Transfer { bytes: value.len() as u64, records: 1 }, sent.elapsed());
            let stored = delivery.await?;
            let is_same = stored.partition == read.partition && stored.offset == read.offset;
            ensure!(is_same, "received a record that this benchmark did not send");
        }
        measurement.elapsed = started.elapsed();
        producer.try_close().await?;
        Ok(measurement)
    }

    /// Prepares to read all records.
    pub(super) async fn catch_up(&self) -> anyhow::Result<CatchUp> {
        let topic = self.client.admin().topic_details(&self.topic).await?;
        let mut unread = BTreeMap::new();
        for bounds in topic.partition_offsets.into_iter().map(|details| details.bounds) {
            if bounds.high_watermark > bounds.log_start_offset {
                let position = bounds.log_start_offset;
                let range = Unread { position, round_end: position, end: bounds.high_watermark };
                unread.insert(bounds.partition, range);
            }
        }
        Ok(CatchUp {
            client: self.fetch_client.clone(),
            topic: self.topic.clone(),
            topic_id: topic.topic_id,
            unread: Arc::new(Mutex::new(unread)),
        })
    }
}

impl CatchUp {
    /// Reads an equal part of the rest in each of `rounds_left` rounds. Each worker reads its partitions one after
    /// another, without reading ahead.
    pub(super) async fn read(&self, options: &BenchOptions, rounds_left: u32) -> anyhow::Result<Measurement> {
        let partitions = {
            let mut unread = self.unread.lock().unwrap_or_else(PoisonError::into_inner);
            for range in unread.values_mut() {
                let records = range.end.since(range.position).div_ceil(rounds_left.into());
                range.round_end = Offset(range.position.0 + records);
            }
            unread.len()
        };
        let workers = options.concurrency.min(partitions).max(1);
        let max_bytes = (options.request_bytes as u64).min(limits::FETCH_BYTES_MAX);
        let client = self.client.clone();
        let name = self.topic.clone();
        let topic_id = self.topic_id;
        let unread = Arc::clone(&self.unread);
        load::run(workers, None, move |worker, _| {
            let raw = client.raw();
            let name = name.clone();
            let unread = Arc::clone(&unread);
            async move {
                let next = {
                    let unread = unread.lock().unwrap_or_else(PoisonError::into_inner);
                    let mut partitions = unread.iter().skip(worker).step_by(workers);
                    partitions
                        .find(|(_, range)| range.position < range.round_end)
                        .map(|(partition, range)| (*partition, range.position))
                };
                let Some((partition, offset)) = next else { return Ok(None) };
                let mut fetch = FetchRequest::new(partition, offset);
                fetch.max_bytes = max_bytes;
                fetch.topic_id = Some(topic_id);
                let response = raw.fetch(&name, &fetch).await?;
                ensure!(response.next_offset > offset, "empty fetch below the high watermark");
                let mut unread = unread.lock().unwrap_or_else(PoisonError::into_inner);
                if let Some(range) = unread.get_mut(&partition) {
                    range.position = response.next_offset;
                }
                let records = response.next_offset.since(offset);
                Ok(Some(Transfer { bytes: response.batches.len() as u64, records }))
            }
        })
        .await
    }
}

/// The body of an append request.
#[derive(Debug, Clone)]
pub(super) struct AppendBody {
    pub(super) body: Bytes,
    records: u64,
}

impl AppendBody {
    /// Fills a request as the options say.
    pub(super) fn new(options: &BenchOptions) -> anyhow::Result<Self> {
        let records_max = options.request_records.unwrap_or(u64::MAX);
        encode(options.request_bytes, options.record_bytes, records_max, now())
    }
}

/// Fills a request with whole batches.
fn encode(
    request_bytes: usize,
    record_bytes: usize,
    records_max: u64,
    timestamp: Timestamp,
) -> anyhow::Result<AppendBody> {
    let batch_bytes = request_bytes.min(limits::BATCH_BYTES_DEFAULT);
    let mut body = BytesMut::new();
    let mut records = 0;
    loop {
        let mut builder = BatchBuilder::new(batch_bytes.min(request_bytes.saturating_sub(body.len())));
        while records < records_max {
            let value = incompressible_bytes(record_bytes, records);
            let record = NewRecord { timestamp, key: None, value: Some(&value), headers: &[] };
            match builder.push(&record) {
                Ok(()) => records += 1,
                Err(RecordRefused::Full) => break,
                Err(error) if body.is_empty() && builder.is_empty() => {
                    return Err(error).context("record too large for a request");
                }
                Err(_) => break,
            }
        }
        if builder.is_empty() {
            return Ok(AppendBody { body: body.freeze(), records });
        }
        body.extend_from_slice(&builder.build(Compression::None));
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::record::Batch;

    use super::*;

    #[test]
    fn a_request_is_filled_with_whole_batches() {
        let AppendBody { body, records } = encode(3 << 20, 1_000, u64::MAX, Timestamp::EPOCH).unwrap();
        assert!(body.len() <= 3 << 20 && body.len() > (3 << 20) - 3_000, "{}", body.len());
        let batches = Batch::parse_all(body).unwrap();
        let encoded: u64 = batches.iter().map(|batch| u64::from(batch.offset_count())).sum();
        assert_eq!(encoded, records);
        assert_eq!(batches.len(), 3);
        assert!(encode(1_000, 2_000, u64::MAX, Timestamp::EPOCH).is_err());
        assert_eq!(encode(1 << 20, 100, 1, Timestamp::EPOCH).unwrap().records, 1);
    }
}
