//! Divides the bytes of a response among its partitions.

use carnax_core::limits;

use super::{Fetched, FetchedBatch, ResponseSize};

/// What can be read from a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Planned {
    pub(super) bytes: u64,
    /// The most bytes that the request wants of this partition.
    pub(super) limit: u64,
    /// At least one batch is read, whatever the share of the partition is.
    pub(super) batch_bytes_max: u64,
}

/// A partition with more records than its share, or without a share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Backlog {
    /// Its place in the request.
    pub(super) index: usize,
    pub(super) planned: Planned,
    pub(super) first_slice_bytes: u64,
    /// The number of its last turn, or 0.
    pub(super) turn: u64,
}

impl Planned {
    /// The memory for a share. The last slice of a partition can exceed it by as much again.
    fn needed(self, share: u64) -> u64 {
        self.bytes.min(share.saturating_mul(2).max(self.batch_bytes_max))
    }
}

/// How much to read from each partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Allocation {
    /// The maximum bytes for each partition; `None` if it must wait for the next request.
    pub(super) shares: Vec<Option<u64>>,
    /// The memory for all of them.
    pub(super) reserved: u64,
}

/// Divides a response among the partitions. Those that need at most an even share get it, so that they never wait for
/// the backlogs of others. The others get the rest in their order: evenly, or by Kafka's rules. Each needs the memory for
/// its largest batch, so the first ones may divide the rest before all had their turn.
///
/// `room` is the size of a response that the free memory allows.
pub(super) fn allocate(planned: &[Planned], size: ResponseSize, room: u64) -> Allocation {
    let max_bytes = size.max_bytes.min(room).max(1);
    let reserved_max = (max_bytes * 2).max(limits::BATCH_BYTES_MAX as u64).min(room.saturating_mul(2));

    let even = max_bytes / planned.iter().filter(|planned| planned.bytes > 0).count().max(1) as u64;
    let is_small = |planned: &&Planned| planned.bytes <= even.min(planned.limit);
    let mut reserved: u64 = planned.iter().filter(is_small).map(|planned| planned.bytes).sum();
    let mut left = max_bytes - reserved;

    let large = planned.iter().filter(|planned| !is_small(planned));
    let fitting = count_fitting(large, reserved_max.saturating_sub(reserved));
    let mut served = 0;
    let share = |planned: &Planned| {
        let Planned { bytes, limit, .. } = *planned;
        if is_small(&planned) {
            return Some(bytes.max(1));
        }

        let sharing = if size.strict_max_bytes.is_some() { 1 } else { fitting.saturating_sub(served).max(1) };
        let share = bytes.min(limit).min(left / sharing).max(1);
        let needed = planned.needed(share);
        if left == 0 || (served > 0 && reserved + needed > reserved_max) {
            left = 0;
            return None;
        }

        reserved += needed;
        left -= share;
        served += 1;
        Some(share)
    };

    let shares = planned.iter().map(share).collect();
    Allocation { shares, reserved }
}

/// How many of the first partitions can each read a batch with this memory.
fn count_fitting<'a>(planned: impl Iterator<Item = &'a Planned>, memory: u64) -> u64 {
    let mut needed = 0;
    let fitting = planned.take_while(|planned| {
        needed += planned.needed(1);
        needed <= memory
    });
    fitting.count() as u64
}

/// Passes the shares of the backlogs to those that have waited longest, unless that needs more memory. Then sorts the
/// backlogs in the order in which they will be read.
///
/// Some clients move the start of their list by only one partition per request. In their order, the partitions of an
/// object would be read far apart, and the next responses could not be predicted.
pub(super) fn take_turns(backlogs: &mut [Backlog], shares: &mut [Option<u64>]) {
    let offer = |backlog: &Backlog| Some((shares[backlog.index]?, backlog.planned));
    let offers: Vec<(u64, Planned)> = backlogs.iter().filter_map(offer).collect();
    if offers.len() == backlogs.len() {
        return;
    }

    backlogs.sort_by_key(|backlog| backlog.turn);
    let all_fit = offers.iter().zip(backlogs.iter()).all(|(&(share, from), to)| {
        let first_batch_bytes_max = to.first_slice_bytes.min(to.planned.batch_bytes_max);
        share <= to.planned.limit && first_batch_bytes_max <= from.needed(share)
    });
    if all_fit {
        for (place, backlog) in backlogs.iter().enumerate() {
            shares[backlog.index] = offers.get(place).map(|(share, _)| *share);
        }
    }
    backlogs.sort_by_key(|backlog| shares[backlog.index].is_none());
}

/// Removes the batches that exceed the limit of their partition or `max_bytes`, except for the first batch of all.
pub(super) fn enforce_limits<'a>(partitions: impl Iterator<Item = (&'a mut Fetched, u64)>, max_bytes: u64) {
    let mut total = 0;
    for (fetched, partition_bytes_max) in partitions {
        let total_max = max_bytes.min(total + partition_bytes_max);
        fetched.keep_while(|batch| {
            let length = batch.batch.bytes().len() as u64;
            let fits = total == 0 || total + length <= total_max;
            total += if fits { length } else { 0 };
            fits
        });
    }
}

/// Divides `max_records` among partitions with these numbers of records. As with bytes, those that need at most an even
/// share get it, and the others get the rest in their order.
pub(super) fn share_records(records: &[u64], max_records: u32) -> Vec<u64> {
    let max_records = u64::from(max_records);
    let even = max_records / records.iter().filter(|count| **count > 0).count().max(1) as u64;
    let mut left = max_records - records.iter().filter(|count| **count <= even).sum::<u64>();

    let share = |&count: &u64| {
        if count <= even {
            return count;
        }
        let share = count.min(left);
        left -= share;
        share
    };
    records.iter().map(share).collect()
}

/// Removes the batches that have none of the `max_records` records. They would count for quotas without being sent.
pub(super) fn limit_records(partitions: Vec<&mut Fetched>, max_records: u32) {
    let records: Vec<u64> = partitions.iter().map(|fetched| fetched.records_max()).collect();
    let shares = share_records(&records, max_records);

    for (fetched, share) in partitions.into_iter().zip(shares) {
        // Batches without records then stay, so that the reader passes them.
        if share == fetched.records_max() {
            continue;
        }

        let start = fetched.start;
        let mut kept = 0;
        fetched.keep_while(|batch| {
            let is_needed = kept < share;
            kept += batch.records_from(start);
            is_needed
        });
    }
}

impl Fetched {
    /// Upper bound of the number of its records; exact if there are no holes.
    pub(super) fn records_max(&self) -> u64 {
        self.batches.iter().map(|batch| batch.records_from(self.start)).sum()
    }

    /// Ends the result before the first batch that is not kept.
    fn keep_while(&mut self, mut is_kept: impl FnMut(&FetchedBatch) -> bool) {
        if let Some(first) = self.batches.iter().position(|batch| !is_kept(batch)) {
            self.next_offset = self.batches[first].base_offset.max(self.start);
            self.batches.truncate(first);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn planned(bytes: u64) -> Planned {
        Planned { bytes, limit: MIB, batch_bytes_max: MIB }
    }

    #[test]
    fn partitions_with_records_share_the_bytes() {
        let reserved_max = limits::BATCH_BYTES_MAX as u64;
        let allocated =
            allocate(&[0, 100, 0, 10 * MIB, 300].map(planned), ResponseSize::about(MIB), u64::MAX);
        assert_eq!(allocated.shares, [Some(1), Some(100), Some(1), Some(MIB - 400), Some(300)]);
        assert!(allocated.reserved >= MIB && allocated.reserved <= reserved_max);

        let Allocation { shares, reserved } =
            allocate(&[planned(100 * MIB); 20], ResponseSize::about(MIB), u64::MAX);
        assert!(shares[0].is_some(), "the first partition is always read: {shares:?}");
        assert!(shares.contains(&None), "large batches use up the memory: {shares:?}");
        assert!(reserved <= reserved_max);
        assert_eq!(
            allocate(&[], ResponseSize::about(MIB), u64::MAX),
            Allocation { shares: Vec::new(), reserved: 0 }
        );
    }

    #[test]
    fn any_number_of_backlogs_fills_a_response() {
        for count in [1, 7, 8, 9, 100, 1_000] {
            for max_bytes in [64 * 1024, MIB, 16 * MIB] {
                let backlogs = vec![Planned { limit: max_bytes, ..planned(100 * MIB) }; count];
                let allocated = allocate(&backlogs, ResponseSize::about(max_bytes), u64::MAX);
                assert_eq!(allocated.shares.iter().flatten().sum::<u64>(), max_bytes, "{count} backlogs");
                assert!(allocated.reserved <= (2 * max_bytes).max(limits::BATCH_BYTES_MAX as u64));
            }
        }
    }

    #[test]
    fn by_kafkas_rules_backlogs_get_their_whole_limits_in_order_and_delay_no_small_partition() {
        let size = ResponseSize { strict_max_bytes: Some(2 * MIB), ..ResponseSize::about(2 * MIB) };
        let allocated = allocate(&[5 * MIB, 0, 5 * MIB, 5 * MIB, 100].map(planned), size, u64::MAX);
        assert_eq!(allocated.shares, [Some(MIB), Some(1), Some(MIB - 100), None, Some(100)]);
    }

    #[test]
    fn backlogs_that_have_waited_longest_get_the_shares_if_their_batches_fit() {
        let turns = |batch_bytes_max: u64| {
            let backlog = |index: usize, turn: u64| Backlog {
                index,
                planned: Planned { batch_bytes_max, ..planned(if index == 0 { MIB } else { 100 * MIB }) },
                first_slice_bytes: if index == 0 { MIB } else { 100 * MIB },
                turn,
            };
            let mut backlogs = [backlog(0, 7), backlog(2, 5), backlog(3, 0), backlog(4, 6)];
            let mut shares = [Some(MIB), Some(100), Some(MIB - 100), None, None];
            take_turns(&mut backlogs, &mut shares);
            (shares, backlogs.map(|backlog| backlog.index))
        };
        assert_eq!(turns(MIB), ([None, Some(100), Some(MIB - 100), Some(MIB), None], [3, 2, 4, 0]));
        assert_eq!(turns(16 * MIB), ([Some(MIB), Some(100), Some(MIB - 100), None, None], [2, 0, 3, 4]));
    }

    #[test]
    fn partitions_with_few_records_do_not_wait_for_backlogs() {
        assert_eq!(share_records(&[900, 0, 900, 1, 20, 21], 100), [79, 0, 0, 1, 20, 0]);
        assert_eq!(share_records(&[1, 1, 1], 2), [1, 1, 0]);
        assert_eq!(share_records(&[5, 50], 100), [5, 50]);
        assert_eq!(share_records(&[5, 0], 0), [0, 0]);
    }

    #[test]
    fn with_little_memory_one_batch_is_read() {
        let expected = Allocation { shares: vec![Some(1), None, None], reserved: MIB };
        assert_eq!(allocate(&[planned(100 * MIB); 3], ResponseSize::about(16 * MIB), 1), expected);
    }
}
