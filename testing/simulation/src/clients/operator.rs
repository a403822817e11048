//! Transfers leadership from time to time, and raises the feature level after an upgrade.

use std::time::Duration;

use crate::clients::client;
use crate::history::Recorder;
use crate::hosts::HostResult;
use crate::scenario::{FRONTENDS, Operations, RECOVERY_TIMEOUT};
use crate::world::{SplitMix, faults_end, now};

/// Runs until the faults have ended and, unless the leader does that by itself, it has raised the feature level.
pub(crate) async fn run(seed: u64, operations: Operations, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let client = client(&FRONTENDS, seed)?;
    let mut needs_upgrade = operations.has_upgrade && !operations.is_upgrade_automatic;
    while now() < faults_end() || needs_upgrade {
        tokio::time::sleep(random.between(Duration::from_millis(500), Duration::from_secs(4))).await;
        if operations.has_transfers && now() < faults_end() && random.chance(700) {
            match client.admin().transfer_leadership(None).await {
                Ok(()) => recorder.count("leader transfers"),
                Err(error) => tracing::debug!(%error, "failed to transfer leadership"),
            }
        }
        if needs_upgrade {
            // Fails while there is an old node.
            match client.admin().upgrade_cluster(false).await {
                Ok(_) => needs_upgrade = false,
                Err(error) if now() < faults_end() + RECOVERY_TIMEOUT => {
                    tracing::debug!(%error, "failed to raise the feature level, retrying");
                }
                Err(error) => return Err(format!("failed to raise the feature level: {error:?}").into()),
            }
        }
    }
    Ok(())
}
