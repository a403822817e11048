//! The timestamp type of merged records.
//!
//! Design: `docs/dev/design/append.md`.

use carnax_core::topic::TimestampType;

use crate::State;
use crate::log::partition::Slice;
use crate::log::topic::Topic;

/// The timestamp type that the records of merged slices have in common, which is required since a rewritten slice does
/// not record it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct CommonTimestampType(Option<TimestampType>);

impl CommonTimestampType {
    /// Whether a slice has the same type as those before it.
    pub(super) fn accepts(&mut self, state: &State, topic: &Topic, slice: &Slice) -> bool {
        if state.segments.rewritten().contains_key(&slice.segment) {
            return true;
        }
        let own = topic.timestamp_type_in(slice.segment);
        *self.0.get_or_insert(own) == own
    }

    /// Whether the merged records get their append time as timestamp.
    pub(super) fn stamps_append_time(self) -> bool {
        self.0 == Some(TimestampType::LogAppendTime)
    }
}
