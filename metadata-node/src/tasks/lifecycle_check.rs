//! The leader looks for lifecycle rules that delete or archive the objects of the cluster.
//!
//! Design: `docs/dev/design/concerns.md`.

use std::time::Duration;

use carnax_core::id::Incarnation;
use carnax_core::object_key::TABLES;
use carnax_object_store::RuleSample;
use carnax_platform::log_repeated;
use carnax_rpc::concern::{Concern, Kind};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::startup::lifecycle::HarmfulRules;
use crate::startup::traces::FOLDERS;

const TICK: Duration = Duration::from_secs(1);
/// The shortest time between two checks of a bucket without such rules. Stores apply their rules about once a day.
const INTERVAL: Duration = Duration::from_mins(10);
/// The time between two checks after a finding or a transient failure.
const RECHECK_INTERVAL: Duration = Duration::from_mins(1);
/// The most incarnations before the current one whose objects are sampled.
const EARLIER_INCARNATIONS_MAX: usize = 8;

/// The last check of a leadership.
struct Check {
    term: u64,
    ended: Instant,
    /// Whether it is repeated even while the cluster is idle.
    is_unresolved: bool,
}

/// Checks at the start of each leadership, and afterwards only while the cluster writes or has the concern, until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let work = async {
        let mut last: Option<Check> = None;
        let mut last_progress = None;
        loop {
            tokio::time::sleep(TICK).await;
            let Some(term) = handle.raft().leading_term() else { continue };

            // Without a backup, only the slices show that the cluster writes.
            let progress = (handle.raft().watch_archivable().borrow().worth, handle.cluster_status().slices);
            let is_writing = last_progress.replace(progress) != Some(progress);
            if last.as_ref().is_none_or(|last| last.is_due(term, is_writing)) {
                let is_unresolved = check(&handle).await;
                last = Some(Check { term, ended: Instant::now(), is_unresolved });
            }
        }
    };
    shutdown.run_until_cancelled(work).await;
}

impl Check {
    fn is_due(&self, term: u64, is_writing: bool) -> bool {
        let age = self.ended.elapsed();
        self.term != term
            || (self.is_unresolved && age >= RECHECK_INTERVAL)
            || (is_writing && age >= INTERVAL)
    }
}

/// Updates the concern, which a failure leaves unchanged. Returns whether the check must be repeated.
async fn check(handle: &Handle) -> bool {
    let folders = sampled_folders(handle.incarnation());
    match handle.store().find_harmful_rules(RuleSample::Folders(&folders)).await {
        Ok(rules) => handle.findings().harmful_rules = HarmfulRules::new(rules).as_ref().map(concern),
        Err(error) => {
            log_repeated!(warn, %error, "failed to check the lifecycle rules of the bucket");
            if error.is_transient() {
                return true;
            }
        }
    }
    handle.findings().harmful_rules.is_some()
}

/// A restored cluster still uses the objects of earlier incarnations.
fn sampled_folders(incarnation: Incarnation) -> Vec<String> {
    let current = FOLDERS.iter().map(|folder| format!("{incarnation}/{folder}/"));
    let earlier = (1..incarnation.0).rev().take(EARLIER_INCARNATIONS_MAX).map(|number| format!("{number}/"));
    ["cluster/", TABLES].map(str::to_owned).into_iter().chain(current).chain(earlier).collect()
}

fn concern(rules: &HarmfulRules) -> Concern {
    let remedy = format!("{}; then run `carnax cluster verify`", HarmfulRules::REMEDY);
    Concern::new(Kind::LifecycleRule, rules.to_string(), &remedy)
}
