//! When records were appended, which their rewrites keep from feature level 14 on.
//!
//! Design: `docs/dev/design/retention.md`.

use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::feature_level::FeatureLevel;

/// The time of the newest append among the records of a rewritten slice or of a page.
///
/// It counts seconds since 1970, so that it fits into the padding of a slice. Rounding up never lets a record expire early,
/// and a further rewrite adds nothing. Zero means that only the time of the object is known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct KeptAppendTime(u32);

impl KeptAppendTime {
    pub(crate) const NONE: Self = Self(0);

    /// What a rewrite at this level keeps of a time.
    pub(crate) fn of(time: Timestamp, level: FeatureLevel) -> Self {
        let seconds = u32::try_from(time.since(Timestamp::EPOCH).as_millis().div_ceil(1_000)).ok();
        Self(seconds.filter(|_| level >= FeatureLevel::REWRITES_KEEP_APPEND_TIME).unwrap_or(0))
    }

    pub(crate) fn is_none(&self) -> bool {
        *self == Self::NONE
    }

    /// The append time of records whose object was written at this time.
    pub(crate) fn or(self, written: Timestamp) -> Timestamp {
        if self.is_none() { written } else { written.min(Timestamp::from_millis(i64::from(self.0) * 1_000)) }
    }
}
