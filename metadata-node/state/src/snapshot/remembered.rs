//! Producers, idempotency keys and once keys in a snapshot, with their stored replies.

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::name::{IdempotencyKey, ProducerId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::{AppendedSlice, IdempotencyStamp};
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::producer::http::{Epoch, Producer};
use crate::producer::once::{FirstRecord, KeyedJob};
use crate::producer::remembered::Remembered;

/// Id, epoch, the previous epoch until a unit is accepted in the current one, log time of the last change.
pub(super) type ProducerRow = (ProducerId, EpochRow, Option<EpochRow>, Timestamp);

/// Number, last sequence, stored replies by sequence.
type EpochRow = (u32, Option<u128>, Vec<(u128, ReplyRow)>);

/// Principal, key, stored reply.
pub(super) type KeyRow = (String, IdempotencyKey, ReplyRow);

/// Topic, digest, partition, offset, log time of acceptance, expiry, and from level 15 on its job. Encoded as an array.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct OnceRow(
    TopicId,
    u128,
    u32,
    u64,
    Timestamp,
    Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<KeyedJob>,
);

/// Body hash (big-endian), log time of acceptance, slices.
type ReplyRow = (u128, Timestamp, Vec<AppendedRow>);

/// Topic, partition, base offset, records.
type AppendedRow = (TopicId, u32, u64, u32);

/// The producers in order of ids, each with the number of slices in its replies.
pub(super) fn producer_rows(state: &State) -> impl Iterator<Item = (u64, ProducerRow)> {
    state.producers.iter().map(|(id, producer)| (producer.slices(), producer_to_row(id, producer)))
}

/// The idempotency keys in order of acceptance, each with the number of slices in its reply.
pub(super) fn key_rows(state: &State) -> impl Iterator<Item = (u64, KeyRow)> {
    state.keys.iter().map(|(key, reply)| {
        (reply.slice_count(), (key.principal.to_string(), key.key.clone(), reply_to_row(reply)))
    })
}

pub(super) fn once_rows(state: &State) -> impl Iterator<Item = OnceRow> {
    state.once.iter().map(|(&(topic, digest), first)| {
        OnceRow(topic, digest, first.partition.0, first.offset.0, first.append_time, first.expires, first.job)
    })
}

pub(super) fn add_once_key(state: &mut State, row: OnceRow) -> Checked {
    let OnceRow(topic, digest, partition, offset, append_time, expires, job) = row;
    require(append_time <= state.log_time && append_time < expires, "a once key with invalid times")?;
    require(state.once.get((topic, digest)).is_none(), "a once key twice")?;
    let first = FirstRecord {
        partition: PartitionIndex(partition),
        offset: Offset(offset),
        append_time,
        expires,
        job,
    };
    state.once.insert((topic, digest), first);
    Ok(())
}

pub(super) fn add_producer(state: &mut State, row: ProducerRow) -> Checked {
    let window = state.settings.typed.producer_window;
    let (id, producer) = producer_from_row(row);
    require(producer.is_valid(), "an invalid producer")?;
    require(state.may_keep(producer.last_seen, window), "a producer outside its window")?;
    require(state.producers.restore(id, producer), "producers out of order")?;
    check_slices(state)
}

pub(super) fn add_key(state: &mut State, (principal, key, row): KeyRow) -> Checked {
    let window = state.settings.typed.idempotency_window;
    let reply = reply_from_row(&row);
    require(principal.len() <= limits::PRINCIPAL_BYTES_MAX, "a principal that is too long")?;
    require(state.may_keep(reply.append_time, window), "an idempotency key outside its window")?;
    let stamp = IdempotencyStamp { principal, key, body_hash: reply.body_hash, arrived: None };
    require(state.keys.restore(&stamp, reply), "idempotency keys out of order or repeated")?;
    check_slices(state)
}

fn check_slices(state: &State) -> Checked {
    let slices = state.producers.slices().saturating_add(state.keys.slices());
    require(slices <= limits::REMEMBERED_SLICES_MAX, "too many slices in stored replies")
}

fn producer_to_row(id: &ProducerId, producer: &Producer) -> ProducerRow {
    let before = producer.before.as_ref().map(|before| epoch_to_row(before));
    (id.clone(), epoch_to_row(&producer.now), before, producer.last_seen)
}

fn producer_from_row(row: ProducerRow) -> (ProducerId, Producer) {
    let (id, now, before, last_seen) = row;
    let before = before.map(|before| Box::new(epoch_from_row(before)));
    (id, Producer { now: epoch_from_row(now), before, last_seen })
}

fn epoch_to_row(epoch: &Epoch) -> EpochRow {
    let replies = epoch.replies.iter().map(|(sequence, reply)| (*sequence, reply_to_row(reply)));
    (epoch.number, epoch.last, replies.collect())
}

fn epoch_from_row(row: EpochRow) -> Epoch {
    let (number, last, replies) = row;
    let replies = replies.into_iter().map(|(sequence, reply)| (sequence, reply_from_row(&reply)));
    Epoch { number, last, replies: replies.collect() }
}

fn reply_to_row(reply: &Remembered) -> ReplyRow {
    let row = |slice: &AppendedSlice| {
        let AppendedSlice { topic, partition, base_offset, records } = *slice;
        (topic, partition.0, base_offset.0, records)
    };
    let slices = reply.slices.iter().map(row).collect();
    (u128::from_be_bytes(reply.body_hash), reply.append_time, slices)
}

fn reply_from_row(row: &ReplyRow) -> Remembered {
    let (body_hash, append_time, slices) = row;
    let slice = |(topic, partition, base_offset, records): &AppendedRow| AppendedSlice {
        topic: *topic,
        partition: PartitionIndex(*partition),
        base_offset: Offset(*base_offset),
        records: *records,
    };
    let slices = slices.iter().map(slice).collect();
    Remembered { body_hash: body_hash.to_be_bytes(), append_time: *append_time, slices }
}
