//! Which slices are merged, and whether merges can wait.

use carnax_core::id::{LogIndex, PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_metadata_state::Command;
use carnax_metadata_state::answer::{self, DueWork};
use carnax_rpc::{FinishCompaction, JobKind, MergePlan, PlanMerge};

use crate::support::{INCARNATION, create, slice, topic_id, unit};
use crate::writer::{Writer, at, records};

const MINUTE: i64 = 60_000;

fn writer(config: &[(&str, &str)]) -> Writer {
    let mut writer = Writer::new();
    writer.cluster.apply(create("t", topic_id(1), 1, config)).unwrap();
    writer
}

/// Appends slices of 100 bytes with one record each, at a constant rate.
fn append(writer: &mut Writer, slices: usize, interval: i64) {
    for _ in 0..slices {
        let now = writer.cluster.now;
        writer.accepted(unit(vec![slice(topic_id(1), 0, 0, 100, 1, now)]));
        writer.wait(interval);
    }
}

fn plan(writer: &Writer) -> MergePlan {
    let request = PlanMerge { after: None, lease: None, bytes_max: None };
    answer::plan_merge(&writer.cluster.state, &request, at(writer.cluster.now)).unwrap()
}

/// The first offset and the number of the slices that would be merged.
fn planned(writer: &Writer) -> Option<(u64, usize)> {
    let now = at(writer.cluster.now);
    let due = DueWork::find(&writer.cluster.state, now, LogIndex(0));
    let due = answer::describe_job(&writer.cluster.state, &due, JobKind::Merge, now).due_since;
    let plan = plan(writer);
    assert_eq!(due.is_some(), !plan.parts.is_empty());
    let slices = &plan.parts.first()?.slices;
    Some((slices[0].slice.base_offset.0, slices.len()))
}

/// Appends slices of another topic until half of `slices.max` is used.
fn use_half_of_the_memory(writer: &mut Writer) {
    let other: TopicId = topic_id(2);
    writer.cluster.apply(create("other", other, 500, &[("retention.ms", "-1")])).unwrap();
    writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
    writer.accepted(records(other, &(0..500).collect::<Vec<u32>>()));
}

#[test]
fn records_that_expire_within_the_grace_period_are_merged_only_if_memory_is_scarce() {
    let mut writer = writer(&[("retention.ms", "3600000")]);
    append(&mut writer, 32, 1);
    writer.wait(44 * MINUTE);
    assert_eq!(planned(&writer), Some((0, 32)));
    writer.wait(2 * MINUTE);
    assert_eq!(planned(&writer), None, "they expire in 14 minutes, and delete.grace.ms is 15 minutes");
    append(&mut writer, 40, 1);
    assert_eq!(planned(&writer), Some((32, 40)), "the newer ones are worth it");
    assert!(plan(&writer).can_wait);

    use_half_of_the_memory(&mut writer);
    assert_eq!(planned(&writer), Some((0, 32)));
    assert!(!plan(&writer).can_wait);
}

#[test]
#[ignore = "heavy"]
fn heavy_records_that_newer_ones_will_soon_displace_are_not_merged() {
    let mut writer = writer(&[("retention.ms", "-1"), ("retention.bytes", "80000")]);
    append(&mut writer, 790, MINUTE);
    // 79,000 bytes are stored, and 1,500 bytes arrive in 15 minutes.
    assert_eq!(planned(&writer).unwrap().0, 5);
    writer.wait(20 * MINUTE);
    assert_eq!(planned(&writer).unwrap().0, 0, "no more appends");
    append(&mut writer, 800, 1);
    assert_eq!(
        planned(&writer).unwrap().0,
        990,
        "80,000 bytes arrive in 15 minutes, of which a quarter counts"
    );
}

#[test]
fn records_with_a_retention_below_the_grace_period_are_merged_until_its_last_quarter() {
    let mut writer = writer(&[("retention.ms", "600000")]);
    append(&mut writer, 32, 1);
    assert_eq!(planned(&writer), Some((0, 32)));
    writer.wait(7 * MINUTE);
    assert_eq!(planned(&writer), Some((0, 32)));
    writer.wait(MINUTE);
    assert_eq!(planned(&writer), None);
}

#[test]
fn records_without_timestamps_expire_by_their_append_time() {
    let mut writer = writer(&[("retention.ms", "3600000")]);
    for _ in 0..32 {
        writer.accepted(unit(vec![slice(topic_id(1), 0, 0, 100, 1, -1)]));
    }
    assert_eq!(planned(&writer), Some((0, 32)));
    writer.wait(46 * MINUTE);
    assert_eq!(planned(&writer), None);
}

#[test]
#[ignore = "heavy"]
fn heavy_merges_wait_for_a_due_key_compaction_but_not_forever() {
    let mut writer = writer(&[("cleanup.policy", "compact")]);
    append(&mut writer, 40, 1);
    assert_eq!(planned(&writer), None, "also before a worker has begun");

    let finished = FinishCompaction {
        incarnation: INCARNATION,
        on: TopicPartition { topic: topic_id(1), partition: PartitionIndex(0) },
        follows: LogIndex(0),
        clean_until: Offset(40),
        tombstones_until: Offset(0),
        tombstones_left: false,
    };
    writer.cluster.apply(Command::FinishCompaction(finished)).unwrap();
    assert_eq!(planned(&writer), Some((0, 40)), "the partition is compacted");

    writer.wait(10 * MINUTE);
    append(&mut writer, limits::MERGE_PART_SLICES_MAX - 40, 1);
    assert_eq!(planned(&writer), None);
    append(&mut writer, 1, 1);
    assert_eq!(planned(&writer), Some((0, limits::MERGE_PART_SLICES_MAX)), "one merge no longer suffices");
}
