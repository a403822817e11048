//! Checks that the feature level rises after an upgrade, and never while an old node or caller is present.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::cell::Cell;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_state::FeatureLevel;
use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::{Call, ClusterStatus, DescribeCluster, ReportFrontend};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::{sleep, timeout};

use crate::history::Recorder;
use crate::hosts::{HostResult, NodeHost};
use crate::scenario::{NODES, RECOVERY_TIMEOUT, UPGRADE_WAIT};
use crate::world::{SimulatedNetwork, faults_end, now};

const INTERVAL: Duration = Duration::from_millis(400);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits for the new level, which an operator requests.
pub(crate) async fn watch_manual(nodes: Vec<NodeHost>, recorder: Recorder) -> HostResult {
    wait_for_new_level(&nodes).await?;
    recorder.count("upgrades");
    Ok(())
}

/// Waits for the leader to raise the level by itself, while a frontend of the previous release calls until after the faults.
pub(crate) async fn watch_automatic(nodes: Vec<NodeHost>, recorder: Recorder) -> HostResult {
    let caller = OldCaller::default();
    tokio::select! {
        biased;
        result = wait_for_new_level(&nodes) => result?,
        () = caller.run(&recorder) => {}
    }

    if !caller.may_have_been_missed() {
        let silence = now() - caller.last_round.get();
        return Err(
            format!("upgrade: the level has risen {silence:?} after the call of an old frontend").into()
        );
    }
    recorder.count("automatic upgrades");
    Ok(())
}

async fn wait_for_new_level(nodes: &[NodeHost]) -> HostResult {
    for asked in NODES.into_iter().cycle().take_while(|_| now() < faults_end() + RECOVERY_TIMEOUT) {
        sleep(INTERVAL).await;
        let Ok(status) = channel(asked)?.call(DescribeCluster {}, CALL_TIMEOUT).await else { continue };
        if status.feature_level != Some(FeatureLevel::CURRENT.0) {
            continue;
        }

        return match nodes.iter().find(|node| node.is_old() && is_member(&status, node)) {
            Some(old) => Err(format!("upgrade: the level has risen while {} is old", old.name).into()),
            None => Ok(()),
        };
    }
    Err("upgrade: the level has not risen".into())
}

/// A node that has never joined does not delay the upgrade.
fn is_member(status: &ClusterStatus, node: &NodeHost) -> bool {
    status.nodes.iter().any(|member| member.address == address(node.name))
}

pub(super) fn channel(node: &str) -> Result<Channel, Box<dyn Error>> {
    Ok(Channel::new(Arc::new(SimulatedNetwork), &address(node), &ChannelSettings::default())?)
}

fn address(node: &str) -> String {
    format!("{node}:7001")
}

/// Calls all nodes in rounds. The leader has certainly seen it only in a round that every node has answered.
#[derive(Default)]
struct OldCaller {
    /// The start of the last such round.
    last_round: Cell<Duration>,
    /// Whether the time between two of them was long enough for a raise.
    has_gap: Cell<bool>,
}

impl OldCaller {
    /// Never returns, but stops calling when the level would have risen without it.
    async fn run(&self, recorder: &Recorder) {
        while now() < faults_end() + 2 * UPGRADE_WAIT {
            let started = now();
            let calls = NODES.map(|node| timeout(CALL_TIMEOUT, call_at_floor(node)));
            let answers = futures::future::join_all(calls).await;
            if answers.into_iter().all(|answer| matches!(answer, Ok(Ok(())))) {
                self.has_gap.set(self.may_have_been_missed());
                self.last_round.set(started);
            }
            sleep(INTERVAL).await;
        }

        if !self.may_have_been_missed() {
            recorder.count("upgrades held by an old caller");
        }
        std::future::pending().await
    }

    fn may_have_been_missed(&self) -> bool {
        self.has_gap.get() || now() - self.last_round.get() >= UPGRADE_WAIT
    }
}

/// Sends only the headers of a call, from which a node learns the level. A [`Channel`] would send the current one.
async fn call_at_floor(node: &str) -> HostResult {
    let stream = SimulatedNetwork.connect(&address(node)).await?;
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    tokio::spawn(connection);

    let request = hyper::Request::post(format!("http://{node}/carnax.v1/{}", ReportFrontend::NAME))
        .header("content-type", "application/grpc")
        .header("carnax-level", FeatureLevel::FLOOR.0)
        .body(String::new())?;
    sender.send_request(request).await?;
    Ok(())
}
