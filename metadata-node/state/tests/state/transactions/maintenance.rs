//! Merges, flushes, manifest pages, key compaction and retention around open ranges and holes.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, PageId, SegmentNumber};
use carnax_core::offset::Offset;
use carnax_metadata_state::answer::DueWork;
use carnax_metadata_state::{Command, FeatureLevel, Outcome, Reply, answer};
use carnax_rpc::{
    CompactionRound, FetchFrom, FinishCompaction, JobKind, ListManifests, MergePart, PlanCompaction,
    PlanMerge, PlanPage, PlannedSlice, ReplaceByPage, ReplaceSlices, SegmentCommit, SourceSlice, TakeJob,
};

use super::{Batch, Fixture, Producer, on, plain, records};
use crate::support::{INCARNATION, code, slice, topic_id, trim};
use crate::writer::alter_settings;

fn spans(slices: &[SourceSlice]) -> (u64, u64) {
    (slices[0].slice.base_offset.0, slices[slices.len() - 1].slice.end_offset.0)
}

fn all_spans(parts: &[MergePart]) -> Vec<(u64, u64)> {
    parts.iter().map(|part| spans(&part.slices)).collect()
}

impl Fixture {
    /// Appends one segment with one record to partition 0 for each letter: `p` is plain, `x` is aborted, and `a` is part of
    /// the transaction of the returned producer.
    fn write(&mut self, pattern: &str, inline: bool) -> Producer {
        let [mut open, mut aborted] = ["open", "aborted"].map(|id| self.start(id));
        for letter in pattern.chars() {
            let record = records(on(0), 1, self.cluster.now);
            let batches: [Batch; 1] = [match letter {
                'a' => open.batch(record, true),
                'x' => aborted.batch(record, true),
                _ => plain(record),
            }];
            let segment = self.segment(&batches);
            let content = inline.then(|| vec![0; usize::try_from(segment.size).unwrap()].into());
            self.commit_segment(SegmentCommit { content, ..segment }, &batches);
        }
        self.end(aborted.end_v2(false)).unwrap();
        open
    }

    fn raise_to(&mut self, to: FeatureLevel) {
        self.cluster.apply(Command::RaiseLevel { to }).unwrap();
        self.cluster.level = to;
    }

    /// Applies retention after some time; returns the log start of partition 0.
    fn log_start_after(&mut self, millis: i64) -> u64 {
        self.cluster.now += millis;
        self.cluster.apply(Command::Retain { partitions: vec![on(0)] }).unwrap();
        self.plan(0, FetchFrom::Earliest, false).unwrap().plan.log_start.0
    }

    fn plan_merge(&self, lease: Option<LogIndex>) -> Vec<MergePart> {
        answer::plan_merge(
            &self.cluster.state,
            &PlanMerge { after: None, lease, bytes_max: None },
            self.now(),
        )
        .unwrap()
        .parts
    }

    /// Replaces the slices of a part by one in a new object; returns whether that was accepted.
    fn replace(&mut self, part: &MergePart) -> bool {
        let parts = vec![part.replaced_by(&slice(topic_id(1), 0, 8, 100, 1, 5))];
        let segment = self.cluster.segment(self.cluster.index.into());
        match self.cluster.apply(Command::ReplaceSlices(ReplaceSlices {
            incarnation: INCARNATION,
            segment,
            size: 200,
            parts,
        })) {
            Ok(Reply::SlicesReplaced(reply)) => reply.replaced == [true],
            other => panic!("{other:?}"),
        }
    }

    /// All slices of partition 0, each as a part of its own.
    fn single_parts(&self) -> Vec<MergePart> {
        let request = ListManifests { from: SegmentNumber(0), rows: 100, slices: false };
        let manifests = answer::list_manifests(&self.cluster.state, &request).unwrap().manifests;
        let part = |slice: PlannedSlice| {
            let segment = manifests.iter().find(|manifest| manifest.key == slice.segment).unwrap().number;
            MergePart { on: on(0), stamp: false, slices: vec![SourceSlice { segment, slice }] }
        };
        self.plan(0, FetchFrom::Earliest, true).unwrap().plan.slices.into_iter().map(part).collect()
    }

    fn compaction(&self) -> Option<CompactionRound> {
        answer::plan_compaction(&self.cluster.state, &PlanCompaction::default(), self.now()).unwrap().round
    }

    fn finish_compaction(&mut self, round: &CompactionRound, until: u64) -> Outcome {
        self.cluster.apply(Command::FinishCompaction(FinishCompaction {
            incarnation: INCARNATION,
            on: round.on,
            follows: round.follows,
            clean_until: Offset(until),
            tombstones_until: round.tombstones_until,
            tombstones_left: true,
        }))
    }
}

#[test]
fn merges_cover_holes_and_end_at_the_bounds_of_open_ranges() {
    let mut fixture = Fixture::new();
    fixture.cluster.apply(alter_settings(&[("merge.slices", Some("3"))])).unwrap();
    let producer = fixture.write("xpxppaaapppx", false);
    let take = TakeJob { worker: "w".to_owned(), kind: Some(JobKind::Merge) };
    let Ok(Reply::JobTaken(taken)) = fixture.cluster.apply(Command::TakeJob(take)) else { panic!("no job") };
    let round = fixture.plan_merge(taken.job.map(|job| job.lease));
    assert_eq!(all_spans(&round), [(1, 5), (5, 8), (8, 11)]);

    for expected in all_spans(&round) {
        let parts = fixture.plan_merge(None);
        assert_eq!(all_spans(&parts), [expected]);
        assert!(fixture.replace(&parts[0]));
    }
    assert_eq!((fixture.bounds(0), fixture.plan_merge(None)), ((5, 12), vec![]));
    fixture.restart();
    fixture.end(producer.end_v2(false)).unwrap();
    assert_eq!(fixture.slices(0, false), [(1, 5), (8, 11)]);
}

#[test]
fn a_replacement_is_refused_across_a_range_and_after_an_abort() {
    let mut fixture = Fixture::new();
    let producer = fixture.write("paap", false);
    let sources: Vec<SourceSlice> = fixture.single_parts().iter().map(|part| part.slices[0]).collect();
    let part = |slices: &[SourceSlice]| MergePart { on: on(0), stamp: false, slices: slices.to_vec() };
    for crossing in [&sources[..2], &sources[2..], &sources[..]] {
        assert!(!fixture.replace(&part(crossing)));
    }
    fixture.end(producer.end_v2(false)).unwrap();
    assert!(!fixture.replace(&part(&sources[1..3])) && !fixture.replace(&part(&sources)));
    assert!(fixture.replace(&part(&[sources[0], sources[3]])));
    assert_eq!(fixture.slices(0, false), [(0, 4)]);
}

#[test]
fn no_merge_covers_more_offsets_than_a_slice_can() {
    let mut fixture = Fixture::new();
    fixture.cluster.apply(alter_settings(&[("merge.slices", Some("2"))])).unwrap();
    let mut producer = fixture.start("a");
    fixture.append(0, 1);
    for _ in 0..5 {
        let large = slice(topic_id(1), 0, 0, 100, 1 << 30, 5);
        fixture.send(producer.batch(large, true)).unwrap();
        producer.learn(fixture.end(producer.end_v2(false)).unwrap().status);
    }
    let after = fixture.append(0, 1);
    assert!(fixture.plan_merge(None).is_empty());
    fixture.append(0, 1);
    assert_eq!(all_spans(&fixture.plan_merge(None)), [(after, after + 2)]);
}

#[test]
fn a_flush_moves_open_records_in_parts_of_their_own() {
    let mut fixture = Fixture::with_config(&[("append.durability", "quorum")]);
    let producer = fixture.write("pxpaap", true);
    assert_eq!(answer::status(&fixture.cluster.state).inline_segments, 5, "the aborted one is gone");
    let parts = answer::plan_flush(&fixture.cluster.state, &BTreeSet::new()).unwrap().parts;
    assert_eq!(all_spans(&parts), [(0, 3), (3, 5), (5, 6)]);
    assert!(parts.iter().all(|part| fixture.replace(part)));
    fixture.end(producer.end_v2(false)).unwrap();
    assert_eq!(fixture.slices(0, false), [(0, 3), (5, 6)]);
}

#[test]
fn pages_have_holes_and_stay_below_the_stable_offset() {
    let mut fixture = Fixture::new();
    fixture.cluster.apply(alter_settings(&[("page.slices", Some("2"))])).unwrap();
    let producer = fixture.write("xpxpxpappp", false);
    for part in fixture.single_parts() {
        assert!(fixture.replace(&part));
    }
    let page_out = |fixture: &mut Fixture, slices: &[SourceSlice]| {
        let (base, end) = spans(slices);
        let request = ReplaceByPage {
            incarnation: INCARNATION,
            page: PageId::from_parts(fixture.now(), fixture.cluster.index.into()),
            size: 200,
            on: on(0),
            base_offset: Offset(base),
            end_offset: Offset(end),
            sources: slices.iter().map(|source| source.segment).collect(),
        };
        matches!(fixture.cluster.apply(Command::ReplaceByPage(request)), Ok(Reply::PageReplaced(page)) if page.replaced)
    };
    let planned = |fixture: &Fixture| {
        let plan = answer::plan_page(&fixture.cluster.state, &PlanPage { after: None }, fixture.now());
        plan.unwrap().part.map(|part| part.slices)
    };
    let sources: Vec<SourceSlice> = fixture.single_parts().iter().map(|part| part.slices[0]).collect();
    assert_eq!(planned(&fixture).as_deref(), Some(&sources[..2]));
    assert!(page_out(&mut fixture, &sources[..2]));
    assert_eq!(planned(&fixture), None);
    assert!(!page_out(&mut fixture, &sources[2..4]));
    fixture.end(producer.end_v2(true)).unwrap();
    assert_eq!(planned(&fixture).as_deref(), Some(&sources[2..4]));
    assert!(page_out(&mut fixture, &sources[2..4]));
    fixture.restart();
    let page_at =
        |offset| fixture.plan(0, FetchFrom::Offset(Offset(offset)), false).unwrap().plan.page.unwrap();
    assert!(page_at(0) == page_at(3) && page_at(3) != page_at(4) && page_at(4) == page_at(6));
}

#[test]
fn key_compaction_ends_at_the_stable_offset() {
    let mut fixture =
        Fixture::with_config(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]);
    let producer = fixture.write("pxpap", false);
    let round = fixture.compaction().unwrap();
    assert_eq!((spans(&round.slices), round.until), ((0, 3), Offset(3)));
    assert_eq!(code(fixture.finish_compaction(&round, 4)), ErrorCode::InvalidValue);
    fixture.finish_compaction(&round, 3).unwrap();
    fixture.cluster.now += 60 * 60 * 1_000;
    assert_eq!(fixture.compaction(), None);
    fixture.end(producer.end_v2(true)).unwrap();
    assert_eq!(fixture.compaction().unwrap().until, Offset(5));
}

#[test]
fn key_compaction_is_not_due_for_the_tombstones_of_a_hole() {
    let mut fixture = Fixture::with_config(&[("cleanup.policy", "compact"), ("delete.retention.ms", "1000")]);
    fixture.write("pxx", false);
    let round = fixture.compaction().unwrap();
    fixture.finish_compaction(&round, 3).unwrap();
    fixture.cluster.now += 60 * 60 * 1_000;
    let is_due = |fixture: &Fixture| {
        let due = DueWork::find(&fixture.cluster.state, fixture.now(), LogIndex(0));
        answer::describe_job(&fixture.cluster.state, &due, JobKind::CompactKeys, fixture.now()).backlog > 0
    };
    assert!(is_due(&fixture));
    fixture.cluster.apply(trim("t", 0, 1)).unwrap();
    assert!(!is_due(&fixture), "a round without slices would never finish");
}

#[test]
fn tombstones_stay_while_deletions_are_paused() {
    let mut fixture = Fixture::with_config(&[("cleanup.policy", "compact"), ("delete.retention.ms", "1000")]);
    fixture.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_6 }).unwrap();
    fixture.cluster.level = FeatureLevel::V0_6;
    fixture.write("ppp", false);
    let round = fixture.compaction().unwrap();
    fixture.finish_compaction(&round, 3).unwrap();
    let paused_at = fixture.cluster.now.to_string();
    fixture.cluster.now += 60 * 60 * 1_000;
    // The last record always stays.
    for (pause, removable_until) in [(Some(paused_at.as_str()), None), (None, Some(Offset(2)))] {
        fixture.cluster.apply(alter_settings(&[("delete.paused.at.ms", pause)])).unwrap();
        assert_eq!(fixture.compaction().map(|round| round.tombstones_until), removable_until);
    }
}

#[test]
fn neither_retention_nor_a_trim_passes_the_stable_offset() {
    let mut fixture = Fixture::with_config(&[("retention.ms", "1000")]);
    let producer = fixture.write("pxap", false);
    assert_eq!(code(fixture.cluster.apply(trim("t", 0, 3))), ErrorCode::OffsetAboveHighWatermark);
    fixture.cluster.now += 2_000;
    let retain = |fixture: &mut Fixture| {
        fixture.cluster.apply(Command::Retain { partitions: vec![on(0)] }).unwrap();
        assert_eq!(answer::due_retention(&fixture.cluster.state, fixture.now(), 10), []);
        fixture.slices(0, true)
    };
    assert_eq!(retain(&mut fixture), [(2, 3), (3, 4)]);
    fixture.cluster.apply(trim("t", 0, 2)).unwrap();
    fixture.end(producer.end_v2(true)).unwrap();
    assert_eq!(retain(&mut fixture), []);
}

#[test]
fn records_that_waited_for_a_transaction_stay_after_they_become_readable() {
    for (level, commit, kept_from) in [(12, true, 3), (13, true, 1), (13, false, 1)] {
        let mut fixture = Fixture::with_config(&[("retention.ms", "8000")]);
        fixture.raise_to(FeatureLevel(level));
        let producer = fixture.write("pap", false);
        fixture.cluster.now += 20_000;
        fixture.end(producer.end_v2(commit)).unwrap();
        fixture.restart();
        assert_eq!(fixture.log_start_after(4_000), kept_from, "level {level}");
        let later = fixture.write("a", false);
        fixture.end(later.end_v2(true)).unwrap();
        assert_eq!(fixture.log_start_after(4_000), kept_from, "level {level}");
        assert_eq!(fixture.log_start_after(1), 3, "a later transaction does not keep them");
    }
}

#[test]
fn aborted_records_are_erased_from_an_object_with_an_open_transaction() {
    let mut fixture = Fixture::new();
    fixture.raise_to(FeatureLevel::V0_4);
    fixture.cluster.apply(alter_settings(&[("erase.delay.ms", Some("1000"))])).unwrap();
    let [mut open, mut aborted] = ["open", "aborted"].map(|id| fixture.start(id));
    let record = records(on(0), 1, fixture.cluster.now);
    fixture.commit(&[open.batch(record.clone(), true), aborted.batch(record.clone(), true), plain(record)]);
    fixture.end(aborted.end_v2(false)).unwrap();
    fixture.cluster.now += 1_000;
    let take = TakeJob { worker: "w".to_owned(), kind: Some(JobKind::Merge) };
    let Ok(Reply::JobTaken(taken)) = fixture.cluster.apply(Command::TakeJob(take)) else { panic!("no job") };
    let parts = fixture.plan_merge(taken.job.map(|job| job.lease));
    assert_eq!(all_spans(&parts), [(0, 1), (2, 3)]);
    assert!(parts.iter().all(|part| fixture.replace(part)));
    assert_eq!(answer::status(&fixture.cluster.state).dead_segments, 1);
}

#[test]
fn the_log_is_cut_until_no_entry_or_snapshot_has_small_appends() {
    let mut fixture = Fixture::with_config(&[("append.durability", "quorum")]);
    fixture.raise_to(FeatureLevel::V0_4);
    fixture.cluster.apply(alter_settings(&[("erase.delay.ms", Some("1000"))])).unwrap();
    let is_cut = |fixture: &mut Fixture| {
        fixture.restart();
        fixture.cluster.now += 1_000;
        let is_due = carnax_metadata_state::due(&fixture.cluster.state, fixture.now());
        fixture.cluster.apply(Command::ExpireSessions).unwrap();
        assert_eq!(fixture.cluster.state.log_cut().is_some_and(|cut| cut.time == fixture.now()), is_due);
        is_due
    };
    assert!(is_cut(&mut fixture), "for the entries before the upgrade");
    assert!(!is_cut(&mut fixture));
    fixture.write("p", true);
    assert!(is_cut(&mut fixture));
    fixture.cluster.apply(trim("t", 0, 1)).unwrap();
    assert!(is_cut(&mut fixture), "the last snapshots contain the record");
    assert!(!is_cut(&mut fixture));
}
