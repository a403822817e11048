//! Finds what depends on missing objects, and turns their records into holes, like those of aborted transactions.

use std::collections::BTreeSet;
use std::ops::Range;

use carnax_core::id::{TableId, TopicId, TopicPartition};
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::{PageKey, SegmentKey};
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;
use carnax_rpc::{MissingObject, MissingRecords, TableVersion};

use crate::State;
use crate::log::page::Page;
use crate::log::partition::Partition;
use crate::log::segment::Moment;
use crate::log::topic::PartitionRef;

/// A version of a table that readers or exports use.
#[derive(Debug, Clone)]
pub struct UsedTable {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub id: TableId,
    pub version: TableVersion,
}

/// Returns the current version of each table, and during a rebuild also the former one.
pub fn used_tables(state: &State) -> Vec<UsedTable> {
    let mut used = Vec::new();
    for (topic_id, topic) in &state.topics.by_id {
        let Some((id, table)) = state.tables.of(topic) else { continue };
        for version in table.former.iter().chain([&table.current]).filter_map(|exported| exported.version) {
            used.push(UsedTable { topic: topic.name.clone(), topic_id: *topic_id, id, version });
        }
    }
    used
}

/// Returns the slices of the state that are in these objects.
pub fn slices_in(
    state: &State,
    objects: &BTreeSet<SegmentKey>,
) -> Vec<(SegmentKey, TopicPartition, Range<Offset>)> {
    let mut found = Vec::new();
    for PartitionRef { on, partition, .. } in state.topics.partition_refs() {
        partition.slices.visit(&mut |slice| {
            let object = state.segments.object(slice.segment).filter(|(key, _)| objects.contains(key));
            found.extend(object.map(|(key, _)| (key, on, slice.base..slice.end())));
        });
    }
    found
}

/// Describes the offsets of a missing object; none if all are below the log start.
pub fn describe(
    state: &State,
    key: String,
    on: TopicPartition,
    offsets: &Range<Offset>,
) -> Option<MissingObject> {
    let topic = state.topics.get(on.topic)?;
    let from = offsets.start.max(topic.partition(on.partition).ok()?.log_start);
    let records = Some(MissingRecords { partition: on.partition, from, to: offsets.end });
    (from < offsets.end).then(|| MissingObject {
        key,
        topic: topic.name.clone(),
        topic_id: on.topic,
        records,
        damaged_size: None,
    })
}

/// Removes one of the slices that [`slices_in`] has returned. Needs feature level 12, and no open transactions.
pub fn remove_slice(state: &mut State, on: TopicPartition, offsets: &Range<Offset>) {
    let Some(partition) = partition_mut(state, on) else { return };
    let mut dropped = Vec::new();
    let mut taken = Vec::new();
    partition.slices.remove(std::slice::from_ref(offsets), &mut taken);
    for slices in taken {
        slices.visit(&mut |slice| dropped.push(slice.segment));
    }
    let at = now(state);
    state.drop_slices(at, &dropped);
    state.groups.queues.holes.cover(at.level, on, offsets.clone());
    add_hole(state, on, offsets);
}

/// Removes a manifest page, or replaces it by a stored page with the `rest` of its slices. Needs feature level 12.
pub fn replace_page(state: &mut State, key: PageKey, rest: Option<(PageKey, &ManifestPage)>) {
    let new = |old: Page| {
        let (key, content) = rest?;
        let slices = content.slices();
        let ids = || slices.iter().map(|slice| slice.segment.segment);
        Some(Page {
            id: key.page,
            incarnation: key.incarnation,
            base: slices.first()?.base_offset,
            end: slices.last()?.end_offset,
            bytes: slices.iter().map(|slice| slice.bytes.length).sum(),
            slices: u32::try_from(slices.len()).ok()?,
            size: u32::try_from(content.encode().len()).ok()?,
            segments: ids().min().zip(ids().max())?,
            ..old
        })
    };
    let Some(old) = partition_mut(state, key.on).and_then(|partition| partition.pages.replace(key.page, new))
    else {
        return;
    };
    state.topics.page_count = state.topics.page_count.saturating_sub(rest.is_none().into());
    let at = now(state);
    state.dead_pages.add(&old, key.on, at, false);

    let mut next = old.base;
    for kept in rest.iter().flat_map(|(_, content)| content.slices()) {
        state.groups.queues.holes.cover(at.level, key.on, next..kept.base_offset);
        next = kept.end_offset;
    }
    state.groups.queues.holes.cover(at.level, key.on, next..old.end);
    add_hole(state, key.on, &(old.base..old.end));
}

/// Accounts for holes within these offsets.
fn add_hole(state: &mut State, on: TopicPartition, offsets: &Range<Offset>) {
    let holes = &mut state.transactions.aborted_offsets;
    *holes = holes.saturating_add(offsets.end.since(offsets.start));
    let Some(log_start) = partition_mut(state, on).map(|partition| partition.log_start) else { return };
    let at = now(state);
    // The rest of a page may be below the log start.
    state.move_log_start(at, on, log_start);
    state.groups.queues.appended(&state.topics, state.log_time, on);
}

fn partition_mut(state: &mut State, on: TopicPartition) -> Option<&mut Partition> {
    state.topics.get_mut(on.topic)?.partition_mut(on.partition)
}

pub(super) fn now(state: &State) -> Moment {
    Moment { index: state.applied, time: state.log_time, level: state.served_level() }
}
