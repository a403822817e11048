//! Inline segments: when they are accepted, what readers get, and what happens to them later. Random histories are in
//! `record_lifecycle`.

mod level_12;
pub(crate) mod rate;
mod reads;

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{NodeId, SegmentNumber, SessionId, TopicId};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::FlushPlan;
use carnax_metadata_state::{Command, FeatureLevel, InlineMark, answer, restore};
use carnax_rpc::{
    AlterTopic, FetchFrom, FetchPlan, ListManifests, PlanFetch, PlanFetches, ReplaceSlices, SegmentCommit,
    SegmentOutcome, UnitSlice,
};

use crate::log::segment_commits::{base_offset, units};
use crate::support::{
    Cluster, code, commit, create, delete, plan, read_snapshot, segment, slice, snapshot_bytes, topic_id,
    topic_ref, trim,
};
use crate::writer::alter_settings;

/// A cluster with the topic `q`, which allows inline appends, and a session.
struct Fixture {
    cluster: Cluster,
    topic: TopicId,
    session: SessionId,
    commits: u64,
}

impl Fixture {
    fn new() -> Self {
        let mut cluster = Cluster::with_inline();
        let topic = topic_id(1);
        cluster.apply(create("q", topic, 2, &[("append.durability", "quorum")])).unwrap();
        let session = cluster.open_session();
        Self { cluster, topic, session, commits: 0 }
    }

    /// A slice of 100 bytes.
    fn slice(&self, partition: u32, start: u64, records: u32) -> UnitSlice {
        slice(self.topic, partition, start, 100, records, 5)
    }

    /// An inline segment with an object of `size` bytes, each with another value than its neighbors.
    fn inline(&self, size: usize, slices: Vec<UnitSlice>) -> SegmentCommit {
        let id = self.cluster.segment(u128::from(self.cluster.index) << 8 | slices.len() as u128);
        let content: Vec<u8> = (0..=250).cycle().take(size).collect();
        SegmentCommit { size: size as u64, content: Some(content.into()), ..segment(id, slices) }
    }

    fn commit(&mut self, segments: Vec<SegmentCommit>) -> Vec<SegmentOutcome> {
        self.commits += 1;
        self.cluster.commit(self.session, self.commits, segments).unwrap().outcomes.clone()
    }

    /// Appends records to partition 0; returns whether the segment must be uploaded.
    fn must_upload(&mut self, size: usize, records: u32) -> bool {
        let segment = self.inline(size, vec![self.slice(0, 8, records)]);
        match &self.commit(vec![segment])[0] {
            SegmentOutcome::Decided(units) => {
                base_offset(&units[0]);
                false
            }
            SegmentOutcome::Refused(problem) => {
                assert_eq!(problem.code, ErrorCode::UploadRequired, "{problem}");
                true
            }
        }
    }

    fn alter(&mut self, value: Option<&str>) {
        let config = [("append.durability".to_owned(), value.map(str::to_owned))].into();
        let request = AlterTopic { topic: topic_ref("q"), partitions: None, config };
        self.cluster.apply(Command::AlterTopic(request)).unwrap();
    }

    fn is_flush_due(&self) -> bool {
        answer::is_flush_due(&self.cluster.state, Timestamp::from_millis(self.cluster.now))
    }

    /// Moves all inline segments to one object.
    fn flush(&mut self) {
        assert!(!self.flush_next());
        assert_eq!(self.stored(), (0, 0));
    }

    /// Writes the next object; returns whether another one follows at once.
    fn flush_next(&mut self) -> bool {
        let plan = answer::plan_flush(&self.cluster.state, &BTreeSet::new()).unwrap();
        self.cluster.apply(Command::ReplaceSlices(self.replacement(&plan))).unwrap();
        plan.is_partial
    }

    fn replacement(&self, plan: &FlushPlan) -> ReplaceSlices {
        let mut size = 8;
        let mut parts = Vec::new();
        for part in &plan.parts {
            let length = part.slices.iter().map(|source| source.slice.bytes.length).sum();
            parts.push(part.replaced_by(&slice(self.topic, 0, size, length, 1, 5)));
            size += length;
        }
        let segment = self.cluster.segment(u128::from(self.cluster.index));
        ReplaceSlices { incarnation: plan.incarnation, segment, size, parts }
    }

    fn raise_level(&mut self, to: FeatureLevel) {
        self.cluster.apply(Command::RaiseLevel { to }).unwrap();
        self.cluster.level = to;
    }

    /// Appends to partition 0 in turns: an inline segment, then an uploaded one.
    fn alternate(&mut self, runs: u128) {
        let mut segments = Vec::new();
        for run in 0..runs {
            let id = |kind: u128| self.cluster.segment(kind << 32 | run);
            segments.push(SegmentCommit { segment: id(1), ..self.inline(300, vec![self.slice(0, 8, 1)]) });
            segments.push(segment(id(2), vec![self.slice(0, 8, 1)]));
        }
        for segments in segments.chunks(limits::COMMIT_SEGMENTS_MAX) {
            self.commit(segments.to_vec());
        }
        assert_eq!(u128::from(self.stored().0), runs);
    }

    /// Number and bytes of the inline segments.
    fn stored(&self) -> (u64, u64) {
        let status = answer::status(&self.cluster.state);
        (status.inline_segments, status.inline_bytes)
    }
}

#[test]
fn a_plan_contains_the_bytes_of_inline_slices() {
    let mut fixture = Fixture::new();
    let mixed = fixture.inline(400, vec![fixture.slice(0, 8, 3), fixture.slice(1, 108, 2)]);
    fixture.commit(vec![mixed]);
    let uploaded = segment(fixture.cluster.segment(1), vec![fixture.slice(0, 8, 1)]);
    fixture.commit(vec![uploaded]);
    assert!(!fixture.must_upload(300, 1));

    let bytes = |from: u8| -> Vec<u8> { (from..from + 100).collect() };
    let first = fixture.cluster.plan("q", 0, FetchFrom::Earliest).unwrap();
    let found =
        first.slices.iter().map(|slice| first.inline_slice(slice)?.bytes.as_deref().map(<[u8]>::to_vec));
    assert_eq!(found.collect::<Vec<_>>(), [Some(bytes(8)), None, Some(bytes(8))]);
    let second = fixture.cluster.plan("q", 1, FetchFrom::Latest).unwrap();
    assert_eq!((second.high_watermark, second.inline), (Offset(2), vec![]));
    let second = fixture.cluster.plan("q", 1, FetchFrom::Earliest).unwrap();
    assert_eq!(second.inline[0].bytes, Some(bytes(108).into()));

    // A frontend of an earlier version gets no slice that it would look for in the object store.
    let plan_without = |from| {
        let request = plan("q", 0, FetchFrom::Offset(Offset(from)), u64::MAX, 1_000);
        answer::plan_fetch(&fixture.cluster.state, &PlanFetch { takes_inline: false, ..request })
    };
    assert_eq!(code(plan_without(0)), ErrorCode::Unavailable);
    assert_eq!(plan_without(3).unwrap().slices.len(), 1);
    assert_eq!(code(plan_without(4)), ErrorCode::Unavailable);
    assert_eq!(plan_without(5).unwrap().slices, []);
}

#[test]
fn a_plan_contains_a_limited_number_of_inline_bytes() {
    let mut fixture = Fixture::new();
    let size = limits::INLINE_SEGMENT_BYTES_MAX_V0_2;
    for _ in 0..100 {
        let records = slice(fixture.topic, 0, 0, size as u64, 1, 5);
        let segment = fixture.inline(size, vec![records]);
        fixture.commit(vec![segment]);
    }
    let plan = fixture.cluster.plan("q", 0, FetchFrom::Earliest).unwrap();
    assert_eq!(plan.slices.len(), limits::PLAN_INLINE_BYTES_MAX / size);
    assert_eq!(plan.high_watermark, Offset(100));
}

#[test]
fn the_plans_of_one_answer_contain_a_limited_number_of_inline_bytes_and_skip_no_records() {
    const SIZE: usize = 16 * 1024;
    let mut fixture = Fixture::new();
    for _ in 0..10 {
        let segment = fixture.inline(SIZE, vec![slice(fixture.topic, 0, 0, SIZE as u64, 2, 5)]);
        fixture.commit(vec![segment]);
    }
    let fetch = plan("q", 0, FetchFrom::Offset(Offset(1)), u64::MAX, 1_000);
    let request = PlanFetches { fetches: vec![fetch; limits::FETCH_PARTITIONS_MAX], uncommitted: false };
    let answer = answer::plan_fetches(&fixture.cluster.state, &request);
    let plans: Vec<_> = answer.plans.into_iter().map(|plan| plan.unwrap().plan).collect();
    let inline: usize = plans.iter().map(FetchPlan::attached_bytes).sum();
    assert_eq!(inline as u64, limits::FETCH_BYTES_MAX);
    assert_eq!(plans[0].slices.len(), 10);
    let last = plans.last().unwrap();
    let [empty] = &last.slices[..] else { panic!("{last:?}") };
    assert_eq!((empty.base_offset, empty.end_offset, empty.bytes.length), (Offset(1), Offset(1), 0));
    assert_eq!(
        (last.inline_slice(empty).unwrap().bytes.as_deref(), last.high_watermark),
        (Some(&[][..]), Offset(20))
    );
}

#[test]
fn an_inline_segment_is_no_object_and_is_removed_with_its_last_slice() {
    let mut fixture = Fixture::new();
    let both =
        |fixture: &Fixture| fixture.inline(300, vec![fixture.slice(0, 8, 3), fixture.slice(1, 108, 2)]);
    let first = both(&fixture);
    fixture.commit(vec![first]);
    let second = both(&fixture);
    fixture.commit(vec![second]);
    assert_eq!(fixture.stored(), (2, 2 * (300 + 256)));
    let list = ListManifests { from: SegmentNumber(0), rows: 100, slices: true };
    assert_eq!(answer::list_manifests(&fixture.cluster.state, &list).unwrap().manifests, []);
    assert_eq!(restore::live_objects(&fixture.cluster.state), BTreeSet::new());

    let bytes = snapshot_bytes(&fixture.cluster.state);
    fixture.cluster.state = read_snapshot(&bytes).unwrap();
    assert!(snapshot_bytes(&fixture.cluster.state) == bytes);
    fixture.cluster.apply(trim("q", 0, 6)).unwrap();
    assert_eq!(fixture.stored().0, 2);
    fixture.cluster.apply(trim("q", 1, 2)).unwrap();
    assert_eq!(fixture.stored(), (1, 300 + 256));
    fixture.cluster.apply(delete("q")).unwrap();
    assert_eq!(fixture.stored(), (0, 0));
    assert_eq!(answer::status(&fixture.cluster.state).dead_segments, 0);
}

#[test]
fn a_segment_is_uploaded_if_a_condition_does_not_hold() {
    type Change = fn(&mut Fixture);
    let voters = |fixture: &mut Fixture, count| {
        let nodes = answer::status(&fixture.cluster.state).nodes;
        let voters: Vec<NodeId> = nodes.iter().map(|(id, _)| *id).take(count).collect();
        fixture.cluster.apply(Command::SetVoters { voters }).unwrap();
    };
    let cases: [(&str, Change, Change); 4] = [
        ("durability", |fixture| fixture.alter(None), |fixture| fixture.alter(Some("quorum"))),
        (
            "bytes",
            |fixture| drop(fixture.cluster.apply(alter_settings(&[("inline.bytes", Some("555"))])).unwrap()),
            |fixture| drop(fixture.cluster.apply(alter_settings(&[("inline.bytes", Some("556"))])).unwrap()),
        ),
        (
            "archive",
            |fixture| drop(fixture.cluster.apply(Command::NoteArchived { inline: None }).unwrap()),
            |fixture| fixture.cluster.note_archived(),
        ),
        ("nothing", |_| {}, |_| {}),
    ];
    for (description, prevent, allow) in cases {
        let mut fixture = Fixture::new();
        prevent(&mut fixture);
        let is_prevented = description != "nothing";
        assert_eq!(fixture.must_upload(300, 1), is_prevented, "{description}");
        assert_eq!(fixture.stored().0, u64::from(!is_prevented), "{description}");
        allow(&mut fixture);
        assert_eq!(fixture.must_upload(300, 1), !is_prevented && fixture.stored().0 == 0, "{description}");
    }
    let mut fixture = Fixture::new();
    voters(&mut fixture, 2);
    assert!(fixture.must_upload(300, 1), "two voters");
    voters(&mut fixture, 3);
    assert!(fixture.must_upload(limits::INLINE_SEGMENT_BYTES_MAX_V0_2 + 1, 1));
    assert!(!fixture.must_upload(limits::INLINE_SEGMENT_BYTES_MAX_V0_2, 1));
    fixture.cluster.create("b", 2, 1);
    let other = slice(topic_id(2), 0, 108, 100, 1, 5);
    let mixed = fixture.inline(300, vec![fixture.slice(0, 8, 1), other]);
    let refused = fixture.commit(vec![mixed.clone()]);
    let SegmentOutcome::Refused(problem) = &refused[0] else { panic!("{refused:?}") };
    assert_eq!(problem.code, ErrorCode::UploadRequired);
    let uploaded = fixture.commit(vec![SegmentCommit { content: None, ..mixed }]);
    assert_eq!(units(&uploaded[0]).iter().map(base_offset).collect::<Vec<_>>(), [1, 0], "the same segment");
}

#[test]
fn segments_after_one_that_must_be_uploaded_are_refused() {
    let mut fixture = Fixture::new();
    let valid =
        |fixture: &Fixture, random| segment(fixture.cluster.segment(random), vec![fixture.slice(0, 8, 1)]);
    let large = fixture.inline(limits::INLINE_SEGMENT_BYTES_MAX_V0_2 + 1, vec![fixture.slice(0, 8, 1)]);
    let segments = vec![valid(&fixture, 1), large, valid(&fixture, 2)];
    let outcomes = fixture.commit(segments);
    let codes = outcomes.iter().map(|outcome| match outcome {
        SegmentOutcome::Decided(_) => None,
        SegmentOutcome::Refused(problem) => Some(problem.code),
    });
    let required = Some(ErrorCode::UploadRequired);
    assert_eq!(codes.collect::<Vec<_>>(), [None, required, required]);
}

#[test]
fn the_archive_lacks_a_limited_number_of_offsets_for_a_limited_time() {
    let mut fixture = Fixture::new();
    let before = answer::inline_mark(&fixture.cluster.state);
    assert!(!fixture.must_upload(300, 60_000));
    let after_first = answer::inline_mark(&fixture.cluster.state);
    assert!(fixture.must_upload(300, 40_001));
    assert!(!fixture.must_upload(300, 40_000));
    assert!(fixture.must_upload(300, 1));
    let note =
        |fixture: &mut Fixture, mark| fixture.cluster.apply(Command::NoteArchived { inline: Some(mark) });
    note(&mut fixture, before).unwrap();
    assert!(fixture.must_upload(300, 1), "the archive has no new entries");
    note(&mut fixture, after_first).unwrap();
    note(&mut fixture, before).unwrap();
    assert!(fixture.must_upload(300, 60_001), "an older mark changes nothing");
    assert!(!fixture.must_upload(300, 60_000));
    let offsets = answer::inline_mark(&fixture.cluster.state).offsets;
    assert_eq!(offsets, 160_000);
    for (offsets, later) in [(offsets + 1, 0), (offsets, 1)] {
        let time = Timestamp::from_millis(fixture.cluster.now + later);
        assert_eq!(
            code(note(&mut fixture, InlineMark { offsets, growths: 0, time })),
            ErrorCode::InvalidValue
        );
    }

    // Without appends, the time since the last write to the archive does not matter.
    fixture.cluster.note_archived();
    fixture.cluster.now += 1_000_000;
    assert!(!fixture.must_upload(300, 1));
    fixture.cluster.now += 60_000;
    assert!(!fixture.must_upload(300, 1));
    fixture.cluster.now += 1;
    assert!(fixture.must_upload(300, 1));
    let bytes = snapshot_bytes(&fixture.cluster.state);
    fixture.cluster.state = read_snapshot(&bytes).unwrap();
    assert!(fixture.must_upload(300, 1), "a snapshot contains the window");
    fixture.cluster.note_archived();
    assert!(!fixture.must_upload(300, 1));
}

/// A restore skips offsets only in partitions that the archive contains.
#[test]
fn nothing_is_inline_until_the_archive_has_all_partitions() {
    let mut fixture = Fixture::new();
    let before = answer::inline_mark(&fixture.cluster.state);
    let grow = AlterTopic { topic: topic_ref("q"), partitions: Some(3), config: BTreeMap::new() };
    fixture.cluster.apply(Command::AlterTopic(grow)).unwrap();
    assert!(fixture.must_upload(300, 1));
    fixture.cluster.apply(Command::NoteArchived { inline: Some(before) }).unwrap();
    assert!(fixture.must_upload(300, 1), "the archive ends before the new partition");
    let after = answer::new_inline_mark(&fixture.cluster.state);
    let now = Timestamp::from_millis(fixture.cluster.now);
    assert!(after.is_some() && answer::is_archive_urgent(&fixture.cluster.state, now));
    fixture.cluster.apply(Command::NoteArchived { inline: after }).unwrap();
    assert!(!fixture.must_upload(300, 1));
}

#[test]
fn a_cluster_of_a_lower_level_refuses_inline_segments() {
    let fixture = Fixture::new();
    let segment = fixture.inline(300, vec![fixture.slice(0, 8, 1)]);
    let mut older = Cluster::of_level(FeatureLevel(9));
    let session = older.open_session();
    assert_eq!(code(older.apply(commit(session, 1, vec![segment]))), ErrorCode::FeatureLevelTooLow);
    let config = [("append.durability", "quorum")];
    assert_eq!(code(older.apply(create("q", topic_id(1), 1, &config))), ErrorCode::FeatureLevelTooLow);
    assert_eq!(code(older.apply(Command::NoteArchived { inline: None })), ErrorCode::FeatureLevelTooLow);
}

#[test]
fn an_append_per_second_needs_one_object_per_minute() {
    let mut fixture = Fixture::new();
    let mut objects = 0;
    for _ in 0..600 {
        fixture.cluster.now += 1_000;
        fixture.cluster.note_archived();
        assert!(!fixture.must_upload(300, 1));
        if fixture.is_flush_due() {
            fixture.flush();
            objects += 1;
        }
    }
    assert_eq!(objects, 9);
}

#[test]
fn old_segments_and_a_full_state_are_due_for_a_flush() {
    let mut fixture = Fixture::new();
    fixture.cluster.now += 1_000_000;
    assert!(!fixture.is_flush_due(), "nothing is inline");
    assert!(!fixture.must_upload(300, 1));
    fixture.cluster.now += 59_999;
    assert!(!fixture.is_flush_due());
    fixture.cluster.now += 1;
    assert!(fixture.is_flush_due());

    let mut fixture = Fixture::new();
    fixture.cluster.apply(alter_settings(&[("inline.bytes", Some("2224"))])).unwrap();
    assert!(!fixture.must_upload(300, 1));
    assert!(!fixture.is_flush_due());
    assert!(!fixture.must_upload(300, 1));
    assert!(fixture.is_flush_due(), "half of the bytes");
    let plan = answer::plan_flush(&fixture.cluster.state, &BTreeSet::new()).unwrap();
    let except = plan.parts.iter().map(|part| part.on).collect();
    assert_eq!((plan.parts.len(), plan.parts[0].slices.len(), plan.objects.len()), (1, 2, 2));
    assert_eq!(answer::plan_flush(&fixture.cluster.state, &except).unwrap().parts, []);
}

#[test]
fn one_object_takes_up_to_1000_runs_of_a_partition_and_the_next_follows_at_once() {
    let mut fixture = Fixture::new();
    fixture.raise_level(FeatureLevel::V0_3);
    fixture.alternate(1_005);
    let plan = answer::plan_flush(&fixture.cluster.state, &BTreeSet::new()).unwrap();
    let mut repeated = fixture.replacement(&plan);
    repeated.parts[1].base_offset = repeated.parts[0].base_offset;
    assert_eq!(code(fixture.cluster.apply(Command::ReplaceSlices(repeated))), ErrorCode::InvalidValue);

    assert!(fixture.flush_next());
    assert_eq!(fixture.stored().0, 5);
    fixture.flush();
    let read = fixture.cluster.plan("q", 0, FetchFrom::Earliest).unwrap();
    assert!(read.slices.iter().map(|slice| slice.base_offset.0).eq(0..1_000));
    let bytes = snapshot_bytes(&fixture.cluster.state);
    assert!(snapshot_bytes(&read_snapshot(&bytes).unwrap()) == bytes);
}

#[test]
fn level_11_refuses_several_runs_of_a_partition_in_one_object() {
    let mut fixture = Fixture::new();
    fixture.raise_level(FeatureLevel(11));
    fixture.alternate(3);
    let all_runs =
        fixture.replacement(&answer::plan_flush(&fixture.cluster.state, &BTreeSet::new()).unwrap());
    assert_eq!(code(fixture.cluster.apply(Command::ReplaceSlices(all_runs))), ErrorCode::InvalidValue);
}

#[test]
fn the_partitions_of_the_oldest_segments_are_flushed_first() {
    let mut fixture = Fixture::new();
    let grow = AlterTopic { topic: topic_ref("q"), partitions: Some(1_100), config: BTreeMap::new() };
    fixture.cluster.apply(Command::AlterTopic(grow)).unwrap();
    fixture.cluster.note_archived();
    for hundred in (0..11).rev() {
        let slices =
            (0..100).map(|index| fixture.slice(hundred * 100 + index, 8 + u64::from(index) * 100, 1));
        let segment = fixture.inline(10_008, slices.collect());
        fixture.commit(vec![segment]);
    }
    let plan = answer::plan_flush(&fixture.cluster.state, &BTreeSet::new()).unwrap();
    assert!(plan.parts.iter().map(|part| part.on.partition.0).eq(100..1_100));
    assert!(fixture.flush_next());
    fixture.flush();
}
