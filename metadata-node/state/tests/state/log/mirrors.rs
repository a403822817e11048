//! Goal: a mirrored topic gets only its source's records until its promotion, and only others after it.
//! Method: scenarios, and random commands against a model of one partition.

mod groups;
pub(crate) mod level_14;
mod reasons;
mod retention;
mod tombstones;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer, restore};
use carnax_rpc::mirror::{
    self, ChangeMirror, CopiedBatch, Fence, ListMirroredTopics, MirrorChange, MirrorId, MirrorOptions, Stop,
    TopicChange, TopicStatus, UnitCopy,
};
use carnax_rpc::{
    AlterTopic, BatchStamp, DescribeTopic, KEY_PLACEMENT_ENFORCED, SegmentCommit, UnitCommit, UnitOutcome,
};
use proptest::prelude::*;

use crate::support::{
    Cluster, START, code, commit, read_snapshot, snapshot_bytes, topic_id, topic_ref, undelete,
};
use crate::writer::{Writer, at, expecting, records};

/// After the bootstrap and the session.
const MIRROR: MirrorId = MirrorId(3);
const FIRST: PartitionIndex = PartitionIndex(0);
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

fn topic() -> TopicId {
    topic_id(1)
}

fn command(change: MirrorChange) -> Command {
    Command::ChangeMirror(ChangeMirror { change })
}

fn put() -> Command {
    let (topics, exclude, groups) = (vec!["*".parse().unwrap()], Vec::new(), Vec::new());
    let options = MirrorOptions {
        topics,
        exclude,
        groups,
        forward: true,
        schemas: false,
        acls: false,
        bytes_per_second: None,
        workers: 1,
    };
    command(MirrorChange::Put("old".to_owned(), options))
}

fn add(end: u64, origin: Option<u128>) -> TopicChange {
    let config = [(TIMESTAMP_TYPE.to_owned(), "LogAppendTime".to_owned())].into();
    TopicChange::Add {
        name: "t".parse().unwrap(),
        source_id: topic_id(9),
        config,
        ends: vec![Offset(end)],
        origin,
        starts: Vec::new(),
    }
}

fn alter(name: &str, value: &str) -> Command {
    let config = [(name.to_owned(), Some(value.to_owned()))].into();
    Command::AlterTopic(AlterTopic { topic: topic_ref("t"), partitions: None, config })
}

fn skip(from: u64, to: u64) -> TopicChange {
    TopicChange::Skip { partition: FIRST, from: Offset(from), to: Offset(to) }
}

fn stamp(sequence: u64) -> BatchStamp {
    BatchStamp { producer: KafkaProducerId(7), epoch: 0, sequence: sequence.try_into().unwrap() }
}

fn produced(sequence: u64) -> UnitCommit {
    UnitCommit { batch: Some(stamp(sequence)), ..records(topic(), &[0]) }
}

/// One record, whose sequence is its offset. The source has four more.
fn copy(offset: u64) -> UnitCommit {
    let batches = vec![CopiedBatch { stamp: stamp(offset), offset: Offset(offset), records: 1 }];
    let copy = Some(Box::new(UnitCopy {
        mirror: MIRROR,
        epoch: Some(2),
        source_end: Offset(offset + 5),
        batches,
        holes: Vec::new(),
    }));
    UnitCommit { copy, ..expecting(topic(), 0, offset, records(topic(), &[0])) }
}

fn following(source_end: u64) -> Writer {
    let mut writer = Writer::of(Cluster::of_level(FeatureLevel::V0_4));
    writer.cluster.apply(put()).unwrap();
    assert!(changes(&mut writer, add(source_end, None)));
    writer
}

/// Whether the change is accepted.
fn changes(writer: &mut Writer, change: TopicChange) -> bool {
    match writer.cluster.apply(command(MirrorChange::Topics(MIRROR, vec![(topic(), change)]))) {
        Ok(Reply::MirrorChanged(changed)) => changed.refused.is_empty(),
        other => panic!("{other:?}"),
    }
}

fn status(writer: &Writer) -> TopicStatus {
    answer::list_mirrored_topics(&writer.cluster.state, &ListMirroredTopics { mirror: MIRROR, after: None })
        .topics
        .remove(0)
}

fn entry(writer: &Writer, name: &str) -> Option<String> {
    let query = DescribeTopic { topic: topic_ref("t"), with_offsets: false };
    answer::describe_topic(&writer.cluster.state, &query).unwrap().config.remove(name)
}

#[test]
fn the_holes_in_a_copy_are_known_if_they_are_in_order_and_inside_it() {
    let mut writer = Writer::new();
    writer.cluster.apply(put()).unwrap();
    assert!(changes(&mut writer, add(0, None)));
    let with_holes = |holes: &[(u64, u64)]| {
        let mut unit = copy(0);
        unit.slices[0].records = 5_000;
        unit.copy.as_mut().unwrap().holes =
            holes.iter().map(|(from, to)| (Offset(*from), Offset(*to))).collect();
        unit
    };

    let too_many = [(1, 2), (2, 3), (3, 4), (4, 5), (5, 6)];
    for holes in [&[(1, 5_001)][..], &[(1, 1)], &[(1, 9), (8, 20)], &too_many] {
        assert_eq!(writer.refused(with_holes(holes)).code, ErrorCode::InvalidValue, "{holes:?}");
    }
    writer.accepted(with_holes(&[(1, 4_999)]));
    assert_eq!(writer.cluster.plan("t", 0, carnax_rpc::FetchFrom::Last(2)).unwrap().start, Offset(0));
}

pub(crate) fn golden() -> (Entry, Cluster) {
    let mut writer = following(0);
    writer.accepted(copy(0));
    let since = at(START);
    let all = [
        add(0, Some(u128::MAX)),
        TopicChange::Configure { partitions: 2, config: Default::default() },
        TopicChange::Observe {
            bounds: vec![(Offset(0), Offset(9))],
            complete_at: Some(since),
            direct_write_at: None,
        },
        skip(1, 3),
        TopicChange::Stop { partition: FIRST, at: Offset(1), stop: Stop::Unreadable("why".to_owned()) },
        TopicChange::Retry { skip_deleted: true },
        TopicChange::Fence { since, fence: Fence::Pending },
        TopicChange::Drain { needs_fence: true },
        TopicChange::GiveUp { since, failure: "why".to_owned() },
        TopicChange::Promote { since, ends: vec![Offset(1)] },
        TopicChange::Force { margin: 10, complete_at: None },
    ];
    let topics =
        command(MirrorChange::Topics(MIRROR, all.into_iter().map(|change| (topic(), change)).collect()));
    writer.cluster.apply(topics.clone()).unwrap();
    let segment =
        SegmentCommit { segment: writer.cluster.segment(1), size: 10, units: vec![copy(0)], content: None };
    let mut commands = vec![put(), topics, commit(writer.session, 1, vec![segment])];
    commands.extend(
        [
            MirrorChange::Pause(MIRROR),
            MirrorChange::Resume(MIRROR),
            MirrorChange::Close(MIRROR),
            MirrorChange::Delete(MIRROR),
        ]
        .map(command),
    );
    (Entry { level: FeatureLevel::V0_4, log_time: since, commands }, writer.cluster)
}

#[test]
fn a_producer_continues_across_a_forced_promotion_without_a_duplicate() {
    let mut writer = following(0);
    writer.accepted(copy(0));
    writer.accepted(copy(1));
    assert_eq!(writer.refused(produced(2)).code, ErrorCode::Unavailable);
    assert_eq!(code(writer.cluster.apply(alter(TIMESTAMP_TYPE, "LogAppendTime"))), ErrorCode::Conflict);
    for _ in 0..2 {
        assert!(changes(&mut writer, TopicChange::Force { margin: 100, complete_at: None }));
    }
    assert_eq!(entry(&writer, TIMESTAMP_TYPE).as_deref(), Some("LogAppendTime"));
    assert_eq!(writer.duplicate(produced(1)).0, [1]);
    assert_eq!(writer.accepted(produced(6)).0, [106]);
    assert_eq!(writer.refused(produced(8)).code, ErrorCode::SequenceGap);
    assert_eq!(status(&writer).uncopied(), 4);
}

#[test]
fn a_copy_waits_for_room_for_its_producers_so_that_their_retries_are_stored_once() {
    let mut writer = following(0);
    writer.alter_settings(&[("kafka.producer.partitions.max", Some("0"))]).unwrap();
    assert!(writer.refused(copy(0)).code.retryable());
    writer.alter_settings(&[("kafka.producer.partitions.max", Some("1"))]).unwrap();
    let other = BatchStamp { producer: KafkaProducerId(8), ..stamp(0) };
    let mut unit = copy(0);
    unit.slices[0].records = 2;
    unit.copy.as_mut().unwrap().batches.push(CopiedBatch { stamp: other, offset: Offset(1), records: 1 });
    writer.accepted(unit);
    assert!(changes(&mut writer, TopicChange::Force { margin: 0, complete_at: None }));
    assert_eq!(writer.duplicate(produced(0)).0, [0]);
    assert_eq!(writer.duplicate(UnitCommit { batch: Some(other), ..produced(0) }).0, [1]);
}

#[test]
fn deleted_records_are_skipped_only_before_the_first_copy_or_on_request() {
    let mut writer = following(50);
    assert!(changes(&mut writer, skip(0, 40)));
    writer.accepted(copy(40));
    assert!(
        changes(&mut writer, skip(41, 45))
            && changes(&mut writer, TopicChange::Retry { skip_deleted: false })
    );
    assert_eq!(status(&writer).partitions[0].stored.stop, Some(Stop::Deleted(Offset(45))));
    assert_eq!(writer.refused(copy(41)).code, ErrorCode::Conflict);
    assert!(
        changes(&mut writer, TopicChange::Retry { skip_deleted: true }) && changes(&mut writer, skip(41, 47))
    );
    writer.accepted(copy(47));
    assert_eq!(status(&writer).partitions[0].log_start, Offset(47));
}

#[test]
fn a_topic_that_has_left_its_mirror_is_read_only_and_adopted_only_with_the_same_records() {
    let mut writer = following(0);
    writer.accepted(copy(0));
    writer.cluster.delete("t").unwrap();
    writer.cluster.apply(undelete("t", topic(), "t")).unwrap();
    assert_eq!(writer.refused(produced(1)).code, ErrorCode::Forbidden);
    let origin = |id, end| Some(mirror::origin(id, [Offset(end)].into_iter()));
    for other in [None, origin(topic(), 0), origin(topic_id(2), 1)] {
        assert!(!changes(&mut writer, add(1, other)));
    }
    for is_fenced in [false, true] {
        writer.cluster.apply(alter(mirror::READ_ONLY, &is_fenced.to_string())).unwrap();
        assert_eq!(changes(&mut writer, add(1, origin(topic(), 1))), is_fenced);
    }
    assert_eq!(entry(&writer, mirror::READ_ONLY), None);
    writer.accepted(copy(1));
    writer.cluster.apply(command(MirrorChange::Delete(MIRROR))).unwrap();
    assert_eq!(writer.refused(produced(2)).code, ErrorCode::Forbidden);
}

#[test]
fn a_mirror_takes_new_topics_again_after_a_failed_promotion_and_is_no_part_of_a_restored_copy() {
    let mut writer = following(0);
    writer.cluster.apply(command(MirrorChange::Close(MIRROR))).unwrap();
    assert!(changes(&mut writer, TopicChange::Drain { needs_fence: true }));
    let since = status(&writer).stored.since;
    assert!(changes(&mut writer, TopicChange::GiveUp { since, failure: String::new() }));
    assert!(!answer::mirrors(&writer.cluster.state)[0].is_closed);
    assert_eq!(restore::copy::detach(&mut writer.cluster.state), ["mirror old"]);
    assert_eq!(writer.refused(produced(0)).code, ErrorCode::Forbidden);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn outdated_workers_change_nothing(steps in proptest::collection::vec((0_u8..10, 0_u64..2, any::<bool>()), 0..40)) {
        let mut writer = following(0);
        writer.cluster.apply(alter("table.mode", "raw")).unwrap();
        let (mut end, mut is_paused, mut is_promoted) = (0_u64, false, false);
        let (mut drain, mut former_drain) = (None, at(0));
        for (kind, behind, flag) in steps {
            let believed = end.saturating_sub(behind);
            let since = drain.filter(|_| flag).unwrap_or(former_drain);
            match kind {
                0..=3 => {
                    let (unit, is_allowed) = match kind {
                        0 => (records(topic(), &[0]), is_promoted),
                        _ => (copy(believed), believed == end && !is_paused && !is_promoted),
                    };
                    assert_eq!(matches!(writer.append(unit), UnitOutcome::Accepted { .. }), is_allowed);
                    end += u64::from(is_allowed);
                }
                4 => {
                    is_paused = flag;
                    let change = if flag { MirrorChange::Pause(MIRROR) } else { MirrorChange::Resume(MIRROR) };
                    writer.cluster.apply(command(change)).unwrap();
                }
                5 => {
                    changes(&mut writer, TopicChange::Drain { needs_fence: flag });
                    drain.get_or_insert(status(&writer).stored.since);
                }
                6 => {
                    changes(&mut writer, TopicChange::GiveUp { since, failure: String::new() });
                    former_drain = drain.take_if(|_| flag).unwrap_or(former_drain);
                }
                7 => {
                    changes(&mut writer, TopicChange::Promote { since, ends: vec![Offset(believed)] });
                    is_promoted |= flag && drain.is_some() && believed == end;
                }
                8 => {
                    let bounds = vec![(Offset(believed + 1), Offset(end + 1))];
                    changes(&mut writer, TopicChange::Observe { bounds, complete_at: None, direct_write_at: None });
                }
                _ => {
                    let before = status(&writer);
                    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
                    assert_eq!(status(&writer), before);
                }
            }
            let TopicStatus { stored, partitions, .. } = status(&writer);
            // The table has exported nothing, so the log start stays.
            assert_eq!((stored.phase.is_promoted(), partitions[0].log_start.0, partitions[0].end.0), (is_promoted, 0, end));
        }
    }
}

/// Version 0.6 refuses the unknown entry, and cannot read a snapshot with it.
#[test]
fn an_entry_of_the_source_is_copied_only_at_its_feature_level() {
    let config = || [(KEY_PLACEMENT_ENFORCED.to_owned(), "true".to_owned())].into();
    for (level, is_copied) in [(FeatureLevel::V0_6, false), (FeatureLevel::V0_7, true)] {
        for exists in [false, true] {
            let mut writer = Writer::of(Cluster::of_level(level));
            writer.cluster.apply(put()).unwrap();

            let mut change = add(0, None);
            if exists {
                assert!(changes(&mut writer, change));
                change = TopicChange::Configure { partitions: 1, config: config() };
            } else if let TopicChange::Add { config: entries, .. } = &mut change {
                *entries = config();
            }
            assert_eq!(changes(&mut writer, change), is_copied, "{level:?}, {exists}");
        }
    }
}
