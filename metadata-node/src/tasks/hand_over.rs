//! A leader whose disk is full, or that cannot use the bucket, hands leadership to a voter without that problem.
//!
//! Without such a voter it keeps leading, so leadership does not circle while the object store is down for all nodes.
//!
//! Design: `docs/dev/design/bucket-identity.md`, `docs/dev/design/node-storage.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_raft::Member;
use carnax_platform::log_repeated;
use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::DescribeCluster;
use carnax_rpc::bucket::ProbeBucket;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

const PERIOD: Duration = Duration::from_secs(1);
/// The timeout for asking another node whether its disk is full.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after a search for a successor. It limits the requests to a store that fails.
const PROBE_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    Disk,
    Bucket,
}

/// Runs until `shutdown`.
pub(crate) async fn run(handle: Handle, network: Arc<dyn Network>, shutdown: CancellationToken) {
    let watch = async {
        loop {
            let is_bucket_in_doubt = handle.take_bucket_doubt();
            let leads = handle.raft().leadership().leads;
            if leads && handle.disk_space().is_full() {
                transfer(&handle, &network, Cause::Disk).await;
            } else if leads
                && is_bucket_in_doubt
                && !successors(&handle).is_empty()
                && !has_bucket(&handle).await
            {
                transfer(&handle, &network, Cause::Bucket).await;
                tokio::time::sleep(PROBE_PAUSE).await;
            }
            tokio::time::sleep(PERIOD).await;
        }
    };
    shutdown.run_until_cancelled(watch).await;
}

async fn transfer(handle: &Handle, network: &Arc<dyn Network>, cause: Cause) {
    for member in successors(handle) {
        if !is_fit(network, &member, cause).await {
            continue;
        }
        // The store may have returned for all nodes.
        if cause == Cause::Bucket && has_bucket(handle).await {
            return;
        }

        let because = match cause {
            Cause::Disk => "the disk is nearly full",
            Cause::Bucket => "this node cannot use the object store",
        };
        match handle.raft().transfer_leadership(Some(member.node), TRANSFER_TIMEOUT).await {
            Ok(successor) => return tracing::warn!(%successor, "leadership transferred because {because}"),
            Err(problem) => {
                log_repeated!(info, %problem, node = %member.node, "failed to transfer leadership")
            }
        }
    }
}

/// The other voters, those with the longest log first.
fn successors(handle: &Handle) -> Vec<Member> {
    let status = handle.raft().status();
    let mut others = status.members;
    others.retain(|member| member.voter && member.node != status.node);
    others.sort_by_key(|member| std::cmp::Reverse(member.matched));
    others
}

async fn has_bucket(handle: &Handle) -> bool {
    matches!(timeout(PROBE_TIMEOUT, Box::pin(handle.probe_bucket(ProbeBucket {}))).await, Ok(Ok(())))
}

async fn is_fit(network: &Arc<dyn Network>, member: &Member, cause: Cause) -> bool {
    let Ok(channel) = Channel::new(Arc::clone(network), &member.address, &ChannelSettings::default()) else {
        return false;
    };
    let has_space =
        channel.call(DescribeCluster {}, QUERY_TIMEOUT).await.is_ok_and(|status| !status.disk_full);
    has_space && (cause == Cause::Disk || channel.call(ProbeBucket {}, PROBE_TIMEOUT).await.is_ok())
}
