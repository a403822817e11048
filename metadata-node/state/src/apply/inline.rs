//! Decides whether the state stores the object of a segment until it is moved to the object store.
//!
//! | condition | protects |
//! |---|---|
//! | all topics of the segment have `append.durability=quorum` | the promise, even if the frontend does not know of a change yet |
//! | at least three metadata nodes vote | the disks of a majority are at least two |
//! | the object is small | the time of all other commits |
//! | all objects in the state have at most `inline.bytes` | memory and snapshots |
//! | the recent objects stay within `inline.bytes.per.second` | the disks, the network and the archive of the nodes |
//! | the archive of the log lacks few of the offsets, and none for long | a [restore](crate::restore) |
//!
//! If a condition does not hold, nothing changes, and the frontend uploads the same object.
//!
//! Design: `docs/dev/design/small-appends.md`.

use std::collections::BTreeSet;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_rpc::{AppendDurability, AppendedSlice, SegmentCommit, UnitCommit, UnitOutcome};

use super::unit::invalid;
use crate::command::{self, Apply, Outcome, Reply};
use crate::feature_level::FeatureLevel;
use crate::log::inline::{InlineSegment, InlineSegments};
use crate::log::segment::{Moment, Segment};
use crate::state::State;

/// The number of voters from which on a majority has more than one disk that may fail.
const VOTERS_MIN: usize = 3;

impl Apply for command::NoteArchived<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        if self.inline.is_some_and(|mark| !state.inline_window.includes(&mark, at.time)) {
            return Err(invalid("a mark of the archive is ahead of the log"));
        }
        state.inline_window.note(*self.inline);
        Ok(Reply::ArchiveNoted)
    }
}

impl Apply for command::NoteLeaderMemory<'_> {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        state.inline_rate.leader_memory_gib = *self.gib;
        Ok(Reply::LeaderMemoryNoted)
    }
}

impl State {
    /// The effective value of `inline.bytes.per.second`.
    pub(crate) fn inline_rate_max(&self) -> u64 {
        self.settings.typed.inline_bytes_per_second.unwrap_or(self.inline_rate.default_per_second())
    }

    /// Checks all conditions, for a segment that could be committed as an uploaded one.
    pub(super) fn check_inline(
        &self,
        at: Moment,
        commit: &SegmentCommit,
        content: &Bytes,
    ) -> Result<(), Problem> {
        if content.len() as u64 != commit.size {
            let detail = format_args!("size mismatch: expected {}, actual {}", commit.size, content.len());
            return Err(invalid(detail));
        }
        let voters = self.cluster()?.nodes.values().filter(|node| node.voter).count();
        if voters < VOTERS_MIN {
            let detail = format_args!("too few voters to store records: {voters}, at least {VOTERS_MIN}");
            return Err(upload_required(detail));
        }
        let limit = match at.level >= FeatureLevel::LARGE_INLINE {
            true => limits::INLINE_SEGMENT_BYTES_MAX,
            false => limits::INLINE_SEGMENT_BYTES_MAX_V0_2,
        };
        if content.len() > limit {
            let detail =
                format_args!("segment too large to be stored: {} bytes, limit {limit}", content.len());
            return Err(upload_required(detail));
        }
        let slices = || commit.units.iter().flat_map(|unit| &unit.slices);
        // Units for deleted topics are refused, unless they are repetitions. In both cases nothing is stored.
        let mut topics = slices().filter_map(|slice| self.topics.get(slice.topic));
        if let Some(topic) = topics.find(|topic| topic.typed.append_durability != AppendDurability::Quorum) {
            let detail = format_args!("topic {} has append.durability=bucket", topic.name);
            return Err(upload_required(detail));
        }
        let allowed = self.settings.inline_bytes(at.level);
        let stored = self.segments.inline().bytes();
        if stored.saturating_add(InlineSegments::size_of(content)) > allowed {
            let detail =
                format_args!("too many stored records: {stored} bytes, limit {allowed} (inline.bytes)");
            return Err(upload_required(detail));
        }
        let rate = self.inline_rate_max();
        if at.level >= FeatureLevel::INLINE_RATE && !self.inline_rate.has_room(rate, at.time) {
            let detail = format_args!("too many small appends: limit {rate} (inline.bytes.per.second)");
            return Err(upload_required(detail));
        }
        let offsets = slices().map(|slice| u64::from(slice.records)).fold(0, u64::saturating_add);
        if !self.inline_window.has_room(offsets, at.time) {
            return Err(upload_required("too many stored records are not in the archive of the log"));
        }
        Ok(())
    }

    /// Adds a checked segment whose units were decided.
    pub(super) fn insert_inline(
        &mut self,
        at: Moment,
        segment: Segment,
        content: &Bytes,
        outcomes: &[UnitOutcome],
    ) {
        let accepted = outcomes.iter().filter_map(|outcome| match outcome {
            UnitOutcome::Accepted { slices, .. } => Some(slices),
            UnitOutcome::Duplicate { .. } | UnitOutcome::Refused(_) => None,
        });
        let mut offsets = 0_u64;
        let mut partitions = BTreeSet::new();
        for AppendedSlice { topic, partition, records, .. } in accepted.flatten().copied() {
            offsets = offsets.saturating_add(records.into());
            partitions.insert(TopicPartition { topic, partition });
        }
        self.inline_window.assign(offsets, at.time);
        let partitions = partitions.into_iter().collect();
        self.segments.insert_inline(segment, InlineSegment { object: content.clone(), partitions });
    }

    /// Counts a stored segment for the limit of the rate, and the accepted records of clients for the usage.
    pub(super) fn count_inline(
        &mut self,
        at: Moment,
        content: &Bytes,
        units: &[UnitCommit],
        outcomes: &[UnitOutcome],
    ) {
        if at.level < FeatureLevel::INLINE_RATE {
            return;
        }
        let rate = self.inline_rate_max();
        self.inline_rate.add(InlineSegments::size_of(content), rate, at.time);

        for (unit, outcome) in units.iter().zip(outcomes) {
            if !unit.audit && matches!(outcome, UnitOutcome::Accepted { .. }) {
                self.usage.count_inline(&unit.slices, at.time);
            }
        }
    }
}

fn upload_required(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::UploadRequired, detail)
}
