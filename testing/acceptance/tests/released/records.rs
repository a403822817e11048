//! Compares the records of a sample with those that its release has read or acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::sample::Opening;
use crate::servers::Client;

/// A partition that no longer changed when the release read it.
#[derive(Debug, Deserialize)]
pub(crate) struct Partition {
    topic: String,
    partition: u32,
    is_compacted: bool,
    records: Vec<Record>,
}

/// A topic that was being written when the servers were killed.
#[derive(Debug, Deserialize)]
pub(crate) struct Load {
    topic: String,
    sent: BTreeSet<String>,
    /// Offsets and values, in the order of the responses.
    acknowledged: Vec<(u64, String)>,
    /// How many of these the backup and the standby must have.
    archived: usize,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Record {
    offset: u64,
    timestamp: i64,
    key: Option<String>,
    value: Option<String>,
    headers: Value,
}

#[derive(Debug, Deserialize)]
struct Page {
    records: Vec<Record>,
    next_offset: u64,
    high_watermark: u64,
}

impl Partition {
    pub(crate) async fn check(&self, client: &Client) -> Result<()> {
        let Self { topic, partition, records: expected, .. } = self;
        let actual = read(client, topic, *partition, "base64").await?;

        // Key compaction may have continued.
        let is_same = if self.is_compacted {
            newest(&actual) == newest(expected) && actual.iter().all(|record| expected.contains(record))
        } else {
            actual == *expected
        };
        ensure!(is_same, "records of {topic}/{partition}\nexpected: {expected:?}\nactual: {actual:?}");
        Ok(())
    }
}

impl Load {
    /// Checks that no record is lost, repeated or invented, and that an append gets an offset that no other has had.
    pub(crate) async fn check_and_append(&self, client: &Client, opening: Opening) -> Result<()> {
        let topic = &self.topic;
        let appended = client.append(topic, json!([{"value": "new"}])).await?;
        ensure!(self.acknowledged.iter().all(|(offset, _)| *offset < appended), "{topic}: offset reused");

        let records = read(client, topic, 0, "text").await?.into_iter();
        let mut actual: BTreeMap<u64, String> =
            records.map(|record| (record.offset, record.value.unwrap_or_default())).collect();
        ensure!(actual.remove(&appended).is_some_and(|value| value == "new"), "{topic}: new record missing");

        let required = if opening == Opening::Restored { self.archived } else { self.acknowledged.len() };
        for (position, (offset, value)) in self.acknowledged.iter().enumerate() {
            let found = actual.get(offset);
            let is_kept = found.map_or(position >= required, |found| found == value);
            ensure!(is_kept, "{topic} at offset {offset}: expected {value}, actual {found:?}");
        }

        let values: BTreeSet<String> = actual.values().cloned().collect();
        ensure!(values.len() == actual.len(), "{topic} has duplicates: {actual:?}");
        ensure!(values.is_subset(&self.sent), "{topic} has records that were never sent: {actual:?}");
        Ok(())
    }
}

pub(crate) async fn read(
    client: &Client,
    topic: &str,
    partition: u32,
    encoding: &str,
) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    let mut start = "at=earliest".to_owned();
    loop {
        let path = format!("/v1/topics/{topic}/partitions/{partition}/records?{start}&encoding={encoding}");
        let page: Page = serde_json::from_value(client.get(&path).await?).context(path)?;
        records.extend(page.records);

        if page.next_offset >= page.high_watermark {
            return Ok(records);
        }
        start = format!("offset={}", page.next_offset);
    }
}

/// Checks that the placement of keys in old records is found out: the key belongs in partition 3, and is also in partition 0.
pub(crate) async fn check_stray_key(client: &Client, topic: &str) -> Result<()> {
    let found = client.get(&format!("/v1/topics/{topic}/key?key=tenant-1&at=latest")).await;
    let found = found.with_context(|| format!("key in {topic}"))?;
    ensure!(found["partition"] == 3 && found["other_partitions"][0]["partition"] == 0, "{topic}: {found}");
    Ok(())
}

fn newest(records: &[Record]) -> BTreeMap<Option<&str>, &Record> {
    records.iter().map(|record| (record.key.as_deref(), record)).collect()
}
