//! The leader reads manifest pages and returns their slices to the state, for key compaction and for erasure.
//!
//! A page is decided in `apply`, so it does not matter if a leader stops at any point, or if two nodes do this at the same
//! time.
//!
//! Design: `docs/dev/design/manifest-pages.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::manifest_page::{ManifestPage, ManifestPageError};
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, answer};
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError};
use carnax_rpc::PlannedPage;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

/// How often a leader checks for such pages.
const PERIOD: Duration = Duration::from_secs(2);
/// The pause after failures, which limits the requests and log lines for a damaged page.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// Pages per plan. The next plan checks again whether there is memory for more slices.
const PLAN_PAGES_MAX: usize = 16;

/// Why a page was not paged in.
#[derive(Debug, thiserror::Error)]
enum PageInError {
    #[error(transparent)]
    Read(#[from] ObjectStoreError),
    #[error(transparent)]
    Damaged(#[from] ManifestPageError),
    #[error(transparent)]
    Refused(#[from] Problem),
}

/// Pages in while this node leads, until `shutdown`.
pub(crate) async fn run(handle: Handle, store: Arc<dyn ObjectStore>, shutdown: CancellationToken) {
    let work = async {
        loop {
            let leads = handle.raft().leadership().leads;
            let pause = if leads { page_in_some(&handle, &*store).await } else { PERIOD };
            tokio::time::sleep(pause).await;
        }
    };
    shutdown.run_until_cancelled(work).await;
}

/// Executes one plan; returns the pause before the next one. A page that fails does not hold up other partitions.
async fn page_in_some(handle: &Handle, store: &dyn ObjectStore) -> Duration {
    let mut done = 0;
    let mut failure = None;
    let now = handle.log_time();
    let due = handle.search_agenda(move |agenda, state| {
        [agenda.pages_to_page_in(state), answer::pages_to_erase(state, now)].concat()
    });
    for page in due.await {
        match page_in(handle, store, page).await {
            Ok(()) => done += 1,
            Err(error) => failure = Some((page.key, error)),
        }
        if done >= PLAN_PAGES_MAX || !handle.raft().leadership().leads {
            break;
        }
    }
    match failure {
        _ if done > 0 => Duration::ZERO,
        Some((page, error)) => {
            let error = format!("{:#}", anyhow::Error::from(error));
            tracing::warn!(%page, error, "failed to load manifest page, retrying");
            RETRY_PAUSE
        }
        None => PERIOD,
    }
}

async fn page_in(handle: &Handle, store: &dyn ObjectStore, page: PlannedPage) -> Result<(), PageInError> {
    let (content, _) = store.get(&page.key.to_string(), GetRange::WholeUpTo(page.size)).await?;
    // `apply` would refuse a damaged page as well, but each attempt would add it to the log.
    let slices = ManifestPage::decode(&content)?.slices().len();
    match handle.propose(Command::PageIn { page: page.key.page, content }).await {
        Ok(_) => tracing::debug!(page = %page.key, slices, "paged in slices"),
        // The page was removed in the meantime.
        Err(problem) if problem.code == ErrorCode::Conflict => {}
        Err(problem) => return Err(problem.described().into()),
    }
    Ok(())
}
