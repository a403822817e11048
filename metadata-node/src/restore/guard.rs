//! Looks for signs that the former cluster or its successor still runs, before a restore creates another one.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{ClusterId, Incarnation};
use carnax_metadata_state::{State, answer};
use carnax_platform::network::Network;
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_rpc::{DescribeCluster, is_empty_node};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::error::RestoreError;
use super::fence;
use super::report::Successor;
use crate::tasks::backup::Vault;

/// The timeout of each step for one address.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The standby for which the cluster of a backup was fenced, unless its promotion was cancelled in time. `newest` is the last
/// incarnation that the bucket has.
pub(super) async fn successor(
    vault: &Vault,
    state: &State,
    newest: Incarnation,
) -> Result<Option<Successor>, RestoreError> {
    let applied = state.fence();
    let request = fence::requested_fence(&*vault.store, vault.cluster).await?.0;
    Ok(match request.filter(|request| request.fence.number >= applied.number) {
        Some(request) if request.fence.is_closed => {
            Some(Successor { location: Some(request.standby), is_given_up: request.is_forced })
        }
        Some(request) if request.is_forced && request.fence.number > applied.number => {
            Some(Successor { location: Some(request.standby), is_given_up: true })
        }
        // The bucket of a promoted standby has the fenced backup too, but with a later incarnation.
        None if applied.is_closed && newest == vault.incarnation => {
            Some(Successor { location: None, is_given_up: false })
        }
        _ => None,
    })
}

/// Fails if a node of `cluster` answers, or if the backup grows within `watch`. The latter finds a busy cluster that is not
/// reachable from here.
pub(super) async fn check_stopped(
    network: &Arc<dyn Network>,
    cluster: ClusterId,
    vault: &Vault,
    state: &State,
    watch: Duration,
) -> Result<(), RestoreError> {
    let mut addresses = BTreeSet::from_iter(fence::first_addresses(&*vault.store).await?);
    addresses.extend(answer::status(state).nodes.iter().map(|(_, node)| node.address.clone()));
    let probes = addresses.iter().map(|address| probe(network, cluster, address));
    let mut signs: Vec<String> = futures::future::join_all(probes).await.into_iter().flatten().collect();
    if signs.is_empty() && !watch.is_zero() {
        tracing::info!(wait = ?watch, "checking that the backup no longer grows");
        let before = vault.inventory().await?.holdings.end();
        tokio::time::sleep(watch).await;
        if vault.inventory().await?.holdings.end() > before {
            signs.push("its backup is still growing".to_owned());
        }
    }
    if signs.is_empty() { Ok(()) } else { Err(RestoreError::StillRunning(signs)) }
}

/// Describes the node at an address, unless there is none or it does not belong to the cluster.
async fn probe(network: &Arc<dyn Network>, cluster: ClusterId, address: &str) -> Option<String> {
    let channel = Channel::new(Arc::clone(network), address, &ChannelSettings::default()).ok()?;
    match channel.call(DescribeCluster {}, TIMEOUT).await {
        Ok(status) => {
            return (status.cluster == Some(cluster)).then(|| format!("the node at {address} answers"));
        }
        Err(CallError::Refused(problem)) if is_empty_node(&problem) => return None,
        Err(_) => {}
    }
    // A node that has just started with an empty folder closes each connection. One that is paused or expects TLS does not.
    let may_be_member = match timeout(TIMEOUT, network.connect(address)).await.ok()? {
        Ok(mut connection) => match timeout(TIMEOUT, connection.read_u8()).await {
            Ok(Err(error)) => is_tls_failure(&error),
            Ok(Ok(_)) | Err(_) => true,
        },
        Err(error) => is_tls_failure(&error),
    };
    may_be_member
        .then(|| format!("a process listens at {address}, but is paused or needs other --tls options"))
}

fn is_tls_failure(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}
