//! Examples of feature level 5: replaced slices, retention, deleted objects, jobs of every kind, key compaction.

use std::ops::Range;

use carnax_core::id::{LogIndex, PartitionIndex, SegmentId, SegmentNumber, TopicPartition};
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, answer};
use carnax_rpc::{
    AfterReport, CompactionRound, FinishCompaction, ForgetDead, JobKind, PlanCompaction, ReplaceSlices,
    ReplacedPart, ReportJob, TakeJob,
};

use super::cluster_with_jobs;
use crate::support::{Cluster, INCARNATION, START, create, segment, slice, topic_id, trim};
use crate::writer::alter_settings;

fn on(partition: u32) -> TopicPartition {
    TopicPartition { topic: topic_id(20), partition: PartitionIndex(partition) }
}

fn take(worker: &str, kind: JobKind) -> Command {
    Command::TakeJob(TakeJob { worker: worker.to_owned(), kind: Some(kind) })
}

fn replace(random: u128, at: i64, parts: Vec<ReplacedPart>) -> Command {
    let segment = SegmentId::from_parts(Timestamp::from_millis(at), random);
    Command::ReplaceSlices(ReplaceSlices { incarnation: INCARNATION, segment, size: 5_000, parts })
}

fn part(partition: u32, sources: Vec<SegmentNumber>, offsets: Range<u64>, start: u64) -> ReplacedPart {
    ReplacedPart {
        on: on(partition),
        base_offset: Offset(offsets.start),
        end_offset: Offset(offsets.end),
        sources,
        bytes: ByteRange { start, length: 100 },
        max_timestamp: Timestamp::from_millis(-1),
    }
}

fn finish(follows: LogIndex, clean_until: u64, tombstones_left: bool) -> Command {
    Command::FinishCompaction(FinishCompaction {
        incarnation: INCARNATION,
        on: on(0),
        follows,
        clean_until: Offset(clean_until),
        tombstones_until: Offset(0),
        tombstones_left,
    })
}

/// A cluster with rows in every table of level 5.
pub(crate) fn cluster_with_maintenance() -> Cluster {
    let mut cluster = cluster_with_jobs();
    cluster.level = FeatureLevel(5);
    let settings = [("merge.slices", Some("4")), ("compact.interval.ms", Some("1000"))];
    cluster.apply(alter_settings(&settings)).unwrap();
    let config = [("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "0.25")];
    cluster.apply(create("table", topic_id(20), 2, &config)).unwrap();
    let session = cluster.open_session();
    let now = cluster.now;
    for number in 1..=4 {
        let slices = vec![
            slice(topic_id(20), 0, 100, 80, 8, now),
            slice(topic_id(20), 1, 200, 50, 5, now - 1_000_000_000),
        ];
        let appended = segment(cluster.segment(100 + u128::from(number)), slices);
        cluster.commit(session, number, vec![appended]).unwrap();
    }
    let request = PlanCompaction::default();
    let plan = answer::plan_compaction(&cluster.state, &request, Timestamp::from_millis(cluster.now));
    let CompactionRound { slices, follows, .. } = plan.unwrap().round.unwrap();
    let numbers: Vec<_> = slices.iter().map(|source| source.segment).collect();
    cluster.apply(take("merger", JobKind::Merge)).unwrap();
    cluster.apply(take("compactor", JobKind::CompactKeys)).unwrap();
    cluster.apply(replace(1, now, vec![part(0, numbers[..2].to_vec(), 0..16, 8)])).unwrap();
    let parts = vec![part(0, numbers[2..].to_vec(), 16..32, 8), part(1, numbers[..2].to_vec(), 0..10, 200)];
    cluster.apply(replace(2, now, parts)).unwrap();
    cluster.apply(finish(follows, 30, true)).unwrap();
    cluster.apply(Command::Retain { partitions: vec![on(0), on(1)] }).unwrap();
    cluster.apply(trim("table", 1, 20)).unwrap();
    let report = ReportJob {
        kind: JobKind::Merge,
        lease: LogIndex(cluster.index - 6),
        folders_done: 0,
        next: AfterReport::Finish,
    };
    cluster.apply(Command::ReportJob(report)).unwrap();
    cluster
}

pub(super) fn entry() -> Entry {
    let number = SegmentNumber;
    let parts = vec![part(0, vec![number(0), number(3)], 0..16, 8), part(1, vec![number(1)], 7..9, 200)];
    let commands = vec![
        take("merger", JobKind::Merge),
        take("collector", JobKind::CollectDead),
        take("compactor", JobKind::CompactKeys),
        replace(1, START, parts),
        Command::Retain { partitions: vec![on(0), on(1)] },
        Command::ForgetDead(ForgetDead {
            objects: vec![(LogIndex(3), number(1)), (LogIndex(u64::MAX), number(u64::MAX))],
            pages: Vec::new(),
        }),
        finish(LogIndex(9), u64::from(u32::MAX) + 1, true),
    ];
    Entry { level: FeatureLevel(5), log_time: Timestamp::from_millis(START), commands }
}
