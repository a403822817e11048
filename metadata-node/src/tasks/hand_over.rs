//! An unfit leader hands over to a fitter voter. Each transfer leads to a lesser fault, so leadership does not circle.
//!
//! Design: `docs/dev/design/fitness.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::time::{Backoff, Timestamp};
use carnax_metadata_raft::Member;
use carnax_metadata_state::deliberate_bugs::{DeliberateBug, makes};
use carnax_platform::log_repeated;
use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::ClusterStatus;
use carnax_rpc::concern::{ClockOffset, DescribeNodeHealth};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::handle::{Handle, PROBE_TIMEOUT};
use crate::local::fitness::Fault;

const PERIOD: Duration = Duration::from_secs(1);
/// Limits the requests to a store that fails.
const PROBE_PAUSE: Duration = Duration::from_secs(5);
const QUERY_TIMEOUT: Duration = PROBE_TIMEOUT.saturating_add(Duration::from_secs(2));
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// A transfer that fails can stop appends until its timeout.
const TRANSFER_BACKOFF: Backoff = Backoff { first: Duration::from_secs(2), max: Duration::from_mins(2) };

/// Runs until `shutdown`.
pub(crate) async fn run(handle: Handle, network: Arc<dyn Network>, shutdown: CancellationToken) {
    let work = futures::future::join(probe_when_in_doubt(&handle), hand_over_when_unfit(&handle, &network));
    shutdown.run_until_cancelled(Box::pin(work)).await;
}

/// Probes the store after a request has failed, and until it works again.
async fn probe_when_in_doubt(handle: &Handle) {
    loop {
        let has_failed = handle.findings().store_failure.is_some();
        if handle.take_bucket_doubt() || has_failed {
            handle.probe_store().await;
            sleep(PROBE_PAUSE).await;
        } else {
            sleep(PERIOD).await;
        }
    }
}

async fn hand_over_when_unfit(handle: &Handle, network: &Arc<dyn Network>) {
    let mut failures = 0_u32;
    loop {
        sleep(PERIOD).await;
        let Some(fault) = fault_as_leader(handle) else {
            failures = 0;
            continue;
        };

        for member in successors(handle) {
            if !is_fitter(handle, network, &member, fault).await {
                continue;
            }

            let cause = fault.kind().as_str();
            match handle.raft().transfer_leadership(Some(member.node), TRANSFER_TIMEOUT).await {
                Ok(successor) => {
                    tracing::warn!(%successor, cause, "leadership transferred to a fitter node");
                    break;
                }
                Err(problem) => {
                    log_repeated!(info, %problem, node = %member.node, cause, "failed to transfer leadership");
                    failures = failures.saturating_add(1);
                    sleep(TRANSFER_BACKOFF.delay(failures)).await;
                }
            }
        }
    }
}

/// The worst fault of this node, while it leads.
fn fault_as_leader(handle: &Handle) -> Option<Fault> {
    if !handle.raft().leadership().leads || makes(DeliberateBug::LeadWhileUnfit) {
        return None;
    }

    let asked = handle.agreed_time();
    let wall = handle.stamper().own_clocks().wall;
    Fault::worst(&handle.fitness_concerns()).max(clock_fault(handle, asked, Some(wall)))
}

/// Compares a wall clock with the time of the cluster, which was `asked` before that clock was read.
fn clock_fault(handle: &Handle, asked: Option<Timestamp>, wall: Option<Timestamp>) -> Option<Fault> {
    let wall = wall?;
    ClockOffset::between(wall..=wall, asked?..=handle.agreed_time()?).map(|_| Fault::Clock)
}

/// The other voters that answer, those with the longest log first.
fn successors(handle: &Handle) -> Vec<Member> {
    let status = handle.raft().status();
    let is_heard = |member: &Member| member.last_heard.is_some_and(|ago| ago <= ClusterStatus::SILENCE_MAX);

    let mut others = status.members;
    others.retain(|member| member.voter && member.node != status.node && is_heard(member));
    others.sort_by_key(|member| std::cmp::Reverse(member.matched));
    others
}

/// Whether a voter has a lesser fault than this leader. The store is probed last, because that costs requests.
async fn is_fitter(handle: &Handle, network: &Arc<dyn Network>, member: &Member, own: Fault) -> bool {
    let Ok(channel) = Channel::new(Arc::clone(network), &member.address, &ChannelSettings::default()) else {
        return false;
    };

    let channel = channel.addressed_to(&handle.name_of(member.node));

    for probes_store in [false, true] {
        let asked = handle.agreed_time();
        let Ok(health) = channel.call(DescribeNodeHealth { probes_store }, QUERY_TIMEOUT).await else {
            return false;
        };

        let fault = Fault::worst(&health.concerns).max(clock_fault(handle, asked, health.wall));
        let voters = handle.raft().status().members.iter().filter(|member| member.voter).count();
        if fault >= Some(own) || health.unreached.len() * 2 >= voters {
            return false;
        }
    }

    // The store may have returned for all nodes.
    if own == Fault::Store {
        handle.probe_store().await;
    }
    fault_as_leader(handle) >= Some(own)
}
