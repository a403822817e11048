//! Goal: the order of timestamps does not stop merges. No merge lets retention remove a record earlier, and each one delays it
//! by at most an eighth of the retention.
//!
//! Method: appends at a constant rate, with all due merges and retention, and the removal of each unmerged record as a model.

use carnax_core::id::SegmentNumber;
use carnax_metadata_state::answer::{self, MergePlanner};
use carnax_metadata_state::{Command, Reply};
use carnax_rpc::{FetchFrom, JobKind, ListManifests, PlanMerge, TakeJob};
use proptest::prelude::*;

use super::retention::{DAY, MINUTE, UNSET};
use super::rounds::replacement;
use crate::support::{Cluster, START, commit, create, segment, slice, topic_id};
use crate::writer::{Writer, at};

/// The default of `retention.ms`.
const RETENTION: i64 = 7 * DAY;
const RECORDS: usize = 1_100;

/// A worker that merges the topic `t`, whose slices are appended with one record each.
#[derive(Default)]
pub(crate) struct Merger {
    planner: MergePlanner,
    /// How often the record at each offset was rewritten.
    rewrites: Vec<u32>,
}

impl Merger {
    /// Executes plans until none is due.
    pub(crate) fn work(&mut self, cluster: &mut Cluster) {
        loop {
            let take = TakeJob { worker: "merger".to_owned(), kind: Some(JobKind::Merge) };
            let Ok(Reply::JobTaken(taken)) = cluster.apply_unchecked(Command::TakeJob(take)) else {
                panic!("no lease")
            };
            let request = PlanMerge { after: None, lease: taken.job.map(|job| job.lease), bytes_max: None };
            let parts = self.planner.plan(&cluster.state, &request, at(cluster.now)).unwrap().parts;
            if parts.is_empty() {
                return;
            }
            for source in parts.iter().flat_map(|part| &part.slices) {
                let [from, to] = [source.slice.base_offset, source.slice.end_offset]
                    .map(|offset| usize::try_from(offset.0).unwrap());
                self.rewrites.resize(self.rewrites.len().max(to), 0);
                self.rewrites[from..to].iter_mut().for_each(|count| *count += 1);
            }
            cluster.apply_unchecked(replacement(cluster, &parts)).unwrap();
        }
    }

    pub(crate) fn rewrites_max(&self) -> u32 {
        self.rewrites.iter().copied().max().unwrap_or(0)
    }
}

pub(crate) fn slice_count(cluster: &Cluster) -> usize {
    let request = ListManifests { from: SegmentNumber(0), rows: 5_000, slices: true };
    let manifests = answer::list_manifests(&cluster.state, &request).unwrap().manifests;
    manifests.iter().map(|manifest| manifest.slices.len()).sum()
}

/// Applies retention to the topic `t`, and returns its log start.
pub(crate) fn retain(cluster: &mut Cluster) -> usize {
    let partitions = answer::due_retention(&cluster.state, at(cluster.now), 10);
    cluster.apply_unchecked(Command::Retain { partitions }).unwrap();
    cluster.plan("t", 0, FetchFrom::Earliest).unwrap().log_start.0.try_into().unwrap()
}

/// How far each record is behind its append; `None` if it has no timestamp.
type Delays = Vec<Option<i64>>;

struct Log {
    writer: Writer,
    merger: Merger,
    /// The time after which retention would remove each record without merges.
    removals: Vec<i64>,
}

impl Log {
    fn write(delays: &Delays, interval: i64) -> Self {
        let mut writer = Writer::new();
        writer.cluster.apply(create("t", topic_id(1), 1, &[])).unwrap();
        let mut log = Self { writer, merger: Merger::default(), removals: Vec::new() };
        for delays in delays.chunks(8) {
            for delay in delays {
                log.append(*delay);
                log.writer.wait(interval);
            }
            log.merger.work(&mut log.writer.cluster);
            log.check_retention();
        }
        log
    }

    fn append(&mut self, delay: Option<i64>) {
        let Writer { cluster, session, number } = &mut self.writer;
        let now = cluster.now;
        let slice = slice(topic_id(1), 0, 0, 100, 1, delay.map_or(UNSET, |delay| now - delay));
        let mut segment = segment(cluster.segment(cluster.index.into()), vec![slice]);
        segment.size = 100;
        *number += 1;
        cluster.apply_unchecked(commit(*session, *number, vec![segment])).unwrap();

        self.removals.push(now + RETENTION);
    }

    fn check_retention(&mut self) {
        let start = retain(&mut self.writer.cluster);
        let now = self.writer.cluster.now;
        assert!(self.removals[..start].last().is_none_or(|time| *time < now), "{start} removed too early");
        if let Some(removal) = self.removals.get(start) {
            let rewrites = self.merger.rewrites.get(start).copied().unwrap_or(0);
            // Append times are rounded up to a second.
            let delay_max = i64::from(rewrites) * (RETENTION / 8 + 1_000);
            assert!(now - removal <= delay_max, "{start} stays too long after {rewrites} rewrites");
        }
    }

    /// The number of records that go within `delete.grace.ms`, and are not worth a merge.
    fn expiring_soon(&self) -> usize {
        let now = self.writer.cluster.now;
        self.removals.iter().filter(|time| (now..now + 15 * MINUTE).contains(time)).count()
    }

    fn expire(&mut self) {
        for _ in 0..80 {
            self.writer.wait(RETENTION / 64);
            self.check_retention();
        }
        assert_eq!(retain(&mut self.writer.cluster), self.removals.len());
    }
}

/// One clock, or a random time for each record.
fn source() -> impl Strategy<Value = BoxedStrategy<Option<i64>>> {
    let clock = prop_oneof![Just(0), Just(DAY), Just(30 * DAY), Just(-400 * DAY), -DAY..8 * DAY];
    prop_oneof![
        4 => clock.prop_map(|delay| Just(Some(delay)).boxed()),
        1 => Just(Just(None).boxed()),
        2 => (1..10_i64).prop_map(|days| (-DAY..days * DAY).prop_map(Some).boxed()),
    ]
}

/// The records of up to three sources with different rates, in bursts.
fn delays() -> impl Strategy<Value = Delays> {
    let sources = prop::collection::vec((prop_oneof![Just(1), Just(20)], source()), 1..=3);
    (sources, prop_oneof![Just(1), Just(5), Just(50)]).prop_flat_map(|(sources, burst)| {
        let bursts = sources.into_iter().map(|(rate, source)| (rate, prop::collection::vec(source, burst)));
        let bursts = prop::strategy::Union::new_weighted(bursts.collect());
        prop::collection::vec(bursts, RECORDS / burst).prop_map(|bursts| bursts.concat())
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn slices_rewrites_and_the_delay_of_retention_are_bounded_for_all_timestamps(
        delays in delays(),
        interval in prop_oneof![Just(1_000), Just(MINUTE)],
    ) {
        let mut log = Log::write(&delays, interval);
        let slices = slice_count(&log.writer.cluster);
        prop_assert!(slices <= 64 + log.expiring_soon(), "{slices} slices");
        prop_assert!(log.merger.rewrites_max() <= 3);
        log.expire();
    }
}

#[test]
fn late_records_are_merged_like_ordered_ones() {
    for share in [2, 20, RECORDS] {
        let delays = (1..=1_024).map(|number| Some(if number % share == 0 { DAY } else { 0 })).collect();
        let log = Log::write(&delays, 1_000);
        assert_eq!((slice_count(&log.writer.cluster), log.merger.rewrites_max()), (1, 2), "1 in {share}");
    }
}

#[test]
fn imported_history_is_merged_and_stays_like_the_records_that_follow_it() {
    let ages = [30 * DAY, 6 * DAY, 3 * DAY, 0];
    let mut log = Log::write(&ages.iter().flat_map(|age| [Some(*age); 256]).collect(), 1_000);
    assert_eq!(slice_count(&log.writer.cluster), 1);
    log.writer.cluster.now = START + RETENTION;
    assert_eq!(retain(&mut log.writer.cluster), 0);
    log.expire();
}

#[test]
fn a_future_timestamp_does_not_make_late_records_younger() {
    let delays = std::iter::once(-400 * DAY).chain((0..400).map(|minutes| minutes * 10 * MINUTE));
    Log::write(&delays.map(Some).collect(), 10 * MINUTE).expire();
}
