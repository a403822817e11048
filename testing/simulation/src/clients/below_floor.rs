//! Appends to a cluster below the floor, and checks that its records outlast the upgrade.
//!
//! The frontends of this build do not serve such a cluster, so this client uploads and commits its segments itself.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use carnax_core::id::{CommitNumber, PartitionIndex, SegmentId, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::record::Batch;
use carnax_core::segment::{PartitionBatches, SegmentWriter};
use carnax_metadata_state::FeatureLevel;
use carnax_object_store::ObjectStore;
use carnax_platform::rpc::Channel;
use carnax_rpc::{
    CommitSegments, CreateTopic, DescribeCluster, OpenSession, SegmentCommit, SegmentOutcome, UnitCommit,
    UnitOutcome,
};
use tokio::time::sleep;

use super::upgrade::channel;
use super::{KEEP_ALL, client, encode, read_to_end};
use crate::bucket::RemoteStore;
use crate::history::{Recorder, Value};
use crate::hosts::HostResult;
use crate::scenario::{FRONTENDS, NODES};
use crate::world::{SplitMix, faults_end, now};

const TOPIC: &str = "former";
const INTERVAL: Duration = Duration::from_millis(50);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn run(seed: u64, recorder: Recorder) -> HostResult {
    let acknowledged = write(seed, &recorder).await?;
    sleep(faults_end().saturating_sub(now())).await;

    let fetches = read_to_end(&client(&FRONTENDS, seed)?, TOPIC, 0, acknowledged.is_empty()).await?;
    let stored: BTreeMap<u64, Value> = fetches.into_iter().flat_map(|fetch| fetch.records).collect();
    match acknowledged.iter().find(|(offset, value)| stored.get(offset) != Some(value)) {
        Some((offset, value)) => {
            Err(format!("upgrade: {value:x} was acknowledged at {TOPIC}/{offset}, but is not there").into())
        }
        None => Ok(()),
    }
}

/// Appends until the cluster has reached the floor. Returns the offsets and values of the acknowledged appends.
async fn write(seed: u64, recorder: &Recorder) -> Result<Vec<(u64, Value)>, Box<dyn Error>> {
    let mut random = SplitMix(seed);
    let store = RemoteStore::new()?;
    let mut acknowledged = Vec::new();

    for node in NODES.into_iter().cycle().take_while(|_| now() < faults_end()) {
        sleep(INTERVAL).await;
        let channel = channel(node)?;
        let Ok(status) = channel.call(DescribeCluster {}, CALL_TIMEOUT).await else { continue };
        if status.feature_level >= Some(FeatureLevel::FLOOR.0) {
            break;
        }

        let value = random.next();
        match append(&channel, &store, value).await {
            Ok(offset) => {
                acknowledged.push((offset, value));
                recorder.count("appends below the floor");
            }
            Err(error) => tracing::debug!(%error, node, "failed to append below the floor"),
        }
    }
    Ok(acknowledged)
}

/// Appends one record, and returns its offset. Each append has its own session, so none depends on the outcome of another.
async fn append(channel: &Channel, store: &RemoteStore, value: Value) -> Result<u64, Box<dyn Error>> {
    let config = KEEP_ALL.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let create = CreateTopic { name: TOPIC.parse()?, partitions: 1, config, token: None };
    let topic = channel.call(create, CALL_TIMEOUT).await?.topic_id;
    let opened = channel.call(OpenSession { frontend: TOPIC.to_owned() }, CALL_TIMEOUT).await?;

    let mut writer = SegmentWriter::new();
    writer.push_unit(vec![PartitionBatches {
        on: TopicPartition { topic, partition: PartitionIndex(0) },
        batches: Vec::from_iter(Batch::parse_next(&mut encode(&[value])?)?),
        encoded_by_frontend: false,
    }])?;
    let sealed = writer.seal();
    let segment = SegmentId::from_parts(opened.log_time, value.into());
    let key = SegmentKey::appended(opened.incarnation, segment).to_string();
    store.put_if_absent(&key, bytes::Bytes::from(sealed.chunks.concat()).into()).await?;

    let units = sealed.units.into_iter().map(|slices| UnitCommit { slices, ..UnitCommit::default() });
    let commit = CommitSegments {
        incarnation: opened.incarnation,
        session: opened.session,
        number: CommitNumber(1),
        segments: vec![SegmentCommit { segment, size: sealed.size, units: units.collect(), content: None }],
    };
    let committed = channel.call(commit, CALL_TIMEOUT).await?;
    if let [SegmentOutcome::Decided(units)] = committed.outcomes.as_slice()
        && let [UnitOutcome::Accepted { slices, .. }] = units.as_slice()
        && let [slice] = slices.as_slice()
    {
        return Ok(slice.base_offset.0);
    }
    Err(format!("segment not accepted: {:?}", committed.outcomes).into())
}
