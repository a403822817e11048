//! Small appends are stored by the metadata nodes, and the leader moves them to the object store.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{CommitNumber, Incarnation, PartitionIndex, SegmentId, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::object_key::{ArchiveKey, SegmentKey, SnapshotKey};
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord};
use carnax_core::segment::{PartitionBatches, SegmentWriter};
use carnax_object_store::{FaultRates, GetRange, ObjectStore, Payload};
use carnax_rpc::{
    AlterSettings, CommitSegments, CreateTopic, DescribeSettings, FetchFrom, FetchPlan, OpenSession,
    PlanFetch, ReadInlineSlices, SegmentCommit, SegmentOutcome, SessionOpened, SliceRef, TopicRef,
    UnitCommit, UnitOutcome,
};
use carnax_test_support::{simulate, wait_until};

use crate::backup::{frequent_backup, keys, wait_archived};
use crate::cluster::TestCluster;

const PARTITIONS: u32 = 2;

/// A cluster that accepts inline segments.
pub(crate) async fn start() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    cluster.backup = frequent_backup();
    cluster.start_all().await;
    cluster
}

/// Appends records without uploading them.
pub(crate) struct InlineWriter {
    session: SessionOpened,
    topic: TopicId,
    number: CommitNumber,
    segments: u128,
}

impl InlineWriter {
    pub(crate) async fn open(cluster: &TestCluster) -> Self {
        let config = [("append.durability".to_owned(), "quorum".to_owned())].into();
        let create = CreateTopic { name: "t".parse().unwrap(), partitions: PARTITIONS, config, token: None };
        let topic = cluster.call(create).await.unwrap().topic_id;
        let session = cluster.call(OpenSession { frontend: "test".to_owned() }).await.unwrap();
        Self { session, topic, number: CommitNumber::FIRST, segments: 0 }
    }

    /// Appends one record to each partition, as soon as the metadata nodes accept it.
    pub(crate) async fn append(&mut self, cluster: &TestCluster, value: &str) {
        wait_until("an inline segment is accepted", async || self.try_append(cluster, value).await).await;
    }

    async fn try_append(&mut self, cluster: &TestCluster, value: &str) -> bool {
        self.commit(cluster, value, false).await
    }

    pub(crate) async fn commit(&mut self, cluster: &TestCluster, value: &str, uploads: bool) -> bool {
        let part = |partition| {
            let mut batch = BatchBuilder::new(1_000);
            let record = NewRecord {
                timestamp: self.session.log_time,
                key: None,
                value: Some(value.as_bytes()),
                headers: &[],
            };
            batch.push(&record).unwrap();
            let batches = Batch::parse_all(batch.build(Compression::None)).unwrap();
            let on = TopicPartition { topic: self.topic, partition: PartitionIndex(partition) };
            PartitionBatches { on, batches, encoded_by_frontend: true }
        };
        let mut writer = SegmentWriter::new();
        writer.push_unit((0..PARTITIONS).map(part).collect()).unwrap();
        let mut sealed = writer.seal();
        let unit = UnitCommit { slices: sealed.units.remove(0), ..UnitCommit::default() };
        self.segments += 1;
        let segment = SegmentId::from_parts(self.session.log_time, self.segments);
        let mut content = Some(Bytes::from(sealed.chunks.concat()));
        if let Some(object) = content.take_if(|_| uploads) {
            let key = SegmentKey::appended(self.session.incarnation, segment).to_string();
            let payload = Payload::with_checksum(vec![object], sealed.crc32c);
            cluster.store.inner().put_if_absent(&key, payload).await.unwrap();
        }
        let commit = CommitSegments {
            incarnation: self.session.incarnation,
            session: self.session.session,
            number: self.number,
            segments: vec![SegmentCommit { segment, size: sealed.size, units: vec![unit], content }],
        };
        self.number = self.number.next();
        let committed = loop {
            match cluster.call(commit.clone()).await {
                Ok(committed) => break committed,
                Err(problem) if problem.code == ErrorCode::OutcomeUnknown => {}
                Err(problem) => panic!("{problem}"),
            }
        };
        match &committed.outcomes[0] {
            SegmentOutcome::Decided(units) => {
                assert!(matches!(units[..], [UnitOutcome::Accepted { .. }]), "{units:?}");
                true
            }
            SegmentOutcome::Refused(problem) => {
                assert_eq!(problem.code, ErrorCode::UploadRequired, "{problem}");
                false
            }
        }
    }
}

pub(crate) async fn plan(cluster: &TestCluster, partition: u32) -> FetchPlan {
    let request = PlanFetch {
        topic: TopicRef { name: "t".parse().unwrap(), id: None },
        partition: PartitionIndex(partition),
        from: FetchFrom::Earliest,
        max_bytes: u64::MAX,
        max_slices: 1_000,
        takes_inline: true,
    };
    cluster.call(request).await.unwrap()
}

/// The values of all records with their offsets, from the nodes or from the object store.
pub(crate) async fn records(cluster: &TestCluster, partition: u32) -> Vec<(u64, String)> {
    let plan = plan(cluster, partition).await;
    let mut records = Vec::new();
    for slice in &plan.slices {
        let bytes = match plan.inline_slice(slice).map(|inline| inline.bytes.clone()) {
            Some(Some(attached)) => attached,
            Some(None) => {
                let on = TopicPartition { topic: plan.topic_id, partition: PartitionIndex(partition) };
                let request = ReadInlineSlices { slices: vec![SliceRef::new(on, slice)] };
                let found = cluster.call(request).await.unwrap().slices.remove(0);
                // The leader has flushed it since the plan.
                let Some(bytes) = found else { return Box::pin(self::records(cluster, partition)).await };
                bytes
            }
            None => {
                let key = slice.segment.to_string();
                cluster.store.inner().get(&key, GetRange::Bytes(slice.bytes)).await.unwrap().0
            }
        };
        let mut next = slice.base_offset.0;
        for batch in Batch::parse_all(bytes).unwrap() {
            for record in batch.records().unwrap() {
                let record = record.unwrap();
                let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
                records.push((next + u64::from(record.offset_delta), value));
            }
            next += u64::from(batch.offset_count());
        }
    }
    records
}

/// Moves all records to the object store.
async fn flush(cluster: &TestCluster) {
    let entries: BTreeMap<_, _> = [("inline.bytes".to_owned(), Some("0".to_owned()))].into();
    cluster.call(AlterSettings { entries }).await.unwrap();
    wait_until("the flush", async || plan(cluster, 1).await.inline.is_empty()).await;
}

#[test]
fn small_appends_survive_the_loss_of_the_leader_and_are_moved_to_the_object_store() {
    simulate(async {
        let mut cluster = start().await;
        let mut writer = InlineWriter::open(&cluster).await;
        let mut expected = Vec::new();
        for offset in 0..4 {
            let value = format!("value {offset}");
            writer.append(&cluster, &value).await;
            expected.push((offset, value));
        }
        assert_eq!(plan(&cluster, 0).await.inline.len(), 4, "nothing was uploaded");

        let leader = cluster.leader().await;
        cluster.kill_node(leader);
        for partition in 0..PARTITIONS {
            assert_eq!(records(&cluster, partition).await, expected);
        }
        flush(&cluster).await;
        for partition in 0..PARTITIONS {
            assert_eq!(records(&cluster, partition).await, expected);
            assert_eq!(plan(&cluster, partition).await.slices.len(), 1, "one object for all segments");
        }
        assert!(!writer.try_append(&cluster, "x").await, "inline.bytes is 0");
    });
}

#[test]
fn small_appends_between_uploaded_ones_are_moved_to_one_object() {
    simulate(async {
        let cluster = start().await;
        let mut writer = InlineWriter::open(&cluster).await;
        let expected: Vec<_> = (0..20).map(|offset| (offset, format!("value {offset}"))).collect();
        for pair in expected.chunks(2) {
            writer.append(&cluster, &pair[0].1).await;
            assert!(writer.commit(&cluster, &pair[1].1, true).await);
        }
        flush(&cluster).await;
        for partition in 0..PARTITIONS {
            assert_eq!(records(&cluster, partition).await, expected);
            let slices = plan(&cluster, partition).await.slices;
            let flushed: BTreeSet<_> = slices.iter().step_by(2).map(|slice| slice.segment).collect();
            assert_eq!(flushed.len(), 1);
        }
    });
}

#[test]
fn the_configured_default_durability_applies_to_new_topics() {
    simulate(async {
        let mut cluster = TestCluster::new(1);
        cluster.topic_default_durability = Some("quorum".to_owned());
        cluster.start_node(0);
        cluster.wait_for_voters(1).await;
        wait_until("the setting is stored", async || {
            !cluster.call(DescribeSettings {}).await.unwrap().entries.is_empty()
        })
        .await;
        let create =
            CreateTopic { name: "t".parse().unwrap(), partitions: 1, config: BTreeMap::new(), token: None };
        assert_eq!(cluster.call(create).await.unwrap().config["append.durability"], "quorum");
    });
}

#[test]
fn without_a_backup_all_appends_are_uploaded() {
    simulate(async {
        let mut cluster = start().await;
        let mut writer = InlineWriter::open(&cluster).await;
        writer.append(&cluster, "x").await;
        cluster.backup = carnax_metadata_node::BackupSettings::off();
        for node in 0..3 {
            cluster.stop_node(node).await;
            cluster.start_node(node);
            cluster.wait_for_voters(3).await;
        }
        wait_until("inline segments are refused", async || !writer.try_append(&cluster, "y").await).await;
    });
}

#[test]
fn a_restored_cluster_does_not_reuse_the_offsets_of_lost_inline_segments() {
    simulate(async {
        let mut cluster = start().await;
        let mut writer = InlineWriter::open(&cluster).await;
        writer.append(&cluster, "archived").await;
        wait_archived(&cluster, Incarnation(1)).await;
        // All writes to the archive fail from now on.
        cluster.store.set_rates(FaultRates { before_per_mille: 1_000, ..FaultRates::default() });
        assert!(writer.try_append(&cluster, "lost").await);
        for node in 0..3 {
            cluster.kill_node(node);
            cluster.wipe_disk(node);
        }
        cluster.store.set_rates(FaultRates::default());

        let restored = cluster.restore(0, |settings| settings.offset_margin = 0).await.unwrap();
        assert_eq!(restored.missing_objects.count, 0, "inline segments are no objects: {restored}");
        cluster.start_all().await;
        let mut writer = InlineWriter::open(&cluster).await;
        writer.append(&cluster, "new").await;
        let expected = [(0, "archived".to_owned()), (limits::INLINE_OFFSETS_MAX + 1, "new".to_owned())];
        for partition in 0..PARTITIONS {
            assert_eq!(records(&cluster, partition).await, expected);
        }
    });
}

/// The flushed object may have the only copy of records whose commits were not archived.
#[test]
fn a_restore_reports_flushed_records_that_the_archive_lacks() {
    simulate(async {
        let mut cluster = start().await;
        let mut writer = InlineWriter::open(&cluster).await;
        writer.append(&cluster, "archived").await;
        wait_archived(&cluster, Incarnation(1)).await;
        let backup = async |cluster: &TestCluster| {
            let archive = keys(cluster, &ArchiveKey::folder(Incarnation(1))).await;
            [archive, keys(cluster, &SnapshotKey::folder(Incarnation(1))).await].concat()
        };
        let complete = backup(&cluster).await;
        writer.append(&cluster, "lost").await;
        flush(&cluster).await;
        (0..3).for_each(|node| cluster.kill_node(node));
        let mut missing = backup(&cluster).await;
        missing.retain(|key| !complete.contains(key));
        assert!(cluster.store.inner().delete_many(&missing).await.iter().all(Result::is_ok));
        cluster.wipe_disk(0);

        let restored = cluster.restore(0, |settings| settings.discard_tail = true).await.unwrap();
        assert_eq!((restored.tail_objects, restored.unreferenced_merged_objects), (1, 0), "{restored}");
        assert_eq!((restored.tail_records, restored.tail_objects_deleted), (4, 1), "two for each partition");
    });
}

#[test]
fn a_cut_of_the_log_erases_the_backup_only_after_the_grace() {
    simulate(async {
        let cluster = start().await;
        let set = async |name: &str, millis: u64| {
            let entries = [(name.to_owned(), Some(millis.to_string()))].into();
            cluster.call(AlterSettings { entries }).await.unwrap();
        };
        let (archive, snapshots) = (ArchiveKey::folder(Incarnation(1)), SnapshotKey::folder(Incarnation(1)));
        set("delete.grace.ms", 86_400_000).await;
        let mut writer = InlineWriter::open(&cluster).await;
        writer.append(&cluster, "secret").await;
        wait_archived(&cluster, Incarnation(1)).await;
        let history = keys(&cluster, &archive).await;
        // A third snapshot shows that the first cut is finished.
        set("erase.delay.ms", 1_000).await;
        wait_until("a third snapshot", async || {
            writer.append(&cluster, "later").await;
            keys(&cluster, &snapshots).await.len() > 2
        })
        .await;
        assert!(keys(&cluster, &archive).await.starts_with(&history));

        set("erase.delay.ms", 86_400_000).await;
        set("delete.grace.ms", 1_000).await;
        wait_until("the old archive is deleted", async || {
            !keys(&cluster, &archive).await.iter().any(|key| history.contains(key))
        })
        .await;
    });
}

#[test]
fn a_cut_of_the_log_also_erases_a_backup_that_was_turned_off() {
    simulate(async {
        let mut cluster = start().await;
        InlineWriter::open(&cluster).await.append(&cluster, "secret").await;
        wait_archived(&cluster, Incarnation(1)).await;
        cluster.backup = carnax_metadata_node::BackupSettings::off();
        for node in 0..3 {
            cluster.stop_node(node).await;
            cluster.start_node(node);
            cluster.wait_for_voters(3).await;
        }
        let archive = ArchiveKey::folder(Incarnation(1));
        assert!(!keys(&cluster, &archive).await.is_empty());

        let entries =
            ["erase.delay.ms", "delete.grace.ms"].map(|name| (name.to_owned(), Some("1000".to_owned())));
        cluster.call(AlterSettings { entries: entries.into() }).await.unwrap();
        wait_until("the archive is deleted", async || keys(&cluster, &archive).await.is_empty()).await;
    });
}
