//! Keeps an expired tombstone while another partition has a value of its key. Without the tombstone, nothing would show that
//! this value may be deleted.
//!
//! Design: `docs/dev/design/key-compaction.md`.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::partitioner::{moved_to, partition_of};
use carnax_core::record::{Record, key_hash};
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_log::fetch::Fetch;
use carnax_rpc::{TopicRef, TopicSearch};

use crate::StopCheck;

/// A search starts when so many tombstones wait for one. They take about 60 MiB.
pub(super) const WAITING_MAX: usize = 1 << 20;

/// A tombstone whose retention has passed.
#[derive(Debug)]
pub(super) struct ExpiredTombstone {
    /// Its number in the removals of its round.
    pub(super) number: usize,
    /// Whether another partition has a value of its key; `None` until a search has finished.
    pub(super) is_needed: Option<bool>,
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
        Self { number, is_needed: None, hash: key_hash(0, key), partition, newer }
    }

    /// Whether it may be meant for a value of its key at this position.
    fn may_delete(&self, partition: PartitionIndex, offset: Offset) -> bool {
        let (own, newer_from) = self.newer;
        partition != self.partition && (partition != own || offset < newer_from)
    }
}

/// Reads the partitions that may have the keys of some tombstones, and finds out which of these are needed. If that fails,
/// they stay undecided, so that compaction continues.
///
/// It has no time limit, which would keep all tombstones of a large topic. The result cannot become outdated: a value that
/// is appended meanwhile is newer than the tombstones, once a mirror has caught up.
pub(super) async fn search(
    fetch: &Fetch,
    id: TopicId,
    topic: &TopicSearch,
    mut tombstones: Vec<&mut ExpiredTombstone>,
    stop: StopCheck<'_>,
) {
    if topic.awaits_mirror.is_some() {
        tracing::info!(topic = %topic.name, "kept expired tombstones: the mirror may still copy older values");
        return;
    }

    let own = tombstones.iter().map(|tombstone| tombstone.partition).collect();
    let partitions = sharing_keys(topic, &own);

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

    let name = &topic.name;
    let topic = TopicRef { name: name.clone(), id: Some(id) };
    match Box::pin(fetch.scan_partitions(topic, &partitions, stop, &mut visit)).await {
        Ok(true) => {
            for (tombstone, has_value) in tombstones.into_iter().zip(has_value) {
                tombstone.is_needed = Some(has_value);
            }
        }
        Ok(false) => {
            tracing::warn!(topic = %name, "kept expired tombstones: the worker stopped during the search for their keys");
        }
        Err(problem) => {
            tracing::warn!(topic = %name, %problem, "kept expired tombstones: the search for their keys failed");
        }
    }
}

/// The partitions that can share a key with another one among `own`.
fn sharing_keys(topic: &TopicSearch, own: &BTreeSet<PartitionIndex>) -> BTreeSet<PartitionIndex> {
    let modulus = topic.modulus.0.max(1);
    let mut by_remainder = BTreeMap::<u32, Vec<PartitionIndex>>::new();
    for partition in own {
        by_remainder.entry(partition.0 % modulus).or_default().push(*partition);
    }

    let is_shared = |partition: &PartitionIndex| {
        by_remainder.get(&(partition.0 % modulus)).is_some_and(|own| own != &[*partition])
    };
    (0..topic.partition_count).map(PartitionIndex).filter(is_shared).collect()
}

#[cfg(test)]
mod tests {
    use carnax_rpc::keys::KeyModulus;

    use super::*;

    #[test]
    fn a_search_reads_only_the_partitions_that_can_have_the_keys() {
        let searched = |modulus, own: &[u32]| {
            let topic =
                TopicSearch { name: "t".parse().unwrap(), partition_count: 8, modulus, awaits_mirror: None };
            let own = own.iter().copied().map(PartitionIndex).collect();
            Vec::from_iter(sharing_keys(&topic, &own).into_iter().map(|partition| partition.0))
        };

        assert_eq!(searched(KeyModulus(4), &[1]), [5]);
        assert_eq!(searched(KeyModulus(4), &[1, 5, 6]), [1, 2, 5]);
        assert_eq!(searched(KeyModulus::UNKNOWN, &[3]), [0, 1, 2, 4, 5, 6, 7]);
    }
}
