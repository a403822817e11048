//! The ids of Kafka producers.
//!
//! | bits | content | reason |
//! |---|---|---|
//! | 15 | a random prefix; 0 before feature level 13 | a producer whose address leads to another cluster keeps its id |
//! | 8 | the incarnation | a restored cluster reuses no id of a lost tail |
//! | 40 | a counter, with a random start from level 13 on | two clusters may have the same prefix |
//!
//! The random bits are those of the cluster id, which each restore draws again. A planned promotion keeps them.

use std::ops::RangeInclusive;

use carnax_core::id::{ClusterId, KafkaProducerId};

use crate::cluster::node::Cluster;
use crate::feature_level::FeatureLevel;

const COUNTER_BITS: u32 = 40;
const COUNTER_MAX: i64 = (1 << COUNTER_BITS) - 1;
const INCARNATIONS: i64 = 1 << 8;
const PREFIX_MAX: i64 = (1 << 15) - 1;

/// The id that a cluster assigns after `last`; none if it has no more.
pub(super) fn next(cluster: &Cluster, last: KafkaProducerId) -> Option<KafkaProducerId> {
    let ids = range(cluster)?;
    let id = last.0.checked_add(1)?.max(*ids.start());
    ids.contains(&id).then_some(KafkaProducerId(id))
}

/// Whether an id was assigned before a restore, or by another cluster.
pub(crate) fn is_foreign(cluster: &Cluster, id: KafkaProducerId) -> bool {
    let origin = id.0 >> COUNTER_BITS;
    if cluster.level >= FeatureLevel::RANDOM_PRODUCER_IDS && origin >= INCARNATIONS {
        return range(cluster).is_none_or(|ids| !ids.contains(&id.0));
    }
    u64::try_from(origin).is_ok_and(|incarnation| (1..cluster.incarnation.0).contains(&incarnation))
}

/// Whether a cluster can continue after the last id of its predecessor.
pub(crate) fn follows(cluster: &Cluster, last: KafkaProducerId) -> bool {
    next(cluster, last).is_some()
}

/// The id of a cluster whose producer ids follow those of `former`: `new` with the bits that choose the prefix.
pub fn successor(former: ClusterId, new: ClusterId) -> ClusterId {
    let mut bytes = new.to_bytes();
    bytes[8..].copy_from_slice(&former.to_bytes()[8..]);
    ClusterId::from_bytes(bytes)
}

fn range(cluster: &Cluster) -> Option<RangeInclusive<i64>> {
    let incarnation = i64::try_from(cluster.incarnation.0).ok()?;
    let first = if cluster.level < FeatureLevel::RANDOM_PRODUCER_IDS {
        incarnation.checked_mul(1 << COUNTER_BITS)?
    } else {
        let random = i64::from_be_bytes(*cluster.id.to_bytes().last_chunk()?) & i64::MAX;
        let (prefix, start) = (1 + random % PREFIX_MAX, random / PREFIX_MAX % (COUNTER_MAX / 2));
        ((prefix * INCARNATIONS + incarnation % INCARNATIONS) << COUNTER_BITS) + start
    };
    Some(first..=(first | COUNTER_MAX))
}
