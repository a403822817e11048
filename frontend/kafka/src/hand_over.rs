//! Moves clients to the other frontends before this one stops.
//!
//! A client refreshes its list of brokers only after an error or after minutes, so this frontend may be the only one that
//! it knows. It has to ask for the others while it still gets an answer.
//!
//! ```text
//!  0 s   unlisted        Metadata and FindCoordinator name only the others
//!  3 s   redirecting     the others know as well. Produce and Fetch get NOT_LEADER_OR_FOLLOWER,
//!                        heartbeats and AddPartitionsToTxn NOT_COORDINATOR
//!  7 s   disconnecting   open connections are closed, which idle clients notice. New ones are served as before
//! 10 s                   the server closes
//! ```
//!
//! All other requests are served until the end. An error for an offset commit would reach the application. The
//! connection of a transactional kafkajs producer can [stay open a little longer](crate::deferred_close).
//!
//! Design: `docs/dev/design/kafka-brokers.md`.

use std::time::Duration;

use carnax_core::limits::{ANNOUNCE_INTERVAL, HEARTBEAT_INTERVAL_MAX};
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_log::append::draining;
use carnax_kafka::KafkaError;
use carnax_kafka::message::consumer_group::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use carnax_kafka::message::membership::HeartbeatResponse;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::brokers::Brokers;
use super::client::software::Software;

/// Time until all frontends have learned that another one leaves. Until then, they would send its clients back.
const UNLISTED_TIME: Duration = ANNOUNCE_INTERVAL.saturating_add(Duration::from_secs(1));
/// Time for active clients to move by themselves.
const REDIRECT_TIME: Duration = HEARTBEAT_INTERVAL_MAX.saturating_add(Duration::from_secs(1));
/// Time for the other clients to connect again and ask for the brokers.
const RECONNECT_TIME: Duration = Duration::from_secs(3);

/// The steps of the hand-over; each token is cancelled when its step begins.
#[derive(Debug)]
pub(crate) struct HandOver {
    pub(crate) redirecting: CancellationToken,
    disconnecting: CancellationToken,
    closing: CancellationToken,
}

impl HandOver {
    /// `closing` ends all connections, with or without a hand-over.
    pub(crate) fn new(closing: &CancellationToken) -> Self {
        Self {
            redirecting: CancellationToken::new(),
            disconnecting: closing.child_token(),
            closing: closing.clone(),
        }
    }

    /// Takes all steps. Returns early if there is no other broker, or no client is left.
    pub(crate) async fn run(&self, brokers: &Brokers, client: &MetadataClient, connections: &TaskTracker) {
        if !brokers.leave(client).await {
            return;
        }
        tracing::info!(connections = connections.len(), "moving Kafka clients to other frontends");
        sleep(UNLISTED_TIME).await;
        // The others may have stopped meanwhile.
        if !brokers.leave(client).await {
            return;
        }
        self.redirecting.cancel();
        // A closed tracker still accepts new tasks.
        connections.close();
        if timeout(REDIRECT_TIME, connections.wait()).await.is_err() {
            self.disconnecting.cancel();
            sleep(RECONNECT_TIME).await;
        }
    }

    /// The token that ends a connection that is opened now.
    pub(crate) fn end_of_new_connection(&self) -> &CancellationToken {
        if self.disconnecting.is_cancelled() { &self.closing } else { &self.disconnecting }
    }

    /// Sends a member of a classic group to another coordinator. Its heartbeat has counted, because its session may be
    /// short.
    pub(crate) fn redirect_member(&self, response: HeartbeatResponse) -> HeartbeatResponse {
        match response.error {
            KafkaError::None if self.redirecting.is_cancelled() => {
                HeartbeatResponse { error: KafkaError::NotCoordinator }
            }
            _ => response,
        }
    }

    /// Whether a producer is sent to another coordinator when it adds partitions to a transaction. kafka-python 3.0 loses a
    /// request to a coordinator that has stopped, and waits forever. Libraries without a name may not retry.
    pub(crate) fn redirects_producer(&self, software: Software) -> bool {
        software != Software::Unnamed && self.redirecting.is_cancelled()
    }

    /// The response that sends a member with the consumer protocol or of a share group to another coordinator, unless it
    /// joins or leaves.
    pub(crate) fn redirect_consumer(&self, member_epoch: i32) -> Option<ConsumerGroupHeartbeatResponse> {
        let is_member = member_epoch > ConsumerGroupHeartbeatRequest::JOIN;
        (is_member && self.redirecting.is_cancelled()).then(|| ConsumerGroupHeartbeatResponse {
            error: KafkaError::NotCoordinator,
            error_message: Some(draining().detail),
            member_epoch,
            ..Default::default()
        })
    }
}
