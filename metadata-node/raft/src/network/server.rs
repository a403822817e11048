//! Answers the messages of other nodes.

use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use carnax_core::id::{LogIndex, NodeId};
use carnax_core::problem::Problem;
use carnax_platform::rpc::{RequestStream, Router};
use carnax_rpc::Call;
use futures::FutureExt as _;
use futures::stream::{self, BoxStream, StreamExt};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::client::Connections;
use super::envelope::{Envelope, Envelopes};
use super::messages::{
    Append, CheckLeader, Heartbeat, ReadIndex, RequestPreVote, RequestVote, SendSnapshot, TransferLeader,
};
use super::read_index::leader_read_index;
use super::wire::{
    AppendReply, AppendRequest, HeartbeatReply, LeaderCheck, TransferReply, TransferRequest, VoteReply,
    VoteRequest,
};
use super::{snapshot, takeover};
use crate::format::Vote;
use crate::problems::stopped_by;
use crate::snapshot_store::SnapshotStore;
use crate::state_machine::Raft;
use crate::types::Types;

/// The calls between nodes, for the server of this node. Streams end when `stop` is cancelled.
pub(crate) fn router(
    raft: &Raft,
    connections: &Connections,
    store: &SnapshotStore,
    stop: &CancellationToken,
) -> Router {
    let calls = Arc::new(Calls { raft: raft.clone(), connections: connections.clone(), stop: stop.clone() });
    let append = calls.clone();
    let install = calls.clone();
    let store = store.clone();
    Router::new()
        .unary(calls.handle(|call: Heartbeat| call.0, Calls::heartbeat))
        .unary(calls.handle(|call: RequestVote| call.0, Calls::vote))
        .unary(calls.handle(|call: RequestPreVote| call.0, Calls::pre_vote))
        .unary(calls.handle(|call: TransferLeader| call.0, Calls::transfer))
        .unary(calls.handle(|call: ReadIndex| call.0, Calls::read_index))
        .unary(calls.handle(|call: CheckLeader| call.0, Calls::check_leader))
        .bidirectional::<Append, _, _>(move |requests| {
            let calls = Calls::clone(&append);
            async move { Ok(calls.append(requests)) }
        })
        .bidirectional::<SendSnapshot, _, _>(move |parts| {
            let calls = Calls::clone(&install);
            let incoming = calls.connections.incoming_snapshots.begin();
            let answer = snapshot::receive(calls.raft, calls.connections.envelopes, store.clone(), parts);
            let answer = answer.inspect(|_| drop(incoming));
            let answer = stream::once(answer).take_until(calls.stop.cancelled_owned());
            async move { Ok(answer.boxed()) }
        })
}

/// Converts a response of openraft, which only fails after it has stopped.
fn reply<T, R: From<T>>(response: Result<T, impl Display>) -> Result<R, Problem> {
    response.map(R::from).map_err(|error| stopped_by(&error))
}

#[derive(Clone)]
struct Calls {
    raft: Raft,
    connections: Connections,
    stop: CancellationToken,
}

impl Calls {
    /// Creates a handler that opens the envelope, calls `answer` and returns its result to the sender.
    fn handle<C, Q, R, F>(
        self: &Arc<Self>,
        envelope_of: impl Fn(C) -> Envelope<Q> + Clone + Send + Sync + 'static,
        answer: impl Fn(Arc<Self>, NodeId, Q) -> F + Clone + Send + Sync + 'static,
    ) -> impl Fn(C) -> futures::future::BoxFuture<'static, Result<Envelope<R>, Problem>>
    + Clone
    + Send
    + Sync
    + 'static
    where
        C: Call<Reply = Envelope<R>>,
        Q: Send + 'static,
        R: Send + 'static,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        let calls = self.clone();
        move |call| {
            let opened = calls.connections.envelopes.open(envelope_of(call));
            let calls = calls.clone();
            let answer = answer.clone();
            Box::pin(async move {
                let (from, request) = opened?;
                let reply = answer(Arc::clone(&calls), from, request).await?;
                Ok(calls.connections.envelopes.seal(from, reply))
            })
        }
    }

    async fn heartbeat(
        self: Arc<Self>,
        leader: NodeId,
        request: AppendRequest,
    ) -> Result<HeartbeatReply, Problem> {
        self.connections.envelopes.record_leader(leader);
        reply(self.raft.append_entries(request.into()).await)
    }

    async fn vote(self: Arc<Self>, _: NodeId, request: VoteRequest) -> Result<VoteReply, Problem> {
        let request = request.for_voter(self.raft.server_metrics().borrow_watched().vote);
        self.connections.vote_gate.check(request.last_log_id)?;
        self.connections.detector.record_round(request.vote);
        reply(self.raft.vote(request).await)
    }

    async fn pre_vote(self: Arc<Self>, _: NodeId, request: VoteRequest) -> Result<VoteReply, Problem> {
        let request = request.for_voter(self.raft.server_metrics().borrow_watched().vote);
        self.connections.vote_gate.check(request.last_log_id)?;
        let mut response = self.raft.pre_vote(request).await.map_err(|error| stopped_by(&error))?;
        response.vote_granted &= !self.connections.detector.delays_elections();
        Ok(response.into())
    }

    /// The successor needs the whole log on its disk. openraft waits only one election timeout for that.
    async fn transfer(
        self: Arc<Self>,
        _: NodeId,
        request: TransferRequest,
    ) -> Result<TransferReply, Problem> {
        let (request, began) = (TransferLeaderRequest::from(request), Instant::now());
        if *request.to_node_id() == self.connections.settings.node.0 {
            // It stands only when its log has this entry.
            self.connections.vote_gate.check(request.last_log_id().copied())?;
        }

        loop {
            let response = self.raft.handle_transfer_leader(request.clone()).await;
            let is_behind = matches!(response, Ok(Err(TransferLeaderError::LogNotFlushed { .. })));
            if !is_behind || began.elapsed() >= self.connections.detector.extra_time() {
                return reply(response);
            }
        }
    }

    /// The follower will wait until it has applied the index. Its commit notices are released first, so that it applies the entries
    /// while the quorum answers.
    async fn read_index(self: Arc<Self>, _: NodeId, (): ()) -> Result<LogIndex, Problem> {
        self.connections.notice_demand.require_sent();
        let index = leader_read_index(&self.raft).await?;
        self.connections.notice_demand.require(index);
        Ok(LogIndex(index))
    }

    async fn check_leader(self: Arc<Self>, asker: NodeId, vote: Vote) -> Result<LeaderCheck, Problem> {
        Ok(takeover::check(&self.raft, &self.connections, asker, vote.into()).await)
    }

    /// Passes the requests to openraft, which answers them in order. Ends at the first request that is not for this
    /// node, or when the node stops.
    fn append(
        self,
        requests: RequestStream<Envelope<AppendRequest>>,
    ) -> BoxStream<'static, Result<Envelope<AppendReply>, Problem>> {
        let (refused, refusal) = oneshot::channel();
        let leader = Arc::new(AtomicU64::new(0));
        let input = Input {
            requests,
            refused: Some(refused),
            envelopes: self.connections.envelopes.clone(),
            leader: Arc::clone(&leader),
            ended: self.connections.appends_ended,
        };
        let opened = stream::unfold(input, |mut input| async move { Some((input.next().await?, input)) });
        let envelopes = self.connections.envelopes;
        let notice_demand = self.connections.notice_demand;
        let replies = self.raft.stream_append(opened).map(move |result| {
            let result: AppendReply = reply(result)?;
            let mut envelope = envelopes.seal(NodeId(leader.load(Ordering::Relaxed)), result);
            envelope.declines_notices = !notice_demand.has_guards();
            Ok(envelope)
        });
        // The reason for a refusal follows the replies to all accepted requests.
        let refusal = stream::once(refusal).filter_map(|refusal| std::future::ready(refusal.ok().map(Err)));
        replies.chain(refusal).take_until(self.stop.cancelled_owned()).boxed()
    }
}

/// The append requests of one leader.
struct Input {
    requests: RequestStream<Envelope<AppendRequest>>,
    refused: Option<oneshot::Sender<Problem>>,
    envelopes: Envelopes,
    /// The id of the leader, after its first request.
    leader: Arc<AtomicU64>,
    ended: Arc<Notify>,
}

impl Drop for Input {
    fn drop(&mut self) {
        self.ended.notify_one();
    }
}

impl Input {
    async fn next(&mut self) -> Option<AppendEntriesRequest<Types>> {
        let opened = self.requests.next().await?.and_then(|envelope| self.envelopes.open(envelope));
        match opened {
            Ok((leader, request)) => {
                self.leader.store(leader.0, Ordering::Relaxed);
                self.envelopes.record_leader(leader);
                Some(request.into())
            }
            Err(problem) => {
                // Fails if the leader has closed the stream.
                let _ = self.refused.take()?.send(problem);
                None
            }
        }
    }
}
