//! Reports compacted topics that get one key in two partitions. Compaction works within a partition, so the older value would stay.
//!
//! The writers may use different frontends, on different days. So a sample of the appended keys is compared with a sample of the stored
//! ones, in the background. No append is handled differently because of it.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::partitioner::partition_of;
use carnax_core::record::{Record, key_hash};
use carnax_frontend_base::cpu_bound::INLINE_BYTES_MAX;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_platform::log_rate::LogRate;
use carnax_rpc::{ExchangeNotices, FetchFrom};

use crate::append::context::AppendContext;
use crate::append::submission::Content;
use crate::fetch::Fetch;

const APPENDED_KEYS_MAX: usize = 1_000;
const APPENDED_BATCHES_MAX: usize = 4;
const STORED_BYTES_MAX: u64 = 1024 * 1024;

#[derive(Debug)]
pub struct SplitKeys {
    fetch: Arc<Fetch>,
    /// One comparison a minute for each topic and value of [`Sample::is_routed_by_key`].
    rate: LogRate<(TopicId, bool)>,
}

/// Keys of one append.
struct Sample {
    /// By the hash of the key.
    partitions: BTreeMap<u128, PartitionIndex>,
    /// Whether the writer uses the default partitioner, so that the partitions of its other keys are known too.
    is_routed_by_key: bool,
}

impl SplitKeys {
    pub fn new(fetch: Arc<Fetch>) -> Self {
        Self { fetch, rate: LogRate::default() }
    }

    /// Starts a comparison, if one is due.
    pub(super) fn observe(&self, context: &Arc<AppendContext>, topic: &Arc<Topic>, content: &Content) {
        if !topic.compacted || topic.partition_count == 1 {
            return;
        }
        let is_routed_by_key = match content {
            Content::Shared(shared) => shared.keyed,
            Content::Unit(unit) => unit.commit.routing.iter().any(|routing| routing.topic == topic.id),
        };
        if self.rate.admit((topic.id, is_routed_by_key)).is_none() {
            return;
        }
        let sample = Sample::new(topic, content, is_routed_by_key);
        if !sample.partitions.is_empty() {
            let comparing =
                Box::pin(compare(Arc::clone(context), Arc::clone(&self.fetch), Arc::clone(topic), sample));
            context.tasks.spawn(context.draining.clone().run_until_cancelled_owned(comparing));
        }
    }
}

impl Sample {
    fn new(topic: &Topic, content: &Content, is_routed_by_key: bool) -> Self {
        let mut sample = Self { partitions: BTreeMap::new(), is_routed_by_key };
        let mut add = |key: Option<&[u8]>, partition: Option<PartitionIndex>| {
            let (Some(key), Some(partition)) = (key, partition) else { return };
            sample.partitions.insert(key_hash(0, key), partition);
            sample.is_routed_by_key &= partition == partition_of(key, topic.partition_count);
        };
        match content {
            Content::Shared(shared) => {
                for record in shared.records.iter().take(APPENDED_KEYS_MAX) {
                    add(record.key.as_deref(), record.partition);
                }
            }
            Content::Unit(unit) => {
                for part in
                    unit.parts.iter().filter(|part| part.on.topic == topic.id).take(APPENDED_BATCHES_MAX)
                {
                    let records =
                        part.batches.first().and_then(|batch| batch.records_within(INLINE_BYTES_MAX).ok());
                    for record in records.into_iter().flatten().map_while(Result::ok).take(APPENDED_KEYS_MAX)
                    {
                        add(record.key.as_deref(), Some(part.on.partition));
                    }
                }
            }
        }
        sample
    }
}

async fn compare(context: Arc<AppendContext>, fetch: Arc<Fetch>, topic: Arc<Topic>, sample: Sample) {
    // For each stored value that the writer would not replace: the partition to which it appends the key.
    let mut split: BTreeMap<(PartitionIndex, u128), PartitionIndex> = BTreeMap::new();
    let visit = |stored: PartitionIndex, record: &Record| {
        let Some(key) = &record.key else { return };
        let hash = key_hash(0, key);
        let appended = match sample.is_routed_by_key {
            true => partition_of(key, topic.partition_count),
            false => sample.partitions.get(&hash).copied().unwrap_or(stored),
        };
        if record.value.is_none() {
            split.remove(&(stored, hash));
        } else if appended != stored && split.len() < APPENDED_KEYS_MAX {
            split.insert((stored, hash), appended);
        }
    };
    fetch.scan(&topic, None, None, FetchFrom::Earliest, STORED_BYTES_MAX, visit).await;
    let Some(((stored, _), appended)) = split.pop_first() else { return };
    let remedy = "set `partitioner=murmur2_random` in librdkafka producers, add no partitions, and append tombstones to the partitions \
        that have the old values";
    tracing::warn!(topic = %topic.name, %stored, %appended, remedy, "keys of a compacted topic appended to a second partition");
    let notice = format!(
        "keys of the compacted topic {} are appended to other partitions than their older values, which are neither replaced nor \
         deleted: {remedy}",
        topic.name
    );
    if let Err(error) = context.client.idempotent_command(ExchangeNotices { notices: vec![notice] }).await {
        tracing::debug!(?error, "failed to report keys in two partitions");
    }
}
