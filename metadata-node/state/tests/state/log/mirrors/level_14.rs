//! Goal: from level 14 on, a first copy passes deleted records and reports them, and schema ids avoid those of a source.
//! Method: the same commands at both levels, with a snapshot in between.

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::mirror::{
    DescribeMirroredGroup, GroupChange, MirrorChange, OWN_SCHEMA_IDS_FROM, Place, Stop, TopicChange,
};
use carnax_rpc::{FetchFrom, PlanFetch};

use super::{FIRST, MIRROR, add, changes, command, copy, following, put, skip, status, topic};
use crate::registry::{registration, schema};
use crate::support::{Cluster, START, code, read_snapshot, snapshot_bytes, topic_ref};
use crate::writer::{Writer, at};

fn raised(mut writer: Writer) -> Writer {
    writer.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_5 }).unwrap();
    writer.cluster.level = FeatureLevel::V0_5;
    writer
}

fn reopen(writer: &mut Writer) {
    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
}

fn next_schema_id(writer: &mut Writer) -> u32 {
    reopen(writer);
    match writer.cluster.apply(Command::RegisterSchema(registration(&writer.cluster, "s", schema(1)))) {
        Ok(Reply::SchemaRegistered(version)) => version.id.0,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn golden() -> (Entry, Cluster) {
    let mut writer = Writer::of(Cluster::of_level(FeatureLevel::V0_4));
    writer.cluster.apply(put()).unwrap();
    let mut cluster = raised(writer).cluster;
    let commands = vec![
        command(MirrorChange::Topics(MIRROR, vec![(topic(), add_from(10)), (topic(), skip(10, 20))])),
        command(MirrorChange::Group(MIRROR, "g".parse().unwrap(), 0, GroupChange::Take { source_total: 7 })),
    ];
    for command in &commands {
        cluster.apply(command.clone()).unwrap();
    }
    (Entry { level: FeatureLevel::V0_5, log_time: at(START), commands }, cluster)
}

/// The source ends at 50.
fn add_from(start: u64) -> TopicChange {
    let mut change = add(50, None);
    let TopicChange::Add { starts, .. } = &mut change else { unreachable!() };
    starts.push(Offset(start));
    change
}

#[test]
fn a_copy_that_has_not_caught_up_passes_deleted_records_and_reports_them() {
    let mut writer = Writer::of(Cluster::of_level(FeatureLevel::V0_4));
    writer.cluster.apply(put()).unwrap();
    let mut writer = raised(writer);
    assert!(changes(&mut writer, add_from(10)));
    writer.accepted(copy(10));
    // The second skip passes the end that the source had at first.
    assert!(changes(&mut writer, skip(11, 40)));
    writer.accepted(copy(40));
    assert!(changes(&mut writer, skip(41, 60)));
    let mut last = copy(60);
    last.copy.as_mut().unwrap().source_end = Offset(61);
    writer.accepted(last);
    assert!(changes(&mut writer, skip(61, 70)));
    reopen(&mut writer);
    let known = status(&writer).partitions.remove(0).stored;
    assert_eq!((known.first, known.skipped), (Some(Offset(10)), Some((Offset(11), Offset(60)))));
    assert_eq!(known.stop, Some(Stop::Deleted(Offset(70))));
}

#[test]
fn own_schema_ids_avoid_those_of_a_source_without_a_registry() {
    assert_eq!(next_schema_id(&mut following(0)), 1);
    for is_deleted in [false, true] {
        let mut writer = raised(following(0));
        if is_deleted {
            writer.cluster.apply(command(MirrorChange::Delete(MIRROR))).unwrap();
        }
        assert!(next_schema_id(&mut writer) > OWN_SCHEMA_IDS_FROM);
    }
}

#[test]
fn a_registry_skips_ids_whenever_it_stops_following() {
    let promote = |writer: &mut Writer| {
        assert!(changes(writer, TopicChange::Drain { needs_fence: true }));
        let since = status(writer).stored.since;
        assert!(changes(writer, TopicChange::Promote { since, ends: vec![Offset(0)] }));
    };
    let delete =
        |writer: &mut Writer| drop(writer.cluster.apply(command(MirrorChange::Delete(MIRROR))).unwrap());
    let ends: [fn(&mut Writer); 2] = [promote, delete];
    for end in ends {
        for (mut writer, expected) in [(following(0), 1), (raised(following(0)), 10_001)] {
            let mut options = answer::mirrors(&writer.cluster.state).remove(0).options;
            options.schemas = true;
            writer.cluster.apply(command(MirrorChange::Put("old".to_owned(), options))).unwrap();
            end(&mut writer);
            assert_eq!(next_schema_id(&mut writer), expected);
        }
    }
}

#[test]
fn a_forced_promotion_remembers_that_its_source_was_replaced() {
    for (mut writer, expected) in [(following(0), false), (raised(following(0)), true)] {
        let stop = TopicChange::Stop { partition: FIRST, at: Offset(0), stop: Stop::Replaced };
        assert!(changes(&mut writer, stop));
        assert!(changes(&mut writer, TopicChange::Force { margin: 0, complete_at: None }));
        assert_eq!(status(&writer).stored.phase.has_diverged(), expected);
    }
}

#[test]
fn a_taken_group_keeps_the_total_of_its_source_until_it_returns() {
    let query = DescribeMirroredGroup { mirror: MIRROR, group: "g".parse().unwrap() };
    let change =
        |revision, change| command(MirrorChange::Group(MIRROR, query.group.clone(), revision, change));
    let (mut writer, take) = (following(0), change(0, GroupChange::Take { source_total: 7 }));
    assert_eq!(code(writer.cluster.apply(take.clone())), ErrorCode::FeatureLevelTooLow);
    let mut writer = raised(writer);
    let back = change(1, GroupChange::Move(Place::Source));
    for (change, expected) in [(take, (Place::Here, Some(7))), (back, (Place::Source, None))] {
        writer.cluster.apply(change).unwrap();
        reopen(&mut writer);
        let group = answer::describe_mirrored_group(&writer.cluster.state, &query).stored;
        assert_eq!((group.place, group.source_total), expected);
    }
}

#[test]
fn a_reader_that_is_ahead_of_the_copy_waits_until_the_promotion() {
    let mut writer = following(0);
    writer.accepted(copy(0));
    let request = PlanFetch {
        topic: topic_ref("t"),
        partition: FIRST,
        from: FetchFrom::Offset(Offset(9)),
        max_bytes: 1,
        max_slices: 1,
        takes_inline: true,
    };
    let plan = answer::plan_fetch(&writer.cluster.state, &request).unwrap();
    assert_eq!((plan.start, plan.high_watermark, plan.slices.len()), (Offset(9), Offset(1), 0));
    assert!(changes(&mut writer, TopicChange::Force { margin: 0, complete_at: None }));
    let refusal = answer::plan_fetch(&writer.cluster.state, &request).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::OffsetAboveHighWatermark);
}
