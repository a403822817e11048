//! A cluster can be restored from the bucket, and the nodes of the former cluster stop.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{Incarnation, LogIndex, PartitionIndex, TopicPartition};
use carnax_core::object_key::{ArchiveKey, SegmentKey, SnapshotKey, SnapshotPartKey};
use carnax_core::offset::Offset;
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord};
use carnax_core::segment::{PartitionBatches, SegmentWriter};
use carnax_core::time::Timestamp;
use carnax_metadata_node::{BackupMode, BackupSettings, RestoreError, RunError};
use carnax_object_store::{Failure, Fault, FaultRates, ObjectStore, Verb};
use carnax_platform::rpc::CallError;
use carnax_rpc::{AlterSettings, FetchFrom, PlanFetch, TopicRef};
use carnax_test_support::{Deadline, finish, simulate, wait_for_ok, wait_until};

use crate::cluster::TestCluster;
use crate::writer::{OBJECT_BYTES, Writer};

pub(crate) fn frequent_backup() -> BackupSettings {
    BackupSettings { backup: BackupMode::On, backup_interval_ms: 20, ..BackupSettings::off() }
}

pub(crate) async fn start(count: usize, backup: BackupSettings) -> TestCluster {
    let mut cluster = TestCluster::new(count);
    cluster.backup = backup;
    cluster.start_all().await;
    cluster
}

pub(crate) async fn keys(cluster: &TestCluster, folder: &str) -> Vec<String> {
    let page = cluster.store.inner().list(folder, "", 1_000).await.unwrap();
    page.objects.into_iter().map(|object| object.key).collect()
}

/// The last entry in the archive or in a snapshot, according to the keys of the objects.
async fn archived(cluster: &TestCluster, incarnation: Incarnation) -> LogIndex {
    let archive = keys(cluster, &ArchiveKey::folder(incarnation)).await;
    let archive = archive.iter().filter_map(|key| key.parse::<ArchiveKey>().ok()).map(|key| key.last);
    let snapshots = keys(cluster, &SnapshotKey::folder(incarnation)).await;
    let snapshots = snapshots.iter().map(|key| key.parse::<SnapshotKey>().unwrap().last);
    archive.chain(snapshots).max().unwrap_or(LogIndex(0))
}

/// Waits until all current entries are archived.
pub(crate) async fn wait_archived(cluster: &TestCluster, incarnation: Incarnation) {
    wait_until("the archive is current", async || {
        let applied =
            cluster.wait("a leader", |s| s.leader.is_some() && s.leader == s.answered_by).await.applied;
        let attempt = Deadline::after(Duration::from_secs(2), "the archive has the last entry");
        while attempt.pause().await.is_ok() {
            if archived(cluster, incarnation).await >= applied {
                return true;
            }
        }

        // If the last entry is a report of usage, it is only archived together with another entry.
        cluster.call(AlterSettings { entries: BTreeMap::new() }).await.unwrap();
        false
    })
    .await;
}

/// Writes the object of the writer's last commit to the bucket, with ten records.
pub(crate) async fn put_object(cluster: &TestCluster, writer: &Writer) {
    let on = TopicPartition { topic: writer.topic, partition: PartitionIndex(0) };
    let key = SegmentKey::appended(Incarnation(1), writer.last_segment()).to_string();
    cluster.store.inner().put_if_absent(&key, bytes::Bytes::from(object(on)).into()).await.unwrap();
}

/// A segment with ten records, and the size that a [`Writer`] commits.
pub(crate) fn object(on: TopicPartition) -> Vec<u8> {
    let mut batch = BatchBuilder::new(10_000);
    for _ in 0..10 {
        let record = NewRecord { timestamp: Timestamp::EPOCH, key: None, value: Some(b"x"), headers: &[] };
        batch.push(&record).unwrap();
    }
    let batches = Batch::parse_all(batch.build(Compression::None)).unwrap();
    let mut segment = SegmentWriter::new();
    segment.push_unit(vec![PartitionBatches { on, batches, encoded_by_frontend: false }]).unwrap();
    let bytes = segment.seal().chunks.concat();
    assert_eq!(bytes.len() as u64, OBJECT_BYTES);
    bytes
}

pub(crate) fn plan() -> PlanFetch {
    let topic = TopicRef { name: "t".parse().unwrap(), id: None };
    PlanFetch {
        topic,
        partition: PartitionIndex(0),
        from: FetchFrom::Earliest,
        max_bytes: 1_000_000,
        max_slices: 1_000,
        takes_inline: true,
    }
}

async fn slices(cluster: &TestCluster) -> Vec<(u64, u64, u64)> {
    let plan = cluster.call(plan()).await.unwrap();
    let slices = plan.slices.iter();
    slices.map(|s| (s.base_offset.0, s.end_offset.0, s.segment.incarnation.0)).collect()
}

#[test]
fn the_log_is_archived_despite_changes_of_leadership_and_an_idle_cluster_sends_no_requests() {
    simulate(async {
        let mut cluster =
            start(3, BackupSettings { backup_snapshot_bytes: 8_000, ..frequent_backup() }).await;
        let mut writer = Writer::open(&cluster, "t").await;
        for round in 0..3 {
            for _ in 0..20 {
                writer.commit(&cluster).await;
                wait_archived(&cluster, Incarnation(1)).await;
            }
            let leader = cluster.leader().await;
            if round < 2 {
                cluster.stop_node(leader).await;
                cluster.start_node(leader);
                cluster.wait_for_voters(3).await;
            }
        }
        let third = async {
            while keys(&cluster, &SnapshotKey::folder(Incarnation(1))).await.len() <= 2 {
                writer.commit(&cluster).await;
                wait_archived(&cluster, Incarnation(1)).await;
            }
        };
        finish("a third snapshot", third).await;
        settle(&cluster).await;
        let young = keys(&cluster, &SnapshotKey::folder(Incarnation(1))).await;
        assert!(young.len() > 2, "snapshots must stay for delete.grace.ms: {young:?}");
        let entries = [("delete.grace.ms".to_owned(), Some("1000".to_owned()))].into();
        cluster.call(AlterSettings { entries }).await.unwrap();
        let pruned = async {
            while keys(&cluster, &SnapshotKey::folder(Incarnation(1))).await.contains(&young[0]) {
                writer.commit(&cluster).await;
                wait_archived(&cluster, Incarnation(1)).await;
            }
        };
        finish("older snapshots must be deleted", pruned).await;
        settle(&cluster).await;
        let snapshots = keys(&cluster, &SnapshotKey::folder(Incarnation(1))).await;
        assert!(snapshots.len() >= 2, "{snapshots:?}");
        let first: ArchiveKey = keys(&cluster, &ArchiveKey::folder(Incarnation(1))).await[0].parse().unwrap();
        assert!(
            first.last > snapshots[0].parse::<SnapshotKey>().unwrap().last,
            "archive objects before the snapshots must be deleted"
        );
    });
}

/// Waits until the cluster sends no more requests to the bucket. After the last write to the archive, it checks the
/// incarnation and deletes old objects.
async fn settle(cluster: &TestCluster) {
    wait_until("an idle cluster sends no requests to the bucket", async || {
        let before = cluster.store.calls_total();
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.store.calls_total() == before
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_restored_without_its_disks_and_assigns_no_offset_twice() {
    let mut cluster = start(3, frequent_backup()).await;
    let mut writer = Writer::open(&cluster, "t").await;
    for _ in 0..5 {
        writer.commit(&cluster).await;
    }
    wait_archived(&cluster, Incarnation(1)).await;
    // All writes to the archive fail from now on.
    cluster.store.set_rates(FaultRates { before_per_mille: 1_000, ..FaultRates::default() });
    assert_eq!(writer.commit(&cluster).await, Offset(50));
    put_object(&cluster, &writer).await;
    for node in 0..3 {
        cluster.kill_node(node);
        cluster.wipe_disk(node);
    }
    cluster.store.set_rates(FaultRates::default());

    let restored = cluster.restore(0, |_| ()).await.unwrap();
    let report = restored.to_string();
    assert_eq!((restored.incarnation, restored.restored_from), (Incarnation(2), Incarnation(1)), "{report}");
    assert_eq!((restored.tail_objects, restored.tail_records), (1, 10), "{report}");
    assert_eq!(
        restored.missing_objects.count, 5,
        "only the last commit has an object in this test: {report}"
    );
    let [skipped] = restored.skipped.as_slice() else { panic!("{report}") };
    assert_eq!((skipped.from, skipped.to, skipped.tail_records), (Offset(50), Offset(160), 10), "{report}");
    assert!(report.contains("t/0: offsets 50 to 160, 10 records may be lost"), "{report}");

    cluster.start_all().await;
    let leader = cluster.leader().await;
    let stale = cluster.channel(leader).call(writer.next_commit(), Duration::from_secs(5)).await;
    let stale = stale.expect_err("a commit of a former session");
    assert!(
        matches!(&stale, CallError::Refused(problem) if problem.code == ErrorCode::StaleIncarnation),
        "{stale}"
    );
    let mut writer = Writer::open(&cluster, "t").await;
    assert_eq!(writer.commit(&cluster).await, Offset(160));
    let found = slices(&cluster).await;
    assert_eq!(found[..5], [(0, 10, 1), (10, 20, 1), (20, 30, 1), (30, 40, 1), (40, 50, 1)]);
    assert_eq!(found[5..], [(50, 160, 2), (160, 170, 2)]);
    wait_archived(&cluster, Incarnation(2)).await;

    // The restored cluster can be restored again.
    for node in 0..3 {
        cluster.kill_node(node);
        cluster.wipe_disk(node);
    }
    let restored = cluster.restore(1, |settings| settings.discard_tail = true).await.unwrap();
    assert_eq!((restored.incarnation, restored.restored_from), (Incarnation(3), Incarnation(2)));
    assert_eq!((restored.tail_objects, restored.tail_objects_deleted), (0, 0), "{restored}");
    cluster.start_all().await;
    assert_eq!(Writer::open(&cluster, "t").await.commit(&cluster).await, Offset(270));
}

#[test]
fn the_leaders_of_a_former_cluster_stop_when_they_write_to_the_archive() {
    simulate(async {
        let mut former = start(3, frequent_backup()).await;
        let mut writer = Writer::open(&former, "t").await;
        writer.commit(&former).await;
        wait_archived(&former, Incarnation(1)).await;
        let mut new = TestCluster::new(1);
        new.store = former.store.clone();
        new.backup = frequent_backup();
        let restored = new.restore(0, |settings| settings.voters = Some(1)).await.unwrap();
        assert_eq!(restored.last_archived_index, archived(&former, Incarnation(1)).await);
        new.start_node(0);
        new.wait_for_voters(1).await;

        for _ in 0..2 {
            // A new leader may already have stopped before the next commit.
            let stopped_early = wait_for_ok("a node stops", async || {
                (0..3).find(|node| former.has_ended(*node)).ok_or("all nodes run")
            });
            let leader = tokio::select! { leader = former.leader() => leader, node = stopped_early => node };
            if !former.has_ended(leader) {
                let commit = writer.next_commit();
                let _ = former.channel(leader).call(commit, Duration::from_secs(5)).await;
            }
            let stopped = former.ended(leader).await;
            assert!(matches!(stopped, RunError::Bootstrap(_)), "{stopped}");
            assert!(stopped.to_string().contains("wipe the disk to join"), "{stopped}");
        }
        assert_eq!(
            Writer::open(&new, "t").await.commit(&new).await,
            Offset(110),
            "the new cluster accepts appends"
        );
        let remaining = former.nodes.iter().position(|node| node.is_running()).unwrap();
        former.stop_node(remaining).await;
        former.start_node(remaining);
        let refused = former.ended(remaining).await;
        assert!(refused.to_string().contains("wipe the disk to join"), "{refused}");
    });
}

#[test]
fn the_backup_of_a_cluster_that_is_never_idle_is_behind_only_while_it_fails() {
    simulate(async {
        let cluster = start(1, frequent_backup()).await;
        let mut writer = Writer::open(&cluster, "t").await;
        let writing = writer.keep_committing(&cluster);
        let watching = async {
            cluster.store.set_rates(FaultRates { before_per_mille: 1_000, ..FaultRates::default() });
            cluster.wait("a backup that is behind", |status| status.backup_waiting_seconds >= Some(3)).await;
            cluster.store.script(Verb::Get, [Fault::delay(Duration::from_millis(300)); 1_000]);
            cluster.store.set_rates(FaultRates::default());
            cluster
                .wait("a current backup", |status| matches!(status.backup_waiting_seconds, Some(..3)))
                .await;
        };
        tokio::select! {
            () = writing => {}
            () = watching => {}
        }
    });
}

/// The leader does not write to the archive, so only the check of the incarnation can detect the restore.
#[test]
fn the_nodes_of_a_former_cluster_stop_even_if_they_only_answer_reads() {
    simulate(async {
        for backup in [frequent_backup(), BackupSettings { backup_interval_ms: 20, ..BackupSettings::off() }]
        {
            let mut former = start(1, frequent_backup()).await;
            Writer::open(&former, "t").await.commit(&former).await;
            wait_archived(&former, Incarnation(1)).await;
            former.stop_node(0).await;
            former.backup = backup;
            former.start_node(0);
            former.wait_for_voters(1).await;
            settle(&former).await;
            let mut new = TestCluster::new(1);
            new.store = former.store.clone();
            new.restore(0, |settings| settings.voters = Some(1)).await.unwrap();
            settle(&former).await;
            assert!(!former.has_ended(0), "an idle node does not check the incarnation");

            wait_until("the node detects the restore", async || {
                let _ = former.channel(0).call(plan(), Duration::from_secs(5)).await;
                former.has_ended(0)
            })
            .await;
            let stopped = former.ended(0).await;
            assert!(stopped.to_string().contains("wipe the disk to join"), "{stopped}");
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_can_be_repeated_and_a_used_folder_is_refused() {
    let mut cluster = start(1, frequent_backup()).await;
    let mut writer = Writer::open(&cluster, "t").await;
    writer.commit(&cluster).await;
    wait_archived(&cluster, Incarnation(1)).await;
    cluster.stop_node(0).await;
    let used = cluster.restore(0, |_| ()).await.unwrap_err();
    assert!(matches!(used, RestoreError::NotEmpty), "{used}");

    cluster.wipe_disk(0);
    // The incarnation is taken, but replacing the bootstrap document fails.
    cluster.store.script(Verb::CompareAndSwap, [Fault::default(), Fault::fail(Failure::Before)]);
    let interrupted = cluster.restore(0, |_| ()).await.unwrap_err();
    assert!(matches!(interrupted, RestoreError::ObjectStore(_)), "{interrupted}");
    cluster.start_node(0);
    let half = cluster.ended(0).await;
    assert!(matches!(half, RunError::HalfRestored), "{half}");
    let restored = cluster.restore(0, |_| ()).await.unwrap();
    assert_eq!((restored.incarnation, restored.restored_from), (Incarnation(3), Incarnation(1)));
    // The first attempt has left an unreferenced object with skipped offsets, but without records.
    assert_eq!((restored.tail_objects, restored.skipped[0].to), (1, Offset(210)), "{restored}");
    assert_eq!((restored.tail_records, restored.skipped[0].tail_records), (0, 0), "{restored}");
    cluster.start_node(0);
    cluster.wait_for_voters(1).await;
    assert_eq!(Writer::open(&cluster, "t").await.commit(&cluster).await, Offset(210));
}

#[test]
fn a_failing_backup_keeps_its_pause_however_much_waits() {
    simulate(async {
        let settings = BackupSettings { backup_interval_ms: 10_000, backup_bytes: 1, ..frequent_backup() };
        let cluster = start(1, settings).await;
        let mut writer = Writer::open(&cluster, "t").await;
        cluster.store.deny_in(&ArchiveKey::folder(Incarnation(1)), &[Verb::PutIfAbsent]);

        let before = cluster.store.calls(Verb::PutIfAbsent);
        for _ in 0..60 {
            writer.commit(&cluster).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        // Each attempt is followed by a probe.
        assert!(cluster.store.calls(Verb::PutIfAbsent) - before <= 2 * 7);
    });
}

#[test]
fn a_snapshot_that_cannot_be_written_is_seldom_repeated_and_does_not_stop_the_archive() {
    simulate(async {
        let cluster = start(1, BackupSettings { backup_snapshot_bytes: 1, ..frequent_backup() }).await;
        let mut writer = Writer::open(&cluster, "t").await;
        wait_archived(&cluster, Incarnation(1)).await;
        cluster.store.deny_in(&SnapshotPartKey::folder(Incarnation(1)), &[Verb::PutIfAbsent]);

        let before = cluster.store.calls(Verb::PutIfAbsent);
        for _ in 0..60 {
            writer.commit(&cluster).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert!(cluster.store.calls(Verb::PutIfAbsent) - before <= 60 + 20);
        let status = cluster.wait_for_voters(1).await;
        assert_eq!(status.backup_waiting_seconds, Some(0));
    });
}
