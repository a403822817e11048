//! A topic that is deleted, undeleted and created again, while frontends, a queue and a table know it by its name.

use std::time::Duration;

use carnax::PartitionIndex;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::header::TOPIC_ID;
use carnax_core::record::Compression;
use serde_json::json;
use tokio::time::timeout;

use super::user::{User, values};
use crate::clients::{self, create_topic, keyed};
use crate::history::Recorder;
use crate::history::combined::Sighting;
use crate::history::pipeline::Record;
use crate::hosts::HostResult;
use crate::http::Call;
use crate::pipeline::tables;
use crate::world::{faults_end, now};

const TOPIC: &str = "recreated";
const QUEUE: &str = "of-recreated";
const TIMEOUT: Duration = Duration::from_millis(1_500);

#[derive(Debug, Clone, Copy)]
pub(super) struct Readers {
    pub(super) has_queue: bool,
    pub(super) has_table: bool,
}

/// Runs until the faults end, and leaves the topic deleted.
pub(super) async fn run(seed: u64, readers: Readers, has_undo: bool, recorder: Recorder) -> HostResult {
    let mut user = User::administrator(seed);
    let clients = clients::clients(seed)?;
    let mut needs_queue = readers.has_queue;
    while now() < faults_end() {
        let config = [
            ("cleanup.policy", if user.random.chance(300) { "compact" } else { "delete" }),
            ("retention.ms", "-1"),
            ("table.mode", if readers.has_table { "raw" } else { "off" }),
        ];
        // After a restore, the topic may exist with another configuration.
        let _ = timeout(TIMEOUT, create_topic(&clients[user.random.index(2)], TOPIC, 1, &config)).await;
        needs_queue =
            needs_queue && user.put_queue(QUEUE, &[TOPIC], json!({"lease.ms": 1_000})).await.is_err();
        for _ in (0..=user.random.below(4)).take_while(|_| now() < faults_end()) {
            let value = user.random.next();
            let batch = keyed::compress(&[Record { key: 0, value }; 4], Compression::Zstd);
            let raw = clients[user.random.index(2)].raw();
            if let Ok(Ok(_)) = timeout(TIMEOUT, raw.append(TOPIC, PartitionIndex(0), batch)).await {
                recorder.lock().combined.recreated_values.insert(value, now());
            }
            read(&mut user, readers, &recorder).await?;
            user.idle(500).await;
        }
        let undeleted = if has_undo && user.random.chance(700) { undo(&mut user).await? } else { None };
        if undeleted.is_some() {
            read(&mut user, readers, &recorder).await?;
        }
        delete(&mut user, undeleted, &recorder).await;
        read(&mut user, readers, &recorder).await?;
    }
    Ok(())
}

async fn read(user: &mut User, readers: Readers, recorder: &Recorder) -> HostResult {
    let requested = now();
    let (source, values) = match user.random.below(3) {
        0 if readers.has_queue => ("queue", user.receive(QUEUE, 2).await.unwrap_or_default()),
        1 if readers.has_table => {
            ("table", tables::values(user.frontend(), TOPIC, user.token.clone(), recorder).await?)
        }
        _ => ("fetch", user.fetch(TOPIC).await.unwrap_or_default()),
    };
    recorder.lock().combined.recreated_reads.extend(Sighting::all(values, source, requested));
    Ok(())
}

/// Deletes the topic and tries to bring it back. Returns its id if a request for that was sent.
async fn undo(user: &mut User) -> Result<Option<String>, Box<dyn std::error::Error>> {
    let path = format!("/v1/topics/{TOPIC}");
    let Ok(topic) = user.send(Call::get(path.clone())).await else { return Ok(None) };
    let id = topic["topic_id"].as_str().ok_or("a topic without an id")?;
    let fetch = Call::get(format!("{path}/partitions/0/records?encoding=base64")).header(TOPIC_ID, id);
    let before = user.send(fetch.clone()).await;
    let _ = user.send(Call::delete(path).header(TOPIC_ID, id)).await;
    user.idle(2_500).await;
    let _ = user.post(format!("/v1/deleted-topics/{TOPIC}/{id}/undelete"), &json!({})).await;
    if let (Ok(before), Ok(after)) = (before, user.send(fetch).await)
        && topic["config"]["cleanup.policy"] == "delete"
        && after["caught_up"] == true
        && !values(&after).starts_with(&values(&before))
    {
        return Err(format!("the undeleted topic has {after}, and had {before}").into());
    }
    Ok(Some(id.to_owned()))
}

/// A delayed request may still bring back the topic with the id `undeleted`, so that one is also purged.
async fn delete(user: &mut User, undeleted: Option<String>, recorder: &Recorder) {
    let sent = now();
    let call = Call::delete(format!("/v1/topics/{TOPIC}"));
    let purge = undeleted.map(|id| Call::delete(format!("/v1/deleted-topics/{TOPIC}/{id}")));
    loop {
        let deleted = user.send(call.clone()).await;
        if deleted.is_ok() {
            recorder.changed("topic.delete", format!("topic/{TOPIC}"), sent);
        }
        let mut has_failed = deleted.is_err_and(|failure| !failure.is(ErrorCode::TopicNotFound));
        if let Some(purge) = &purge {
            has_failed |= user.send(purge.clone()).await.is_err();
        }
        if !has_failed {
            break;
        }
        user.idle(500).await;
    }
    recorder.lock().combined.deletions.push(sent..now());
}
