//! Watches the nodes and the bucket directly. The faults of links do not affect these connections.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::http::{ClusterStatus, NodeStatus};
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::DescribeCluster;
use tokio::time::sleep;

use super::{POLL_INTERVAL, ProgressRun};
use crate::history::progress::{Activity, Term};
use crate::hosts::HostResult;
use crate::observer::{describe_input, end_as_fetch};
use crate::world::{SimulatedNetwork, now};

const INTERVAL: Duration = Duration::from_secs(1);
const READ_INTERVAL: Duration = Duration::from_secs(3);

impl ProgressRun {
    pub(super) async fn watch_node(&self, node: &'static str) -> HostResult {
        let channel = Channel::new(Arc::new(SimulatedNetwork), &address(node), &ChannelSettings::default())?;
        if self.plan.faulty.contains(&node) {
            self.watch_input(&channel).await;
        } else {
            tokio::join!(self.watch_input(&channel), self.watch_status(&channel, node));
        }
        Ok(())
    }

    pub(super) async fn watch_bucket(&self) -> HostResult {
        loop {
            let archived = self.recorder.lock().stored.keys().filter(|key| key.contains("/archive/")).count();
            let deleted =
                self.recorder.lock().deleted.keys().filter(|key| !key.contains("/archive/")).count();
            self.measured(Activity::Backup, archived as u64);
            self.measured(Activity::ObjectDeletion, deleted as u64);
            sleep(INTERVAL).await;
        }
    }

    /// The last status of the most advanced healthy node.
    pub(super) fn status(&self) -> Result<ClusterStatus, &'static str> {
        let statuses = self.statuses.borrow();
        let newest = statuses.values().max_by_key(|status| (status.applied, status.term));
        newest.cloned().ok_or("no healthy node reports its status")
    }

    /// A status that includes all changes before this call: a later append has followed them in the log.
    pub(super) async fn next_status(&self) -> Result<ClusterStatus, &'static str> {
        self.wait_for(&[Activity::Append]).await;
        sleep(INTERVAL + POLL_INTERVAL).await;
        self.status()
    }

    /// Unlike a frontend, keeps reading from a faulty node, whose answers must be linearizable too.
    async fn watch_input(&self, channel: &Channel) {
        loop {
            let started = now();
            let described = channel.call(describe_input(), self.plan.wait_max()).await;
            for offsets in described.iter().flat_map(|described| &described.offsets) {
                let end = offsets.high_watermark.0;
                self.recorder.lock().fetches.push(end_as_fetch(0, end, started));
                // Each append adds one record and one slice.
                self.measured(Activity::Merge, end.saturating_sub(offsets.slices));
            }
            sleep(READ_INTERVAL).await;
        }
    }

    async fn watch_status(&self, channel: &Channel, node: &'static str) {
        loop {
            if let Ok(status) = channel.call(DescribeCluster {}, INTERVAL).await {
                self.record_term(&status);
                self.statuses.borrow_mut().insert(node, status);
            }
            sleep(INTERVAL).await;
        }
    }

    pub(super) fn record_term(&self, status: &ClusterStatus) {
        let leader = status.nodes.iter().find(|node| Some(node.node) == status.leader);
        let leader = leader.and_then(|node| node.address.split(':').next()).map(str::to_owned);
        let mut history = self.recorder.lock();
        let terms = &mut history.progress.terms;
        if terms
            .last()
            .is_none_or(|last| (last.number, last.leader.is_some()) < (status.term, leader.is_some()))
        {
            terms.push(Term { number: status.term, leader, seen: now() });
        }
    }
}

pub(super) fn member<'a>(status: &'a ClusterStatus, host: &str) -> Option<&'a NodeStatus> {
    status.nodes.iter().find(|node| node.address == address(host))
}

pub(super) fn address(host: &str) -> String {
    format!("{host}:7001")
}
