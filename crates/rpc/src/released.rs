//! What the releases up to 0.3 wrote or send. Nothing is added here.
//!
//! Version 0.3 extended calls by wrapping them. Its nodes ignore the same values as fields of the current messages, so
//! commands with these values are wrapped on the wire, and in the log up to feature level 12.

#![allow(deprecated, reason = "this module reads and writes the released messages")]

use std::collections::BTreeMap;

use carnax_core::access::scram::ScramKeys;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
pub use carnax_core::metadata::{AnnounceFrontend, FetchPlans, HealthReported, PlanFetches, ReportHealth};
use carnax_core::name::{GroupName, WakeupName};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use serde::{Deserialize, Serialize};

use crate::{
    CommitSegments, CreateToken, FetchOffsets, OffsetPage, PutWakeup, RankedFrontends, SegmentsCommitted,
    TokenDescription, TopicDescription, TopicRef, UnitSettlement, UnitTransaction, WakeupDescription,
    WakeupList,
};

pub(crate) type ReleasedTopicConfig = carnax_core::topic::ExtendedTopicConfig;

macro_rules! wrappers {
    ($($name:ident { $($field:ident: $type:ty),* })*) => {
        $(#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub struct $name {
            $(pub $field: $type,)*
        })*
    };
}

wrappers! {
    CommitExtendedSegments { commit: CommitSegments, extensions: Vec<UnitExtension> }
    CreateScramToken { token: CreateToken, keys: ScramKeys }
    PutQueueWakeup { wakeup: PutWakeup, queue: GroupName }
    ReportLoad { frontend: AnnounceFrontend, load: u64, ranks: Option<u32> }
    ListQueueWakeups { topic: TopicRef }
    QueueWakeupList { list: WakeupList, queues: BTreeMap<WakeupName, GroupName> }
    DescribeTopicEnds { topic: TopicRef }
    TopicEnds { topic: TopicDescription, ends: Vec<Offset> }
    FetchStableOffsets { offsets: FetchOffsets }
    StableOffsetPage { page: OffsetPage, pending: Vec<TopicPartition> }
}

calls! {
    made by Frontends:
    CommitExtendedSegments => SegmentsCommitted;
    CreateScramToken => TokenDescription;
    PutQueueWakeup => WakeupDescription;
    ReportLoad => RankedFrontends;
    ListQueueWakeups => QueueWakeupList;
    DescribeTopicEnds => TopicEnds;
    FetchStableOffsets => StableOffsetPage;
}

/// Fields of the unit at a position in a segment commit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitExtension {
    pub segment: u32,
    pub unit: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<UnitTransaction>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settlement: Option<UnitSettlement>,
}

impl UnitExtension {
    /// Moves the fields out of the units that have them, in order.
    pub fn take_all(commit: &mut CommitSegments) -> Vec<Self> {
        let mut extensions = Vec::new();
        for (segment, content) in (0..).zip(&mut commit.segments) {
            for (unit, content) in (0..).zip(&mut content.units) {
                let (transaction, settlement) = (content.transaction.take(), content.settlement.take());
                if transaction.is_some() || settlement.is_some() {
                    extensions.push(Self { segment, unit, transaction, settlement });
                }
            }
        }
        extensions
    }
}

impl TryFrom<CommitExtendedSegments> for CommitSegments {
    type Error = Problem;

    /// Fails unless the extensions are in order, at most one for each unit, and their units exist.
    fn try_from(
        CommitExtendedSegments { mut commit, extensions }: CommitExtendedSegments,
    ) -> Result<Self, Problem> {
        let invalid = || Problem::of(ErrorCode::InvalidValue);
        if !extensions.is_sorted_by(|a, b| (a.segment, a.unit) < (b.segment, b.unit)) {
            return Err(invalid());
        }
        for UnitExtension { segment, unit, transaction, settlement } in extensions {
            let segment = commit.segments.get_mut(segment as usize).ok_or_else(invalid)?;
            let unit = segment.units.get_mut(unit as usize).ok_or_else(invalid)?;
            (unit.transaction, unit.settlement) = (transaction, settlement);
        }
        Ok(commit)
    }
}

impl From<CreateScramToken> for CreateToken {
    fn from(CreateScramToken { token, keys }: CreateScramToken) -> Self {
        Self { keys: Some(keys), ..token }
    }
}

impl From<PutQueueWakeup> for PutWakeup {
    fn from(PutQueueWakeup { wakeup, queue }: PutQueueWakeup) -> Self {
        Self { for_queue: Some(queue), ..wakeup }
    }
}
