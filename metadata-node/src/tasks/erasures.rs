//! The leader ends the stages in which the erasures of keys wait. No other node knows what the backup contains.

use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, answer};
use carnax_platform::log_repeated;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

const PERIOD: Duration = Duration::from_secs(2);

/// Advances erasures while this node leads, until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let work = async {
        loop {
            tokio::time::sleep(PERIOD).await;
            if handle.raft().leadership().leads
                && let Err(problem) = advance(&handle).await
            {
                log_repeated!(info, %problem, "failed to advance erasure, retrying");
            }
        }
    };
    shutdown.run_until_cancelled(work).await;
}

async fn advance(handle: &Handle) -> Result<(), Problem> {
    let (now, backup_start) = (handle.log_time(), handle.backup_start());
    for (id, from) in handle.search(move |state| answer::erasures_to_advance(state, now, backup_start)).await
    {
        handle.propose(Command::AdvanceErasure { id, from }).await?;
        tracing::info!(topic = %id.topic, erasure = id.number, stage = ?from, "finished stage of erasure");
    }
    Ok(())
}
