//! Leaves small appends on the metadata nodes, between large ones in the object store, and waits until they are flushed.

use std::time::Duration;

use carnax::{Client, PartitionIndex};
use carnax_core::limits;

use crate::clients;
use crate::history::{Backlog, Recorder, Value};
use crate::hosts::HostResult;
use crate::http::Call;
use crate::scenario::{DRAIN_MAX, FRONTENDS, NODES};
use crate::world::{SplitMix, now, settled};

const TOPIC: &str = "backlog";
/// Each is a large append and a small one.
const ROUNDS: usize = 12;
const SCRAPE_INTERVAL: Duration = Duration::from_secs(3);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) async fn run(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let client = clients::client(&FRONTENDS, seed)?;
    clients::create_topic(&client, TOPIC, 1, &[("append.durability", "quorum")]).await;
    // Small appends are uploaded until the cluster has enough voters.
    while inline_bytes().await.is_none_or(|bytes| bytes == 0) {
        if now() > settled() {
            return Err("the metadata nodes store no small appends".into());
        }
        append(&client, random.next(), false).await?;
        tokio::time::sleep(SCRAPE_TIMEOUT).await;
    }
    for is_large in [true, false].repeat(ROUNDS) {
        append(&client, random.next(), is_large).await?;
    }
    let last_append = now();
    let mut bytes = None;
    while now() + SCRAPE_INTERVAL <= last_append + DRAIN_MAX && bytes != Some(0) {
        tokio::time::sleep(SCRAPE_INTERVAL).await;
        bytes = inline_bytes().await;
    }
    recorder.count("backlogs");
    recorder.lock().backlog = Some(Backlog { last_append, measured: now(), bytes });
    Ok(())
}

async fn append(client: &Client, value: Value, is_large: bool) -> HostResult {
    let batch =
        clients::encode_padded(&[value], if is_large { limits::INLINE_SEGMENT_BYTES_MAX } else { 0 })?;
    clients::retry(async || client.raw().append(TOPIC, PartitionIndex(0), batch.clone()).await).await;
    Ok(())
}

/// The value that a majority of the nodes does not exceed, because the others may be behind. None without a majority.
async fn inline_bytes() -> Option<u64> {
    let call = Call::get("/metrics".to_owned());
    let mut values = Vec::new();
    for node in NODES {
        let metrics = call.send_to_node(node, SCRAPE_TIMEOUT).await.unwrap_or_default();
        let value = metrics.lines().find_map(|line| line.strip_prefix("carnax_metadata_inline_bytes "));
        values.extend(value.and_then(|value| value.parse::<u64>().ok()));
    }
    values.sort_unstable();
    values.get(NODES.len() / 2).copied()
}
