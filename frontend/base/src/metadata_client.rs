//! The client for metadata nodes.
//!
//! Any node answers queries: the client uses one node until it fails, then the next. Commands are sent to the leader,
//! if it is known. Each attempt has a shorter timeout than the whole call, so that an unresponsive node does not use up
//! the deadline. The commit feed uses the same node as the queries.
//!
//! The configured addresses are only seeds. The client learns the members from its first status and from each
//! [report](MetadataClient::report).
//!
//! Below the floor of feature levels, every call fails with `unavailable`, except for the status of a node.
//!
//! This module never decides what an error means for an append; `append::commit` does.

mod acls;
mod addresses;
mod backup;
mod commit;
mod failure;
pub mod feed;
mod floor;
mod one_node;
mod partitions;
mod repeated;
mod retries;
mod routing;
pub mod schemas;
pub mod topics;
mod waiting;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::problem::Problem;
use carnax_platform::network::Network;
use carnax_platform::rpc::{AnyReply, CallError, Channel, EncodedCall};
use carnax_rpc::{Call, ClusterStatus, DescribeCluster, FrontendReported, NodeProgress, ReportFrontend};
use futures::future::BoxFuture;
use tokio::sync::OnceCell;
use tokio::time::Instant;

pub use self::backup::BackupState;
pub use self::failure::{CommandError, is_at_limit, is_node_error};
use self::failure::{describe_refusal, is_final};
pub use self::floor::floor_refusal;
use self::repeated::RepeatedCalls;
pub use self::retries::Retries;
use self::routing::{Nodes, is_answer};
use self::waiting::Survey;
use crate::config::CallSettings;
use crate::health::{Health, Status};

/// Calls metadata nodes. Shared by all parts of a frontend.
#[derive(Debug)]
pub struct MetadataClient {
    settings: CallSettings,
    pub health: Health,
    nodes: Mutex<Nodes>,
    survey: Mutex<Survey>,
    repeated: RepeatedCalls,
    /// The answer that has confirmed the [`floor`].
    first_status: OnceCell<ClusterStatus>,
}

impl MetadataClient {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// `seeds` is empty or contains an invalid address.
    pub fn new(
        network: Arc<dyn Network>,
        seeds: &[String],
        settings: CallSettings,
        health: Health,
    ) -> std::io::Result<Self> {
        if seeds.is_empty() {
            return Err(std::io::Error::new(
                std::io::ErrorKind::InvalidInput,
                "no metadata nodes configured",
            ));
        }
        let nodes = Mutex::new(Nodes::new(network, seeds)?);
        Ok(Self {
            settings,
            health,
            nodes,
            survey: Mutex::default(),
            repeated: RepeatedCalls::default(),
            first_status: OnceCell::new(),
        })
    }

    /// Makes later calls use new connections.
    pub fn reconnect(&self) {
        self.nodes().reconnect();
    }

    /// Sends a report to the leader as an [idempotent command](Self::idempotent_command), and follows the membership in its reply.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub async fn report(&self, report: ReportFrontend) -> Result<FrontendReported, CommandError> {
        let reported = self.idempotent_command(report).await?;
        self.nodes().set_members(reported.members.clone());
        Ok(reported)
    }

    /// Whether the client needs a [report](Self::report) to follow the membership.
    pub fn has_outdated_members(&self) -> bool {
        self.nodes().addresses.is_outdated(Instant::now())
    }

    /// Whether calls for the node at this address go through another one, because it leads and does not answer this frontend.
    pub fn relays_to(&self, address: &str) -> bool {
        self.nodes().relay_to(address).is_some()
    }

    /// If commands go through another node, tries whether the leader is reachable again. Returns the error if it is not, although
    /// commands are still relayed.
    pub async fn check_relay(&self) -> Option<CallError> {
        let leader = self.nodes().relay_target()?;
        let Err(error) = leader.call(DescribeCluster {}, self.settings.try_timeout).await else {
            self.nodes().end_relay(leader);
            return None;
        };
        self.relays_to(leader.address()).then_some(error)
    }

    /// The time for a call, including its retries.
    pub fn deadline(&self) -> Duration {
        self.settings.deadline
    }

    /// Sends a query, with retries until the deadline, or until the frontend withdraws because no node answers.
    ///
    /// # Errors
    /// The error of the query itself, or that of its [retries](Retries::wait_after).
    pub async fn query<C: Call>(&self, query: C) -> Result<C::Reply, Problem> {
        Ok(self.query_encoded(&EncodedCall::new(query)).await?.into_reply_of::<C>())
    }

    fn query_encoded<'a>(&'a self, query: &'a EncodedCall) -> BoxFuture<'a, Result<AnyReply, Problem>> {
        Box::pin(async move {
            let end = Instant::now() + self.settings.deadline;
            // The status explains why the floor cannot be confirmed.
            if query.name() != DescribeCluster::NAME {
                self.confirm_floor_for(query.name(), end).await?;
            }

            let mut retries = self.retries(query.name());
            let mut needs_leader = false;
            loop {
                if let Some(problem) = self.health.get(Status::cut_off_from_nodes) {
                    return Err(problem);
                }
                let timeout = self.try_timeout(end);
                let result = if needs_leader {
                    self.try_encoded(query, timeout).await.inspect(|_| self.nodes().switch_to_leader())
                } else {
                    self.try_query(query, timeout).await
                };
                let error = match result {
                    Ok(answer) => return Ok(answer),
                    Err(CallError::Refused(problem)) if is_final(&problem) => return Err(problem),
                    Err(error) => error,
                };
                tracing::debug!(%error, call = query.name(), "metadata query failed, retrying");
                // The leader need not be a known node, or reachable without a relay.
                needs_leader |= error.code() == ErrorCode::NotLeader;
                retries.wait_after(error, end).await?;
            }
        })
    }

    async fn try_query(&self, query: &EncodedCall, timeout: Duration) -> Result<AnyReply, CallError> {
        let node = self.current();
        let mut attempt = QueryAttempt { client: self, node: &node, waiting_since: Some(Instant::now()) };
        let result = node.call_encoded(query, timeout).await.map_err(describe_refusal);
        attempt.finish();

        self.nodes().addresses.note_call(node.address(), is_answer(result.as_ref().err()));
        match &result {
            Ok(_) => {}
            Err(CallError::Refused(problem)) if is_final(problem) || problem.code == ErrorCode::NotLeader => {
            }
            Err(_) => self.switch_from(&node),
        }
        result
    }

    /// Sends a command, with retries until the deadline. After an attempt without a response, it is not retried,
    /// because it could take effect twice.
    ///
    /// Cancellation: the outcome is unknown.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub async fn command<C: Call>(&self, command: C) -> Result<C::Reply, CommandError> {
        Ok(self.command_encoded(&EncodedCall::new(command)).await?.into_reply_of::<C>())
    }

    fn command_encoded<'a>(
        &'a self,
        command: &'a EncodedCall,
    ) -> BoxFuture<'a, Result<AnyReply, CommandError>> {
        Box::pin(async move {
            let end = Instant::now() + self.settings.deadline;
            self.confirm_floor_for(command.name(), end).await?;

            let mut retries = self.retries(command.name());
            loop {
                let error = match self.try_at_responsive_node(command, end).await {
                    Ok(reply) => return Ok(reply),
                    Err(CallError::Refused(problem))
                        if problem.code.side_effects() == SideEffects::Possible =>
                    {
                        return Err(CommandError::Unknown(problem));
                    }
                    Err(CallError::Refused(problem)) if is_final(&problem) => {
                        return Err(CommandError::NotDone(problem));
                    }
                    Err(error @ CallError::NoAnswer { .. }) => {
                        return Err(CommandError::Unknown(Problem::new(ErrorCode::OutcomeUnknown, &error)));
                    }
                    Err(error) => error,
                };
                retries.wait_after(error, end).await.map_err(CommandError::NotDone)?;
            }
        })
    }

    /// Sends a command once, to a node that has answered before. A node that is starting or paused accepts connections
    /// but does not answer, which would leave the outcome unknown.
    async fn try_at_responsive_node(
        &self,
        command: &EncodedCall,
        end: Instant,
    ) -> Result<AnyReply, CallError> {
        let (current, node) = self.command_node();
        let is_responsive = self.nodes().responsive.as_ref().map(Channel::address) == Some(node.address());
        if !is_responsive
            && let Err(CallError::NotSent { address, reason } | CallError::NoAnswer { address, reason, .. }) =
                self.learn(&current, &node, node.call(DescribeCluster {}, self.try_timeout(end)).await)
        {
            return Err(CallError::NotSent { address, reason });
        }
        let timeout = end.duration_since(Instant::now());
        let reply = node.call_encoded(command, timeout + NodeProgress::SLOW_WAIT_MAX);
        self.learn(&current, &node, self.wait_for_only_attempt(&node, command.name(), timeout, reply).await)
    }

    /// Sends an idempotent command, with retries until the deadline. It is also retried after an attempt without a
    /// response.
    ///
    /// Cancellation: the outcome is unknown.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub async fn idempotent_command<C: Call>(&self, command: C) -> Result<C::Reply, CommandError> {
        Ok(self.repeat_encoded(&EncodedCall::new(command)).await?.into_reply_of::<C>())
    }

    fn repeat_encoded<'a>(
        &'a self,
        command: &'a EncodedCall,
    ) -> BoxFuture<'a, Result<AnyReply, CommandError>> {
        Box::pin(self.repeat(command.name(), move |timeout| self.try_encoded(command, timeout)))
    }

    /// Repeats the attempts of an [idempotent command](Self::idempotent_command). Each one gets its timeout.
    pub async fn repeat<T, F: Future<Output = Result<T, CallError>>>(
        &self,
        call: &'static str,
        attempt: impl Fn(Duration) -> F,
    ) -> Result<T, CommandError> {
        let end = Instant::now() + self.settings.deadline;
        self.confirm_floor_for(call, end).await?;

        let mut retries = self.retries(call);
        // The error of the last attempt that may have taken effect.
        let mut unknown = None;
        loop {
            let error = match attempt(self.try_timeout(end)).await {
                Ok(reply) => return Ok(reply),
                Err(CallError::Refused(problem)) if is_final(&problem) => {
                    return Err(match unknown {
                        Some(_) => CommandError::RefusedRetry(problem),
                        None => CommandError::NotDone(problem),
                    });
                }
                Err(error) => error,
            };
            tracing::debug!(%error, call, "metadata command failed, retrying");
            match &error {
                CallError::NoAnswer { .. } => {
                    unknown = Some(Problem::new(ErrorCode::OutcomeUnknown, &error));
                }
                CallError::Refused(problem) if problem.code.side_effects() == SideEffects::Possible => {
                    unknown = Some(problem.clone());
                }
                _ => {}
            }
            if let Err(problem) = retries.wait_after(error, end).await {
                return Err(unknown.map_or(CommandError::NotDone(problem), CommandError::Unknown));
            }
        }
    }

    /// Sends a command once, to the leader if it is known. After a failure, the next call uses another node.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn try_command<C: Call>(&self, command: C, timeout: Duration) -> Result<C::Reply, CallError> {
        Ok(self.try_encoded(&EncodedCall::new(command), timeout).await?.into_reply_of::<C>())
    }

    async fn try_encoded(&self, command: &EncodedCall, timeout: Duration) -> Result<AnyReply, CallError> {
        self.try_at_leader(move |node| async move {
            let reply = node.call_encoded(command, timeout + NodeProgress::SLOW_WAIT_MAX);
            self.wait_for_attempt(&node, command.name(), timeout, reply).await
        })
        .await
    }

    /// As [`try_command`](Self::try_command), for any exchange with the node.
    pub async fn try_at_leader<T, F: Future<Output = Result<T, CallError>>>(
        &self,
        exchange: impl FnOnce(Channel) -> F,
    ) -> Result<T, CallError> {
        self.confirm_floor_for(DescribeCluster::NAME, Instant::now() + self.settings.try_timeout).await?;

        let (current, node) = self.command_node();
        self.learn(&current, &node, exchange(node.clone()).await)
    }

    /// Learns from the result of a call at the [`command_node`](Self::command_node) where to send the next one.
    fn learn<T>(
        &self,
        current: &Channel,
        node: &Channel,
        result: Result<T, CallError>,
    ) -> Result<T, CallError> {
        let result = result.map_err(describe_refusal);
        self.nodes().learn(current, node, result.as_ref().err());
        result
    }

    fn current(&self) -> Channel {
        self.nodes().current.borrow().clone()
    }

    /// The current node, and the node for commands.
    fn command_node(&self) -> (Channel, Channel) {
        let current = self.current();
        let node = self.nodes().leader.clone().unwrap_or_else(|| current.clone());
        (current, node)
    }

    /// Waits until another node than this one is the current one.
    async fn switched_from(&self, node: &Channel) {
        let mut current = self.nodes().current.subscribe();
        // The channel never closes, because `self` holds the sender.
        let _ = current.wait_for(|current| current.address() != node.address()).await.map(drop);
    }

    /// Makes the next node the current one, unless another call already did.
    fn switch_from(&self, node: &Channel) {
        self.nodes().switch_from(node.address());
    }

    fn retries(&self, call: &'static str) -> Retries {
        Retries::new(call, self.nodes().addresses.all().count())
    }

    fn try_timeout(&self, end: Instant) -> Duration {
        end.duration_since(Instant::now()).min(self.settings.try_timeout)
    }

    fn nodes(&self) -> MutexGuard<'_, Nodes> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Leaves a node if a query is dropped while it is late. Otherwise callers with a short timeout of their own would stay with a
/// node that hangs.
struct QueryAttempt<'a> {
    client: &'a MetadataClient,
    node: &'a Channel,
    waiting_since: Option<Instant>,
}

impl QueryAttempt<'_> {
    fn finish(&mut self) {
        self.waiting_since = None;
    }
}

impl Drop for QueryAttempt<'_> {
    fn drop(&mut self) {
        if self.waiting_since.is_some_and(|since| since.elapsed() >= waiting::LATE) {
            self.client.switch_from(self.node);
        }
    }
}
