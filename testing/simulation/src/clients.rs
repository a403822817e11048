//! Writers and readers, and the setup that all clients share.

pub(crate) mod backlog;
pub(crate) mod below_floor;
pub(crate) mod keyed;
pub(crate) mod operator;
pub(crate) mod registry;
pub(crate) mod upgrade;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax::admin::{AlterSettingsRequest, ConfigValue};
use carnax::client::{Connection, Connector};
use carnax::raw::FetchRequest;
use carnax::{Client, Offset, PartitionIndex, RequestError};
use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::http::AppendResponse;
use carnax_core::limits;
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord, RecordRefused};
use carnax_core::time::Timestamp;
use carnax_platform::entropy::Entropy;
use carnax_platform::network::Network;
use futures::future::{BoxFuture, LocalBoxFuture};
use tokio::task::JoinSet;

use crate::history::{Append, AppendOutcome, Fetch, Partition, Recorder, Value};
use crate::hosts::HostResult;
use crate::scenario::{
    CLUSTER_SETTINGS, FIRST_OUTPUT_PARTITION, FRONTENDS, INPUT, INPUT_PARTITIONS, PARTITIONS,
    RECOVERY_TIMEOUT, TOPICS, topic_partition,
};
use crate::streams;
use crate::world::{
    SeededEntropy, SimulatedNetwork, SplitMix, admin_token, faults_end, has_larger_appends, has_quorum, now,
};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// All clients run on one host, because every host makes each step of the simulation slower.
#[derive(Default)]
pub(crate) struct Clients(Vec<LocalBoxFuture<'static, HostResult>>);

impl Clients {
    pub(crate) fn add(&mut self, client: impl Future<Output = HostResult> + 'static) {
        self.0.push(Box::pin(client));
    }

    /// Runs until all clients have finished or one has failed.
    pub(crate) async fn run(self) -> HostResult {
        let mut running = JoinSet::new();
        for client in self.0 {
            running.spawn_local(client);
        }
        while let Some(result) = running.join_next().await {
            result??;
        }
        Ok(())
    }
}

#[derive(Debug)]
struct SimulatedConnector;

impl Connector for SimulatedConnector {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let connection: Box<dyn Connection> = Box::new(SimulatedNetwork.connect(address).await?);
            Ok(connection)
        })
    }
}

/// A client of some frontends. It retries only requests without side effects, so that no append is stored twice.
pub(crate) fn client(frontends: &[&str], seed: u64) -> Result<Client, carnax::error::BuildError> {
    builder(frontends, seed)
        .request_timeout(Duration::from_secs(12))
        .operation_timeout(Duration::from_secs(15))
        .build()
}

/// As [`client`], for a cluster that may be slow.
pub(crate) fn client_with_timeout(
    frontend: &str,
    seed: u64,
    timeout: Duration,
) -> Result<Client, carnax::error::BuildError> {
    builder(&[frontend], seed).request_timeout(timeout).operation_timeout(timeout).build()
}

fn builder(frontends: &[&str], seed: u64) -> carnax::client::ClientBuilder {
    let entropy = Arc::new(SeededEntropy::new(seed));
    admin_token()
        .map_or_else(Client::builder, |token| Client::builder().token(token))
        .endpoints(frontends.iter().map(|name| format!("http://{name}:8080")))
        .connector(SimulatedConnector)
        .random(move || entropy.next_u64())
        .wall_clock(|| Timestamp::EPOCH.saturating_add(now()))
}

/// A client of each frontend.
pub(crate) fn clients(seed: u64) -> Result<[Client; 2], carnax::error::BuildError> {
    Ok([client(&FRONTENDS[..1], seed)?, client(&FRONTENDS[1..], seed)?])
}

/// Repeats a request until it succeeds.
pub(crate) async fn retry<T, E: std::fmt::Display>(mut request: impl AsyncFnMut() -> Result<T, E>) -> T {
    loop {
        match request().await {
            Ok(response) => return response,
            Err(error) => tracing::debug!(%error, "request failed, retrying"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Creates the topics and changes the cluster settings, as soon as the cluster works.
pub(crate) async fn set_up(seed: u64) -> HostResult {
    let client = client(&FRONTENDS, seed)?;
    create_topics(&client).await;
    let settings =
        CLUSTER_SETTINGS.map(|(name, value)| (name.to_owned(), Some(ConfigValue(value.to_owned()))));
    let settings = AlterSettingsRequest { settings: settings.into() };
    retry(async || client.admin().alter_settings(&settings).await).await;
    Ok(())
}

async fn create_topics(client: &Client) {
    for (topic, partitions) in TOPICS {
        create_topic(client, topic, partitions, &KEEP_ALL).await;
    }
}

/// Clocks leap by more than the default retention, but the checker needs all records.
pub(crate) const KEEP_ALL: [(&str, &str); 1] = [("retention.ms", "-1")];

/// Creates a topic, and selects where its small appends are stored.
pub(crate) async fn create_topic(client: &Client, name: &str, partitions: u32, config: &[(&str, &str)]) {
    let durability = has_quorum(name).then_some(("append.durability", "quorum"));
    let config: Vec<_> = config.iter().copied().chain(durability).collect();
    retry(async || client.admin().create_topic(name, partitions, &config).await).await;
}

/// Appends random values to the input until the faults end.
pub(crate) async fn write(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let clients = clients(seed)?;
    set_up(seed).await?;
    while now() < faults_end() {
        let partition = u32::try_from(random.below(u64::from(INPUT_PARTITIONS)))?;
        let values: Vec<Value> = (0..=random.below(3)).map(|_| random.next()).collect();
        let padding = if has_larger_appends() && random.chance(60) { large_padding(&mut random) } else { 0 };
        append(&clients[usize::from(random.chance(500))], partition, values, padding, &recorder).await?;
        tokio::time::sleep(random.between(Duration::ZERO, Duration::from_millis(120))).await;
    }
    Ok(())
}

/// Appends about one value per second to the partition of the event streams, with the default settings of the cluster.
/// The SDK selects the frontend.
pub(crate) async fn write_slowly(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let client = client(&FRONTENDS, seed)?;
    create_topics(&client).await;
    while now() < faults_end() {
        let started = now();
        while !append(&client, streams::PARTITION, vec![random.next()], 0, &recorder).await?
            && now() < faults_end()
        {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        recorder.served("HTTP writer", started);
        tokio::time::sleep(random.between(Duration::ZERO, Duration::from_secs(2))).await;
    }
    Ok(())
}

/// Appends to the input once. Returns whether the append was acknowledged.
pub(crate) async fn append(
    client: &Client,
    partition: Partition,
    values: Vec<Value>,
    padding: usize,
    recorder: &Recorder,
) -> Result<bool, RecordRefused> {
    let response =
        client.raw().append(INPUT, PartitionIndex(partition), encode_padded(&values, padding)?).await;
    let is_acknowledged =
        response.as_ref().inspect_err(|error| tracing::debug!(%error, now = ?now(), "append failed")).is_ok();
    recorder.lock().appends.push(Append {
        parts: [(partition, values)].into(),
        outcome: append_outcome(partition, response),
        ended: now(),
        ..Append::default()
    });
    Ok(is_acknowledged)
}

/// Fetches from random offsets, most often from the end, until the faults end.
pub(crate) async fn read(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let clients = clients(seed)?;
    set_up(seed).await?;
    let mut ends = vec![0_u64; usize::try_from(FIRST_OUTPUT_PARTITION)?];
    while now() < faults_end() {
        let partition = u32::try_from(random.below(u64::from(FIRST_OUTPUT_PARTITION)))?;
        let end = &mut ends[usize::try_from(partition)?];
        let from = if random.chance(700) { *end } else { random.below(*end + 1) };
        let wait = Duration::from_millis(if random.chance(300) { random.below(2_000) } else { 0 });
        let client = &clients[usize::from(random.chance(500))];
        let (topic, index) = topic_partition(partition);
        if let Ok(fetch) = fetch(client, topic, index.0, from, wait).await {
            *end = fetch.next_offset.max(*end);
            recorder.lock().fetches.push(Fetch { partition, ..fetch });
        }
        tokio::time::sleep(random.between(Duration::ZERO, Duration::from_millis(60))).await;
    }
    Ok(())
}

/// Polls the ends of the input through one frontend until the faults end. Its fetches are planned from tails, and often begin
/// while a notice is late or lost.
pub(crate) async fn poll_ends(frontend: usize, seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let clients = clients(seed)?;
    set_up(seed).await?;

    let mut ends = vec![0_u64; usize::try_from(INPUT_PARTITIONS)?];
    while now() < faults_end() {
        for (partition, end) in (0..).zip(&mut ends) {
            if let Ok(fetch) =
                fetch(&clients[frontend], INPUT, partition, *end, Duration::from_millis(1)).await
            {
                *end = fetch.next_offset.max(*end);
                recorder.lock().fetches.push(fetch);
            }
        }
        tokio::time::sleep(random.between(Duration::ZERO, Duration::from_millis(200))).await;
    }
    Ok(())
}

/// Reads all records after the faults have ended.
pub(crate) async fn read_all(client: &Client, recorder: &Recorder) -> HostResult {
    for partition in 0..PARTITIONS {
        let (topic, index) = topic_partition(partition);
        let fetches = read_to_end(client, topic, index.0, may_have_lost_topic(recorder, partition)).await?;
        let mut history = recorder.lock();
        let records = fetches.iter().flat_map(|fetch| &fetch.records).copied().collect();
        history.final_records.insert(partition, records);
        history.fetches.extend(fetches.into_iter().map(|fetch| Fetch { partition, ..fetch }));
    }
    Ok(())
}

/// Fetches a whole partition from the healed cluster.
pub(crate) async fn read_to_end(
    client: &Client,
    topic: &str,
    index: u32,
    may_be_lost: bool,
) -> Result<Vec<Fetch>, Box<dyn std::error::Error>> {
    let mut fetches: Vec<Fetch> = Vec::new();
    while fetches.last().is_none_or(|last| last.next_offset != last.high_watermark) {
        let from = fetches.last().map_or(0, |last| last.next_offset);
        match fetch(client, topic, index, from, Duration::ZERO).await {
            Ok(fetch) => fetches.push(fetch),
            Err(error) if error.is(ErrorCode::TopicNotFound) && may_be_lost => break,
            Err(error) if error.retryable() && now() < faults_end() + RECOVERY_TIMEOUT => {
                tracing::debug!(%error, "fetch failed, retrying");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(format!("healed cluster does not serve: {error:?}").into()),
        }
    }
    Ok(fetches)
}

/// Whether a restore may have lost the topic of a partition.
fn may_have_lost_topic(recorder: &Recorder, partition: Partition) -> bool {
    let history = recorder.lock();
    let appends = history.appends.iter().filter(|append| append.parts.contains_key(&partition));
    let acknowledged = appends.filter(|append| matches!(append.outcome, AppendOutcome::Acknowledged { .. }));
    history.may_have_lost_topic(acknowledged.map(|append| append.ended))
}

fn append_outcome(partition: Partition, response: Result<AppendResponse, RequestError>) -> AppendOutcome {
    match response {
        Ok(response) => match response.results.as_slice() {
            [result] => {
                AppendOutcome::Acknowledged { base_offsets: [(partition, result.base_offset.0)].into() }
            }
            _ => AppendOutcome::Unknown,
        },
        Err(error) if error.side_effects() == SideEffects::None => AppendOutcome::Rejected,
        Err(_) => AppendOutcome::Unknown,
    }
}

/// The partition of the result is the index in the topic.
pub(crate) async fn fetch(
    client: &Client,
    topic: &str,
    partition: u32,
    from: u64,
    wait: Duration,
) -> Result<Fetch, RequestError> {
    let started = now();
    let request = FetchRequest { wait, ..FetchRequest::new(PartitionIndex(partition), Offset(from)) };
    let response = client.raw().fetch(topic, &request).await?;
    let records = decode(response.batches).into_iter().filter(|(offset, _)| *offset >= from).collect();
    Ok(Fetch {
        partition,
        from,
        started,
        ended: now(),
        high_watermark: response.high_watermark.0,
        next_offset: response.next_offset.0,
        records,
    })
}

pub(crate) fn encode(values: &[Value]) -> Result<Bytes, RecordRefused> {
    encode_padded(values, 0)
}

/// The size of a large batch. It is mostly uploaded, because it exceeds the limits of the scenario. With
/// [larger appends](has_larger_appends), a fifth is too large for the metadata nodes.
pub(crate) fn large_padding(random: &mut SplitMix) -> usize {
    let larger =
        if has_larger_appends() { random.index(limits::INLINE_SEGMENT_BYTES_MAX * 11 / 10) } else { 0 };
    limits::INLINE_SEGMENT_BYTES_MAX_V0_2 + larger
}

/// The first record gets a key of `padding` bytes, unless that is zero.
pub(crate) fn encode_padded(values: &[Value], padding: usize) -> Result<Bytes, RecordRefused> {
    let mut padding = (padding > 0).then(|| vec![b'k'; padding]);
    let mut builder = BatchBuilder::new(2 * limits::INLINE_SEGMENT_BYTES_MAX);
    for value in values {
        let (key, value) = (padding.take(), value.to_be_bytes());
        let timestamp = Timestamp::EPOCH;
        builder.push(&NewRecord { timestamp, key: key.as_deref(), value: Some(&value), headers: &[] })?;
    }
    Ok(builder.build(Compression::None))
}

/// Decodes batches. Invalid data becomes a value that was never sent, which the checker finds.
pub(crate) fn decode(mut batches: Bytes) -> Vec<(u64, Value)> {
    let mut records = Vec::new();
    while let Ok(Some(batch)) = Batch::parse_next(&mut batches) {
        if batch.header().attributes.is_control() {
            continue;
        }
        let base = u64::try_from(batch.header().base_offset).unwrap_or(u64::MAX);
        let Ok(decoded) = batch.records() else { continue };
        for record in decoded.flatten() {
            let bytes: Option<[u8; 8]> = record.value.as_deref().and_then(|value| value.try_into().ok());
            records.push((base + u64::from(record.offset_delta), bytes.map_or(0, Value::from_be_bytes)));
        }
    }
    records
}
