//! Restores the cluster from the bucket after all metadata disks were lost.

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_node::{Disk, MemoryNodeDisk, RestoreComponents, RestoreSettings, Restored, restore};
use carnax_metadata_state::invariant;
use carnax_object_store::InvalidObjectStoreUrl;
use carnax_platform::entropy::Entropy;

use crate::bucket::RemoteStore;
use crate::history::{Recorder, Restore};
use crate::hosts::{HostResult, NodeHost, unused_url};
use crate::scenario::NODES;
use crate::world::{START, SeededEntropy, SimulatedClock, now};

/// No former node is running.
pub(crate) const SETTLE_MS: u64 = 100;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Waits until `lost_at`, and restores the cluster on the disk of its first node.
pub(crate) async fn run(
    seed: u64,
    lost_at: Duration,
    offset_margin: u32,
    first: NodeHost,
    recorder: Recorder,
) -> HostResult {
    tokio::time::sleep(lost_at.saturating_sub(now()) + RETRY_INTERVAL).await;
    if !recorder.lock().disks_were_lost {
        return Ok(());
    }
    let entropy: Arc<dyn Entropy> = Arc::new(SeededEntropy::new(seed));
    let settings = settings(offset_margin, SETTLE_MS)?;
    loop {
        let disk = MemoryNodeDisk::default();
        let components = RestoreComponents {
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::clone(&entropy),
            object_store: Arc::new(RemoteStore::new()?),
            disk: Disk::Memory(Box::new(disk.clone())),
        };
        match Box::pin(restore(&settings, &components)).await {
            Ok(restored) => {
                tracing::info!(?restored, "restored");
                let state = carnax_metadata_raft::seeded_state(disk.raft.clone())?;
                invariant::keep(&state.ok_or("the restored disk has no snapshot")?);
                first.set_disk(disk);
                recorder.lock().restore = Some(describe(lost_at, restored));
                return Ok(());
            }
            Err(error) => tracing::info!(%error, "failed to restore, retrying"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

pub(crate) fn settings(offset_margin: u32, settle_ms: u64) -> Result<RestoreSettings, InvalidObjectStoreUrl> {
    Ok(RestoreSettings {
        object_store: unused_url()?,
        s3_path_style: false,
        dir: "unused".into(),
        node_listen: format!("{}:7001", NODES[0]),
        node_advertise: None,
        voters: None,
        offset_margin,
        settle_ms,
        discard_tail: false,
    })
}

fn describe(lost_at: Duration, restored: Restored) -> Restore {
    let skipped = restored.skipped.into_iter();
    let skipped = skipped.map(|gap| ((gap.topic.as_str().to_owned(), gap.partition), gap.from.0..gap.to.0));
    let archived_until = restored.last_archived_log_time.since(START);
    Restore { lost_at, archived_until, skipped: skipped.collect() }
}
