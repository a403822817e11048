//! Reports this node's requests to the object store to the leader.
//!
//! The archive is not written for a report alone (`is_worth_archiving` in `carnax-metadata-raft`): writing it takes a
//! request, which is reported in turn, and an idle cluster would never come to rest. A query for the usage includes the
//! [unreported requests](crate::local::usage::StoreUsage::unreported) of the leader.
//!
//! Design: `docs/dev/design/usage.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::ReportUsage;
use tokio_util::sync::CancellationToken;

use crate::handle::{DEADLINE, Handle};

/// The shortest time between two reports.
const PERIOD: Duration = Duration::from_secs(10);

/// Reports until `shutdown`.
pub(crate) async fn run(handle: Handle, network: Arc<dyn Network>, shutdown: CancellationToken) {
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(PERIOD) => {}
        }
        let Some(report) = handle.store_usage().next_report() else { continue };
        match send(&handle, &network, report).await {
            Ok(()) => handle.store_usage().confirm_report(),
            Err(reason) => tracing::debug!(reason, "failed to report usage, retrying"),
        }
    }
}

async fn send(handle: &Handle, network: &Arc<dyn Network>, report: ReportUsage) -> Result<(), String> {
    let leadership = handle.raft().leadership();
    if leadership.leads {
        return handle.propose_request(report).await.map(drop).map_err(|problem| problem.to_string());
    }
    let (_, address) = leadership.leader.ok_or("no leader")?;
    let channel = Channel::new(Arc::clone(network), &address, &ChannelSettings::default())
        .map_err(|error| error.to_string())?;
    channel.call(report, DEADLINE).await.map(drop).map_err(|error| error.to_string())
}
