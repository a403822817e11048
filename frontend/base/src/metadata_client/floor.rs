//! Keeps all calls away from a cluster below the [floor](level::FLOOR), whose nodes would ignore fields or apply other rules.
//!
//! The level never decreases, so one sufficient answer holds for the life of the client. Until then, each call asks first.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_platform::log_repeated;
use carnax_platform::rpc::CallError;
use carnax_rpc::{Call, ClusterStatus, DescribeCluster, level};
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{MetadataClient, QueryAttempt};
use crate::health::Status;

/// Why a node has not confirmed the floor.
#[derive(Debug)]
enum Unconfirmed {
    /// The node has not answered, or cannot know the level.
    Unknown(CallError),
    /// The level may be about to rise: the node is a follower that can lag, or a leader that raises it.
    MayRise(Problem),
    TooLow(Problem),
}

impl MetadataClient {
    /// Returns the first status that has shown a sufficient level. Concurrent callers share one query.
    ///
    /// # Errors
    /// `unavailable` while the level is too low, `no_quorum` while it is unknown.
    pub async fn confirm_floor(&self) -> Result<&ClusterStatus, Problem> {
        self.confirm_floor_for(DescribeCluster::NAME, Instant::now() + self.settings.deadline).await
    }

    /// As [`confirm_floor`](Self::confirm_floor), as the first part of a call that must finish by `end`.
    pub(super) async fn confirm_floor_for(
        &self,
        call: &'static str,
        end: Instant,
    ) -> Result<&ClusterStatus, Problem> {
        match self.first_status.get() {
            Some(status) => Ok(status),
            None => self.ask_nodes_for_floor(call, end).await,
        }
    }

    /// Boxed separately, so that a confirmed floor needs no allocation.
    fn ask_nodes_for_floor(
        &self,
        call: &'static str,
        end: Instant,
    ) -> BoxFuture<'_, Result<&ClusterStatus, Problem>> {
        Box::pin(async move {
            let mut retries = self.retries(call);
            let mut too_low = None;

            loop {
                if let Some(problem) = self.health.get(Status::cut_off_from_nodes) {
                    return Err(problem);
                }

                let error = match self.ask_node_for_floor(self.try_timeout(end)).await {
                    Ok(status) => return Ok(status),
                    Err(Unconfirmed::TooLow(problem)) => return Err(self.refuse_cluster(problem)),
                    Err(Unconfirmed::MayRise(problem)) => too_low.insert(problem).clone().into(),
                    Err(Unconfirmed::Unknown(error)) => error,
                };

                if let Err(failure) = retries.wait_after(error, end).await {
                    return Err(too_low.map_or(failure, |problem| self.refuse_cluster(problem)));
                }
            }
        })
    }

    /// Asks the current node, and leaves it unless its answer decides.
    async fn ask_node_for_floor(&self, timeout: Duration) -> Result<&ClusterStatus, Unconfirmed> {
        let node = self.current();
        let end = Instant::now() + timeout;
        let ask = || async {
            let answer = node.call(DescribeCluster {}, end.duration_since(Instant::now())).await;
            let status = answer.map_err(Unconfirmed::Unknown)?;
            check_level(&status)?;
            self.nodes().set_members(status.nodes.iter().map(|node| node.address.clone()).collect());
            if self.health.update(|status| status.below_floor = None).below_floor.is_some() {
                tracing::info!(level = status.feature_level, "feature level has risen, serving clients");
            }
            Ok(status)
        };

        let mut attempt = QueryAttempt { client: self, node: &node, waiting_since: Some(Instant::now()) };
        // The timeout of the call does not cover the wait for the query of another caller.
        let result = tokio::time::timeout_at(end, self.first_status.get_or_try_init(ask)).await;
        attempt.finish();

        let result = result.unwrap_or_else(|_| {
            let address = node.address().to_owned();
            let reason = format!("no answer within {timeout:?}");
            Err(Unconfirmed::Unknown(CallError::NotSent { address, reason }))
        });
        if matches!(result, Err(Unconfirmed::Unknown(_) | Unconfirmed::MayRise(_))) {
            self.switch_from(&node);
        }
        result
    }

    fn refuse_cluster(&self, problem: Problem) -> Problem {
        log_repeated!(error, reason = problem.detail, "refusing to serve clients");
        // A concurrent caller may have got a newer answer.
        self.health.update(|status| {
            status.below_floor = (!self.first_status.initialized()).then(|| problem.clone());
        });
        problem
    }
}

/// The error for clients, if a node reports a level below the floor, or has no levels at all.
pub fn floor_refusal(status: &ClusterStatus) -> Option<Problem> {
    if status.feature_level >= Some(level::FLOOR) {
        return None;
    }

    let found = status.feature_level.map_or_else(|| "none".to_owned(), |level| level.to_string());
    let detail = format!(
        "feature level of the cluster too low: {found}, this frontend needs {}; if the metadata nodes run the previous \
         release, run `carnax cluster upgrade` with its command line and frontend; otherwise upgrade the metadata nodes, \
         which then raise the level, or say at /readyz why they cannot",
        level::FLOOR
    );
    Some(Problem::new(ErrorCode::Unavailable, detail).with(|facts| facts.retry_after_seconds = Some(1)))
}

fn check_level(status: &ClusterStatus) -> Result<(), Unconfirmed> {
    let Some(problem) = floor_refusal(status) else { return Ok(()) };

    let unknown = |detail| Err(Unconfirmed::Unknown(Problem::new(ErrorCode::NoQuorum, detail).into()));
    // A node with an empty state reports its maximum. One that has no levels reports neither.
    if status.feature_level.is_none() && status.feature_level_max.is_some() {
        return unknown("metadata cluster is starting");
    }
    // Without a leader, the node cannot know which entries of its log to apply.
    if status.leader.is_none() {
        return unknown("metadata cluster has no leader");
    }

    let may_rise = status.answered_by != status.leader || status.feature_level_max > Some(level::FLOOR);
    Err(if may_rise { Unconfirmed::MayRise(problem) } else { Unconfirmed::TooLow(problem) })
}
