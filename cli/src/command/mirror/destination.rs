//! The topics of the destination: creates them, adds partitions, and appends under the fencing token of the mirror.

use anyhow::{Context, ensure};
use bytes::Bytes;
use carnax::admin::{AlterTopic, TopicResponse};
use carnax::append::{AppendCondition, AppendHead, AppendPart, AtomicAppendResponse, FencingToken};
use carnax::topic::TopicName;
use carnax::{Client, ErrorCode, PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::topic::ConfigEntries;
use carnax_rpc::IgnoredEntry;

use super::description::describe;
use super::meter::Meter;
use super::origins::FENCED_PARTITION;
use super::progress::{PROGRESS_PARTITION, PROGRESS_TOPIC, Route};
use super::restrictions::MESSAGE_BYTES_MAX;
use super::suspensions::TakenOver;

const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const CREATE_TIME: &str = "CreateTime";

/// A topic of the source and its copy.
#[derive(Debug)]
pub(super) struct TopicPair {
    pub(super) name: TopicName,
    pub(super) source_id: TopicId,
    pub(super) destination_id: TopicId,
    pub(super) progress_topic: TopicId,
    /// The token that appends must carry, so that earlier mirrors of the topic cannot continue.
    pub(super) fencing_token: FencingToken,
    /// The configuration in the destination.
    pub(super) config: ConfigEntries,
}

impl TopicPair {
    pub(super) fn route(&self, partition: PartitionIndex) -> Route {
        Route { source_topic: self.source_id, destination_topic: self.destination_id, partition }
    }

    /// The largest record batch that the destination accepts.
    pub(super) fn batch_bytes_max(&self) -> usize {
        let configured = self.config.get(MESSAGE_BYTES_MAX).and_then(|bytes| bytes.parse().ok());
        configured.unwrap_or(limits::BATCH_BYTES_DEFAULT).min(limits::BATCH_BYTES_MAX)
    }

    /// Appends to the topic of the progress, and in the same command the batches of a partition.
    ///
    /// # Errors
    /// [`TakenOver`]; any failed request.
    pub(super) async fn append(
        &self,
        destination: &Client,
        records: Option<(PartitionIndex, Bytes)>,
        progress: Bytes,
    ) -> anyhow::Result<AtomicAppendResponse> {
        let part = |topic: TopicName, id, partition| AppendPart {
            topic,
            topic_id: Some(id),
            partition,
            partition_count: None,
            bytes: 0,
        };
        let mut parts = vec![part(PROGRESS_TOPIC.parse()?, self.progress_topic, PROGRESS_PARTITION)];
        let mut batches = vec![progress];
        let mut target = PROGRESS_TOPIC.to_owned();
        if let Some((partition, records)) = records {
            parts.push(part(self.name.clone(), self.destination_id, partition));
            batches.push(records);
            target = format!("{}/{partition}", self.name);
        }
        let condition = AppendCondition {
            topic: self.name.clone(),
            topic_id: Some(self.destination_id),
            partition: FENCED_PARTITION,
            expected_next_offset: None,
            fencing_token: Some(self.fencing_token.clone()),
        };
        let head = AppendHead { parts, conditions: vec![condition], group: None };
        match destination.raw().append_atomically(head, &batches).await {
            Err(error) if error.is(ErrorCode::ConditionFailed) => Err(TakenOver(self.name.clone()).into()),
            appended => appended.with_context(|| format!("cannot append to {target} in the destination")),
        }
    }
}

/// Returns the topic of the destination, with at least as many partitions as that of the source. A missing topic is created
/// with the same configuration.
pub(super) async fn ensure_topic(
    destination: &Client,
    source: &TopicResponse,
    meter: &Meter,
) -> anyhow::Result<TopicResponse> {
    let name = source.name.as_str();
    let admin = destination.admin();
    let topic = match describe(&admin, name).await {
        Err(error) if error.is(ErrorCode::TopicNotFound) => {
            let config = source.config.iter().map(|(name, value)| match name.as_str() {
                // Otherwise, the records would get the time of the copy.
                TIMESTAMP_TYPE => (TIMESTAMP_TYPE, CREATE_TIME),
                name => (name, value.as_str()),
            });
            let config =
                config.filter(|(name, _)| IgnoredEntry::find(name).is_none() && *name != "read.only");
            // These need the schemas of the source.
            let (omitted, config): (Vec<_>, Vec<_>) =
                config.partition(|(name, _)| name.starts_with("table.") || name.starts_with("value.schema."));
            for (entry, value) in omitted {
                meter.message(&format!("warning: {entry}={value} of {name} is not copied"));
            }
            let created = admin.create_topic(name, source.partitions, &config).await;
            created.with_context(|| format!("cannot create topic {name} in the destination"))?
        }
        described => described.with_context(|| format!("cannot describe topic {name} in the destination"))?,
    };
    ensure!(topic.topic_id != source.topic_id, "source and destination are the same cluster");
    if topic.config.get(TIMESTAMP_TYPE).is_some_and(|value| value != CREATE_TIME) {
        meter.message(&format!(
            "warning: records of {name} get the time of the copy: the destination has {TIMESTAMP_TYPE}=LogAppendTime"
        ));
    }
    if topic.partitions >= source.partitions {
        return Ok(topic);
    }
    add_partitions(destination, name, source.partitions).await
}

pub(super) async fn add_partitions(
    destination: &Client,
    topic: &str,
    partitions: u32,
) -> anyhow::Result<TopicResponse> {
    let change = AlterTopic::default().partitions(partitions);
    let altered = destination.admin().alter_topic(topic, &change).await;
    altered.with_context(|| format!("cannot add partitions to topic {topic} in the destination"))
}
