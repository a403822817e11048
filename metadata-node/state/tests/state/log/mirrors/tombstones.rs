//! Until a mirror has caught up, a value that it copies may be older than a tombstone in another partition.

use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, answer};
use carnax_rpc::mirror::TopicChange;
use carnax_rpc::{FinishCompaction, PlanCompaction, PlanTable};

use super::{FIRST, add, alter, changes, copy, put, topic};
use crate::maintenance::retention::DAY;
use crate::support::{INCARNATION, START, topic_ref};
use crate::writer::{Writer, at};

fn compacted_copy() -> Writer {
    let mut writer = Writer::new();
    writer.cluster.apply(put()).unwrap();
    assert!(changes(&mut writer, add(3, None)));
    assert!(changes(&mut writer, TopicChange::Configure { partitions: 2, config: Default::default() }));
    writer.cluster.apply(alter("cleanup.policy", "compact")).unwrap();
    writer
}

#[test]
fn the_plan_of_a_table_says_since_when_the_copy_is_incomplete() {
    let mut writer = compacted_copy();
    writer.cluster.apply(alter("table.mode", "columns")).unwrap();
    let unsettled_since = |writer: &Writer| {
        let request = PlanTable { topic: topic_ref("t"), claims: false };
        answer::plan_table(&writer.cluster.state, &request, at(START)).unwrap().unsettled_since
    };
    assert_eq!(unsettled_since(&writer), Some(Timestamp::EPOCH));

    let complete_at = Some(at(START - 1));
    let bounds = vec![(Offset(0), Offset(3)), (Offset(0), Offset(0))];
    assert!(changes(&mut writer, TopicChange::Observe { bounds, complete_at, direct_write_at: None }));
    assert_eq!(unsettled_since(&writer), complete_at);
}

#[test]
fn expired_tombstones_stay_until_the_mirror_has_copied_all_older_records() {
    let mut writer = compacted_copy();
    for offset in 0..3 {
        writer.accepted(copy(offset));
    }

    let finish = FinishCompaction {
        incarnation: INCARNATION,
        on: TopicPartition { topic: topic(), partition: FIRST },
        follows: LogIndex(0),
        clean_until: Offset(3),
        tombstones_until: Offset(0),
        tombstones_left: true,
    };
    writer.cluster.apply(Command::FinishCompaction(finish)).unwrap();
    let awaits_mirror = |writer: &Writer| {
        let plan =
            answer::plan_compaction(&writer.cluster.state, &PlanCompaction::default(), at(START + 2 * DAY));
        plan.unwrap().round.unwrap().search.unwrap().awaits_mirror.is_some()
    };
    assert!(awaits_mirror(&writer));

    for (time, awaits) in [(START - 1, true), (START + DAY, false)] {
        let bounds = vec![(Offset(0), Offset(7)), (Offset(0), Offset(0))];
        let complete_at = Some(at(time));
        assert!(changes(&mut writer, TopicChange::Observe { bounds, complete_at, direct_write_at: None }));
        assert_eq!(awaits_mirror(&writer), awaits);
    }
}
