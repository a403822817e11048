//! Three commands that wrap a current one with further fields. Log entries have them up to feature level 12, and frontends of
//! release 0.7 still send them. Nothing is added here.

use carnax_core::access::scram::ScramKeys;
use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use serde::{Deserialize, Serialize};

use crate::{
    CommitSegments, CreateToken, PutWakeup, SegmentsCommitted, TokenDescription, UnitSettlement,
    UnitTransaction, WakeupDescription,
};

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
}

calls! {
    made by Frontends:
    CommitExtendedSegments => SegmentsCommitted;
    CreateScramToken => TokenDescription;
    PutQueueWakeup => WakeupDescription;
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
