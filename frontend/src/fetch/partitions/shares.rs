//! Divides the bytes of a response among its partitions.

use crate::fetch::{Fetched, read_bytes_max};

/// The order in which `count` partitions have their turns.
pub(super) fn turns(count: usize, first: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |position| (first % count + position) % count)
}

/// What can be read from a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Planned {
    pub(super) bytes: u64,
    /// At least one batch is read, whatever the share of the partition is.
    pub(super) batch_bytes_max: u64,
}

/// How much to read from each partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Allocation {
    /// The maximum bytes for each partition; `None` if it must wait for the next request.
    pub(super) shares: Vec<Option<u64>>,
    /// The memory for all of them.
    pub(super) reserved: u64,
}

/// Divides `max_bytes` among the partitions with planned bytes, starting with the partition `first` (modulo their
/// number). Partitions with large batches can use up the memory of the request before all had their turn.
///
/// `room` is the size of a response that the free memory allows.
pub(super) fn allocate(planned: &[Planned], first: usize, max_bytes: u64, room: u64) -> Allocation {
    let max_bytes = max_bytes.min(room);
    let reserved_max = read_bytes_max(u64::MAX, max_bytes).min(room.saturating_mul(2));
    let mut waiting = planned.iter().filter(|planned| planned.bytes > 0).count() as u64;
    let mut left = max_bytes;
    let mut allocation = Allocation { shares: vec![Some(1); planned.len()], reserved: 0 };
    let mut is_full = false;
    for index in turns(planned.len(), first) {
        let Planned { bytes, batch_bytes_max } = planned[index];
        if bytes == 0 {
            continue;
        }
        let share = bytes.min((left / waiting).max(1));
        waiting -= 1;
        let reserved = bytes.min(share.saturating_mul(2).max(batch_bytes_max));
        is_full |= allocation.reserved > 0 && allocation.reserved + reserved > reserved_max;
        if is_full {
            allocation.shares[index] = None;
            continue;
        }
        allocation.reserved += reserved;
        allocation.shares[index] = Some(share);
        left = left.saturating_sub(share);
    }
    allocation
}

/// Removes the batches that exceed the limit of their partition or `max_bytes`, except for the first batch of all.
pub(super) fn enforce_limits<'a>(partitions: impl Iterator<Item = (&'a mut Fetched, u64)>, max_bytes: u64) {
    let mut total = 0;
    for (fetched, partition_bytes_max) in partitions {
        let total_max = max_bytes.min(total + partition_bytes_max);
        let mut kept = 0;
        for batch in &fetched.batches {
            let length = batch.batch.bytes().len() as u64;
            if total > 0 && total + length > total_max {
                fetched.next_offset = batch.base_offset.max(fetched.start);
                break;
            }
            total += length;
            kept += 1;
        }
        fetched.batches.truncate(kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn partitions_with_records_share_the_bytes_and_take_turns() {
        let planned = |bytes| Planned { bytes, batch_bytes_max: MIB };
        let allocated = allocate(&[0, 100, 0, 10 * MIB, 300].map(planned), 0, MIB, u64::MAX);
        assert_eq!(allocated.shares, [Some(1), Some(100), Some(1), Some((MIB - 100) / 2), Some(300)]);
        assert!(allocated.reserved >= MIB / 2 && allocated.reserved <= read_bytes_max(u64::MAX, MIB));

        let large = [planned(100 * MIB); 20];
        for first in [0, 3, 23] {
            let Allocation { shares, reserved } = allocate(&large, first, MIB, u64::MAX);
            assert!(shares[first % 20].is_some(), "the first partition is always read: {shares:?}");
            assert!(shares.contains(&None), "large batches use up the memory: {shares:?}");
            assert!(reserved <= read_bytes_max(u64::MAX, MIB));
        }
        assert_eq!(allocate(&[], 5, MIB, u64::MAX), Allocation { shares: Vec::new(), reserved: 0 });
    }

    #[test]
    fn with_little_memory_one_batch_is_read() {
        let large = [Planned { bytes: 100 * MIB, batch_bytes_max: MIB }; 3];
        let expected = Allocation { shares: vec![Some(1), None, None], reserved: MIB };
        assert_eq!(allocate(&large, 0, 16 * MIB, 1), expected);
    }
}
