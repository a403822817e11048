//! Reads the records, offsets and configurations of a source. Results have the order of the arguments.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_kafka::client::cluster::{ConfigEntry, DescribeConfigs, WantedConfig};
use carnax_kafka::client::records::{
    EpochEnd, Fetch, FetchPartition, FetchTopic, FetchedPartition, FindEpochEnds, ListOffsets, ListedOffset,
    WantedEpoch, WantedOffset,
};
use carnax_kafka::message::configs::ConfigResource;
use carnax_kafka::message::list_offsets::ListOffsetsRequest;
use carnax_kafka::{KafkaError, Uuid};
use futures::future::join_all;

use super::client::{Result, Source, Target};

const CONFIGS_PER_REQUEST: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    pub topic: String,
    /// All zeros if unknown. Since Kafka 3.1, another topic with the same name is refused.
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    /// The epoch that the leader must have; −1 for any.
    pub(crate) leader_epoch: i32,
}

/// The first batch of a response may exceed the sizes.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub wait: Duration,
    pub bytes: usize,
    pub(crate) partition_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    Start,
    /// The first offset of an open transaction, or else the end.
    Stable,
    End,
}

impl Source {
    /// Reads committed records. The broker fills its response in the order of the positions.
    pub async fn fetch(
        &self,
        broker: i32,
        positions: &[Position],
        limits: FetchLimits,
    ) -> Result<Vec<FetchedPartition>> {
        let request = fetch_request(positions, limits, &self.settings.rack);
        let fetched = self.call(Target::Broker(broker), &request).await?;
        self.check(fetched.error, "fetch")?;
        // Kafka answers a client above its quota at once, and without partitions.
        if fetched.topics.is_empty() && fetched.throttle_time_ms > 0 {
            let pause = Duration::from_millis(fetched.throttle_time_ms.unsigned_abs().into());
            tokio::time::sleep(pause.min(self.settings.timeout)).await;
            return Err(self.refusal(KafkaError::ThrottlingQuotaExceeded.into(), "fetch"));
        }
        let mut found = BTreeMap::new();
        for topic in &fetched.topics {
            found.extend(
                topic
                    .partitions
                    .iter()
                    .map(|one| ((topic.name.as_str(), topic.topic_id, one.partition), one)),
            );
        }
        let find = |Position { topic, topic_id, partition, .. }: &Position| {
            let by_id = found.get(&("", *topic_id, *partition));
            let one = by_id.or_else(|| found.get(&(topic.as_str(), Uuid::default(), *partition)));
            one.map(|one| (*one).clone()).ok_or_else(|| self.incomplete::<Fetch>())
        };
        positions.iter().map(find).collect()
    }

    /// A broker that fails affects only its own partitions.
    pub(crate) async fn offsets(&self, partitions: &[(String, i32)], bound: Bound) -> Vec<Result<i64>> {
        let timestamp =
            if bound == Bound::Start { ListOffsetsRequest::EARLIEST } else { ListOffsetsRequest::LATEST };
        let timestamps = vec![timestamp; partitions.len()];
        let listed = self.list_offsets(partitions, &timestamps, bound == Bound::Stable).await;
        listed.into_iter().map(|listed| Ok(listed?.offset)).collect()
    }

    /// Looks up one of the timestamps in each partition. Only the lookup of a time can have the offset −1.
    pub(crate) async fn list_offsets(
        &self,
        partitions: &[(String, i32)],
        timestamps: &[i64],
        read_committed: bool,
    ) -> Vec<Result<ListedOffset>> {
        let leaders = match self.leaders(partitions).await {
            Ok(leaders) => leaders,
            Err(error) => return vec![Err(error); partitions.len()],
        };
        let mut wanted: BTreeMap<i32, BTreeMap<String, Vec<WantedOffset>>> = BTreeMap::new();
        for (((topic, partition), leader), &timestamp) in partitions.iter().zip(&leaders).zip(timestamps) {
            let Ok(leader) = leader else { continue };
            let one = WantedOffset { partition: *partition, current_leader_epoch: leader.epoch, timestamp };
            wanted.entry(leader.broker).or_default().entry(topic.clone()).or_default().push(one);
        }
        let calls = wanted.into_iter().map(|(broker, topics)| async move {
            let request = ListOffsets { read_committed, topics: Vec::from_iter(topics) };
            (broker, self.call(Target::Broker(broker), &request).await)
        });
        let responses = BTreeMap::from_iter(join_all(calls).await);
        let mut found = BTreeMap::new();
        for (topic, listed) in responses.values().flatten().flat_map(|response| &response.topics) {
            found.extend(listed.iter().map(|one| ((topic, one.partition), one)));
        }
        let results =
            partitions.iter().zip(leaders).zip(timestamps).map(|(((topic, partition), leader), time)| {
                responses[&leader?.broker].as_ref().map_err(Clone::clone)?;
                let listed = found
                    .get(&(topic, *partition))
                    .filter(|one| one.offset >= 0 || *time >= 0 || !one.error.is_ok());
                let listed = listed.ok_or_else(|| self.incomplete::<ListOffsets>())?;
                self.check(listed.error, format_args!("{topic}/{partition}"))?;
                Ok((*listed).clone())
            });
        results.collect()
    }

    /// Where the records of a leader epoch end.
    pub(crate) async fn epoch_end(&self, topic: &str, partition: i32, epoch: i32) -> Result<EpochEnd> {
        let leader = self.leader(topic, partition).await?;
        let wanted = WantedEpoch { partition, current_leader_epoch: leader.epoch, leader_epoch: epoch };
        let request = FindEpochEnds { topics: vec![(topic.to_owned(), vec![wanted])] };
        let topics = self.call(Target::Broker(leader.broker), &request).await?.topics;
        let end = topics.into_iter().flat_map(|(_, ends)| ends).find(|end| end.partition == partition);
        let end = end.ok_or_else(|| self.incomplete::<FindEpochEnds>())?;
        self.check(end.error, format_args!("{topic}/{partition}"))?;
        Ok(end)
    }

    /// The effective values, including the defaults of the brokers. If the source does not tell them, a copy keeps all records.
    pub(crate) async fn topic_configs(&self, topics: &[String]) -> Result<Vec<Result<Vec<ConfigEntry>>>> {
        if !topics.is_empty() && !self.knows::<DescribeConfigs>().await? {
            let unlimited =
                ConfigEntry { name: "retention.ms".to_owned(), value: Some("-1".to_owned()), source: 1 };
            return Ok(vec![Ok(vec![unlimited]); topics.len()]);
        }
        let mut configs = Vec::new();
        for names in topics.chunks(CONFIGS_PER_REQUEST) {
            let wanted =
                |name: &String| WantedConfig { resource_type: ConfigResource::TOPIC, name: name.clone() };
            let request = DescribeConfigs { resources: names.iter().map(wanted).collect() };
            let results = self.call(Target::Any, &request).await?.results.into_iter();
            let mut found: BTreeMap<_, _> =
                results.map(|(topic, entries)| (topic.name, (topic.outcome.error, entries))).collect();
            for name in names {
                let (error, entries) =
                    found.remove(name).ok_or_else(|| self.incomplete::<DescribeConfigs>())?;
                configs.push(self.check(error, format_args!("configuration of {name}")).map(|()| entries));
            }
        }
        Ok(configs)
    }
}

fn fetch_request(positions: &[Position], limits: FetchLimits, rack: &str) -> Fetch {
    let partition = |position: &Position| FetchPartition {
        partition: position.partition,
        current_leader_epoch: position.leader_epoch,
        fetch_offset: position.offset,
        partition_max_bytes: limits.partition_bytes.try_into().unwrap_or(i32::MAX),
    };
    let topics = positions.chunk_by(|one, other| one.topic == other.topic).map(|run| FetchTopic {
        name: run[0].topic.clone(),
        topic_id: run[0].topic_id,
        partitions: run.iter().map(partition).collect(),
    });
    Fetch {
        max_wait_ms: limits.wait.as_millis().try_into().unwrap_or(i32::MAX),
        max_bytes: limits.bytes.try_into().unwrap_or(i32::MAX),
        topics: topics.collect(),
        rack_id: rack.to_owned(),
    }
}
