//! Compares the next records of a partition. Both clusters are read as by a consumer with `read_committed`, deliberately
//! without the conversion that the copy uses.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::{Batch, BatchError, MessageFormat, key_hash};
use carnax_core::rewrite::repack;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_log::fetch::{Fetch, FetchRequest, ResponseSize, Visibility};
use carnax_kafka::client::records::FetchedPartition;
use carnax_kafka::{KafkaError, Uuid};
use carnax_rpc::FetchFrom;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::copy::batches::{checked_header, next_entry};
use crate::source::{Bound, FetchLimits, Position, Source};

const FETCH_BYTES: usize = 4 * 1024 * 1024;
/// Enough to pass the markers of transactions.
const LAST_OFFSETS: u64 = 16;
const PAGE_RECORDS_MAX: usize = 50_000;
/// After decompression.
const PAGE_BYTES_MAX: usize = 256 * 1024 * 1024;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MirrorRange {
    pub(super) topic: TopicName,
    pub(super) partition: PartitionIndex,
    pub(super) from: Offset,
    /// The end of the range, exclusive; by default, the end of the partition.
    pub(super) to: Option<Offset>,
    /// If set, only this cluster is read, to collect its keys.
    pub(super) side: Option<MirrorSide>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum MirrorSide {
    Source,
    Copy,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ComparedRecords {
    /// Where the next request starts.
    next_offset: Offset,
    /// Whether offsets before `next_offset` were skipped, because one cluster deleted them during the comparison.
    skipped: bool,
    /// The lowest end offset among the clusters that were read.
    end_offset: Offset,
    /// The number of records that both clusters have.
    records: usize,
    /// A human-readable description of the first difference.
    difference: Option<String>,
    /// In compacted topics: the hash of each key, with the offset of its last record, or null if that is a tombstone.
    #[schema(value_type = Object)]
    source_keys: BTreeMap<String, Option<Offset>>,
    #[schema(value_type = Object)]
    copy_keys: BTreeMap<String, Option<Offset>>,
}

/// The records of one cluster, up to `next`.
struct Page {
    records: BTreeMap<Offset, Digest>,
    bytes: usize,
    next: Offset,
    to: Offset,
    /// The start offset of the partition.
    start: Offset,
    end: Offset,
}

#[derive(PartialEq, Eq)]
struct Digest {
    timestamp: Timestamp,
    key: Option<u128>,
    value: Option<u128>,
    headers: u128,
}

pub fn compare<'a>(
    source: &'a Source,
    fetch: &'a Fetch,
    range: &'a MirrorRange,
) -> BoxFuture<'a, Result<ComparedRecords, Problem>> {
    Box::pin(async move {
        let topic = fetch.topics.get(&range.topic).await?;
        topic.check_partition(range.partition)?;
        let mut to = range.to.unwrap_or(Offset::MAX);
        let mut theirs = Page::new(range.from, to);
        if range.side != Some(MirrorSide::Copy) {
            let _memory = fetch.memory.reserve(FETCH_BYTES as u64).await?;
            theirs.read_source(source, range).await?;
            to = theirs.next;
        }
        let mut ours = Page::new(range.from, to);
        if range.side != Some(MirrorSide::Source) {
            ours.read_copy(fetch, &topic, range).await?;
            to = ours.next;
            theirs.records.retain(|offset, _| *offset < to);
        }
        let start = theirs.start.max(ours.start);
        Ok(compute(|| ComparedRecords {
            next_offset: to.max(start),
            skipped: start > to,
            end_offset: theirs.end.min(ours.end),
            records: theirs.records.keys().filter(|offset| ours.records.contains_key(offset)).count(),
            difference: first_difference(&theirs, &ours, topic.compacted).filter(|_| range.side.is_none()),
            source_keys: if topic.compacted { theirs.keys() } else { BTreeMap::new() },
            copy_keys: if topic.compacted { ours.keys() } else { BTreeMap::new() },
        }))
    })
}

/// The newest timestamp among the source's last records below an offset.
pub(super) async fn newest_before(
    source: &Source,
    topic: &TopicName,
    partition: PartitionIndex,
    offsets: Range<Offset>,
) -> Result<Option<Timestamp>, Problem> {
    let from = offsets.start.max(Offset(offsets.end.0.saturating_sub(LAST_OFFSETS)));
    let mut page = Page::new(from, offsets.end);
    page.read_source(source, &MirrorRange { topic: topic.clone(), partition, from, to: None, side: None })
        .await?;
    Ok(page.records.values().map(|record| record.timestamp).max())
}

fn first_difference(theirs: &Page, ours: &Page, is_compacted: bool) -> Option<String> {
    let offsets = BTreeSet::from_iter(theirs.records.keys().chain(ours.records.keys()));
    offsets.into_iter().find_map(|offset| {
        let difference = match (theirs.records.get(offset), ours.records.get(offset)) {
            (None, _) | (_, None) if is_compacted => return None,
            (None, _) => "the record is only in the copy",
            (_, None) => "the record is only in the source",
            (Some(one), Some(other)) if one == other => return None,
            (Some(one), Some(other)) if one.key != other.key => "the key differs",
            (Some(one), Some(other)) if one.value != other.value => "the value differs",
            (Some(one), Some(other)) if one.headers != other.headers => "a header differs",
            _ => "the timestamp differs",
        };
        Some(format!("offset {offset}: {difference}"))
    })
}

impl Page {
    fn new(from: Offset, to: Offset) -> Self {
        Self { records: BTreeMap::new(), bytes: 0, next: from, to, start: Offset::ZERO, end: Offset::MAX }
    }

    async fn read_source(&mut self, source: &Source, range: &MirrorRange) -> Result<(), Problem> {
        let (topic, partition) = (range.topic.to_string(), range.partition.0.cast_signed());
        let leader = source.leader(&topic, partition).await?;
        let offset = range.from.0.cast_signed();
        let positions = [Position {
            topic: topic.clone(),
            topic_id: Uuid::default(),
            partition,
            offset,
            leader_epoch: leader.epoch,
        }];
        let limits = FetchLimits {
            wait: Duration::from_millis(100),
            bytes: FETCH_BYTES,
            partition_bytes: FETCH_BYTES,
        };
        let mut fetched = source.fetch(leader.broker, &positions, limits).await?.remove(0);
        if fetched.preferred_read_replica >= 0 {
            fetched = source.fetch(fetched.preferred_read_replica, &positions, limits).await?.remove(0);
        }
        if fetched.error == KafkaError::OffsetOutOfRange {
            let start = source.offsets(&[(topic.clone(), partition)], Bound::Start).await.remove(0)?;
            if start > offset {
                self.start = Offset(start.unsigned_abs());
                return Ok(());
            }
        }
        source.check(fetched.error, format_args!("{topic}/{partition}"))?;
        self.end = Offset(fetched.last_stable_offset.max(0).unsigned_abs());
        compute(|| self.add_committed(fetched))
            .map_err(|reason| self.damage(range, "source", &reason.to_string()))
    }

    async fn read_copy(
        &mut self,
        fetch: &Fetch,
        topic: &Arc<Topic>,
        range: &MirrorRange,
    ) -> Result<(), Problem> {
        let max_bytes = 2 * FETCH_BYTES as u64;
        let request = FetchRequest {
            topic: topic.name.clone(),
            topic_id: Some(topic.id),
            partition: range.partition,
            key: None,
            from: FetchFrom::Offset(self.next),
            visibility: Visibility::Committed,
            skips_holes: false,
            max_bytes,
            max_records: u32::try_from(self.to.since(self.next).max(1)).unwrap_or(u32::MAX),
            wait: Duration::ZERO,
            token: None,
        };
        let size = ResponseSize { strict_max_bytes: Some(max_bytes), ..ResponseSize::about(max_bytes) };
        let (mut fetched, _memory) = match fetch.fetch_without_quotas(topic, vec![request], size).await {
            Err(problem) if problem.code == ErrorCode::OffsetBelowLogStart => {
                self.start = problem.facts.log_start_offset.ok_or(problem)?;
                return Ok(());
            }
            result => result?,
        };
        let fetched = fetched.remove(0);
        let added = compute(|| {
            fetched
                .batches
                .iter()
                .try_for_each(|one| self.add(&one.batch.to_batch()?, one.base_offset, one.append_time))
        });
        added.map_err(|error| self.damage(range, "copy", &error.to_string()))?;
        self.end = fetched.stable_offset;
        self.advance(fetched.next_offset);
        Ok(())
    }

    fn add_committed(&mut self, fetched: FetchedPartition) -> Result<(), Box<dyn Error + Send + Sync>> {
        let mut upcoming = fetched.aborted_transactions.unwrap_or_default();
        upcoming.sort_by_key(|(_, first)| std::cmp::Reverse(*first));
        let (mut rest, mut aborting) = (fetched.records.unwrap_or_default(), BTreeSet::new());
        while self.next < self.to
            && let Some(entry) = next_entry(&mut rest)?
        {
            let header = MessageFormat::of(&entry).is_none().then(|| checked_header(&entry)).transpose()?;
            let end =
                header.map_or(0, |header| header.base_offset.saturating_add(header.offset_count().into()));
            while let Some((producer, _)) = upcoming.pop_if(|(_, first)| *first < end) {
                aborting.insert(producer);
            }
            match header {
                Some(header) if header.attributes.is_control() => {
                    aborting.remove(&header.producer_id);
                }
                Some(header)
                    if header.attributes.is_transactional() && aborting.contains(&header.producer_id) => {}
                Some(header) if header.record_count == 0 => {}
                _ => {
                    for batch in Batch::parse_all(entry.clone()).or_else(|_| repack(entry, self.next))? {
                        self.add(&batch, Offset(batch.header().base_offset.unsigned_abs()), None)?;
                    }
                }
            }
            self.advance(Offset(end.unsigned_abs()));
        }
        Ok(())
    }

    fn add(&mut self, batch: &Batch, base: Offset, append_time: Option<Timestamp>) -> Result<(), BatchError> {
        if base >= self.to {
            return Ok(());
        }
        for record in batch.record_stream()? {
            let record = record?;
            let offset = Offset(base.0.saturating_add(record.offset_delta.into()));
            if offset >= self.to {
                break;
            } else if offset < self.next {
                continue;
            }
            let mut hash = |bytes: &[u8]| {
                self.bytes += bytes.len();
                key_hash(0, bytes)
            };
            let (key, value) = (record.key.as_deref().map(&mut hash), record.value.as_deref().map(&mut hash));
            let headers = record.headers.iter().fold(0, |before, header| {
                let parts = [before, hash(&header.key), header.value.as_deref().map_or(0, &mut hash)];
                key_hash(0, parts.map(u128::to_le_bytes).as_flattened())
            });
            let timestamp = append_time.unwrap_or(record.timestamp);
            self.records.insert(offset, Digest { timestamp, key, value, headers });
            self.next = Offset(offset.0 + 1);
            if self.records.len() >= PAGE_RECORDS_MAX || self.bytes >= PAGE_BYTES_MAX {
                self.to = self.next;
            }
        }
        Ok(())
    }

    fn advance(&mut self, next: Offset) {
        self.next = next.min(self.to).max(self.next);
    }

    fn keys(&self) -> BTreeMap<String, Option<Offset>> {
        let mut keys = BTreeMap::new();
        for (offset, record) in &self.records {
            keys.extend(record.key.map(|key| (format!("{key:x}"), record.value.and(Some(*offset)))));
        }
        keys
    }

    fn damage(
        &self,
        MirrorRange { topic, partition, .. }: &MirrorRange,
        cluster: &str,
        reason: &str,
    ) -> Problem {
        Problem::new(
            ErrorCode::Conflict,
            format!(
                "damaged batch in the {cluster} of {topic}/{partition} at offset {}: {reason}",
                self.next
            ),
        )
    }
}
