//! Makes sure that a read of a key misses no value in another partition, which a client or added partitions have put there.
//!
//! The metadata nodes know the ranges that may have such values. A *check* reads a range up to its first stray value, and
//! shortens it for all later reads. A *search* looks for one key in what remains.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::partitioner::{MOVED_TO_HEADER, moved_to, partition_of};
use carnax_core::problem::{Problem, Reason};
use carnax_core::record::Record;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::health::requests::intended_wait;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::keys::{
    CHECKED_PARTITIONS_MAX, CheckedKeys, LocateKey, NoteCheckedKeys, OvertakenRange, StrayRange, key_hash,
};
use carnax_rpc::{DescribeTopic, FetchFrom, TopicRef};
use tokio::time::{Instant, sleep};

use super::key_scan::RangeScan;
use super::{Fetch, Fetched};

/// What one request may read for a check, and for a search.
const SCAN_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// The same for a request that does not depend on the result.
const OPTIONAL_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// How long a new read waits for the end of a transaction that may hide its key, and how often it asks.
const TRANSACTION_WAIT_MAX: Duration = Duration::from_secs(5);
const TRANSACTION_POLL_INTERVAL: Duration = Duration::from_millis(200);
const NAMED_PARTITIONS_MAX: usize = 20;

/// The partition of a key, and where else it may have a value.
#[derive(Debug, Clone)]
pub struct KeyPlace {
    pub topic: Arc<Topic>,
    pub partition: PartitionIndex,
    /// What the search for this key has read. The check of all keys is done once for all readers, and does not count.
    pub searched_bytes: u64,
    key: Bytes,
    others: Vec<StrayRange>,
    newest_from: Option<Offset>,
    overtaken: Option<OvertakenRange>,
}

impl KeyPlace {
    /// Adds what a client must know about the other partitions to its result.
    pub fn annotate(&self, fetched: &mut Fetched, from: FetchFrom) {
        let Some(filter) = &mut fetched.filter else { return };
        if from == FetchFrom::Latest && filter.records.is_empty() {
            filter.other_partitions = self.json_members();
        }
    }

    fn json_members(&self) -> String {
        let ranges = self.others.iter().map(|StrayRange { partition, from, until, .. }| {
            format!(r#"{{"partition":{partition},"from":{from},"until":{until}}}"#)
        });
        let ranges = ranges.collect::<Vec<_>>().join(",");
        let newest = self.newest_from.map(|offset| format!(r#""newest_from":{offset},"#));
        format!(r#""other_partitions":[{ranges}],{}"#, newest.unwrap_or_default())
    }

    /// Whether a read from a position could miss a value in another partition.
    fn may_miss(&self, from: FetchFrom) -> bool {
        match from {
            _ if self.others.is_empty() => false,
            FetchFrom::Latest => false,
            FetchFrom::Offset(offset) => self.newest_from.is_none_or(|newest| offset <= newest),
            FetchFrom::Earliest | FetchFrom::Timestamp(_) | FetchFrom::Last(_) => true,
        }
    }

    fn has_unchecked(&self) -> bool {
        self.others.iter().any(|range| !range.is_confirmed)
    }

    fn refusal(&self, reason: Reason, detail: String, partition: PartitionIndex) -> Problem {
        Problem::new(ErrorCode::Conflict, detail).with_reason(reason).with(|facts| {
            facts.topic = Some(self.topic.name.to_string());
            facts.partition = Some(partition);
            facts.partition_count = Some(self.topic.partition_count);
        })
    }
}

impl Fetch {
    /// Looks a key up in the current metadata: a topic from the cache may lack partitions that were added.
    ///
    /// # Errors
    /// `topic_not_found`, `no_quorum`; `unavailable` if a transaction that may hide the key does not end soon.
    pub async fn locate_key(&self, name: &TopicName, key: &Bytes) -> Result<KeyPlace, Problem> {
        let end = Instant::now() + TRANSACTION_WAIT_MAX;
        loop {
            match self.locate_key_now(name, key).await {
                Err(problem)
                    if problem.reason() == Some(Reason::KeyBehindTransaction) && Instant::now() < end =>
                {
                    let _waiting = intended_wait();
                    sleep(TRANSACTION_POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    async fn locate_key_now(&self, name: &TopicName, key: &Bytes) -> Result<KeyPlace, Problem> {
        let topic = TopicRef { name: name.clone(), id: None };
        let location = self.client.query(LocateKey { topic, hash: key_hash(key) }).await?;
        let topic = self.topics.insert(&location.topic);
        Ok(KeyPlace {
            partition: partition_of(key, topic.partition_count),
            topic,
            searched_bytes: 0,
            key: key.clone(),
            others: location.others,
            newest_from: location.newest_from,
            overtaken: location.overtaken,
        })
    }

    /// Makes sure that a read from a position misses no value.
    ///
    /// # Errors
    /// `conflict` if the key has a value elsewhere, or may have one; `unavailable` while a check is unfinished. The records are
    /// not returned instead, because clients continue with only an offset.
    pub async fn check_other_partitions(&self, place: &mut KeyPlace, from: FetchFrom) -> Result<(), Problem> {
        self.check_overtaken(place, from).await?;
        if !place.may_miss(from) {
            // The SDKs search by themselves, and get shorter ranges with each of their calls.
            if let Err(problem) = self.check_keys(place, OPTIONAL_BYTES_MAX).await {
                tracing::debug!(%problem, "failed to check the partitions of keys");
            }
            return Ok(());
        }

        if self.check_keys(place, SCAN_BYTES_MAX).await? && place.has_unchecked() {
            return Err(unchecked(place));
        }
        let since = if let FetchFrom::Timestamp(time) = from { time } else { Timestamp::MIN };
        self.search_key(place, since).await
    }

    /// Fails if the newest record of the key is a value that a deleted record of another partition may have replaced.
    async fn check_overtaken(&self, place: &mut KeyPlace, from: FetchFrom) -> Result<(), Problem> {
        let Some(range) = place.overtaken else { return Ok(()) };
        if matches!(from, FetchFrom::Offset(offset) if offset > range.until) {
            return Ok(());
        }

        // No client can take over this search, so it has no limit.
        let scanning = self.scan_own(place, range.from..range.until, u64::MAX, |scan, offset, record| {
            scan.found = (record.value.is_some() && offset < range.until).then_some(offset);
        });
        let scan = scanning.await?;
        if scan.is_done && scan.found.is_none() {
            return Ok(());
        }
        Err(place.refusal(Reason::KeyMayBeElsewhere, overtaken(place, range.by), range.by))
    }

    /// Searches the ranges that were added after `known`, which it then replaces.
    ///
    /// # Errors
    /// As [`check_other_partitions`](Self::check_other_partitions).
    pub(super) async fn check_new_ranges(&self, known: &mut KeyPlace) -> Result<(), Problem> {
        let current = self.locate_key_now(&known.topic.name, &known.key).await?;
        // The caller reports a key that has moved, and a topic that was replaced.
        if current.partition != known.partition || current.topic.id != known.topic.id {
            return Ok(());
        }

        let mut added = current.clone();
        for range in &mut added.others {
            let earlier = known.others.binary_search_by_key(&range.partition, |range| range.partition);
            range.from = earlier.map_or(range.from, |index| range.from.max(known.others[index].until));
        }
        added.others.retain(|range| range.from < range.until);
        self.search_key(&mut added, Timestamp::MIN).await?;

        *known = current;
        Ok(())
    }

    /// Shortens the unchecked ranges, here and in the metadata. Returns false if there are none, or another request does that.
    async fn check_keys(&self, place: &mut KeyPlace, bytes_max: u64) -> Result<bool, Problem> {
        let unchecked = place.others.iter().filter(|range| !range.is_confirmed);
        let mut scans: Vec<_> = unchecked.take(CHECKED_PARTITIONS_MAX).copied().map(RangeScan::new).collect();
        if scans.is_empty() {
            return Ok(false);
        }
        let Ok(_permit) = self.key_checks.try_acquire() else { return Ok(false) };

        let partition_count = place.topic.partition_count;
        let scanning = self.scan(&place.topic, &mut scans, None, bytes_max, |scan, offset, record| {
            if is_stray(record, scan.range.partition, partition_count) {
                scan.found = Some(offset);
                scan.is_done = true;
            }
        });
        let scanned = scanning.await;

        let partitions: Vec<_> = scans.iter().filter_map(checked_keys).collect();
        for checked in &partitions {
            if let Ok(index) = place.others.binary_search_by_key(&checked.partition, |range| range.partition)
            {
                place.others[index].from = checked.until;
                place.others[index].is_confirmed = checked.ends_at_stray;
            }
        }
        place.others.retain(|range| range.from < range.until);
        if !partitions.is_empty() {
            let note = NoteCheckedKeys { topic: place.topic.id, partition_count, partitions };
            if let Err(error) = self.client.idempotent_command(note).await {
                tracing::debug!(?error, "failed to record checked keys, which a later read checks again");
            }
        }
        scanned.map(|()| true)
    }

    /// Fails if the key has a value from a time on in the other partitions, or if one of them deletes its own newest value.
    async fn search_key(&self, place: &mut KeyPlace, since: Timestamp) -> Result<(), Problem> {
        let mut scans: Vec<_> = place.others.iter().copied().map(RangeScan::new).collect();
        let key = Some(&place.key);
        let own = place.partition;
        // For the last tombstone of each partition: the offset from which on the records of the own one are newer.
        let mut deletions = BTreeMap::new();
        let scanning = self.scan(&place.topic, &mut scans, key, SCAN_BYTES_MAX, |scan, offset, record| {
            if record.key.as_ref() == key {
                if record.value.is_none() {
                    deletions
                        .insert(scan.range.partition, moved_to(&record.headers, own).unwrap_or(Offset::MAX));
                }
                let is_wanted = record.timestamp >= since || scan.found.is_some();
                scan.found = (record.value.is_some() && is_wanted).then_some(offset);
            }
        });
        scanning.await?;
        place.searched_bytes += scans.iter().map(|scan| scan.read_bytes).sum::<u64>();

        let found = partitions_of(&scans, |scan| scan.found.is_some());
        let open = partitions_of(&scans, |scan| !scan.is_done);
        if let Some(first) = found.first() {
            let detail = found_elsewhere(place, &found, self.own_offsets(place).await?.end);
            return Err(place.refusal(Reason::KeyElsewhere, detail, *first));
        }
        if let Some((partition, newer_from)) = deletions.into_iter().max_by_key(|(_, offset)| *offset) {
            let newer_from = newer_from.min(place.newest_from.unwrap_or(Offset::MAX));
            self.check_deletion(place, partition, newer_from).await?;
        }
        match open.first() {
            None => Ok(()),
            Some(_) if place.has_unchecked() => Err(unchecked(place)),
            Some(first) => Err(place.refusal(Reason::KeyMayBeElsewhere, too_large(place, &open), *first)),
        }
    }

    /// Fails if a tombstone in `partition` may delete the newest record of the key's own one: a value before `newer_from`.
    async fn check_deletion(
        &self,
        place: &mut KeyPlace,
        partition: PartitionIndex,
        newer_from: Offset,
    ) -> Result<(), Problem> {
        let own = self.own_offsets(place).await?;
        // The value of a repair follows `newer_from` closely, however large the partition is.
        if newer_from < own.end {
            let newer = newer_from.max(own.start)..own.end;
            let scanning = self.scan_own(place, newer, SCAN_BYTES_MAX, |scan, offset, _| {
                scan.found = Some(offset);
                scan.is_done = true;
            });
            if scanning.await?.found.is_some() {
                return Ok(());
            }
        }

        let scanning = self.scan_own(place, own.clone(), SCAN_BYTES_MAX, |scan, offset, record| {
            scan.found = (record.value.is_some() && offset < newer_from).then_some(offset);
        });
        let scan = scanning.await?;
        if !scan.is_done {
            return Err(place.refusal(Reason::KeyMayBeElsewhere, too_large(place, &[partition]), partition));
        }
        if scan.found.is_some() {
            let detail = found_elsewhere(place, &[partition], own.end);
            return Err(place.refusal(Reason::KeyElsewhere, detail, partition));
        }
        Ok(())
    }

    /// Visits the records of the key in its own partition.
    async fn scan_own(
        &self,
        place: &mut KeyPlace,
        offsets: Range<Offset>,
        bytes_max: u64,
        mut visit: impl FnMut(&mut RangeScan, Offset, &Record),
    ) -> Result<RangeScan, Problem> {
        let Range { start: from, end: until } = offsets;
        let mut scans =
            [RangeScan::new(StrayRange { partition: place.partition, from, until, is_confirmed: true })];
        let key = Some(&place.key);
        let scanning = self.scan(&place.topic, &mut scans, key, bytes_max, |scan, offset, record| {
            if record.key.as_ref() == key {
                visit(scan, offset, record);
            }
        });
        scanning.await?;

        let [scan] = scans;
        place.searched_bytes += scan.read_bytes;
        Ok(scan)
    }

    async fn own_offsets(&self, place: &KeyPlace) -> Result<Range<Offset>, Problem> {
        let topic = TopicRef { name: place.topic.name.clone(), id: Some(place.topic.id) };
        let described = self.client.query(DescribeTopic { topic, with_offsets: true }).await?;
        let own = described.offsets.get(place.partition.0 as usize);
        Ok(own.map_or(Offset::ZERO..Offset::ZERO, |own| own.log_start..own.high_watermark))
    }
}

fn is_stray(record: &Record, partition: PartitionIndex, partition_count: u32) -> bool {
    record.key.as_ref().is_some_and(|key| partition_of(key, partition_count) != partition)
}

/// What a check has found out, if anything.
fn checked_keys(scan: &RangeScan) -> Option<CheckedKeys> {
    let StrayRange { partition, from, until, .. } = scan.range;
    let until = scan.found.unwrap_or(scan.next.min(until));
    let ends_at_stray = scan.found.is_some();
    (ends_at_stray || until > from).then_some(CheckedKeys { partition, from, until, ends_at_stray })
}

fn partitions_of(scans: &[RangeScan], is_wanted: impl Fn(&RangeScan) -> bool) -> Vec<PartitionIndex> {
    scans.iter().filter(|scan| is_wanted(scan)).map(|scan| scan.range.partition).collect()
}

fn parameters(partitions: &[PartitionIndex]) -> String {
    let named = partitions.iter().take(NAMED_PARTITIONS_MAX);
    let named: Vec<_> = named.map(|partition| format!("partition={partition}")).collect();
    let more = if partitions.len() > NAMED_PARTITIONS_MAX { " and further ones" } else { "" };
    format!("{}{more}", named.join(" and "))
}

fn found_elsewhere(place: &KeyPlace, found: &[PartitionIndex], own_end: Offset) -> String {
    format!(
        "the key has records outside of partition {own}, to which appends by key go: read them with {}, append the current \
         value by key, and then append a tombstone there with the header {MOVED_TO_HEADER}={own}:{own_end}; partitions were \
         added, or a producer assigns keys in another way (librdkafka without partitioner=murmur2_random)",
        parameters(found),
        own = place.partition
    )
}

fn overtaken(place: &KeyPlace, by: PartitionIndex) -> String {
    format!(
        "the value of the key may be outdated: retention or a trim has deleted records of partition {by} that may have had \
         this key and been newer; read the value with partition={own}, and append the current value or a tombstone by key",
        own = place.partition
    )
}

fn too_large(place: &KeyPlace, open: &[PartitionIndex]) -> String {
    format!(
        "the key may have records outside of partition {own}, and the search has reached its limit of {SCAN_BYTES_MAX} bytes: \
         read partition={own} and {}, or use the key handle of an SDK; partitions were added, or a producer assigns keys in \
         another way",
        parameters(open),
        own = place.partition
    )
}

fn unchecked(place: &KeyPlace) -> Problem {
    let open = place.others.iter().filter(|range| !range.is_confirmed);
    let offsets = open.map(|range| range.until.since(range.from)).fold(0, u64::saturating_add);
    let detail = format!(
        "the keys of {offsets} records in other partitions of topic {} are not checked yet: retry, which continues the check",
        place.topic.name
    );
    Problem::new(ErrorCode::Unavailable, detail).with(|facts| {
        facts.topic = Some(place.topic.name.to_string());
        facts.retry_after_seconds = Some(1);
    })
}
