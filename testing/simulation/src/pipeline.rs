//! The clients of a seed with a pipeline.
//!
//! ```text
//! counters in groups ─┐ transactions  ┌─ entries ×2 ───────┐   ┌─ readers: HTTP, both isolation levels
//! sink ───────────────┼───────────────┤                    ├───┤
//! HTTP writer ────────┘               └─ latest, compacted ┘   └─ queue ── workers ── results, dead letters
//! ```

pub(crate) mod tables;
pub(crate) mod worker;

use std::collections::BTreeMap;
use std::time::Duration;

use carnax::admin::{AlterSettingsRequest, ConfigValue};
use carnax::raw::FetchRequest;
use carnax::{Client, Offset, PartitionIndex, Start};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::dead_letter_header;
use carnax_core::record;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::clients::keyed::{self, Decoded};
use crate::clients::{self, KEEP_ALL, create_topic, retry};
use crate::history::Recorder;
use crate::history::pipeline::{DeadLetter, Isolation, Log, Position, QueueOutputs, Read, Record, Write};
use crate::hosts::HostResult;
use crate::kafka::transaction;
use crate::scenario::pipeline::{COUNTED, DEAD_LETTERS, ENTRIES, LOGS, Pipeline, RESULTS, TABLE};
use crate::scenario::{FRONTENDS, RECOVERY_TIMEOUT, Scenario};
use crate::world::{SplitMix, faults_end, now};

/// More than a counter can count.
const INPUT_RECORDS: usize = 200;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);
const TABLE_CONFIG: [(&str, &str); 2] =
    [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];

/// Creates the topics and the queue.
pub(crate) async fn set_up(
    seed: u64,
    scenario: &Scenario,
    pipeline: Pipeline,
    recorder: &Recorder,
) -> HostResult {
    let client = clients::client(&FRONTENDS, seed)?;
    // The first request waits for the cluster.
    create_topic(&client, ENTRIES[0].topic, u32::try_from(ENTRIES.len())?, &KEEP_ALL).await;
    let others = [COUNTED, RESULTS, DEAD_LETTERS].map(|log| create_topic(&client, log.topic, 1, &KEEP_ALL));
    tokio::join!(join_all(others), create_topic(&client, TABLE.topic, 1, &TABLE_CONFIG));
    let settings = settings(scenario, pipeline);
    let (_, _, created) = tokio::join!(
        retry(async || client.admin().alter_settings(&settings).await),
        write_input(&client),
        worker::create_queue(seed, pipeline.queue, recorder),
    );
    recorder.lock().pipeline.set_up = Some(now());
    created
}

pub(crate) async fn write_input(client: &Client) {
    let input = keyed::encode(&[Record { key: 0, value: 0 }; INPUT_RECORDS]);
    retry(async || client.raw().append(COUNTED.topic, PartitionIndex(0), input.clone()).await).await;
}

/// Cluster settings that let maintenance start after a few records.
fn settings(scenario: &Scenario, pipeline: Pipeline) -> AlterSettingsRequest {
    let settings = [
        ("merge.slices", Some(pipeline.merge_slices)),
        ("merge.bytes", scenario.has_small_merges.then_some(800)),
        ("page.slices", Some(2)),
        ("delete.grace.ms", Some(2_000)),
        ("compact.interval.ms", Some(1_000)),
        ("queue.unfinished.max", pipeline.unfinished_max),
        ("inline.bytes", scenario.inline.map(|limits| limits.bytes)),
    ];
    let limits = scenario.inline.filter(|limits| limits.is_rate_of_nodes);
    let rate = limits.map(|limits| ("inline.bytes.per.second", Some(limits.bytes_per_second)));
    let settings = settings.into_iter().chain(rate);
    let settings =
        settings.map(|(name, value)| (name.to_owned(), value.map(|it| ConfigValue(it.to_string()))));
    AlterSettingsRequest { settings: settings.collect() }
}

/// Appends outside of transactions until the faults end.
pub(crate) async fn write(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let clients = clients::clients(seed)?;
    while now() < faults_end() {
        let log = LOGS[random.index(LOGS.len())];
        let mut write = Write::new(log, keyed::draw(log, &mut random), now());
        let raw = clients[random.index(clients.len())].raw();
        let append = raw.append(log.topic, PartitionIndex(log.index), keyed::encode(&write.records));
        if let Ok(Ok(response)) = timeout(REQUEST_TIMEOUT, append).await {
            write.acknowledged = Some(now());
            write.base_offset = response.results.first().map(|result| result.base_offset.0);
        }
        recorder.lock().pipeline.plain_writes.push(write);
        sleep(random.between(Duration::ZERO, Duration::from_millis(300))).await;
    }
    Ok(())
}

/// Fetches over HTTP from random offsets until the faults end.
pub(crate) async fn read(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let clients = clients::clients(seed)?;
    let mut ends = [0; LOGS.len()];
    while now() < faults_end() {
        let index = random.index(LOGS.len());
        let from = if random.chance(500) { ends[index] } else { random.below(ends[index] + 1) };
        let client = &clients[random.index(clients.len())];
        if let Some((read, _)) = fetch(client, LOGS[index].at(from), Duration::ZERO).await {
            ends[index] = ends[index].max(read.next_offset);
            recorder.lock().pipeline.reads.push(read);
        }
        sleep(random.between(Duration::ZERO, Duration::from_millis(800))).await;
    }
    Ok(())
}

/// Waits until all transactions have ended, empties the queue, and reads everything.
pub(crate) async fn finish(seed: u64, scenario: &Scenario, recorder: &Recorder) -> HostResult {
    let mut seeds = SplitMix(seed);
    let pacing = scenario.pacing;
    let client = clients::client(&FRONTENDS, seeds.next())?;
    transaction::catch_up(seeds.next(), pacing, recorder).await?;
    let poll = async |from| {
        let read = fetch(&client, from, transaction::LONG_POLL).await;
        read.is_some_and(|(read, _)| !read.records.is_empty())
    };
    transaction::probe(seeds.next(), pacing, recorder, poll).await?;
    transaction::read_offsets(seeds.next(), pacing, recorder).await?;
    read_stored(&client, recorder).await?;
    finish_queue(seeds.next(), &client, recorder).await
}

/// Empties the queue, and records its results and dead letters.
pub(crate) async fn finish_queue(seed: u64, client: &Client, recorder: &Recorder) -> HostResult {
    worker::drain(seed, recorder).await?;
    let results = read_all(client, RESULTS).await?.keyed();
    let dead_letters = read_all(client, DEAD_LETTERS).await?.records;
    let parse =
        |(_, record): &(u64, _)| dead_letter(record).ok_or(format!("invalid dead letter: {record:?}"));
    recorder.lock().pipeline.queue.outputs = Some(QueueOutputs {
        results: results.iter().map(|(_, record)| record.value).collect(),
        dead_letters: dead_letters.iter().map(parse).collect::<Result<_, _>>()?,
    });
    Ok(())
}

/// Records the contents of all logs.
pub(crate) async fn read_stored(client: &Client, recorder: &Recorder) -> HostResult {
    let mut stored = BTreeMap::new();
    for log in LOGS {
        stored.insert(log, read_all(client, log).await?.keyed().into_iter().collect());
    }
    recorder.lock().pipeline.stored = stored;
    recorder.lock().pipeline.stored_at = now();
    Ok(())
}

/// Reads a log up to its stable offset.
pub(crate) async fn read_all(client: &Client, log: Log) -> Result<Decoded, String> {
    let mut all = Decoded { records: Vec::new(), next_offset: 0 };
    while now() < faults_end() + RECOVERY_TIMEOUT {
        let Some((read, decoded)) = fetch(client, log.at(all.next_offset), Duration::ZERO).await else {
            continue;
        };
        all.records.extend(decoded.records);
        all.next_offset = read.next_offset;
        if read.next_offset == read.stable_offset {
            return Ok(all);
        }
    }
    Err(format!("healed cluster does not serve {log} from {}", all.next_offset))
}

/// Skips expired records. Returns none after a failure, and a pause.
async fn fetch(client: &Client, from: Position, wait: Duration) -> Option<(Read, Decoded)> {
    let started = now();
    let request =
        FetchRequest { wait, ..FetchRequest::new(PartitionIndex(from.log.index), Offset(from.offset)) };
    let response = match timeout(wait + REQUEST_TIMEOUT, client.raw().fetch(from.log.topic, &request)).await {
        Ok(Ok(response)) => response,
        Ok(Err(error)) if error.is(ErrorCode::OffsetBelowLogStart) => {
            let start =
                client.admin().offset(from.log.topic, request.partition, Start::Earliest).await.ok()?;
            return Box::pin(fetch(client, from.log.at(start.offset.0), wait)).await;
        }
        failure => {
            tracing::debug!(?failure, %from, "fetch failed");
            sleep(REQUEST_TIMEOUT / 5).await;
            return None;
        }
    };
    let decoded = Decoded::new(response.batches, from.offset);
    let read = Read {
        isolation: Isolation::Http,
        from,
        started,
        ended: now(),
        stable_offset: response.high_watermark.0,
        end_offset: None,
        next_offset: response.next_offset.0,
        records: decoded.keyed(),
    };
    Some((read, decoded))
}

fn dead_letter(record: &record::Record) -> Option<DeadLetter> {
    let header = |name: &str| {
        let header = record.headers.iter().find(|header| header.key == name.as_bytes())?;
        str::from_utf8(header.value.as_deref()?).ok()
    };
    let log =
        Log::find(header(dead_letter_header::TOPIC)?, header(dead_letter_header::PARTITION)?.parse().ok()?)?;
    Some(DeadLetter {
        origin: log.at(header(dead_letter_header::OFFSET)?.parse().ok()?),
        record: keyed::parse(record.key.as_deref(), record.value.as_deref()),
        deliveries: header(dead_letter_header::DELIVERIES)?.parse().ok()?,
    })
}
