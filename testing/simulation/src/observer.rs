//! Lists the objects that metadata nodes refer to, as `carnax cluster verify` does. The checker compares them with the
//! deletion times of objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{PartitionIndex, SegmentNumber};
use carnax_core::limits;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::offset::Offset;
use carnax_object_store::{GetRange, ObjectStore};
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_rpc::keys::{LocateKey, key_hash};
use carnax_rpc::{DescribeTopic, FetchFrom, ListManifests, ListPages, PlanFetch, TopicRef};

use crate::bucket::RemoteStore;
use crate::history::pipeline::KeyLocation;
use crate::history::{Fetch, LastReference, Partition, Recorder};
use crate::hosts::HostResult;
use crate::scenario::pipeline::ENTRIES;
use crate::scenario::{INPUT, NODES};
use crate::world::{
    START, SimulatedNetwork, SplitMix, faults_end, has_larger_appends, has_quorum, now, settled,
};

const RPC_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
const ROWS_MAX: u32 = 1_000;

pub(crate) async fn run(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let mut observer = Observer {
        store: RemoteStore::new()?,
        page_segments: BTreeMap::new(),
        recorder,
        seeks_larger_append: has_larger_appends(),
    };
    while now() < settled() {
        let node = NODES[random.index(NODES.len())];
        let settings = ChannelSettings::default();
        let channel = Channel::new(Arc::new(SimulatedNetwork), &format!("{node}:7001"), &settings)?;
        if let Err(error) = observer.record_references(&channel).await {
            tracing::debug!(%error, node, "failed to list objects");
        }
        tokio::time::sleep(random.between(Duration::from_millis(50), Duration::from_millis(250))).await;
    }
    Ok(())
}

/// Asks each node in turn for the high watermarks of the input, and records them as fetches without records. Unlike a
/// frontend, it keeps asking a node that has lost the others.
pub(crate) async fn watch_ends(recorder: Recorder) -> HostResult {
    for node in NODES.into_iter().cycle().take_while(|_| now() < faults_end()) {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let settings = ChannelSettings::default();
        let channel = Channel::new(Arc::new(SimulatedNetwork), &format!("{node}:7001"), &settings)?;
        let started = now();
        let Ok(described) = channel.call(describe_input(), RPC_TIMEOUT).await else { continue };
        for (partition, offsets) in (0..).zip(&described.offsets) {
            recorder.lock().fetches.push(end_as_fetch(partition, offsets.high_watermark.0, started));
        }
    }
    Ok(())
}

/// Records where the metadata expects the stored keys of the topic `entries`. It runs last, so it changes nothing else in a seed.
pub(crate) async fn locate_keys(recorder: &Recorder) -> HostResult {
    let stored = recorder.lock().pipeline.stored.clone();
    let records = ENTRIES.iter().filter_map(|log| stored.get(log)).flat_map(BTreeMap::values);
    let mut keys: BTreeSet<u8> = records.map(|record| record.key).collect();

    for node in NODES.into_iter().cycle() {
        let settings = ChannelSettings::default();
        let channel = Channel::new(Arc::new(SimulatedNetwork), &format!("{node}:7001"), &settings)?;
        while let Some(key) = keys.first().copied() {
            let topic = TopicRef { name: ENTRIES[0].topic.parse()?, id: None };
            let Ok(found) = channel.call(LocateKey { topic, hash: key_hash(&[key]) }, RPC_TIMEOUT).await
            else {
                break;
            };

            let others = found.others.iter().map(|range| (range.partition.0, range.from.0..range.until.0));
            let location =
                KeyLocation { partition_count: found.topic.partition_count, others: others.collect() };
            recorder.lock().pipeline.locations.insert(key, location);
            recorder.count("keys located");
            keys.remove(&key);
        }
        if keys.is_empty() {
            break;
        }
    }
    Ok(())
}

/// A fetch without records that returns now.
pub(crate) fn end_as_fetch(partition: Partition, end: u64, started: Duration) -> Fetch {
    Fetch {
        partition,
        from: end,
        started,
        ended: now(),
        high_watermark: end,
        next_offset: end,
        records: Vec::new(),
    }
}

pub(crate) fn describe_input() -> DescribeTopic {
    DescribeTopic {
        topic: TopicRef { name: INPUT.parse().expect("a valid name"), id: None },
        with_offsets: true,
    }
}

struct Observer {
    store: RemoteStore,
    /// The segments in each page that was read.
    page_segments: BTreeMap<String, Vec<String>>,
    recorder: Recorder,
    seeks_larger_append: bool,
}

impl Observer {
    /// Counts the first inline slice of the input that is too large for feature level 11.
    async fn find_larger_append(
        &mut self,
        channel: &Channel,
        partition: PartitionIndex,
        from: Offset,
    ) -> Result<(), CallError> {
        let size = limits::INLINE_SEGMENT_BYTES_MAX_V0_2;
        let request = PlanFetch {
            topic: describe_input().topic,
            partition,
            from: FetchFrom::Offset(from),
            max_bytes: size as u64,
            max_slices: ROWS_MAX,
            takes_inline: true,
        };
        let plan = channel.call(request, RPC_TIMEOUT).await?;
        if plan
            .slices
            .iter()
            .any(|slice| slice.bytes.length > size as u64 && plan.inline_slice(slice).is_some())
        {
            self.recorder.count("larger small appends found");
            self.seeks_larger_append = false;
        }
        Ok(())
    }

    async fn record_references(&mut self, channel: &Channel) -> Result<(), CallError> {
        let requested = now();
        let mut objects = BTreeSet::new();
        let mut log_time = None;
        let mut next = Some(SegmentNumber(0));
        while let Some(from) = next {
            let request = ListManifests { from, rows: ROWS_MAX, slices: false };
            let response = channel.call(request, RPC_TIMEOUT).await?;
            objects.extend(response.manifests.iter().map(|manifest| manifest.key.to_string()));
            next = response.next;
            log_time = log_time.or(Some(response.log_time));
        }
        let response = channel.call(ListPages { after: None, limit: ROWS_MAX }, RPC_TIMEOUT).await?;
        for listed in response.pages {
            let key = listed.page.key.to_string();
            if !self.page_segments.contains_key(&key) {
                let bytes = self.store.get(&key, GetRange::WholeUpTo(listed.page.size)).await;
                if let Some(page) = bytes.ok().and_then(|(bytes, _)| ManifestPage::decode(&bytes).ok()) {
                    let segments = page.slices().iter().map(|slice| slice.segment.to_string()).collect();
                    self.page_segments.insert(key.clone(), segments);
                }
            }
            objects.extend(self.page_segments.get(&key).into_iter().flatten().cloned());
            objects.insert(key);
        }
        if has_quorum(INPUT) {
            let described = channel.call(describe_input(), RPC_TIMEOUT).await?;
            if described.offsets.iter().any(|offsets| offsets.archived_until.is_some()) {
                self.recorder.count("small appends not in the bucket yet");
            }
            for (partition, offsets) in (0..).zip(&described.offsets) {
                if let Some(from) = offsets.archived_until.filter(|_| self.seeks_larger_append) {
                    self.find_larger_append(channel, PartitionIndex(partition), from).await?;
                }
            }
        }
        let log_time = log_time.unwrap_or(START).since(START);
        let mut history = self.recorder.lock();
        for object in objects {
            let last = history.references.entry(object).or_default();
            *last = LastReference {
                requested: requested.max(last.requested),
                log_time: log_time.max(last.log_time),
            };
        }
        Ok(())
    }
}
