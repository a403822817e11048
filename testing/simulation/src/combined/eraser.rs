//! A topic of which one key is erased during the faults, while appends of it and of another key continue.

use std::time::Duration;

use carnax::admin::{EraseKeys, Erasure};
use carnax::{Client, PartitionIndex};
use carnax_core::record::Compression;
use tokio::time::timeout;

use super::user::{User, values};
use crate::checker;
use crate::clients::{self, create_topic, keyed, retry};
use crate::history::Recorder;
use crate::history::pipeline::Record;
use crate::hosts::HostResult;
use crate::world::{faults_end, now};

const TOPIC: &str = "erased";
const KEY: u8 = 0;
const TIMEOUT: Duration = Duration::from_millis(1_500);

/// Runs until the faults end.
pub(super) async fn run(seed: u64, has_table: bool, recorder: Recorder) -> HostResult {
    let mut user = User::administrator(seed);
    let clients = clients::clients(seed)?;
    let config = [
        ("retention.ms", "-1"),
        ("table.mode", if has_table { "raw" } else { "off" }),
        ("table.interval.ms", "1000"),
    ];
    create_topic(&clients[0], TOPIC, 1, &config).await;
    let earlier_appends = 1 + user.random.below(6);
    // An attempt without a response may start another erasure at any time.
    let mut attempts = 0;
    for append in (0..).take_while(|append| *append <= earlier_appends || now() < faults_end()) {
        let client = &clients[user.random.index(2)];
        if append == earlier_appends {
            retry(async || {
                attempts += 1;
                client.admin().erase_keys(TOPIC, &EraseKeys::default().key_bytes([KEY])).await
            })
            .await;
        }
        let records = [KEY, KEY + 1].map(|key| Record { key, value: user.random.next() });
        let batch = keyed::compress(&records, Compression::Zstd);
        if let Ok(Ok(_)) = timeout(TIMEOUT, client.raw().append(TOPIC, PartitionIndex(0), batch)).await {
            let known = &mut recorder.lock().combined.key_erasure;
            known.kept.insert(records[1].value);
            known.erased.extend((attempts == 0).then_some(records[0].value));
            known.kept.extend((attempts == 1).then_some(records[0].value));
        }
        user.idle(500).await;
    }
    Ok(())
}

/// The first erasure.
pub(super) async fn progress(client: &Client) -> Erasure {
    retry(async || client.admin().list_erasures(TOPIC).await).await.swap_remove(0)
}

/// Records what contradicts the last state of the erasure. The bucket is examined at once.
pub(super) async fn finish(erasure: &Erasure, seed: u64, recorder: &Recorder) {
    let mut faults = checker::copies_of_erased_key(&recorder.lock());
    let mut user = User::administrator(seed);
    let values = user.fetch_to_end(TOPIC, "base64").await.iter().flat_map(values).collect();
    let known = &mut recorder.lock().combined.key_erasure;
    faults.extend(erasure.finished.is_none().then(|| format!("not finished: {erasure:?}")));
    faults.extend(known.kept.difference(&values).map(|value| format!("{value} was erased too")));
    known.faults = faults;
}
