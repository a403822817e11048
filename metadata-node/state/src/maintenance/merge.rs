//! The merge policy: selects the slices of a partition to merge.
//!
//! Slices are merged if there are many adjacent small ones, or if they fill a large one. The largest of many slices has
//! at most the fraction 2 / `merge.slices` of their total bytes. So with `merge.slices` = 32, each merge makes the
//! slice of a record at least 16 times larger, and it is final with 16 MiB. This limits how often a record is rewritten:
//! once if its slice has at least 1 MiB, twice from 64 KiB on, three times from 4 KiB on. A round, which
//! takes small slices before this policy does, can add one rewrite.
//!
//! Retention removes whole slices, so a merged slice has at most an eighth of `retention.bytes`. The caller limits its time.
//!
//! Design: `docs/dev/design/merges.md`.

use std::ops::Range;

use carnax_core::limits;
use carnax_rpc::{ClusterSettings, MergePlan, TopicConfig};

use crate::log::partition::{Slice, Summary};

/// In a run that fills a large slice, the largest source has at most this fraction of the bytes: 1 / 4.
const FILLING_FRACTION: u64 = 4;
/// A merged slice covers at most this fraction of the retention: 1 / 8.
pub(crate) const RETENTION_FRACTION: u32 = 8;

/// A merged slice of this size is not merged again.
pub(crate) fn final_bytes(settings: &ClusterSettings) -> u64 {
    MergePlan::final_bytes(settings.merge_bytes)
}

/// The requirements on a run of slices to merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Policy {
    /// A run with at least this many slices is merged even if it does not fill a large slice.
    pub(crate) slices_min: usize,
    /// Maximum number of bytes in a run.
    pub(crate) bytes_max: u64,
    /// The fraction of `retention.bytes` that a slice may cover.
    retained_bytes_max: Option<u64>,
}

impl Policy {
    pub(crate) fn of(config: &TopicConfig, settings: &ClusterSettings) -> Self {
        let slices_min = usize::try_from(settings.merge_slices).unwrap_or(usize::MAX);
        let retained_bytes = config.retention_bytes.filter(|_| config.cleanup_delete);
        let retained_bytes_max = retained_bytes.map(|bytes| bytes / u64::from(RETENTION_FRACTION));
        let bytes_max = retained_bytes_max.unwrap_or(u64::MAX).min(settings.merge_bytes);
        Self { slices_min, bytes_max, retained_bytes_max }
    }

    /// Whether slices with this summary may contain a run: a quick check, since most partitions usually have none.
    pub(crate) fn may_find_run(&self, slices: &Summary) -> bool {
        slices.small >= 2 && (slices.small >= self.slices_min as u64 || slices.bytes >= self.filling_bytes())
    }

    /// Whether there are enough slices or bytes for a run.
    pub(crate) fn may_be_enough(&self, slices: &[Slice]) -> bool {
        let bytes = || slices.iter().map(|slice| u64::from(slice.length)).sum::<u64>();
        slices.len() >= 2 && (slices.len() >= self.slices_min || bytes() >= self.filling_bytes())
    }

    /// The number of bytes that fill a large slice.
    fn filling_bytes(&self) -> u64 {
        self.bytes_max / 4 * 3
    }

    /// The first run to merge, as long as possible. `together` returns the first of some slices that may share their expiry.
    pub(crate) fn find_run(
        &self,
        slices: &[Slice],
        together: impl Fn(&[Slice]) -> &[Slice],
    ) -> Option<Range<usize>> {
        (0..slices.len()).take_while(|from| self.may_be_enough(&slices[*from..])).find_map(|from| {
            let length = self.run_from(together(&slices[from..]))?;
            Some(from..from + length)
        })
    }

    /// The minimum ratio between a merged slice and its largest source.
    fn growth(&self) -> u64 {
        (self.slices_min as u64 / 2).max(2)
    }

    /// The number of slices, from the first on, that can be deleted together: they have a small fraction of
    /// `retention.bytes`.
    pub(crate) fn fitting_retention(&self, slices: &[Slice]) -> usize {
        let mut bytes = 0_u64;
        let fitting = slices.iter().take_while(|slice| {
            bytes += u64::from(slice.length);
            self.retained_bytes_max.is_none_or(|max| bytes <= max)
        });
        fitting.count()
    }

    /// The length of the longest run that starts at the first slice.
    fn run_from(&self, slices: &[Slice]) -> Option<usize> {
        let mut longest = None;
        self.each_run_from(slices, |count| longest = Some(count));
        longest
    }

    /// Calls `visit` with the length of each run that starts at the first slice, in ascending order.
    pub(crate) fn each_run_from(&self, slices: &[Slice], mut visit: impl FnMut(usize)) {
        let Some(first) = slices.first() else { return };
        let mut bytes = 0_u64;
        let mut largest = 0_u64;
        for (count, slice) in (1..).zip(slices.iter().take(limits::MERGE_PART_SLICES_MAX)) {
            let length = u64::from(slice.length);
            bytes += length;
            largest = largest.max(length);
            if !slice.is_small() || !first.can_reach(slice) || bytes > self.bytes_max {
                break;
            }
            let grows = largest.saturating_mul(self.growth()) <= bytes;
            let fills = bytes >= self.filling_bytes() && largest.saturating_mul(FILLING_FRACTION) <= bytes;
            // Small slices after large ones are merged with those of other partitions first: a run that is final has its
            // own plan, which would need a request for each of them.
            let may_end = bytes < limits::MERGED_BYTES_ENOUGH || largest <= length * FILLING_FRACTION;
            if may_end && ((count >= self.slices_min && grows) || fills) {
                visit(count);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::offset::Offset;
    use carnax_core::time::Timestamp;
    use proptest::prelude::*;

    use super::*;
    use crate::log::append_time::KeptAppendTime;
    use crate::log::segment::SegmentNumber;

    const MIB: u64 = 1024 * 1024;

    fn policy(slices_min: usize) -> Policy {
        Policy { slices_min, bytes_max: limits::MERGED_BYTES_TARGET, retained_bytes_max: None }
    }

    fn all(slices: &[Slice]) -> &[Slice] {
        slices
    }

    fn slices(lengths: &[u64]) -> Vec<Slice> {
        let slice = |(index, length): (u64, &u64)| Slice {
            base: Offset(index),
            segment: SegmentNumber(index),
            max_timestamp: Timestamp::from_millis(i64::try_from(index).unwrap()),
            start: 8,
            length: u32::try_from(*length).unwrap(),
            records: 1,
            appended: KeptAppendTime::NONE,
        };
        (0..).zip(lengths).map(slice).collect()
    }

    #[test]
    fn many_small_slices_are_merged_and_few_are_not() {
        assert_eq!(policy(4).find_run(&slices(&[100; 3]), all), None);
        assert_eq!(policy(4).find_run(&slices(&[100; 4]), all), Some(0..4));
        assert_eq!(policy(4).find_run(&slices(&[100; 9]), all), Some(0..9), "the longest run");
        let behind_large = slices(&[40 * MIB, 1_000, 1_000, 40 * MIB, 100, 100, 100, 100]);
        assert_eq!(policy(4).find_run(&behind_large, all), Some(4..8), "large slices are not merged");
        let growing = slices(&[4_000, 100, 100, 100, 100, 100]);
        assert_eq!(policy(4).find_run(&growing, all), Some(1..6), "the first slice would not grow enough");
    }

    #[test]
    fn few_slices_that_fill_a_large_one_are_merged() {
        assert_eq!(policy(32).find_run(&slices(&[8 * MIB; 11]), all), None);
        assert_eq!(policy(32).find_run(&slices(&[8 * MIB; 12]), all), Some(0..12));
        assert_eq!(policy(32).find_run(&slices(&[8 * MIB; 40]), all), Some(0..16), "up to the maximum size");
    }

    #[test]
    fn a_large_run_does_not_end_with_much_smaller_slices() {
        let mut lengths = [vec![4 * MIB; 15], vec![100_000; 200]].concat();
        assert_eq!(policy(32).find_run(&slices(&lengths), all), Some(15..215));
        lengths.push(4 * MIB);
        assert_eq!(policy(32).find_run(&slices(&lengths), all), Some(0..216), "no later run could take them");
    }

    #[test]
    fn retention_limits_merged_slices() {
        let four = ClusterSettings { merge_slices: 4, ..ClusterSettings::default() };
        let mut config = TopicConfig { retention_bytes: Some(8_000), ..TopicConfig::default() };
        assert_eq!(Policy::of(&config, &four).find_run(&slices(&[100; 40]), all), Some(0..10));
        config.cleanup_delete = false;
        assert_eq!(Policy::of(&config, &four).find_run(&slices(&[100; 40]), all), Some(0..40));
        let small = ClusterSettings { merge_bytes: 1_000, ..four };
        assert_eq!(Policy::of(&config, &small).find_run(&slices(&[100; 40]), all), Some(0..10));
    }

    /// How often a slice was merged since it had 1 MiB; `None` below that.
    fn merges_since_large(sources: &[Option<u32>], bytes: u64) -> Option<u32> {
        let before = sources.iter().flatten().max();
        before.map(|merges| merges + 1).or((bytes >= MIB).then_some(0))
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

        #[test]
        fn a_large_slice_is_merged_once_whatever_its_neighbors_are(
            lengths in proptest::collection::vec(prop_oneof![3 => 100..50_000_u64, 1 => MIB..9 * MIB], 1..800),
        ) {
            let policy = policy(32);
            let mut log = Vec::new();
            let mut merges: Vec<Option<u32>> = Vec::new();
            for length in lengths {
                log.extend(slices(&[length]));
                merges.push(merges_since_large(&[], length));
                while let Some(run) = policy.find_run(&log, all) {
                    let bytes = log[run.clone()].iter().map(|slice| u64::from(slice.length)).sum::<u64>();
                    let merged = merges_since_large(&merges[run.clone()], bytes);
                    prop_assert!(merged <= Some(1), "merged {merged:?} times");
                    merges.splice(run.clone(), [merged]);
                    log.splice(run, slices(&[bytes]));
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

        /// Appends slices one by one and merges after each append.
        #[test]
        fn merged_bytes_and_the_number_of_slices_are_bounded(
            lengths in proptest::collection::vec(1_000..20_000_u64, 1..4_000),
        ) {
            let policy = policy(32);
            let mut log = Vec::new();
            let mut appended = 0;
            let mut merged = 0;
            for length in lengths {
                appended += length;
                log.extend(slices(&[length]));
                while let Some(run) = policy.find_run(&log, all) {
                    let bytes = log[run.clone()].iter().map(|slice| u64::from(slice.length)).sum::<u64>();
                    merged += bytes;
                    log.splice(run, slices(&[bytes]));
                }
                prop_assert!(log.len() <= 32 * 4);
            }
            prop_assert!(merged <= appended * 3, "{merged} bytes were merged, {appended} appended");
        }
    }
}
