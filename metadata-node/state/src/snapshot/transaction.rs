//! Transactions in a snapshot, after the topics, groups and Kafka producers that they refer to.

use std::ops::Bound;
use std::sync::Arc;

use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, TransactionalId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::{ProducerPair, TransactionNumber, TransactionState};

use super::check::{Checked, require};
use crate::State;
use crate::budget::Budget;
use crate::group::PendingOffset;
use crate::producer::transaction::{Part, Registration, Waits};

/// Id, pair, previous pair, attempt, timeout in milliseconds, last use, number and state of the latest transaction.
pub(super) type TransactionRow =
    (TransactionalId, PairRow, Option<PairRow>, u64, u64, Timestamp, TransactionNumber, TransactionState);

/// Producer id, epoch.
type PairRow = (KafkaProducerId, i16);

pub(super) type PartRow = (KafkaProducerId, Part);

/// Producer, topic, partition, first offset, one past the last offset. The range of a deleted topic is empty.
pub(super) type OpenRangeRow = (KafkaProducerId, TopicId, u32, Offset, Offset);

/// Producer, group, topic, partition, offset, metadata. Those of one group and partition are in the order of staging.
pub(super) type PendingOffsetRow = (KafkaProducerId, GroupName, TopicId, u32, Offset, String);

/// Producer, the extension of its timeout in milliseconds, waits.
pub(super) type WaitsRow = (KafkaProducerId, u64, Waits);

pub(super) fn rows(state: &State) -> impl Iterator<Item = TransactionRow> {
    let row = |pair: ProducerPair| (pair.producer, pair.epoch);
    state.transactions.ids_from(Bound::Unbounded).map(move |(id, known)| {
        let Registration { pair, previous, attempt, timeout_millis, last_used, number, state, .. } = *known;
        (id.clone(), row(pair), previous.map(row), attempt, timeout_millis, last_used, number, state)
    })
}

pub(super) fn range_rows(state: &State) -> impl Iterator<Item = OpenRangeRow> {
    state.transactions.parts.all_ranges().map(|(producer, on, start)| {
        let range =
            state.topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok()?.open.at(start));
        (producer, on.topic, on.partition.0, start, range.map_or(start, |range| range.end))
    })
}

pub(super) fn offset_rows(state: &State) -> impl Iterator<Item = PendingOffsetRow> {
    state.groups.pending.iter().map(|PendingOffset { producer, group, on, offset, metadata }| {
        let metadata = metadata.as_deref().unwrap_or_default().to_owned();
        (*producer, group.clone(), on.topic, on.partition.0, *offset, metadata)
    })
}

pub(super) fn waits_rows(state: &State) -> impl Iterator<Item = WaitsRow> {
    state.transactions.waits.iter().map(|(producer, waits)| {
        let known = state.transactions.of_producer(*producer);
        (*producer, known.map_or(0, |(_, known)| known.extension_millis), waits.clone())
    })
}

pub(super) fn add(state: &mut State, row: TransactionRow) -> Checked {
    let (id, pair, previous, attempt, timeout_millis, last_used, number, latest) = row;
    let of_row = |(producer, epoch): PairRow| ProducerPair { producer, epoch };
    let (pair, previous) = (of_row(pair), previous.map(of_row));
    let is_new =
        state.transactions.get(&id).is_none() && state.transactions.of_producer(pair.producer).is_none();
    require(is_new, "a transactional id or its producer twice")?;
    let known = Registration {
        pair,
        previous,
        attempt,
        timeout_millis,
        extension_millis: 0,
        last_used,
        number,
        state: latest,
    };
    let window = state.settings.typed.transactional_id_window;
    require(
        known.is_valid(state.kafka_producers.last_id()) && state.may_keep(last_used, known.lifetime(window)),
        "an invalid transactional id",
    )?;
    state.transactions.put(&id, known);
    state.transactions.changed.clear();
    Ok(())
}

pub(super) fn add_part(state: &mut State, (producer, part): PartRow) -> Checked {
    let is_open = state.transactions.of_producer(producer).is_some_and(|(_, known)| known.is_open());
    require(is_open, "a part of a transaction that is not open")?;
    if let Part::Partition(on) = part {
        require(state.may_include(on), "a transaction with a partition that does not exist")?;
    }
    let parts = &mut state.transactions.parts;
    parts.add(producer, part);
    let fits = parts.count(producer) <= limits::TRANSACTION_PARTITIONS_MAX;
    require(fits && parts.len() <= limits::OPEN_PARTITIONS_MAX, "too many parts of transactions")
}

pub(super) fn add_range(
    state: &mut State,
    (producer, topic, partition, start, end): OpenRangeRow,
) -> Checked {
    let on = TopicPartition { topic, partition: PartitionIndex(partition) };
    let parts = &mut state.transactions.parts;
    require(parts.contains(producer, &Part::Partition(on)), "an open range outside its transaction")?;
    require(parts.last_range(producer, on) < Some(start), "open ranges out of order")?;
    parts.add_range(producer, on, start);
    let found = state.topics.get_mut(topic).and_then(|topic| topic.partition_mut(on.partition));
    let Some(found) = found else { return Ok(()) };
    require(found.has_whole_slices(&(start..end)), "an open range without whole slices")?;
    require(!found.open.overlaps(&(start..end)), "overlapping open ranges")?;
    found.open.set(start..end);
    Ok(())
}

pub(super) fn add_offset(state: &mut State, row: PendingOffsetRow) -> Checked {
    let (producer, group, topic, partition, offset, metadata) = row;
    let on = TopicPartition { topic, partition: PartitionIndex(partition) };
    let is_included = state.transactions.parts.contains(producer, &Part::Group(group.clone()));
    require(is_included && state.groups.by_name.contains_key(&group), "a pending offset without its group")?;
    let is_valid = offset <= Offset::MAX && metadata.len() <= limits::OFFSET_METADATA_BYTES_MAX;
    require(is_valid && state.may_include(on), "an invalid pending offset")?;
    let metadata = (!metadata.is_empty()).then(|| Arc::from(metadata));
    let pending = &mut state.groups.pending;
    pending.add(PendingOffset { producer, group, on, offset, metadata });
    let fits = pending.count(producer) <= limits::TRANSACTION_OFFSETS_MAX;
    require(fits && pending.len() <= limits::PENDING_OFFSETS_MAX, "too many pending offsets")
}

pub(super) fn add_waits(state: &mut State, (producer, extension_millis, waits): WaitsRow) -> Checked {
    let (id, known) = state.transactions.of_producer(producer).ok_or("waits without a transaction")?;
    let (id, known) = (id.clone(), Registration { extension_millis, ..*known });
    require(known.may_have(&waits, state.log_time), "invalid waits of a transaction")?;
    require(state.transactions.waits.insert(producer, waits).is_none(), "waits of a transaction twice")?;
    state.transactions.put(&id, known);
    state.transactions.changed.clear();
    Ok(())
}

/// Below feature level 13, the idle ids follow from log time.
pub(super) fn end(state: &mut State) {
    if !state.removes_in_steps() {
        state.transactions.expire(
            state.settings.typed.transactional_id_window,
            state.log_time,
            Budget::UNLIMITED,
            |_| 0,
        );
    }
}
