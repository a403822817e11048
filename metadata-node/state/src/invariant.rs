//! Invariants of the state: one function per invariant, with the reason why it holds.
//!
//! For tests and the simulation. A check visits the whole state.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::{PartitionIndex, SegmentId, TopicPartition};
use carnax_core::limits;
use carnax_core::object_key::SEGMENT_FOLDERS;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::usage::{Month, Traffic};
use carnax_rpc::JobKind;

use crate::State;
use crate::deliberate_bugs;
use crate::log::inline::{InlineSegment, InlineSegments, InlineWindow};
use crate::log::partition::{Partition, Slice};
use crate::log::segment::SegmentNumber;
use crate::maintenance::job::Jobs;
use crate::producer::message_group::is_message_group;
use crate::usage::Period;

mod group;
mod keys;
mod ledger;
mod mirror;
mod queue;
mod registry;
mod table;
mod transaction;
mod watch;
mod work;

use keys::{idempotency_keys_are_valid, once_keys_are_indexed};
pub use ledger::{Job, Ledger, QueueJobs, Records, Stored};
pub(crate) use watch::{after, before, merge_reads_inline, merged_twice, round_planned, wide_round_planned};
pub use watch::{
    broken, inconsistent_snapshot, keep, keep_states, last_state, merge_rounds, watch, wide_plans,
};
pub use work::{work_of_entries, work_of_expiry};

/// Returns the names of the given predicates that are false for a value.
macro_rules! violated {
    ($value:expr, $($holds:ident),* $(,)?) => {{
        let mut names = Vec::new();
        $(if !$holds($value) {
            names.push(stringify!($holds));
        })*
        names
    }};
}
use violated;

/// Returns the violated invariants of a state.
pub fn check(state: &State) -> Vec<String> {
    let mut broken = Vec::new();
    for (on, partition) in partitions(state) {
        let names = violated!(
            partition,
            bounds_are_ordered,
            slices_are_in_order,
            slice_tree_is_valid,
            strays_have_offsets,
            releases_are_in_order
        );
        broken.extend(names.into_iter().map(|name| format!("{on}: {name}")));
    }
    let names = violated!(
        state,
        holes_were_aborted,
        live_counts_match_slices,
        slices_are_inside_objects_and_disjoint,
        names_and_ids_match,
        counters_match,
        audit_topic_is_intact,
        sessions_are_watched,
        ids_were_assigned,
        recent_segments_are_complete,
        producers_are_valid,
        idempotency_keys_are_valid,
        once_keys_are_indexed,
        kafka_producers_are_valid,
        wakeup_cursors_are_committed,
        jobs_are_valid,
        segments_are_in_order_of_commit,
        rewritten_segments_match_their_partition,
        late_segments_have_one_partition,
        inline_segments_are_valid,
        compactions_are_committed,
        trimmed_records_await_erasure,
        erasures_match_their_topics,
        tokens_are_valid,
        usage_is_valid,
        shares_are_counted,
        backlog_is_valid,
    );
    broken.extend(names.into_iter().map(str::to_owned));
    broken.extend(group::check(state));
    broken.extend(mirror::check(state));
    broken.extend(queue::check(state));
    broken.extend(registry::check(state));
    broken.extend(table::check(state));
    broken.extend(transaction::check(state));
    broken
}

/// Returns the invariants that a step from one state to a later one violates.
pub fn check_step(before: &State, after: &State) -> Vec<String> {
    let mut broken = Vec::new();
    if after.log_time < before.log_time || after.applied < before.applied {
        broken.push("log time and applied index never decrease".to_owned());
    }
    let earlier: BTreeMap<TopicPartition, &Partition> = partitions(before).collect();
    for (on, now) in partitions(after) {
        // Offsets are assigned, and ranges opened, at the end only. A trim moves the log start forward.
        let is_forward = earlier.get(&on).is_none_or(|was| {
            was.end <= now.end && was.stable_offset() <= now.stable_offset() && was.log_start <= now.log_start
        });
        if !is_forward {
            broken.push(format!("{on}: bounds never decrease"));
        }
    }
    let InlineWindow { assigned, archived, .. } = after.inline_window;
    let waiting = archived.map_or(0, |archived| assigned.saturating_sub(archived.offsets));
    if assigned > before.inline_window.assigned && waiting > deliberate_bugs::inline_offsets_max() {
        broken.push("the archive of the log lacks few inline offsets".to_owned());
    }
    broken.extend(group::check_step(before, after));
    broken
}

/// A trim above the stable offset and an append beyond `Offset::MAX` are refused.
fn bounds_are_ordered(partition: &Partition) -> bool {
    partition.log_start <= partition.stable_offset() && partition.end <= Offset::MAX
}

/// An append adds its slice at the end and moves that to the end of the slice. A trim removes only slices that end at or
/// below the log start. A page replaces the first slices. So the slices are in order, and the first one ends after the log
/// start.
fn slices_are_in_order(partition: &Partition) -> bool {
    let ranges = covered_ranges(partition);
    ranges.first().is_none_or(|first| partition.log_start < first.1)
        && ranges.last().is_none_or(|last| last.1 <= partition.end)
        && ranges.windows(2).all(|pair| pair[0].1 <= pair[1].0)
}

/// All holes are counted: only an abort removes slices above the log start, and only a mirror skips offsets.
fn holes_were_aborted(state: &State) -> bool {
    let holes = |(_, partition): (_, &Partition)| {
        let readable = |(base, end): (Offset, Offset)| end.since(base.max(partition.log_start));
        let covered = covered_ranges(partition).into_iter().map(readable).fold(0, u64::saturating_add);
        partition.end.since(partition.log_start).saturating_sub(covered)
    };
    partitions(state).map(holes).fold(0, u64::saturating_add) <= state.transactions.aborted_offsets
}

/// A release is added when the stable offset moves on, which it never takes back.
fn releases_are_in_order(partition: &Partition) -> bool {
    let releases = &partition.releases.0;
    releases.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1)
        && releases.last().is_none_or(|(from, _)| *from < partition.stable_offset())
}

/// A trim notes the page or slice that it ends in, and whatever replaces that inherits the note.
fn trimmed_records_await_erasure(state: &State) -> bool {
    let noted = || partitions(state).filter(|_| state.erases());
    let pages = noted().filter(|(_, partition)| partition.has_trimmed_page()).map(|(on, _)| on);
    let mut slices = noted().filter_map(|(_, partition)| partition.trimmed_slice());
    pages.eq(state.erasure.trimmed_pages.keys().copied())
        && slices.all(|slice| state.segments.partly_dead_since(slice.segment).is_some())
}

fn erasures_match_their_topics(state: &State) -> bool {
    let mut erasures = state.erasure.keys.0.iter();
    let mut letter_topics = state.erasure.letter_topics.iter().flat_map(<[_; 2]>::from);
    erasures.all(|(id, erasure)| state.topics.get(id.topic).is_some_and(|topic| erasure.is_valid_for(topic)))
        && letter_topics.all(|id| state.topics.get(id).is_some())
}

/// Each change of a leaf updates the summaries on the path to it.
fn slice_tree_is_valid(partition: &Partition) -> bool {
    partition.slices.faults().is_empty()
}

/// A segment commit counts the slices that it creates; deleting and trimming count those that they remove. At zero, the
/// segment moves to the dead segments, which no slice refers to.
fn live_counts_match_slices(state: &State) -> bool {
    let mut counts: BTreeMap<SegmentNumber, u32> = BTreeMap::new();
    for slices in partitions(state).map(|(_, partition)| &partition.slices).chain(&state.backlog.slices) {
        slices.visit(&mut |slice| *counts.entry(slice.segment).or_default() += 1);
    }
    let dead: BTreeSet<SegmentNumber> = state.segments.dead().keys().map(|(_, number)| *number).collect();
    let ids: BTreeSet<SegmentId> = state.segments.iter().map(|(_, segment)| segment.id).collect();
    state
        .segments
        .iter()
        .map(|(number, segment)| (number, segment.live))
        .eq(counts.iter().map(|(n, c)| (*n, *c)))
        && counts.keys().all(|number| state.segments.get(*number).is_some() && !dead.contains(number))
        && ids.len() as u64 == state.segments.live_count()
}

fn strays_have_offsets(partition: &Partition) -> bool {
    partition.strays.is_valid_for(partition.end)
}

/// A unit is refused if its bytes are outside the object or overlap those of an accepted unit.
fn slices_are_inside_objects_and_disjoint(state: &State) -> bool {
    let mut ranges = Vec::new();
    for (_, partition) in partitions(state) {
        let range = |slice: &Slice| (slice.segment, slice.bytes().start, slice.bytes().end());
        ranges.extend(slices_of(partition).iter().map(range));
    }
    ranges.sort_unstable();
    let inside = ranges.iter().all(|(number, start, end)| {
        let size = state.segments.get(*number).map(|segment| u64::from(segment.size));
        end.is_some_and(|end| *start < end && size.is_some_and(|size| end <= size))
    });
    inside && ranges.windows(2).all(|pair| pair[0].0 != pair[1].0 || pair[0].2 <= Some(pair[1].1))
}

/// The indexes change together, and the id of a purged topic moves to the former topics.
fn names_and_ids_match(state: &State) -> bool {
    let topics = &state.topics;
    topics.by_id.len() == topics.by_name.len() + topics.deleted.len()
        && topics.by_id.iter().all(|(id, topic)| match topic.deletion {
            Some(deletion) => {
                topics.deleted.contains(&(deletion.time, *id)) && !topic.typed.deletion_protection
            }
            None => topics.by_name.get(&topic.name) == Some(id),
        })
        && topics.by_id.keys().all(|id| !topics.former.contains_key(id))
        && topics.ended.len() == topics.deleted.len() + topics.former.len()
        && topics.former.len() == topics.former_order.len()
        && topics.former_order.iter().all(|id| topics.former.contains_key(id))
}

/// No command deletes the audit log, or changes more than its table.
fn audit_topic_is_intact(state: &State) -> bool {
    let id = carnax_rpc::audit_topic_id();
    !state.topics.former.contains_key(&id)
        && state.topics.get(id).is_none_or(|topic| {
            topic.partition_count() == 1
                && topic.typed.retention == Some(state.settings.typed.audit_retention)
        })
}

/// Every change updates the counters and respects the limits.
fn counters_match(state: &State) -> bool {
    let topics = &state.topics;
    let mut partition_count = 0_u64;
    let mut slice_count = 0_u64;
    let mut page_count = 0_u64;
    for (_, partition) in partitions(state) {
        partition_count += 1;
        slice_count += slices_of(partition).len() as u64;
        page_count += partition.pages.all().len() as u64;
    }
    partition_count == topics.partition_count
        && topics.partition_refs().filter(|of| of.topic.deletion.is_some()).count() as u64
            == topics.deleted_partitions
        && slice_count == topics.slice_count
        && page_count == topics.page_count
        && topics.by_id.values().map(|topic| topic.quorum_count()).sum::<u64>() == topics.quorum_count
        && partition_count <= limits::PARTITIONS_MAX as u64
        && topics.by_id.len() <= limits::TOPICS_MAX
        && state.segments.iter().count() as u64 == state.segments.live_count()
}

/// A session and its watch entry are added and removed together, and the entry has the time `last_seen`.
fn sessions_are_watched(state: &State) -> bool {
    let sessions = &state.sessions;
    let seen: BTreeMap<_, _> = sessions.iter().map(|(id, session)| (id, session.last_seen)).collect();
    sessions.len() <= limits::SESSIONS_MAX
        && sessions.watch().len() == seen.len()
        && sessions.watch().iter().all(|(at, id)| seen.get(id) == Some(at))
        && seen.values().all(|last_seen| *last_seen <= state.log_time)
}

/// The highest assigned id is stored, and later ids are higher.
fn ids_were_assigned(state: &State) -> bool {
    let next = state.segments.next_number();
    state.sessions.iter().all(|(id, _)| id <= state.sessions.last_id())
        && state.cluster.iter().all(|cluster| cluster.nodes.keys().all(|id| *id <= cluster.last_node))
        && state.segments.iter().all(|(number, _)| number < next)
        && state.segments.dead().keys().all(|(index, number)| *number < next && *index <= state.applied)
}

/// A wake-up is deleted with its topic. Its cursors move at most to the stable offsets, which never decrease.
fn wakeup_cursors_are_committed(state: &State) -> bool {
    state.wakeups.iter().count() == state.wakeups.len()
        && state.wakeups.iter().all(|(topic, _, wakeup)| {
            let committed = |(partition, offset): (&PartitionIndex, &Offset)| {
                let known = state.topics.get(topic).and_then(|topic| topic.partition(*partition).ok());
                known.is_some_and(|known| *offset <= known.stable_offset())
            };
            wakeup.version <= state.applied && wakeup.announced.iter().all(committed)
        })
}

/// Times are the log time of earlier entries. A lease requires a pass, and a pass visits each folder once.
fn jobs_are_valid(state: &State) -> bool {
    let Jobs { written, done_until, pass, lease, last_success, others } = &state.jobs;
    let others_are_valid = others.iter().all(|(kind, job)| {
        *kind != JobKind::CollectOrphans
            && job.leases.is_sorted_by(|a, b| a.id < b.id)
            && job.leases.last().is_none_or(|last| last.id <= state.applied)
            && job.last_success.is_none_or(|time| time <= state.log_time)
    });
    let times = [Some(*written), Some(*done_until), pass.map(|pass| pass.until), *last_success];
    others_are_valid
        && times.into_iter().flatten().all(|time| time <= state.log_time)
        && pass.is_none_or(|pass| pass.folders_done <= SEGMENT_FOLDERS)
        && lease.as_ref().is_none_or(|lease| pass.is_some() && lease.id <= state.applied)
}

/// Grants are checked before they are stored, and times are log time.
fn tokens_are_valid(state: &State) -> bool {
    let is_past = |time| time <= state.log_time;
    state.tokens.len().max(state.tokens.configured.len()) <= limits::TOKENS_MAX
        && state.tokens.inherited.is_none_or(|hash| state.tokens.last_configured() == Some(hash))
        && state.tokens.principals.is_valid()
        && state.tokens.logins.is_valid(state.log_time)
        && state.tokens.iter().all(|(_, token)| {
            token.is_valid() && is_past(token.created) && token.last_used.is_none_or(is_past)
        })
}

/// Each change of a holding is noted, and counted at the end of its command or unit.
fn shares_are_counted(state: &State) -> bool {
    state.recounted_shares() == state.shares
}

/// Empty trees are not added, and earlier levels finish the work after each command.
fn backlog_is_valid(state: &State) -> bool {
    state.backlog.slices.iter().all(|slices| slices.last().is_some())
        && (state.removes_in_steps() || state.backlog.is_empty())
}

/// Rows belong to existing topics and tokens, the sum over topics is at most the total, and reports are from the past.
fn usage_is_valid(state: &State) -> bool {
    let usage = &state.usage;
    let is_valid = |period: &Period| {
        let part = period.topics.values().fold(Traffic::default(), |sum, row| sum.plus(*row));
        let whole = period.traffic;
        period.topics.keys().chain(period.inline_topics.keys()).all(|id| state.topics.get(*id).is_some())
            && period.inline_topics.values().sum::<u64>() <= period.inline_bytes
            && period.tokens.keys().all(|id| state.tokens.has_account(id))
            && part.records_in <= whole.records_in
            && part.bytes_in <= whole.bytes_in
            && part.records_out <= whole.records_out
            && part.bytes_out <= whole.bytes_out
    };
    is_valid(&usage.this)
        && is_valid(&usage.last)
        && usage.is_valid()
        && usage.month.is_none_or(|month| month <= Month::of(state.log_time))
        && (usage.month.is_some() || usage.this.is_empty() && usage.last.is_empty())
        && usage.reporters().all(|(_, reporter)| reporter.at <= state.log_time)
}

/// A round ends at or below the stable offset. A mark is set at the end of the clean part, and removed when that shrinks.
fn compactions_are_committed(state: &State) -> bool {
    state.compactions.iter().all(|(on, compaction)| {
        let known = state.topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok());
        let (index, time) = compaction.finished;
        known.is_some_and(|known| compaction.clean_until <= known.stable_offset())
            && compaction.mark.is_none_or(|(until, since)| until <= compaction.clean_until && since <= time)
            && index <= state.applied
            && time <= state.log_time
    })
}

/// Numbers are assigned in the order of commits, and log time never decreases.
fn segments_are_in_order_of_commit(state: &State) -> bool {
    state.segments.iter().map(|(_, segment)| segment.append_time).is_sorted()
}

/// A replacement records its segment until the dead object is deleted. An object for one partition has only slices of
/// that partition.
fn rewritten_segments_match_their_partition(state: &State) -> bool {
    let segments = &state.segments;
    let dead: BTreeSet<SegmentNumber> = segments.dead().keys().map(|(_, number)| *number).collect();
    let known = |number: &SegmentNumber| segments.get(*number).is_some() || dead.contains(number);
    segments.rewritten().keys().all(known)
        && partitions(state).all(|(on, partition)| {
            let only = |slice: &Slice| segments.rewritten().get(&slice.segment).copied().flatten();
            slices_of(partition).iter().all(|slice| only(slice).is_none_or(|only| only == on))
        })
}

/// A segment is committed within the deadline of its id, or returns from a manifest page, which lists only objects of one
/// partition. The search for orphans finds the first kind by its time and the second one by its partition.
fn late_segments_have_one_partition(state: &State) -> bool {
    state.segments.iter().all(|(number, segment)| {
        segment.append_time.since(segment.id.time()) <= limits::COMMIT_DEADLINE
            || state.segments.rewritten().get(&number).is_some_and(Option::is_some)
    })
}

/// An inline segment is stored with all partitions of its slices and removed with the last slice. A replacement never
/// writes one. A mark of the archive is checked before it is stored.
fn inline_segments_are_valid(state: &State) -> bool {
    let segments = &state.segments;
    let window = state.inline_window;
    let inline: BTreeMap<SegmentNumber, &InlineSegment> = segments.inline().iter().collect();
    let is_live = |(number, inline): (&SegmentNumber, &&InlineSegment)| {
        let size = segments.get(*number).map(|segment| u64::from(segment.size));
        size == Some(inline.object.len() as u64) && !segments.rewritten().contains_key(number)
    };
    let is_listed = |on: TopicPartition, slice: &Slice| {
        inline.get(&slice.segment).is_none_or(|inline| inline.partitions.contains(&on))
    };
    inline.iter().all(is_live)
        && (state.inline_rate.bytes == 0 || state.inline_rate.time <= state.log_time)
        && partitions(state)
            .all(|(on, partition)| slices_of(partition).iter().all(|slice| is_listed(on, slice)))
        && inline.values().map(|inline| InlineSegments::size_of(&inline.object)).sum::<u64>()
            == segments.inline().bytes()
        && window.archived.is_none_or(|mark| window.includes(&mark, state.log_time))
}

/// A segment is recorded when it is committed, and kept as long as its id would be accepted again.
fn recent_segments_are_complete(state: &State) -> bool {
    let oldest = state.segments.open_from(state.log_time, state.settings.typed.commit_deadline);
    let newest = state.log_time.saturating_add(limits::CLOCK_AHEAD_MAX);
    let recent = state.segments.recent();
    recent.iter().all(|id| id.time() <= newest)
        && state
            .segments
            .iter()
            .all(|(_, segment)| segment.id.time() < oldest || recent.contains(&{ segment.id }))
}

/// Expired producers are removed before each entry, and a change sets `last_seen` to log time. A producer and its watch
/// entry are added and removed together, and the entry has the time `last_seen`. The slices of stored replies
/// are counted and limited.
fn producers_are_valid(state: &State) -> bool {
    let producers = &state.producers;
    let seen: BTreeMap<_, _> = producers.iter().map(|(id, producer)| (id, producer.last_seen)).collect();
    let window = state.settings.typed.producer_window;
    let slices: u64 = producers.iter().map(|(_, producer)| producer.slices()).sum();
    let watch = producers.watch();
    watch.all.len() == seen.len()
        && watch.all.iter().all(|(at, id)| seen.get(id) == Some(at))
        && watch.groups.iter().eq(watch.all.iter().filter(|(_, id)| is_message_group(id)))
        && watch.temporary == producers.iter().filter_map(|(id, known)| known.temporary_entry(id)).collect()
        && seen.values().all(|seen| state.may_keep(*seen, window))
        && producers.iter().all(|(_, producer)| producer.is_valid())
        && slices == producers.slices()
        && slices.saturating_add(state.keys.slices()) <= limits::REMEMBERED_SLICES_MAX
}

/// Expired Kafka producers are removed before each entry, with all their partitions. A deleted topic removes its own.
/// Indexes are updated with their tables.
fn kafka_producers_are_valid(state: &State) -> bool {
    let producers = &state.kafka_producers;
    let known: BTreeMap<_, _> = producers.producers().collect();
    let window = state.settings.typed.kafka_producer_window;
    let is_current = |seen| state.may_keep(seen, window);
    let by_topic: BTreeSet<_> = producers.partitions().map(|((id, on), _)| (on.topic, id)).collect();
    let used: BTreeSet<_> = by_topic.iter().map(|(_, id)| *id).collect();
    let is_watched = |(at, id): &(Timestamp, _)| known.get(id).is_some_and(|known| *at == known.last_seen);
    known.values().all(|producer| producer.opened <= producer.last_seen && is_current(producer.last_seen))
        && producers.watch().len() == known.len()
        && known.keys().map(|id| producers.partitions_of(*id)).sum::<u64>()
            == producers.partition_count() as u64
        && producers.watch().iter().all(is_watched)
        && by_topic.iter().eq(producers.by_topic())
        && known.keys().filter(|id| !used.contains(*id)).eq(producers.unused())
        && producers.partitions().all(|((id, on), sequences)| {
            let partition = state.topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok());
            let newest = sequences.batches.last().map(|batch| batch.base_offset);
            known.contains_key(&id)
                && sequences.is_valid()
                && state.may_refer_to(on)
                && partition.is_none_or(|partition| newest < Some(partition.end.0))
        })
}

fn partitions(state: &State) -> impl Iterator<Item = (TopicPartition, &Partition)> {
    state.topics.partition_refs().map(|known| (known.on, known.partition))
}

/// The first offset and the end of each page and slice.
fn covered_ranges(partition: &Partition) -> Vec<(Offset, Offset)> {
    let pages = partition.pages.all().iter().map(|page| (page.base, page.end));
    pages.chain(slices_of(partition).iter().map(|slice| (slice.base, slice.end()))).collect()
}

fn slices_of(partition: &Partition) -> Vec<Slice> {
    let mut slices = Vec::new();
    partition.slices.visit(&mut |slice| slices.push(*slice));
    slices
}
