//! A topic with key compaction whose keys are changed all the time.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use carnax::{Client, Offset, PartitionIndex, Record, Start};
use tokio::sync::watch;

use crate::wait::{self, PATIENCE};

pub(super) const TOPIC: &str = "balances";
pub(super) const PARTITIONS: u32 = 2;
pub(super) const CONFIG: [(&str, &str); 2] =
    [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.1")];
const KEYS: usize = 20;
const INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    key: String,
    /// Ascending over all keys.
    number: usize,
}

pub(super) type Changes = BTreeMap<(PartitionIndex, Offset), Change>;

/// Changes one key after the other until it is stopped. Returns all changes.
pub(super) async fn write(client: &Client, is_stopped: &watch::Receiver<bool>) -> Result<Changes> {
    let producer = client.producer(TOPIC).producer_id("table").linger(Duration::ZERO);
    let producer = producer.delivery_timeout(PATIENCE).build().await.context("failed to start a producer")?;
    let mut changes = Changes::new();
    while !*is_stopped.borrow() {
        let number = changes.len();
        let key = format!("account-{}", number % KEYS);
        let delivery = producer.send(Record::new(number.to_string()).with_key(key.clone())).await?;
        let stored = delivery.await.context("a change was not acknowledged")?;
        let other = changes.insert((stored.partition, stored.offset), Change { key, number });
        ensure!(other.is_none(), "offset assigned twice: {stored:?}");
        tokio::time::sleep(INTERVAL).await;
    }
    producer.try_close().await?;
    Ok(changes)
}

/// Waits until compaction has removed records. Then checks that the newest change of each key is left, and that every
/// record has its offset. Returns the number of records that are left.
pub(super) async fn check(client: &Client, changes: &Changes) -> Result<usize> {
    let left = wait::until("the table is compacted", async || {
        let left = read(client).await?;
        Ok((left.len() < changes.len()).then_some(left))
    })
    .await?;
    for (position, change) in &left {
        let expected = changes.get(position);
        ensure!(expected == Some(change), "record at {position:?}: expected {expected:?}, actual {change:?}");
    }
    let expected = newest(changes);
    let actual = newest(&left);
    ensure!(actual == expected, "newest changes: expected {expected:?}, actual {actual:?}");
    Ok(left.len())
}

/// The newest change of each key.
fn newest(changes: &Changes) -> BTreeMap<&str, usize> {
    let mut newest = BTreeMap::new();
    for Change { key, number } in changes.values() {
        let entry = newest.entry(key.as_str()).or_insert(*number);
        *entry = (*entry).max(*number);
    }
    newest
}

async fn read(client: &Client) -> Result<Changes> {
    let topic = client.admin().topic_details(TOPIC).await?;
    let mut changes = Changes::new();
    for bounds in topic.partition_offsets.into_iter().map(|details| details.bounds) {
        let consumer = client.consumer(TOPIC).partitions([bounds.partition]).start(Start::Earliest);
        let mut consumer = consumer.build().await?;
        // The last record of a partition is the newest of its key, so compaction keeps it.
        let mut next = Offset(0);
        while next < bounds.high_watermark {
            let records = consumer.poll(1_000, PATIENCE).await?;
            ensure!(!records.is_empty(), "no records within {PATIENCE:?}");
            for record in records {
                next = Offset(record.offset.0 + 1);
                let key = String::from_utf8(record.key.context("record without a key")?.to_vec())?;
                let value = String::from_utf8(record.value.context("record without a value")?.to_vec())?;
                let change = Change { key, number: value.parse()? };
                changes.insert((record.partition, record.offset), change);
            }
        }
    }
    Ok(changes)
}
