//! Keeps an expired tombstone while another partition has a value of its key. Without the tombstone, nothing would show that
//! this value may be deleted.
//!
//! Design: `docs/dev/design/key-compaction.md`.

use std::time::Duration;

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::partitioner::{moved_to, partition_of};
use carnax_core::record::{Record, key_hash};
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_log::fetch::Fetch;
use carnax_rpc::TopicRef;
use tokio::time::Instant;

/// A search starts when so many tombstones wait for one. They take about 60 MiB.
pub(super) const WAITING_MAX: usize = 1 << 20;
/// The time for the searches of a plan, whose objects must be committed within `commit.deadline.ms`.
pub(super) const SEARCH_TIME_MAX: Duration = Duration::from_mins(5);

/// A tombstone whose retention has passed.
#[derive(Debug)]
pub(super) struct ExpiredTombstone {
    /// Its number in the removals of its round.
    pub(super) number: usize,
    /// Whether it stays. It does until a search has finished.
    pub(super) is_needed: bool,
    /// A collision only keeps the tombstone.
    hash: u128,
    partition: PartitionIndex,
    /// The partition of its key, and the offset from which on the values there are known to be newer.
    newer: (PartitionIndex, Offset),
}

impl ExpiredTombstone {
    pub(super) fn new(
        number: usize,
        key: &[u8],
        record: &Record,
        partition: PartitionIndex,
        partition_count: u32,
    ) -> Self {
        let own = partition_of(key, partition_count);
        let newer = (own, moved_to(&record.headers, own).unwrap_or(Offset::MAX));
        Self { number, is_needed: true, hash: key_hash(0, key), partition, newer }
    }

    /// Whether it may be meant for a value of its key at this position.
    fn may_delete(&self, partition: PartitionIndex, offset: Offset) -> bool {
        let (own, newer_from) = self.newer;
        partition != self.partition && (partition != own || offset < newer_from)
    }
}

/// Reads a topic, and finds out which of its tombstones are needed. All are if that fails, so that compaction continues.
pub(super) async fn search(
    fetch: &Fetch,
    topic: TopicRef,
    mut tombstones: Vec<&mut ExpiredTombstone>,
    is_late: &(dyn Fn() -> bool + Send + Sync),
) {
    compute(|| tombstones.sort_unstable_by_key(|tombstone| tombstone.hash));
    let mut has_value = vec![false; tombstones.len()];
    let mut visit = |partition: PartitionIndex, offset: Offset, record: &Record| {
        let Some(key) = record.key.as_ref().filter(|_| record.value.is_some()) else { return };
        let hash = key_hash(0, key);
        let first = tombstones.partition_point(|tombstone| tombstone.hash < hash);
        let matching = tombstones[first..].iter().take_while(|tombstone| tombstone.hash == hash);
        for (tombstone, has_value) in matching.zip(&mut has_value[first..]) {
            *has_value |= tombstone.may_delete(partition, offset);
        }
    };

    let name = topic.name.clone();
    let start = Instant::now();
    match Box::pin(fetch.scan_topic(topic, is_late, &mut visit)).await {
        Ok(true) => {
            for (tombstone, has_value) in tombstones.into_iter().zip(has_value) {
                tombstone.is_needed = has_value;
            }
        }
        Ok(false) => {
            let elapsed = start.elapsed();
            tracing::warn!(topic = %name, ?elapsed, "kept expired tombstones: the search for their keys did not finish");
        }
        Err(problem) => {
            tracing::warn!(topic = %name, %problem, "kept expired tombstones: the search for their keys failed");
        }
    }
}
