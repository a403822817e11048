//! A new leader runs the cheap part of the check of its store, which may have been reconfigured since the cluster was created.
//!
//! Design: `docs/dev/design/object-stores.md`.

use std::time::Duration;

use carnax_core::time::Backoff;
use carnax_object_store::{ContractError, ContractPart, FailureCause, ObjectStoreError, Verb};
use carnax_platform::log_repeated;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

const TICK: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(2), max: Duration::from_secs(30) };

/// Checks at the start of each leadership, and afterwards only while there is a failure, until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let work = async {
        let mut checked_term = None;
        loop {
            sleep(TICK).await;
            let Some(term) = handle.raft().leading_term() else {
                handle.findings().contract_failure = None;
                continue;
            };

            let has_failure = handle.findings().contract_failure.is_some();
            if checked_term.replace(term) != Some(term) || has_failure {
                check_until_passed(&handle, term).await;
            }
        }
    };
    shutdown.run_until_cancelled(work).await;
}

async fn check_until_passed(handle: &Handle, term: u64) {
    let mut failures = 0_u32;
    while handle.raft().leading_term() == Some(term)
        && let Some(error) = check(handle).await
    {
        // A single failed request needs no operator.
        if failures > 0 || FailureCause::find_in(&error).is_some() {
            log_repeated!(warn, error, "failed to check the object store, retrying");
            handle.findings().contract_failure = Some(error);
        }

        failures = failures.saturating_add(1);
        sleep(BACKOFF.delay(failures)).await;
    }
    handle.findings().contract_failure = None;
}

/// Returns the failure.
async fn check(handle: &Handle) -> Option<String> {
    match handle.check_store(ContractPart::Requests).await.err()? {
        // A policy can allow the deletion of old backups alone. Each further check would leave another object.
        ContractError::ObjectStore(error @ ObjectStoreError::Denied { verb: Verb::DeleteMany, .. }) => {
            tracing::warn!(%error, "failed to delete the temporary object of a check");
            None
        }
        error => Some(error.to_string()),
    }
}
