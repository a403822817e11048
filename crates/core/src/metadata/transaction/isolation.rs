//! Queries that show what is open. In all other answers, the `high_watermark` for readers is the stable offset.
//!
//! They need no feature level. Nodes of earlier versions answer `route_not_found`; their cluster has no transactions.

use serde::{Deserialize, Serialize};

use crate::id::TopicPartition;
use crate::metadata::admin::TopicDescription;
use crate::metadata::fetch::{FetchPlan, PlanFetch, TopicRef};
use crate::metadata::group::{FetchOffsets, OffsetPage};
use crate::offset::Offset;
use crate::problem::Problem;

/// [`PlanFetches`](crate::metadata::PlanFetches) with an isolation level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct PlanIsolatedFetches {
    /// Up to [`FETCH_PARTITIONS_MAX`](crate::limits::FETCH_PARTITIONS_MAX) requests.
    pub fetches: Vec<PlanFetch>,
    /// Whether the plans include open records. Then the end of the partition takes the place of its stable offset, also
    /// in start positions.
    pub uncommitted: bool,
}

/// The answer to [`PlanIsolatedFetches`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct IsolatedPlans {
    /// The plan or the error of each request, in the same order.
    pub plans: Vec<Result<IsolatedPlan, Problem>>,
}

/// A plan with both bounds of its partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsolatedPlan {
    /// Its `high_watermark` is where this reader stops: one of the two offsets below. A start between them gives a
    /// reader of committed records a plan without slices.
    pub plan: FetchPlan,
    /// The first open record, or else the end.
    pub stable_offset: Offset,
    /// The next offset to be assigned.
    pub end_offset: Offset,
}

/// Returns a topic with the offsets and the ends of its partitions (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct DescribeTopicEnds {
    pub topic: TopicRef,
}

/// The answer to [`DescribeTopicEnds`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct TopicEnds {
    /// The topic with its offsets.
    pub topic: TopicDescription,
    /// The next offset to be assigned in each partition, in order.
    pub ends: Vec<Offset>,
}

/// [`FetchOffsets`] that also reports the offsets that open transactions will move (Kafka's `require_stable`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct FetchStableOffsets {
    pub offsets: FetchOffsets,
}

/// The answer to [`FetchStableOffsets`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct StableOffsetPage {
    /// The offsets, including a row for each partition with a pending offset but no committed one.
    pub page: OffsetPage,
    /// The partitions of this page with a pending offset, in order.
    pub pending: Vec<TopicPartition>,
}
