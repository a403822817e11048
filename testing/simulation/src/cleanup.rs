//! Clients of the topics whose records are removed by retention and by key compaction.

use std::time::Duration;

use bytes::Bytes;
use carnax::admin::{AlterSettingsRequest, AlterTopic, ConfigValue};
use carnax::raw::FetchRequest;
use carnax::{Client, Offset, PartitionIndex, RequestError};
use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord, RecordRefused};
use carnax_core::time::Timestamp;

use crate::clients::{client, clients, create_topic, retry, set_up};
use crate::history::{
    CleanupAppend, CleanupFetch, CleanupTopic, FetchResponse, FetchedRecords, KeyedRecord, Recorder,
    Retention, Trim,
};
use crate::hosts::HostResult;
use crate::scenario::{CLEANUP_TOPICS, FRONTENDS, RECOVERY_TIMEOUT, Scenario};
use crate::world::{START, SplitMix, faults_end, now};

const KEYS: u64 = 6;
/// The topics have a single partition.
const PARTITION: PartitionIndex = PartitionIndex(0);

/// Appends to both topics until the faults end. Depending on the scenario, also deletes old records and changes the
/// timestamp type.
pub(crate) async fn write(seed: u64, scenario: Scenario, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let clients = clients(seed)?;
    create_topics(seed, &scenario).await?;
    let mut last_offset = 0;
    while now() < faults_end() {
        let client = &clients[usize::from(random.chance(500))];
        let topic = if random.chance(600) { CleanupTopic::Expiring } else { CleanupTopic::Compacted };
        let append = append(client, topic, draw_records(topic, &mut random)).await?;
        if let Some(offset) = append.base_offset.filter(|_| topic == CleanupTopic::Expiring) {
            last_offset = offset;
        }
        recorder.lock().cleanup_appends.push(append);
        if scenario.changes_timestamp_type && random.chance(40) {
            change_timestamp_type(client, &mut random, &recorder).await;
        }
        if scenario.retention == Retention::Trims && random.chance(60) {
            let before = last_offset.saturating_sub(random.below(16));
            recorder.lock().trims.push(Trim { before, started: now() });
            let result = client.admin().trim(name(CleanupTopic::Expiring), PARTITION, Offset(before)).await;
            tracing::debug!(before, ?result, "trimmed");
        }
        tokio::time::sleep(random.between(Duration::ZERO, Duration::from_millis(70))).await;
    }
    Ok(())
}

/// Fetches from random offsets of both topics until the faults end.
pub(crate) async fn read(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let clients = clients(seed)?;
    // The known log start and end of each topic.
    let mut bounds = [(0_u64, 0_u64); CLEANUP_TOPICS.len()];
    while now() < faults_end() {
        let index = usize::from(random.chance(500));
        let (start, end) = bounds[index];
        // Often at the log start, which moves.
        let from = if random.chance(500) { start } else { start + random.below(end - start + 1) };
        let client = &clients[usize::from(random.chance(500))];
        if let Ok(fetch) = fetch(client, CLEANUP_TOPICS[index].0, from).await {
            bounds[index] = match &fetch.response {
                FetchResponse::BelowLogStart => ((from + 1).min(end), end),
                FetchResponse::Records(records) => (records.log_start, end.max(records.high_watermark)),
            };
            recorder.lock().cleanup_fetches.push(fetch);
        }
        tokio::time::sleep(random.between(Duration::ZERO, Duration::from_millis(150))).await;
    }
    Ok(())
}

/// Reads all records that are left after the faults have ended.
pub(crate) async fn read_all(client: &Client, recorder: &Recorder) -> HostResult {
    for (topic, _) in CLEANUP_TOPICS {
        let started = now();
        let mut from = 0;
        // The offset at which the records in `all` start.
        let mut first = None;
        let mut all = Vec::new();
        let mut timestamps = Vec::new();
        loop {
            let response = match fetch(client, topic, from).await {
                Ok(fetch) => {
                    timestamps.extend(fetch.timestamps);
                    fetch.response
                }
                Err(error) if error.is(ErrorCode::TopicNotFound) && may_have_lost_topic(recorder, topic) => {
                    break;
                }
                Err(_) if now() < faults_end() + RECOVERY_TIMEOUT => {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                    continue;
                }
                Err(error) => {
                    return Err(format!("healed cluster does not serve {topic:?}: {error:?}").into());
                }
            };
            let FetchResponse::Records(fetched) = response else {
                // The records that were read are expired, or will expire soon.
                first = None;
                from = log_start(client, topic).await.unwrap_or(from);
                all.clear();
                continue;
            };
            let first = *first.get_or_insert(from);
            all.extend(&fetched.records);
            from = fetched.next_offset;
            if fetched.next_offset == fetched.high_watermark {
                let response = FetchResponse::Records(FetchedRecords { records: all, ..fetched });
                let ended = now();
                let fetch = CleanupFetch { topic, from: first, started, ended, response, timestamps };
                recorder.lock().final_cleanup_fetches.insert(topic, fetch);
                break;
            }
        }
    }
    Ok(())
}

/// Whether a restore may have lost a topic.
fn may_have_lost_topic(recorder: &Recorder, topic: CleanupTopic) -> bool {
    let history = recorder.lock();
    let appends = history.cleanup_appends.iter().filter(|append| append.topic == topic);
    let acknowledged = appends.filter(|append| append.base_offset.is_some());
    history.may_have_lost_topic(acknowledged.map(|append| append.ended))
}

async fn log_start(client: &Client, topic: CleanupTopic) -> Result<u64, RequestError> {
    Ok(client.admin().offset(name(topic), PARTITION, carnax::Start::Earliest).await?.offset.0)
}

async fn create_topics(seed: u64, scenario: &Scenario) -> HostResult {
    set_up(seed).await?;
    let client = client(&FRONTENDS, seed)?;
    for (topic, _) in CLEANUP_TOPICS {
        create(&client, topic, scenario).await;
    }
    let mut settings = Vec::new();
    if scenario.has_small_merges {
        settings.push(("merge.bytes".to_owned(), Some(ConfigValue("800".to_owned()))));
    }
    if let Some(limits) = scenario.inline {
        settings.push(("inline.bytes".to_owned(), Some(ConfigValue(limits.bytes.to_string()))));
    }
    if let Some(window) = scenario.key_window {
        let window = window.as_millis().to_string();
        settings.push(("idempotency.window.ms".to_owned(), Some(ConfigValue(window))));
    }
    if !settings.is_empty() {
        let settings = AlterSettingsRequest { settings: settings.into_iter().collect() };
        retry(async || client.admin().alter_settings(&settings).await).await;
    }
    Ok(())
}

pub(crate) async fn create(client: &Client, topic: CleanupTopic, scenario: &Scenario) {
    let config = scenario.topic_config(topic);
    let config: Vec<(&str, &str)> = config.iter().map(|(name, value)| (*name, value.as_str())).collect();
    create_topic(client, name(topic), 1, &config).await;
}

async fn change_timestamp_type(client: &Client, random: &mut SplitMix, recorder: &Recorder) {
    let value = if random.chance(500) { "LogAppendTime" } else { "CreateTime" };
    let change = AlterTopic::default().set("message.timestamp.type", value);
    match client.admin().alter_topic(name(CleanupTopic::Compacted), &change).await {
        Ok(_) => recorder.count("timestamp types set"),
        Err(error) => tracing::debug!(%error, "failed to change the timestamp type"),
    }
}

fn name(topic: CleanupTopic) -> &'static str {
    CLEANUP_TOPICS.into_iter().find(|(other, _)| *other == topic).map_or("", |(_, name)| name)
}

fn draw_records(topic: CleanupTopic, random: &mut SplitMix) -> Vec<KeyedRecord> {
    let draw = |random: &mut SplitMix| match topic {
        CleanupTopic::Expiring => KeyedRecord { key: None, value: Some(random.next()) },
        CleanupTopic::Compacted => KeyedRecord {
            key: u8::try_from(random.below(KEYS)).ok(),
            value: (!random.chance(150)).then(|| random.next()),
        },
    };
    (0..=random.below(2)).map(|_| draw(random)).collect()
}

pub(crate) async fn append(
    client: &Client,
    topic: CleanupTopic,
    records: Vec<KeyedRecord>,
) -> Result<CleanupAppend, RecordRefused> {
    let started = now();
    let batch = encode(&records, started)?;
    let bytes = batch.len() as u64;
    let response = client.raw().append(name(topic), PARTITION, batch).await;
    let result = response.as_ref().ok().and_then(|response| response.results.first());
    Ok(CleanupAppend {
        topic,
        records,
        bytes,
        base_offset: result.map(|result| result.base_offset.0),
        rejected: response.as_ref().is_err_and(|error| error.side_effects() == SideEffects::None),
        started,
        ended: now(),
    })
}

pub(crate) async fn fetch(
    client: &Client,
    topic: CleanupTopic,
    from: u64,
) -> Result<CleanupFetch, RequestError> {
    let started = now();
    let result = client.raw().fetch(name(topic), &FetchRequest::new(PARTITION, Offset(from))).await;
    let mut timestamps = Vec::new();
    let response = match result {
        Ok(response) => {
            let mut records = Vec::new();
            for record in decode(response.batches).into_iter().filter(|record| record.offset >= from) {
                timestamps.push((record.offset, record.timestamp));
                records.push((record.offset, record.record));
            }
            FetchResponse::Records(FetchedRecords {
                log_start: response.log_start_offset.0,
                high_watermark: response.high_watermark.0,
                next_offset: response.next_offset.0,
                records,
            })
        }
        Err(error) if error.is(ErrorCode::OffsetBelowLogStart) => FetchResponse::BelowLogStart,
        Err(error) => return Err(error),
    };
    Ok(CleanupFetch { topic, from, started, ended: now(), response, timestamps })
}

fn encode(records: &[KeyedRecord], at: Duration) -> Result<Bytes, RecordRefused> {
    let mut builder = BatchBuilder::new(64 * 1_024);
    for record in records {
        let key = record.key.map(|key| [key]);
        let value = record.value.map(u64::to_be_bytes);
        builder.push(&NewRecord {
            timestamp: START.saturating_add(at),
            key: key.as_ref().map(|key| &key[..]),
            value: value.as_ref().map(|value| &value[..]),
            headers: &[],
        })?;
    }
    Ok(builder.build(Compression::None))
}

struct DecodedRecord {
    offset: u64,
    record: KeyedRecord,
    timestamp: Timestamp,
}

/// Decodes batches. Invalid data becomes a value that was never sent, which the checker finds.
fn decode(mut batches: Bytes) -> Vec<DecodedRecord> {
    let mut records = Vec::new();
    while let Ok(Some(batch)) = Batch::parse_next(&mut batches) {
        let base = u64::try_from(batch.header().base_offset).unwrap_or(u64::MAX);
        let Ok(decoded) = batch.records() else { continue };
        for record in decoded.flatten() {
            let key = record.key.as_deref().and_then(|key| key.first().copied());
            let value = record.value.as_deref().map(|bytes| bytes.try_into().map_or(0, u64::from_be_bytes));
            records.push(DecodedRecord {
                offset: base + u64::from(record.offset_delta),
                record: KeyedRecord { key, value },
                timestamp: record.timestamp,
            });
        }
    }
    records
}
