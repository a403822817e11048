//! The offsets of partitions that may have stray values.

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::keys::KeyModulus;

use super::check::{Checked, require};
use crate::log::partition::{LostStrays, Strays};
use crate::log::topic::Topic;

/// The partition, and the fields of [`Strays`] in their order.
pub(super) type StraysRow = (u32, Offset, Offset, KeyModulus, bool, Option<(u64, Offset)>);

/// The partition, and the fields of [`LostStrays`] in their order.
pub(super) type LostStraysRow = (u32, Timestamp, KeyModulus);

pub(super) fn rows(topic: &Topic) -> impl Iterator<Item = StraysRow> {
    let all = (0..).zip(topic.partitions.iter().map(|partition| partition.strays));
    all.filter(|(_, strays)| *strays != Strays::default()).map(|(partition, strays)| {
        let Strays { from, until, modulus, is_confirmed, newer } = strays;
        (partition, from, until, modulus, is_confirmed, newer)
    })
}

pub(super) fn read(topic: Option<&mut Topic>, rows: Vec<StraysRow>) -> Checked {
    let topic = topic.ok_or("stray values before a topic")?;
    for (index, from, until, modulus, is_confirmed, newer) in rows {
        let partition = topic.partition_mut(PartitionIndex(index));
        let partition = partition.ok_or("stray values before their partition")?;
        partition.strays = Strays { from, until, modulus, is_confirmed, newer };
        require(partition.strays.is_valid_for(partition.end), "stray values above the high watermark")?;
    }
    Ok(())
}

pub(super) fn lost_rows(topic: &Topic) -> impl Iterator<Item = LostStraysRow> {
    (0..).zip(&topic.partitions).filter_map(|(index, partition)| {
        let LostStrays { appended, modulus } = partition.lost_strays?;
        Some((index, appended, modulus))
    })
}

pub(super) fn read_lost(topic: Option<&mut Topic>, rows: Vec<LostStraysRow>) -> Checked {
    let topic = topic.ok_or("lost stray values before a topic")?;
    for (index, appended, modulus) in rows {
        let partition = topic.partition_mut(PartitionIndex(index));
        let partition = partition.ok_or("lost stray values before their partition")?;
        partition.lost_strays = Some(LostStrays { appended, modulus });
    }
    Ok(())
}
