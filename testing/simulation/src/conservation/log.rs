//! Appends, trims and added partitions, and the comparison of fetches with the model.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use carnax_core::partitioner::partition_of;
use carnax_core::time::Timestamp;
use carnax_rpc::QueueOrder;
use futures::future::try_join_all;
use serde_json::{Value as Json, json};

use super::api;
use super::model::{DAY, JOBS, Job, JobState, KEYS, Record, Removal};
use super::user::User;
use crate::history::Value;
use crate::http::Call;
use crate::world;

const PARTITIONS_MAX: u32 = 5;
const KEYS_IN_USE: usize = 3;
const RECORDS_PER_NEW_KEY: usize = 10;
/// Within the default of `message.timestamp.after.max.ms`.
const AHEAD: Duration = Duration::from_mins(50);

/// The readable records of a partition.
struct Fetched {
    log_start: u64,
    records: BTreeMap<u64, Json>,
}

impl User {
    pub(super) async fn create_topics(&self) -> anyhow::Result<()> {
        for (name, topic) in &self.model.topics {
            let plan = topic.plan;
            let config = json!({
                "cleanup.policy": plan.policy.as_str(),
                "table.mode": plan.table.unwrap_or("off"),
                "append.durability": if plan.has_quorum { "quorum" } else { "bucket" },
            });
            let body = json!({"partitions": plan.partitions, "config": config});
            api::send(&Call::put(format!("/v1/topics/{name}"), &body)?).await?;
        }
        Ok(())
    }

    pub(super) async fn append_values(&mut self, topic: &'static str) -> anyhow::Result<()> {
        let first = self.model.last_value + 1;
        self.model.last_value += 1 + self.random.below(4);
        self.append(topic, (first..=self.model.last_value).map(Some).collect()).await
    }

    pub(super) async fn append_tombstones(&mut self, topic: &'static str) -> anyhow::Result<()> {
        let count = 1 + self.random.index(3);
        self.append(topic, vec![None; count]).await
    }

    /// Appends one request with random keys.
    async fn append(&mut self, topic: &'static str, values: Vec<Option<Value>>) -> anyhow::Result<()> {
        let partitions = self.model.topics[topic].plan.partitions;
        // The order of a queue needs one partitioner.
        let uses_crc32 =
            self.plan.has_two_partitioners && !self.orders_by_key(topic) && self.random.chance(500);
        let sent = world::wall();

        let mut records = Vec::new();
        let mut body = Vec::new();
        for value in values {
            let key = self.draw_key(topic, value.is_none());
            let mut json = json!({"key": key, "value": value.map(api::encode_value)});
            let mut partition = partition_of(key.as_bytes(), partitions).0;
            if uses_crc32 {
                partition = crc_fast::crc32_iso_hdlc(key.as_bytes()) % partitions;
                json["partition"] = partition.into();
            }
            if self.plan.has_own_timestamps {
                let times = [sent, sent.saturating_sub(30 * DAY), sent.saturating_add(AHEAD)];
                json["timestamp"] = self.random.pick(&times).millis().into();
            }
            records.push(Record {
                partition,
                offset: 0,
                key,
                value,
                sent,
                acknowledged: sent,
                removal: None,
            });
            body.push(json);
        }

        let response = api::post(format!("/v1/topics/{topic}/records"), json!({"records": body})).await?;
        let mut next_offsets = BTreeMap::<u32, u64>::new();
        for result in api::items(&response, "results")? {
            next_offsets.insert(api::number(result, "partition")?, api::number(result, "base_offset")?);
        }

        for record in records {
            let next = next_offsets.get_mut(&record.partition).context("an append has another partition")?;
            let record = Record { offset: *next, acknowledged: world::wall(), ..record };
            *next += 1;

            if let Some(value) = record.value.filter(|_| topic == JOBS) {
                self.model.jobs.insert(value, Job::new(record.key));
            }
            self.model.topic_mut(topic).records.push(record);
            self.count("records appended");
        }
        Ok(())
    }

    /// The keys in use change with time, and tombstones go to the older ones, so that a deleted key stays deleted for days.
    fn draw_key(&mut self, topic: &str, is_deleted: bool) -> &'static str {
        let first = self.model.topics[topic].records.len() / RECORDS_PER_NEW_KEY;
        let newer = usize::from(!is_deleted);
        KEYS[(first + newer + self.random.index(KEYS_IN_USE)) % KEYS.len()]
    }

    /// Only a queue with `order=key` and unfinished jobs may prevent it.
    pub(super) async fn add_partition(&mut self) -> anyhow::Result<()> {
        let topic = self.random.pick(&self.model.topic_names());
        let partitions = self.model.topics[topic].plan.partitions + 1;
        if partitions > PARTITIONS_MAX {
            return Ok(());
        }

        let call = Call::patch(format!("/v1/topics/{topic}"), &json!({"partitions": partitions}))?;
        match api::try_send(&call).await? {
            Ok(_) => {
                self.model.topic_mut(topic).plan.partitions = partitions;
                self.model.topic_mut(topic).has_grown = true;
                self.count("partitions added");
            }
            Err(_) if self.orders_by_key(topic) && self.may_have_open_jobs() => {
                self.count("partitions refused")
            }
            Err(problem) => bail!("refused: {call}: {}", problem.detail),
        }
        Ok(())
    }

    /// Deletes a record of a topic without compaction, and all before it.
    pub(super) async fn trim(&mut self) -> anyhow::Result<()> {
        let name = self.random.pick(&self.model.topic_names());
        let topic = self.model.topic_mut(name);
        let stored: Vec<_> = topic.records.iter().filter(|record| record.removal.is_none()).collect();
        if stored.is_empty() || topic.plan.policy.compacts() {
            return Ok(());
        }

        let Record { partition, offset, .. } = *self.random.pick(&stored);
        let path = format!("/v1/topics/{name}/partitions/{partition}/records?before={}", offset + 1);
        api::send(&Call::delete(path)).await?;

        for record in topic.records.iter_mut().filter(|it| it.partition == partition && it.offset <= offset) {
            record.removal.get_or_insert(Removal::Trimmed);
        }
        self.count("trims");
        Ok(())
    }

    /// Requires that each fetched record is stored in the model, and that each missing one has a reason.
    pub(super) async fn check_log(&mut self, name: &'static str) -> anyhow::Result<()> {
        let mut partitions = self.fetch_all(name).await?;
        for index in 0..self.model.topics[name].records.len() {
            let topic = &self.model.topics[name];
            let record = &topic.records[index];
            let fetched = &mut partitions[record.partition as usize];

            match (fetched.records.remove(&record.offset), record.removal) {
                (Some(found), None) => ensure!(
                    found["key"] == record.key && api::value(&found)? == record.value,
                    "record changed: {name} has {found} instead of {record:?}"
                ),
                (Some(_), Some(Removal::Erased)) => {
                    bail!("erased data returned: a fetch of {name} has {record:?}")
                }
                (Some(_), Some(_)) => bail!("removed record returned: a fetch of {name} has {record:?}"),
                (None, Some(_)) => {}
                (None, None) => {
                    let reason = topic.reason_to_remove(record, fetched.log_start).with_context(|| {
                        format!("record lost: {name} lacks {record:?} after {:?}", record.age())
                    })?;
                    self.count(match (reason, record.value) {
                        (Removal::Compacted, Some(_)) => "values compacted",
                        (Removal::Compacted, None) => "tombstones compacted",
                        _ => "records expired",
                    });
                    self.model.topic_mut(name).records[index].removal = Some(reason);
                }
            }
        }

        let unknown: Vec<_> = partitions.iter().flat_map(|fetched| fetched.records.values()).collect();
        ensure!(unknown.is_empty(), "unknown records: {name} has {unknown:?}");
        Ok(())
    }

    /// Adds the records that the cluster has appended since `sent`, which must be copies of dead jobs. Returns these jobs.
    pub(super) async fn add_copies(
        &mut self,
        name: &'static str,
        sent: Timestamp,
    ) -> anyhow::Result<Vec<Value>> {
        let mut copied = Vec::new();
        for (partition, fetched) in (0..).zip(self.fetch_all(name).await?) {
            for (&offset, found) in fetched.records.range(self.model.topics[name].end(partition)..) {
                let value = api::value(found)?;
                let job = value.and_then(|value| self.model.jobs.get(&value));
                let key = match job {
                    Some(Job { key, state: JobState::Dead, .. }) => key,
                    Some(Job { is_erased: true, .. }) => {
                        bail!("erased data returned: {name} has got {found}")
                    }
                    _ => bail!("unknown records: {name} has got {found}, whose job is {job:?}"),
                };

                let acknowledged = world::wall();
                let record = Record { partition, offset, key, value, sent, acknowledged, removal: None };
                self.model.topic_mut(name).records.push(record);
                copied.extend(value);
            }
        }
        Ok(copied)
    }

    /// Requires that no rule keeps a record forever.
    pub(super) fn check_all_expired(&self) -> anyhow::Result<()> {
        for (name, topic) in self.model.topics.iter().filter(|(_, topic)| topic.plan.policy.has_retention()) {
            if let Some(record) = topic.records.iter().find(|record| record.removal.is_none()) {
                bail!("no expiry: {name} has {record:?} after {:?}", record.age());
            }
        }
        self.count("complete expiries");
        Ok(())
    }

    pub(super) fn orders_by_key(&self, topic: &str) -> bool {
        topic == JOBS && self.plan.queue.is_some_and(|queue| queue.order == QueueOrder::Key)
    }

    fn may_have_open_jobs(&self) -> bool {
        self.model.jobs.values().any(|job| !matches!(job.state, JobState::Finished | JobState::Expired))
    }

    async fn fetch_all(&self, topic: &str) -> anyhow::Result<Vec<Fetched>> {
        try_join_all((0..self.model.topics[topic].plan.partitions).map(|partition| fetch(topic, partition)))
            .await
    }
}

/// Reads a partition from its start, and again if retention overtakes the read.
async fn fetch(topic: &str, partition: u32) -> anyhow::Result<Fetched> {
    let path = format!("/v1/topics/{topic}/partitions/{partition}/records");
    let mut records = BTreeMap::new();
    let mut response = api::get(format!("{path}?at=earliest")).await?;
    loop {
        for record in api::items(&response, "records")? {
            records.insert(api::number(record, "offset")?, record.clone());
        }
        if response["caught_up"] == true {
            return Ok(Fetched { log_start: api::number(&response, "log_start_offset")?, records });
        }

        let next = Call::get(format!("{path}?offset={}", response["next_offset"]));
        response = match api::try_send(&next).await? {
            Ok(response) => response,
            Err(problem) if problem.code == "offset_below_log_start" => {
                records.clear();
                api::get(format!("{path}?at=earliest")).await?
            }
            Err(problem) => bail!("refused: {next}: {}", problem.detail),
        };
    }
}
