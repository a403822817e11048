//! Where a key may have values besides its partition.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::ops::ControlFlow;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_rpc::keys::{KeyLocation, LocateKey, OvertakenRange, StrayRange};

use crate::State;
use crate::log::partition::Partition;
use crate::log::topic::{PartitionRef, Topic};

/// Describes a topic, and the offsets of its other partitions that may have a value of a key.
///
/// # Errors
/// `topic_not_found`, `topic_recreated`; `unavailable` while an open transaction hides acknowledged records among them.
pub fn locate_key(state: &State, request: &LocateKey) -> Result<KeyLocation, Problem> {
    let (id, topic) = state.topics.resolve(&request.topic)?;
    let own = PartitionIndex(request.hash % topic.partition_count());

    let mut others = Vec::new();
    for PartitionRef { on, partition, .. } in topic.partition_refs(id) {
        let strays = &partition.strays;
        if on.partition == own || !strays.modulus.may_have(request.hash, on.partition) {
            continue;
        }
        if hides_strays(partition) {
            return Err(hidden(topic, on.partition));
        }

        let offsets = strays.within(partition.log_start..partition.stable_offset());
        if !offsets.is_empty() {
            others.push(StrayRange {
                partition: on.partition,
                from: offsets.start,
                until: offsets.end,
                is_confirmed: strays.is_confirmed && offsets.start == strays.from,
            });
        }
    }

    let newer = topic.partition(own)?.strays.newer;
    let newest_from = newer.filter(|(appends, _)| *appends == topic.stray_appends).map(|(_, offset)| offset);
    let overtaken = overtaken(state, topic, request.hash, newest_from);
    Ok(KeyLocation { topic: state.mirrors.annotate(topic.describe(id)), others, newest_from, overtaken })
}

/// The offsets in the partition of a key that are not known to be newer than the lost stray values with its hash.
fn overtaken(state: &State, topic: &Topic, hash: u32, newest_from: Option<Offset>) -> Option<OvertakenRange> {
    let own = PartitionIndex(hash % topic.partition_count());
    let losses = (0..).map(PartitionIndex).zip(&topic.partitions).filter_map(|(index, partition)| {
        let lost = partition.lost_strays?;
        (index != own && lost.modulus.may_have(hash, index)).then_some((lost.appended, index))
    });
    let (appended, by) = losses.max()?;

    let partition = topic.partition(own).ok()?;
    let from = partition.log_start;
    let until = appended_after(state, partition, appended).min(newest_from.unwrap_or(Offset::MAX));
    (from < until).then_some(OvertakenRange { from, until, by })
}

/// An offset from which on all records were appended after a time. A page or a rewritten slice has only the time of its last
/// record.
fn appended_after(state: &State, partition: &Partition, time: Timestamp) -> Offset {
    if let Some(page) = partition.pages.all().iter().find(|page| page.append_time() > time) {
        return page.end;
    }

    let mut offset = partition.end;
    partition.slices.visit_from(partition.log_start, &mut |slice| {
        if slice.append_time(&state.segments).is_none_or(|appended| appended <= time) {
            return ControlFlow::Continue(());
        }
        let is_rewritten = state.segments.rewritten().contains_key(&slice.segment);
        offset = if is_rewritten { slice.end() } else { slice.base };
        ControlFlow::Break(())
    });
    offset
}

/// Whether records that are in no open transaction wait behind one, and may be strays.
fn hides_strays(partition: &Partition) -> bool {
    let unstable = partition.strays.within(partition.stable_offset().max(partition.log_start)..partition.end);
    let open =
        partition.open.iter().map(|range| range.end.min(unstable.end).since(range.start.max(unstable.start)));
    open.sum::<u64>() < unstable.end.since(unstable.start)
}

fn hidden(topic: &Topic, partition: PartitionIndex) -> Problem {
    let detail = "the key may have records in another partition, behind an open transaction: retry after that has ended";
    Problem::new(ErrorCode::Unavailable, detail).with_reason(Reason::KeyBehindTransaction).with(|facts| {
        facts.topic = Some(topic.name.to_string());
        facts.partition = Some(partition);
        facts.retry_after_seconds = Some(1);
    })
}
