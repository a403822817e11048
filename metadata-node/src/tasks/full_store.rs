//! Frees space in a full store. Deletions usually wait for the backup, which needs space itself.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_state::answer::{self, Expendable};
use carnax_platform::log_repeated;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::restore::{self, RestoreError};
use crate::tasks::backup::Vault;

const TICK: Duration = Duration::from_secs(1);
/// The pause after a comparison, which reads the backup.
const PAUSE: Duration = Duration::from_secs(10);

/// Runs until `shutdown`. Sends requests only while the store is full and further objects have outlived their grace period.
pub(crate) async fn run(handle: Handle, vault: Vault, shutdown: CancellationToken) {
    let work = async {
        let mut compared = None;
        loop {
            sleep(TICK).await;
            if !handle.raft().leadership().leads {
                handle.forget_backup_failure();
            }
            if !handle.is_store_full() {
                compared = None;
                continue;
            }

            let archived = handle.archived();
            let waiting =
                answer::last_waiting_death(&handle.raft().state().state, handle.log_time(), archived);
            if waiting.is_none() || compared >= Some((archived, waiting)) {
                continue;
            }

            match Box::pin(compare(&handle, &vault)).await {
                Ok(()) => compared = Some((archived, waiting)),
                Err(error) => {
                    let error = format!("{:#}", anyhow::Error::from(error));
                    log_repeated!(warn, error, "failed to compare the backup with the log, retrying");
                }
            }
            sleep(PAUSE).await;
        }
    };
    shutdown.run_until_cancelled(work).await;
}

/// Offers the expendable objects to the workers.
async fn compare(handle: &Handle, vault: &Vault) -> Result<(), RestoreError> {
    // The node thus never has a third state in memory.
    let _turn = handle.raft().read_back_turn().await;
    let backup = restore::load_whole_backup(vault).await?;

    // A restore that has begun earlier may have found the objects. The current state must not be older than the backup.
    handle.check_identity().await?;
    handle.latest_state().await?;

    let expendable = match backup {
        Some(backup) => handle.search(move |current| Expendable::find(&backup, current)).await,
        None => Expendable::default(),
    };
    let objects = expendable.count();
    tracing::warn!(objects, "object store is full, deleting objects before the backup has their removal");
    handle.findings().expendable = Arc::new(expendable);
    Ok(())
}
