//! Maintenance of the log: jobs, replaced slices, retention, removal of dead objects, key compaction.
//!
//! A replacement covers exactly the offsets of its sources, and the holes between them. It is refused if these have changed
//! since the worker made its plan, or if an abort could later remove only some of them.
//! From level 13 on, it may omit offsets below the log start.
//!
//! Design: `docs/dev/design/merges.md`.

use carnax_core::id::{LogIndex, PageId, SegmentNumber};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    CompactionFinished, DeadForgotten, FinishCompaction, ForgetDead, JobTask, ReplaceSlices, ReplacedPart,
    ReportJob, SlicesReplaced, TakeJob,
};

use super::commit::{check_size, stale_incarnation};
use super::unit::{at_most, invalid};
use crate::command::{self, Apply, Outcome, Reply};
use crate::deliberate_bugs::Threshold;
use crate::feature_level::FeatureLevel;
use crate::log::append_time::KeptAppendTime;
use crate::log::partition::{Partition, Slice};
use crate::log::segment::{Moment, Segment, Segments};
use crate::log::topic::PartitionRef;
use crate::maintenance::retention;
use crate::state::State;

/// Slices that one `Retain` removes. The leader proposes another one for the rest.
const RETAIN_SLICES_MAX: usize = 50_000;
/// The positions of queues that it moves.
const RETAIN_POSITIONS_MAX: usize = 5_000;

impl Apply for ReplaceSlices {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let ReplaceSlices { incarnation, segment, size, parts } = self;
        let cluster = state.cluster()?;
        if *incarnation != cluster.incarnation {
            return Err(stale_incarnation(*incarnation, cluster.incarnation));
        }
        state.check_id(at, *segment)?;
        let size = check_size(*size)?;
        check_parts(parts, size, at.level)?;
        let number = state.segments.next_number();
        let only = if let [part] = &parts[..] { Some(part.on) } else { None };
        let trimmed = parts.iter().filter_map(|part| state.keeps_trimmed_since(at, part)).min();
        let mut replaced = Vec::with_capacity(parts.len());
        let mut sources = Vec::new();
        for part in parts {
            replaced.push(state.replace_part(at, part, number, &mut sources));
        }
        let live = u32::try_from(replaced.iter().filter(|replaced| **replaced).count()).unwrap_or(u32::MAX);
        state.segments.remember(*segment, at.time, state.settings.typed.commit_deadline);
        state.segments.mark_next_rewritten(only);
        let new = Segment { id: *segment, incarnation: *incarnation, append_time: at.time, size, live };
        state.segments.insert(new, at);
        if state.erases() && (trimmed.is_some() || replaced.contains(&false)) {
            state.segments.mark_partly_dead(number, trimmed.unwrap_or(at.time));
        }
        state.topics.slice_count = state.topics.slice_count.saturating_add(u64::from(live));
        state.drop_slices(at, &sources);
        state.jobs.note_write(at);
        Ok(Reply::SlicesReplaced(SlicesReplaced { replaced }))
    }
}

impl Apply for command::Retain<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        at_most("partitions", self.partitions.len(), limits::RETAIN_PARTITIONS_MAX)?;

        let mut moved = 0;
        let mut positions = 0;
        let mut woken = Vec::new();
        let mut slices_left = if at.level >= FeatureLevel::BOUNDED_ENTRIES {
            Threshold::RetainedSlices.of(RETAIN_SLICES_MAX)
        } else {
            usize::MAX
        };
        for on in self.partitions {
            let Some(topic) = state.topics.live(on.topic) else { continue };
            let Ok(partition) = topic.partition(on.partition) else { continue };
            let known = PartitionRef { on: *on, topic, partition };
            if state.mirrors.leaves_retention_to_source(known, at.level) {
                continue;
            }

            let expiry = Moment { time: state.retention_time(at.time, topic.typed.retention), ..at };
            let holds = || state.groups.queues.holds(&state.topics, expiry, *on);
            let start =
                retention::log_start(known, &state.segments, &state.tables, holds, expiry, &mut slices_left);
            let Some(start) = start else { continue };

            moved += 1;
            positions += state.groups.queues.readers(&topic.name);
            if at.level >= FeatureLevel::COUNTED_LOSSES {
                positions += state.groups.queues.with_letters_in(on.topic).count();
            }
            state.move_log_start(at, *on, start);
            woken.extend(state.groups.queues.woken_by_trim(&state.topics, *on));
            if at.level >= FeatureLevel::BOUNDED_ENTRIES
                && positions >= Threshold::RetainedPositions.of(RETAIN_POSITIONS_MAX)
            {
                break;
            }
        }
        Ok(Reply::Retained { moved, woken })
    }
}

impl Apply for ForgetDead {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        let ForgetDead { objects, pages } = self;
        at_most("dead objects", objects.len().saturating_add(pages.len()), limits::FIND_DEAD_MAX)?;
        let forget =
            |(died_at, number): &&(LogIndex, SegmentNumber)| state.segments.forget_dead(*died_at, *number);
        let forgotten = objects.iter().filter(forget).count() as u64;
        let forget = |(died_at, page): &&(LogIndex, PageId)| state.dead_pages.forget(*died_at, *page);
        let forgotten = forgotten + pages.iter().filter(forget).count() as u64;
        let dead = state.segments.dead().len() + state.dead_pages.len();
        Ok(Reply::DeadForgotten(DeadForgotten { forgotten, dead: dead as u64 }))
    }
}

impl Apply for FinishCompaction {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let incarnation = state.cluster()?.incarnation;
        if self.incarnation != incarnation {
            return Err(stale_incarnation(self.incarnation, incarnation));
        }
        let finished = state.compactions.finish(&state.topics, at, self)?;
        Ok(Reply::CompactionFinished(CompactionFinished { finished }))
    }
}

impl Apply for TakeJob {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let incarnation = state.cluster()?.incarnation;
        let had_pass = state.jobs.pass.is_some();
        let mut taken = state.jobs.take(&state.settings.typed, at, self, incarnation)?;

        if let Some(JobTask::CollectOrphans { from, .. }) = taken.job.as_mut().map(|job| &mut job.task) {
            if !had_pass {
                state.erasure.keys.begin_last_searches();
            }
            if state.erasure.keys.has_last_search() {
                *from = Timestamp::EPOCH;
            }
        }
        Ok(Reply::JobTaken(taken))
    }
}

impl Apply for ReportJob {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let had_pass = state.jobs.pass.is_some();
        let reported = state.jobs.report(at, self)?;

        if had_pass && state.jobs.pass.is_none() {
            state.erasure.keys.finish_last_searches();
        }
        Ok(Reply::JobReported(reported))
    }
}

impl State {
    /// If the new slice of a part begins below the log start: since when it has deleted records.
    fn keeps_trimmed_since(&self, at: Moment, part: &ReplacedPart) -> Option<Timestamp> {
        let partition = self.topics.get(part.on.topic)?.partition(part.on.partition).ok()?;
        (part.base_offset < partition.log_start).then(|| {
            // A worker that has cut the slice has missed only trims after its plan.
            let uncut = partition.trimmed_slice().filter(|first| first.base == part.base_offset);
            uncut.and_then(|first| self.segments.partly_dead_since(first.segment)).unwrap_or(at.time)
        })
    }

    /// Replaces the slices of a part if they are unchanged; adds their segments to `sources`.
    fn replace_part(
        &mut self,
        at: Moment,
        part: &ReplacedPart,
        number: SegmentNumber,
        sources: &mut Vec<SegmentNumber>,
    ) -> bool {
        let known = self.topics.get(part.on.topic).and_then(|topic| topic.partition(part.on.partition).ok());
        let new = known.and_then(|partition| new_slice(partition, &self.segments, at, part, number));
        let Some(new) = new else { return false };
        let partition = self.topics.get_mut(part.on.topic);
        let partition = partition.and_then(|topic| topic.partition_mut(part.on.partition));
        partition.expect("the partition was found above").slices.replace(new);
        sources.extend_from_slice(&part.sources);
        true
    }

    /// Removes one reference per entry of `of` from the segments.
    pub(crate) fn drop_slices(&mut self, at: Moment, of: &[SegmentNumber]) {
        for segment in of {
            self.segments.drop_slice(*segment, at);
        }
        self.topics.slice_count = self.topics.slice_count.saturating_sub(of.len() as u64);
        self.lower_slice_ceiling();
    }
}

/// The replacement for the sources of a part, if they are unchanged.
fn new_slice(
    partition: &Partition,
    segments: &Segments,
    at: Moment,
    part: &ReplacedPart,
    segment: SegmentNumber,
) -> Option<Slice> {
    let ReplacedPart { base_offset, end_offset, sources, bytes, max_timestamp, .. } = part;
    let found = partition.slices.some_from(*base_offset, sources.len());
    let first = found.first()?;
    let last = found.last()?;

    // This is the compare-and-swap. Every rewrite gives its slice a new segment number, and numbers are never
    // reused. So the same numbers over the same offsets are the bytes that the worker has read, and it cannot
    // bring back a record that was compacted, erased or aborted since. Only the start may differ: a worker
    // may omit records below the log start, which never moves back.
    let same_segments = found.iter().map(|slice| slice.segment).eq(sources.iter().copied());
    let is_cut = at.level >= FeatureLevel::CUT_REPLACEMENTS
        && (first.base..=partition.log_start).contains(base_offset);
    if !same_segments || (first.base != *base_offset && !is_cut) || last.end() != *end_offset {
        return None;
    }

    // An abort removes whole slices. A slice across the boundary of an open range would lose the records of
    // other producers with it.
    if !found.is_sorted_by(|first, second| partition.can_join(first, second)) {
        return None;
    }

    // The newest append time of the sources lets no record expire early. With the time of this rewrite
    // instead, regular erasures could keep records from ever expiring.
    let appended = found.iter().map(|slice| slice.append_time(segments).unwrap_or(at.time)).max()?;
    Some(Slice {
        base: *base_offset,
        segment,
        max_timestamp: new_timestamp(&found, segments, at, *max_timestamp)?,
        start: u32::try_from(bytes.start).ok()?,
        length: u32::try_from(bytes.length).ok()?,
        records: u32::try_from(last.end().since(*base_offset)).ok()?,
        appended: KeptAppendTime::of(appended, at.level),
    })
}

/// The largest timestamp of a replacement, which retention and searches rely on.
///
/// The value that a worker reports comes from the headers of batches, where it may be unset, so it can be too low.
fn new_timestamp(
    sources: &[Slice],
    segments: &Segments,
    at: Moment,
    reported: Timestamp,
) -> Option<Timestamp> {
    if at.level < FeatureLevel::RETENTION_STAY {
        return sources.iter().map(|slice| slice.max_timestamp.min(reported)).max();
    }
    let append_time =
        |slice: &Slice| segments.get(slice.segment).map_or(at.time, |segment| segment.append_time);
    sources.iter().map(|slice| slice.max_timestamp_or(append_time(slice))).max()
}

fn check_parts(parts: &[ReplacedPart], size: u32, level: FeatureLevel) -> Result<(), Problem> {
    let parts_max = if level >= FeatureLevel::MERGE_ROUNDS {
        limits::MERGE_ROUND_PARTS_MAX
    } else {
        limits::MERGE_PARTS_MAX
    };
    at_most("parts of a replacement", parts.len(), parts_max)?;
    let sources = parts.iter().map(|part| part.sources.len()).fold(0_usize, usize::saturating_add);
    at_most("slices of a replacement", sources, limits::MERGE_SLICES_MAX)?;
    let in_order = |a: &ReplacedPart, b: &ReplacedPart| {
        a.on < b.on || (level >= FeatureLevel::MERGE_ROUNDS && a.on == b.on && a.end_offset <= b.base_offset)
    };
    if parts.is_empty() || !parts.is_sorted_by(in_order) {
        let rule =
            if level >= FeatureLevel::MERGE_ROUNDS { "without common offsets" } else { "one per partition" };
        return Err(invalid(format_args!(
            "a replacement needs parts in order of topic and partition, {rule}"
        )));
    }
    let mut free_from = 0;
    for ReplacedPart { bytes, .. } in parts {
        let end = bytes.end().filter(|end| *end <= u64::from(size) && bytes.length > 0);
        let Some(end) = end.filter(|_| bytes.start >= free_from) else {
            return Err(invalid(format_args!(
                "bytes {bytes} are outside the object or overlap another part"
            )));
        };
        free_from = end;
    }
    Ok(())
}
