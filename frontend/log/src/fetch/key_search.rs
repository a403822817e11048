//! Searches partitions for keys that are not where appends by key go: clients hash keys in different ways, and added partitions move them.
//!
//! Unless a client asks for the search, it must cost less than the read of the key's own partition.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_frontend_base::cpu_bound::with_records;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::{FetchFrom, PlanFetch, TopicRef};

use super::{Fetch, FetchRequest, Fetched, ResponseSize, planned_bytes};
use crate::read_cache::CachedObject;

/// What a read of a key may read in other partitions.
const SEARCH_BYTES_MAX: u64 = 8 * 1024 * 1024;
const ROUND_PARTITIONS_MAX: usize = 1_000;
const ROUNDS_MAX: usize = 32;
/// The cost of a search is estimated with plans of this many partitions at a time, and of this many slices each.
const ESTIMATE_PARTITIONS: usize = 64;
const ESTIMATE_SLICES_MAX: u32 = 250;
const NAMED_PARTITIONS_MAX: usize = 20;
const INCOMPLETE: &str = "the other partitions were not searched completely; if partitions were added or a producer lacks \
    partitioner=murmur2_random, read them with the parameter partition, or add search=true";

/// How much a scan has read.
#[derive(Debug, Default)]
pub struct Scanned {
    records: u64,
    bytes: u64,
    is_complete: bool,
}

impl Fetch {
    /// Searches the other partitions if the first response for a key has no value, and the search is cheap or was requested.
    /// Adds a warning unless they were searched completely.
    ///
    /// # Errors
    /// `conflict`, with the partitions that have the key. Their records are not returned, because clients continue with only an offset.
    pub async fn check_other_partitions(
        &self,
        topic: &Arc<Topic>,
        request: &FetchRequest,
        fetched: &mut Fetched,
        is_requested: bool,
    ) -> Result<(), Problem> {
        let from = match request.from {
            _ if topic.partition_count == 1 => return Ok(()),
            FetchFrom::Earliest | FetchFrom::Offset(Offset::ZERO) => FetchFrom::Earliest,
            FetchFrom::Timestamp(_) => request.from,
            FetchFrom::Offset(_) | FetchFrom::Latest | FetchFrom::Last(_) => return Ok(()),
        };
        let records = fetched.key_records();
        if records.iter().any(|(_, record)| record.value.is_some()) {
            return Ok(());
        }
        let has_record = !records.is_empty();
        if !has_record {
            // The search may need this memory.
            fetched.memory = None;
        }
        let mut is_live: BTreeMap<PartitionIndex, bool> = BTreeMap::new();
        let visit = |partition: PartitionIndex, record: &Record| {
            let is_early = matches!(from, FetchFrom::Timestamp(time) if record.timestamp < time);
            if record.key == request.key && !is_early {
                is_live.insert(partition, record.value.is_some());
            }
        };
        let skipped = Some(request.partition);
        // The read of the own partition may have taken an eighth more than its bytes.
        let allowance = fetched.bytes() / 4 * 3;
        let scanned = if is_requested {
            self.scan(topic, skipped, None, from, SEARCH_BYTES_MAX, visit).await
        } else if self.others_cost_at_most(topic, request.partition, allowance).await {
            self.scan(topic, skipped, request.key.clone(), from, SEARCH_BYTES_MAX, visit).await
        } else {
            Scanned::default()
        };
        if is_requested && scanned.bytes > 0 {
            self.count_records(scanned.records, scanned.bytes, request.token.as_ref(), topic);
        }
        // A tombstone is the right response for a key that is deleted everywhere.
        is_live.retain(|_, is_live| *is_live || !has_record);
        if !is_live.is_empty() {
            return Err(found_elsewhere(topic, request.partition, &is_live.into_keys().collect::<Vec<_>>()));
        }
        if let Some(filter) = &mut fetched.filter {
            filter.warning = (!scanned.is_complete).then_some(INCOMPLETE);
        }
        Ok(())
    }

    /// Whether all other partitions can be searched with `allowance` bytes from the object store.
    async fn others_cost_at_most(&self, topic: &Topic, own: PartitionIndex, allowance: u64) -> bool {
        let query = |partition| PlanFetch {
            topic: TopicRef { name: topic.name.clone(), id: Some(topic.id) },
            partition,
            from: FetchFrom::Earliest,
            max_bytes: SEARCH_BYTES_MAX,
            max_slices: ESTIMATE_SLICES_MAX,
            takes_inline: true,
        };
        let others: Vec<_> =
            (0..topic.partition_count).map(PartitionIndex).filter(|other| *other != own).collect();
        let (mut bytes, mut missing) = (0, 0);
        for partitions in others.chunks(ESTIMATE_PARTITIONS) {
            let queries: Vec<_> = partitions.iter().copied().map(query).collect();
            let Ok(answers) = self.client.plan_fetches(&queries, false).await else { return false };
            for answer in answers {
                let Ok(plan) = answer.map(|answer| answer.plan) else { return false };
                for slice in plan.slices.iter().filter(|slice| plan.inline_bytes(slice).is_none()) {
                    if !self.cache.has(CachedObject::of(slice), slice.bytes) {
                        missing += slice.bytes.length;
                    }
                }
                bytes += planned_bytes(&plan.slices);
                let is_cut = plan.slices.last().is_some_and(|last| last.end_offset < plan.high_watermark);
                if is_cut || plan.page.is_some() || missing > allowance || bytes > SEARCH_BYTES_MAX {
                    return false;
                }
            }
        }
        true
    }

    /// Visits the records of all partitions except `skipped`, up to about `bytes_max` or the first error. Records of one partition are
    /// visited in order, but a range of them can be repeated. With a `key`, objects are read as for that key, but all records are visited.
    pub async fn scan(
        &self,
        topic: &Arc<Topic>,
        skipped: Option<PartitionIndex>,
        key: Option<Bytes>,
        from: FetchFrom,
        bytes_max: u64,
        mut visit: impl FnMut(PartitionIndex, &Record),
    ) -> Scanned {
        let request = |partition: PartitionIndex| FetchRequest {
            key: key.clone(),
            max_bytes: bytes_max,
            max_records: u32::MAX,
            ..FetchRequest::new(topic.name.clone(), Some(topic.id), partition, from)
        };
        let mut open: VecDeque<FetchRequest> =
            (0..topic.partition_count).map(PartitionIndex).map(request).collect();
        open.retain(|request| Some(request.partition) != skipped);
        let mut scanned = Scanned::default();
        for _ in 0..ROUNDS_MAX {
            if open.is_empty() || scanned.bytes >= bytes_max {
                break;
            }
            let count = open.len().min(ROUND_PARTITIONS_MAX);
            let requests: Vec<FetchRequest> = open.drain(..count).collect();
            let size =
                ResponseSize { min_bytes: 1, max_bytes: bytes_max - scanned.bytes, strict_max_bytes: None };
            let fetching = self.fetch_without_quotas(topic, requests.clone(), size);
            let Ok((results, _memory)) = fetching.await else { return scanned };
            for (request, fetched) in requests.into_iter().zip(results) {
                scanned.bytes += fetched.bytes();
                scanned.records += fetched
                    .batches
                    .iter()
                    .map(|fetched| u64::from(fetched.batch.record_count()))
                    .sum::<u64>();
                let visited = with_records(|budget| {
                    fetched.for_each_record(budget, u32::MAX, |_, record| {
                        visit(request.partition, record);
                        true
                    })
                });
                let Ok(next_offset) = visited else { return scanned };
                if !fetched.caught_up(next_offset) {
                    open.push_back(FetchRequest { from: FetchFrom::Offset(next_offset), ..request });
                }
            }
        }
        Scanned { is_complete: open.is_empty(), ..scanned }
    }
}

fn found_elsewhere(topic: &Topic, expected: PartitionIndex, found: &[PartitionIndex]) -> Problem {
    let parameters: Vec<_> =
        found.iter().take(NAMED_PARTITIONS_MAX).map(|partition| format!("partition={partition}")).collect();
    let detail = format!(
        "the key has records outside of partition {expected}, to which appends by key go: read them with {}; partitions were added, \
         or a producer assigns keys in another way (librdkafka without partitioner=murmur2_random)",
        parameters.join(" and ")
    );
    Problem::new(ErrorCode::Conflict, detail).with(|facts| {
        facts.topic = Some(topic.name.to_string());
        facts.partition = found.first().copied();
        facts.partition_count = Some(topic.partition_count);
    })
}
