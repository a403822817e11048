//! A topic that is deleted and created again, while frontends, a queue and a table know it by its name.

use std::time::Duration;

use carnax::PartitionIndex;
use carnax_core::error_code::ErrorCode;
use carnax_core::record::Compression;
use serde_json::json;
use tokio::time::timeout;

use super::user::User;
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
pub(super) async fn run(seed: u64, readers: Readers, recorder: Recorder) -> HostResult {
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
        delete(&mut user, &recorder).await;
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

async fn delete(user: &mut User, recorder: &Recorder) {
    let sent = now();
    let call = Call::delete(format!("/v1/topics/{TOPIC}"));
    while user.send(call.clone()).await.is_err_and(|failure| !failure.is(ErrorCode::TopicNotFound)) {
        user.idle(500).await;
    }
    recorder.lock().combined.deletions.push(sent..now());
}
