//! The clients of a seed with tables.
//!
//! ```text
//! sink with transactions ─┬─ entries ×2 ─────────────────────┐
//! HTTP writer ────────────┴─ latest, compacted ──────────────┼─ tables ── readers of the catalog, rebuilds
//! atomic JSON appends ────── events ×2, also compacted or cdc ┘
//! ```

use std::sync::Arc;
use std::time::Duration;

use carnax::Client;
use carnax::admin::{AlterSettingsRequest, ConfigValue};
use carnax_core::object_key::{TABLES, table_metadata};
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::{ListTables, TableSummary};
use futures::future::join_all;
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use crate::clients::{self, create_topic, retry};
use crate::history::pipeline::{Log, Position, Record};
use crate::history::tables::{Event, EventAppend, Load, TableFile, TableHistory};
use crate::history::{Recorder, Value};
use crate::hosts::HostResult;
use crate::http::Call;
use crate::kafka::transaction;
use crate::scenario::pipeline::{Cleanup, ENTRIES, Pipeline, TABLE};
use crate::scenario::tables::{EVENTS, GRACE, Tables};
use crate::scenario::{FRONTENDS, NODES, RECOVERY_TIMEOUT, Scenario};
use crate::world::{SimulatedNetwork, SplitMix, faults_end, now};

const TOPICS: [&str; 3] = [ENTRIES[0].topic, TABLE.topic, EVENTS[0].topic];
const TIMEOUT: Duration = Duration::from_secs(3);
/// The time that the healed cluster gets for sweeps.
const SWEEPS_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Lets maintenance start within seconds, and creates the topics.
pub(crate) async fn set_up(
    seed: u64,
    scenario: &Scenario,
    pipeline: Pipeline,
    rules: Tables,
    recorder: &Recorder,
) -> HostResult {
    let client = clients::client(&FRONTENDS, seed)?;
    let request = settings(scenario, pipeline);
    retry(async || client.admin().alter_settings(&request).await).await;
    create_topics(&client, rules).await;
    recorder.lock().pipeline.set_up = Some(now());
    Ok(())
}

pub(crate) fn settings(scenario: &Scenario, pipeline: Pipeline) -> AlterSettingsRequest {
    let mut request = super::settings(scenario, pipeline);
    let further = [("table.grace.ms", GRACE.as_millis()), ("commit.deadline.ms", 2_000)];
    request
        .settings
        .extend(further.map(|(name, value)| (name.to_owned(), Some(ConfigValue(value.to_string())))));
    request
}

pub(crate) async fn create_topics(client: &Client, rules: Tables) {
    let create = async |topic: &str| {
        let is_events = topic == EVENTS[0].topic;
        let events_mode = if rules.has_cdc { "cdc" } else { "columns" };
        let retention = cleanup(topic, rules).retention_ms();
        let config = [
            ("table.mode", if is_events { events_mode } else { "raw" }),
            ("table.interval.ms", "1000"),
            ("table.reads", if is_current(topic, rules) { "current" } else { "committed" }),
            ("cleanup.policy", cleanup(topic, rules).policy()),
            ("retention.ms", retention.as_str()),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("delete.retention.ms", "0"),
        ];
        create_topic(client, topic, if topic == TABLE.topic { 1 } else { 2 }, &config).await;
    };
    join_all(TOPICS.map(create)).await;
}

/// Appends events until the faults end.
pub(crate) async fn write(seed: u64, rules: Tables, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    while now() < faults_end() {
        let mut events = EVENTS.map(|log| {
            let is_tombstone = (rules.events.is_compacted || rules.has_cdc) && random.chance(200);
            let value = (!is_tombstone).then(|| random.next() >> 1);
            // Change data capture has one row for a key in all partitions.
            let keys = if rules.has_cdc && log.index == 1 { b"ghijkl" } else { b"abcdef" };
            Event { log, key: keys[random.index(6)], value, offset: None }
        });
        let price = if now() < rules.type_changes_at { json!(10) } else { json!(10.5) };
        let records = events.map(|Event { log, key, value, .. }| {
            let value = value.map(|id| json!({"id": id, "price": price}).to_string());
            json!({"topic": log.topic, "partition": log.index, "key": char::from(key), "value": value})
        });
        let call = Call::post("/v1/append?encoding=text".to_owned(), &json!({"records": records}))?;
        let sent = now();
        let response = call.send::<Json>(any_frontend(&mut random), TIMEOUT).await.unwrap_or_default();
        for event in &mut events {
            let mut results = response["results"].as_array().into_iter().flatten();
            let result = results.find(|result| result["partition"] == event.log.index);
            event.offset = result.and_then(|result| result["base_offset"].as_u64());
        }
        recorder.lock().tables.appends.push(EventAppend { events: events.into(), sent, ended: now() });
        sleep(random.between(Duration::ZERO, Duration::from_millis(300))).await;
    }
    Ok(())
}

/// Loads tables until the faults end; that of the events twice as often as the others.
pub(crate) async fn read(seed: u64, rules: Tables, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    while pause(&mut random, rules.read_pause_max).await {
        let topic = TOPICS[random.index(4).min(2)];
        load(any_frontend(&mut random), topic, rules, &recorder).await?;
    }
    Ok(())
}

/// Follows the versions of all tables until the faults end. Unlike a reader, it causes no export that would repair one.
pub(crate) async fn watch(seed: u64, rules: Tables, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let nodes = NODES.into_iter().map(connect).collect::<Result<Vec<_>, _>>()?;
    while pause(&mut random, Duration::from_millis(200)).await {
        list(&nodes[random.index(nodes.len())], rules, &recorder).await?;
    }
    Ok(())
}

/// Rewrites and rebuilds tables until the faults end. None is rebuilt that would lose the rows of expired records.
pub(crate) async fn rebuild(seed: u64, rules: Tables, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let topics: Vec<_> =
        TOPICS.into_iter().filter(|topic| cleanup(topic, rules).retention.is_none()).collect();
    while rules.has_rebuilds && pause(&mut random, Duration::from_secs(3)).await {
        let topic = topics[random.index(topics.len())];
        let (call, sent) = (Call::post(format!("/v1/tables/{topic}/rebuild"), &json!({}))?, now());
        if call.send::<Json>(any_frontend(&mut random), TIMEOUT).await.is_ok() {
            recorder.count("tables rebuilt");
            recorder.changed("table.rebuild", format!("topic/{topic}"), sent);
        }
        let topic = TOPICS[random.index(TOPICS.len())];
        let call = Call::post(format!("/v1/tables/{topic}/rewrite"), &json!({}))?;
        if call.send::<Json>(any_frontend(&mut random), TIMEOUT).await.is_ok() {
            recorder.count("tables rewritten");
        }
    }
    Ok(())
}

/// Reads the logs and the tables.
pub(crate) async fn finish(seed: u64, scenario: &Scenario, rules: Tables, recorder: &Recorder) -> HostResult {
    transaction::catch_up(seed, scenario.pacing, recorder).await?;
    super::read_stored(&clients::client(&FRONTENDS, seed)?, recorder).await?;
    load_all(rules, recorder).await
}

/// Waits until the workers have exported all records, and loads each table.
pub(crate) async fn load_all(rules: Tables, recorder: &Recorder) -> HostResult {
    let deadline = now() + RECOVERY_TIMEOUT;
    let node = connect(NODES[0])?;
    loop {
        let tables = list(&node, rules, recorder).await?;
        if tables.len() == TOPICS.len() && tables.iter().all(|table| table.backlog == 0) {
            break;
        }
        retry_until(deadline, format!("tables do not catch up: {tables:?}")).await?;
    }
    let rules = Tables { has_current_events: true, ..rules };
    let deadline = now() + SWEEPS_MAX;
    loop {
        let mut used = Vec::new();
        for topic in TOPICS {
            used.extend(loop {
                match load(FRONTENDS[0], topic, rules, recorder).await? {
                    Some(files) => break files,
                    None => retry_until(deadline, format!("healed cluster does not load {topic}")).await?,
                }
            });
        }
        let Some(unused) = unused_file(&used, recorder).filter(|_| rules.awaits_sweeps) else { break };
        retry_until(deadline, format!("sweeps do not delete {unused}")).await?;
    }
    if rules.awaits_sweeps {
        recorder.count("complete sweeps");
    }
    Ok(())
}

/// Loads a table once, records its rows, and returns its files; none if the request has failed.
async fn load(
    frontend: &str,
    topic: &'static str,
    rules: Tables,
    recorder: &Recorder,
) -> Result<Option<Vec<String>>, String> {
    let started = now();
    let Some(key) = locate(frontend, load_call(topic)).await else {
        if topic == EVENTS[0].topic && rules.events.is_compacted && !rules.has_cdc {
            accept_keys(frontend, topic, recorder).await?;
        }
        return Ok(None);
    };
    let load = Load { is_current: is_current(topic, rules), ..new_load(topic, rules, started) };
    record(load, &key, recorder).map(Some)
}

/// Both partitions have the same keys on purpose, so the table refuses queries until its owner says so, and after each rebuild.
async fn accept_keys(frontend: &str, topic: &str, recorder: &Recorder) -> Result<(), String> {
    let call = Call::post(format!("/v1/tables/{topic}/repair"), &json!({"step": "accept"}));
    if call.map_err(|error| error.to_string())?.send::<Json>(frontend, TIMEOUT).await.is_ok() {
        recorder.count("shared keys accepted");
    }
    Ok(())
}

/// Loads any table once, without recording that. Returns no values if the request has failed.
pub(crate) async fn values(
    frontend: &str,
    topic: &'static str,
    token: Option<String>,
    recorder: &Recorder,
) -> Result<Vec<Value>, String> {
    let rows = rows(frontend, topic, token, recorder).await?.unwrap_or_default();
    Ok(rows.iter().map(|(_, record)| record.value).collect())
}

/// As [`values`], with their positions. Returns none if the request has failed.
pub(crate) async fn rows(
    frontend: &str,
    topic: &'static str,
    token: Option<String>,
    recorder: &Recorder,
) -> Result<Option<Vec<(Position, Record)>>, String> {
    let Some(key) = locate(frontend, load_call(topic).token(token)).await else { return Ok(None) };
    let mut load = Load { topic, ..Load::default() };
    add_file(&mut load, &key, &recorder.lock().tables)?;
    Ok(Some(load.rows))
}

fn load_call(topic: &str) -> Call {
    Call::get(format!("/iceberg/v1/namespaces/topics/tables/{topic}"))
}

/// Asks the catalog for the key of a metadata file.
async fn locate(frontend: &str, call: Call) -> Option<String> {
    let response = call.send::<Json>(frontend, TIMEOUT).await.ok()?;
    let location = response["metadata-location"].as_str().unwrap_or_default();
    Some(location[location.find(TABLES).unwrap_or(0)..].to_owned())
}

/// Asks a node for the tables, and records each change of a version as a load. Returns none if the call has failed.
async fn list(node: &Channel, rules: Tables, recorder: &Recorder) -> Result<Vec<TableSummary>, String> {
    let started = now();
    let page = node.call(ListTables { prefix: String::new(), after: None, limit: 10 }, POLL_INTERVAL).await;
    let mut tables = page.map(|page| page.tables).unwrap_or_default();
    tables.retain(|table| TOPICS.contains(&table.topic.as_str()));
    for table in &tables {
        let topic = TOPICS.into_iter().find(|topic| *topic == table.topic.as_str());
        let Some((topic, version)) = topic.zip(table.published) else { continue };
        let key = table_metadata(table.id, version.number, version.file);
        let history = recorder.lock();
        let last = history.tables.loads.iter().rfind(|load| load.topic == topic);
        let is_new = last.is_none_or(|last| last.files[0] != key);
        let is_deleted = history.deleted.get(&key).is_some_and(|at| *at < started);
        drop(history);
        if is_new || is_deleted {
            record(new_load(topic, rules, started), &key, recorder)?;
        }
        if is_deleted {
            return Err(format!("table {topic} cannot continue without {key}"));
        }
    }
    Ok(tables)
}

fn connect(node: &str) -> std::io::Result<Channel> {
    Channel::new(Arc::new(SimulatedNetwork), &format!("{node}:7001"), &ChannelSettings::default())
}

fn new_load(topic: &'static str, rules: Tables, started: Duration) -> Load {
    let is_compacted = cleanup(topic, rules).is_compacted || rules.has_cdc && topic == EVENTS[0].topic;
    Load { topic, is_compacted, started, ended: now(), ..Load::default() }
}

/// Records a load with the contents of a metadata file, and returns its files.
fn record(mut load: Load, key: &str, recorder: &Recorder) -> Result<Vec<String>, String> {
    let history = &mut recorder.lock().tables;
    add_file(&mut load, key, history)?;
    history.loads.push(load.clone());
    Ok(load.files)
}

/// Adds a file and those that it names. The checker decides whether they were deleted too early.
fn add_file(load: &mut Load, key: &str, history: &TableHistory) -> Result<(), String> {
    load.files.push(key.to_owned());
    let named = match history.files.get(key) {
        Some(TableFile::Metadata { others, manifests }) => {
            load.files.extend_from_slice(others);
            manifests
        }
        Some(TableFile::Manifest(files)) => files,
        Some(TableFile::Deletes(positions)) => {
            load.deletes.extend_from_slice(positions);
            return Ok(());
        }
        Some(TableFile::Data(rows)) => {
            let visible =
                (0..).zip(rows).filter(|(position, _)| !load.deletes.contains(&(key.to_owned(), *position)));
            let topic = load.topic;
            load.rows.extend(
                visible.map(|(_, row)| (Log { topic, index: row.partition }.at(row.offset), row.record)),
            );
            return Ok(());
        }
        other => return Err(format!("table {} has an unreadable file {key:?}: {other:?}", load.topic)),
    };
    named.iter().try_for_each(|key| add_file(load, key, history))
}

fn unused_file(used: &[String], recorder: &Recorder) -> Option<String> {
    let history = recorder.lock();
    history
        .tables
        .files
        .keys()
        .find(|key| !used.contains(key) && !history.deleted.contains_key(*key))
        .cloned()
}

fn cleanup(topic: &str, rules: Tables) -> Cleanup {
    if topic == TABLE.topic {
        rules.latest
    } else if topic == EVENTS[0].topic {
        rules.events
    } else {
        Cleanup::NONE
    }
}

fn is_current(topic: &str, rules: Tables) -> bool {
    topic != EVENTS[0].topic || rules.has_current_events
}

fn any_frontend(random: &mut SplitMix) -> &'static str {
    FRONTENDS[random.index(FRONTENDS.len())]
}

/// Waits for a random time. Returns false when the faults have ended.
async fn pause(random: &mut SplitMix, max: Duration) -> bool {
    sleep(random.between(max / 10, max).min(faults_end().saturating_sub(now()))).await;
    now() < faults_end()
}

async fn retry_until(deadline: Duration, error: String) -> Result<(), String> {
    sleep(POLL_INTERVAL).await;
    if now() < deadline { Ok(()) } else { Err(error) }
}
