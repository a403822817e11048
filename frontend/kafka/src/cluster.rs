//! The id and the feature level of the cluster.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_platform::clock::Clock;
use carnax_rpc::DescribeCluster;
use carnax_rpc::level::{CONSUMER_PROTOCOL, PRODUCERS_AND_GROUPS};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// How long a level that is too low is used before it is queried again.
const LOW_LEVEL_TTL: Duration = Duration::from_secs(5);
/// Delay after a query without an answer. Until then, requests do not wait for another one.
const UNKNOWN_LEVEL_TTL: Duration = Duration::from_millis(500);
/// Time between two queries while the cluster starts.
const START_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What Kafka connections know about the cluster. Its id never changes, and its level never decreases.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    known: Mutex<Known>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Known {
    /// The id, for clients that compare it.
    pub(crate) id: Option<String>,
    /// `None` until a metadata node has answered.
    level: Option<u32>,
    /// By the monotonic clock.
    queried: Option<Duration>,
}

impl Known {
    /// Whether the cluster has a feature level, or its level is unknown. Clients ask once per connection which APIs there
    /// are, so an outage must not hide any.
    pub(crate) fn may_have_level(&self, level: u32) -> bool {
        self.level.is_none_or(|known| known >= level)
    }

    /// Whether the cluster is known to have a feature level.
    pub(crate) fn has_level(&self, level: u32) -> bool {
        self.level >= Some(level)
    }

    /// Checks that the cluster recognizes the retries of idempotent producers.
    ///
    /// # Errors
    /// `feature_level_too_low`, or `no_quorum` while the level is unknown.
    pub(crate) fn check_producers(&self) -> Result<(), Problem> {
        let (code, detail) = match self.level {
            Some(PRODUCERS_AND_GROUPS..) => return Ok(()),
            Some(_) => (
                ErrorCode::FeatureLevelTooLow,
                "idempotent producers need a newer feature level of the cluster",
            ),
            None => {
                (ErrorCode::NoQuorum, "feature level of the cluster unknown: no metadata node has answered")
            }
        };
        Err(Problem::new(code, detail))
    }

    /// Updates the facts; returns whether a node has answered.
    async fn query(&mut self, client: &MetadataClient) -> bool {
        let status = match client.query(DescribeCluster {}).await {
            Ok(status) => status,
            Err(problem) => {
                tracing::debug!(%problem, "failed to query the feature level");
                return false;
            }
        };
        self.id = status.cluster.map(|id| id.to_string());
        // A node with an empty state does not know the level. Versions without levels report no maximum either.
        let has_no_levels = status.feature_level_max.is_none();
        self.level = self.level.max(status.feature_level.or(has_no_levels.then_some(0)));
        true
    }
}

impl Cluster {
    /// The known facts, or the result of a new query. While the cluster starts, waits for its level.
    pub(crate) async fn get(&self, client: &MetadataClient, clock: &dyn Clock) -> Known {
        let mut known = self.known.lock().await;
        // No request waits for an upgrade beyond `CONSUMER_PROTOCOL`: the server looks for it in the background.
        if known.level.is_some() {
            known.level = known.level.max(Some(client.level_seen()));
        }
        let now = clock.monotonic();
        let is_complete = known.id.is_some() && known.level.is_some_and(|level| level >= CONSUMER_PROTOCOL);
        let ttl = if known.level.is_some() { LOW_LEVEL_TTL } else { UNKNOWN_LEVEL_TTL };
        let is_recent = known.queried.is_some_and(|queried| now.saturating_sub(queried) < ttl);
        if is_complete || is_recent {
            return known.clone();
        }
        let end = Instant::now() + client.deadline();
        while known.query(client).await && known.level.is_none() && Instant::now() < end {
            sleep(START_POLL_INTERVAL).await;
        }
        known.queried = Some(clock.monotonic());
        known.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_level_is_not_a_low_one() {
        let known = |level| Known { level, ..Known::default() };
        let refusal = |level| known(level).check_producers().err().map(|problem| problem.code);
        assert_eq!(refusal(None), Some(ErrorCode::NoQuorum));
        assert_eq!(refusal(Some(PRODUCERS_AND_GROUPS - 1)), Some(ErrorCode::FeatureLevelTooLow));
        assert_eq!(refusal(Some(PRODUCERS_AND_GROUPS)), None);
        assert!(known(None).may_have_level(CONSUMER_PROTOCOL));
        assert!(known(Some(CONSUMER_PROTOCOL)).may_have_level(PRODUCERS_AND_GROUPS));
        assert!(!known(Some(PRODUCERS_AND_GROUPS)).may_have_level(CONSUMER_PROTOCOL));
    }
}
