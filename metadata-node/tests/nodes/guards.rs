//! Commands of an operator that would stop a working cluster are refused, and change nothing.

use std::io;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::Incarnation;
use carnax_core::object_key::ArchiveKey;
use carnax_core::offset::Offset;
use carnax_metadata_node::{BackupSettings, RestoreError, RestoreOptions};
use carnax_object_store::{ObjectStore, Verb};
use carnax_platform::network::{Connection, Listener, Network};
use carnax_rpc::{AddNode, RemoveNode};
use carnax_test_support::simulate;
use futures::future::BoxFuture;

use crate::backup::{frequent_backup, keys, put_object, start, wait_archived};
use crate::cluster::TestCluster;
use crate::writer::Writer;

#[test]
fn a_change_of_the_voters_needs_a_running_majority_of_the_new_ones() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let mut writer = Writer::open(&cluster, "t").await;
        let nodes = cluster.wait_for_voters(3).await.nodes;
        let addresses = cluster.addresses();
        let remove = |index: usize| RemoveNode {
            node: nodes.iter().find(|node| node.address == addresses[index]).unwrap().node,
        };
        let leader = cluster.leader().await;
        let (dead, running) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.stop_node(dead).await;
        writer.commit(&cluster).await;

        let refused = cluster.call(remove(running)).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::Conflict, "{refused}");
        assert!(refused.detail.contains(&addresses[dead]), "{refused}");
        cluster.call(remove(dead)).await.unwrap();
        cluster.call(remove(running)).await.unwrap();
        cluster.kill_node(running);

        let add = AddNode {
            address: addresses[dead].clone(),
            disk: Some(7),
            promote: true,
            level_max: Some(u32::MAX),
        };
        let refused = cluster.call(add).await.unwrap_err();
        assert!(refused.detail.contains("without a majority"), "{refused}");
        assert_eq!(writer.commit(&cluster).await, Offset(10));
    });
}

/// A machine with an empty folder and the bucket of a cluster.
fn scratch(cluster: &TestCluster) -> TestCluster {
    let mut scratch = TestCluster::new(1);
    scratch.store = Arc::clone(&cluster.store);
    scratch.restore_options = RestoreOptions::default();
    scratch
}

#[derive(Debug)]
struct NoRoute;

impl Network for NoRoute {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async { Err(io::ErrorKind::NetworkUnreachable.into()) })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::AddrNotAvailable.into()) })
    }
}

#[test]
fn a_restore_is_refused_while_the_cluster_runs_and_a_dry_run_only_reads() {
    simulate(async {
        let mut cluster = start(1, frequent_backup()).await;
        let mut writer = Writer::open(&cluster, "t").await;
        writer.commit(&cluster).await;
        put_object(&cluster, &writer).await;
        wait_archived(&cluster, Incarnation(1)).await;
        // The new leader checks its store meanwhile.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        let swaps = cluster.store.calls(Verb::CompareAndSwap);
        let mut drill = scratch(&cluster);
        // A real folder, which must stay empty.
        drill.nodes[0].memory = None;

        let refused = drill.restore(0, |_| ()).await.unwrap_err().to_string();
        assert!(refused.contains(&format!("{} answers", cluster.nodes[0].address)), "{refused}");
        let paused = cluster.pause_node(0);
        let refused = drill.restore(0, |_| ()).await.unwrap_err().to_string();
        assert!(refused.contains("is paused"), "{refused}");
        drop(paused);

        drill.restore_options.dry_run = true;
        let report = drill.restore(0, |settings| settings.discard_tail = true).await.unwrap();
        assert!(report.complete && report.to_string().ends_with("nothing was changed"), "{report}");
        assert_eq!(writer.commit(&cluster).await, Offset(10));
        wait_archived(&cluster, Incarnation(1)).await;

        drill.restore_options.dry_run = false;
        drill.network = Arc::new(NoRoute);
        let load = writer.keep_committing(&cluster);
        let refused = tokio::select! {
            result = drill.restore(0, |settings| settings.settle_ms = 5_000) => result.unwrap_err().to_string(),
            () = load => unreachable!("the load never ends"),
        };
        assert!(refused.contains("still growing"), "{refused}");
        assert_eq!(cluster.store.calls(Verb::CompareAndSwap), swaps);
        assert_eq!(keys(&cluster, "2/").await, [""; 0]);
        assert_eq!(std::fs::read_dir(drill.nodes[0].dir.path()).unwrap().count(), 0);

        // A node that a supervisor has restarted with an empty disk prevents nothing.
        cluster.stop_node(0).await;
        cluster.wipe_disk(0);
        cluster.start_node(0);
        assert_eq!(scratch(&cluster).restore(0, |_| ()).await.unwrap().incarnation, Incarnation(2));
    });
}

#[test]
fn a_restore_that_cannot_succeed_does_not_fence_the_cluster_off() {
    simulate(async {
        let mut cluster = start(1, BackupSettings::off()).await;
        cluster.stop_node(0).await;
        let failed = scratch(&cluster).restore(0, |_| ()).await.unwrap_err();
        assert!(matches!(failed, RestoreError::NoBackup), "{failed}");

        cluster.backup = frequent_backup();
        cluster.start_node(0);
        Writer::open(&cluster, "t").await;
        wait_archived(&cluster, Incarnation(1)).await;
        cluster.stop_node(0).await;
        let failed = scratch(&cluster).restore(0, |settings| settings.voters = Some(0)).await.unwrap_err();
        assert!(matches!(failed, RestoreError::Refused(_)), "{failed}");
        cluster.start_node(0);
        assert_eq!(Writer::open(&cluster, "t").await.commit(&cluster).await, Offset(0));
    });
}

#[test]
fn a_gap_in_the_archive_is_reported_and_the_records_after_it_are_not_discarded() {
    simulate(async {
        let mut cluster = start(1, frequent_backup()).await;
        let mut writer = Writer::open(&cluster, "t").await;
        let folder = ArchiveKey::folder(Incarnation(1));
        wait_archived(&cluster, Incarnation(1)).await;
        let intact = keys(&cluster, &folder).await.len();
        for _ in 0..2 {
            writer.commit(&cluster).await;
            put_object(&cluster, &writer).await;
            wait_archived(&cluster, Incarnation(1)).await;
        }
        cluster.stop_node(0).await;
        let lost = keys(&cluster, &folder).await.remove(intact);
        cluster.store.inner().delete_many(&[lost]).await.remove(0).unwrap();

        let report = scratch(&cluster).restore(0, |settings| settings.discard_tail = true).await.unwrap();
        assert!(!report.complete && report.to_string().contains("has a gap after entry"), "{report}");
        assert_eq!(keys(&cluster, "1/segments/").await.len(), 2, "{report}");
    });
}
