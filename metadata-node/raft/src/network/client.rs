//! Sends messages to other nodes.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use carnax_core::id::{LogIndex, NodeId};
use carnax_platform::log_repeated;
use carnax_platform::network::Network;
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_rpc::Call;
use futures::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};
use tokio::sync::Notify;

use super::append::{Follower, PurgeFloor};
use super::commit_notices::NoticeDemand;
use super::detector::Detector;
use super::envelope::{Envelope, Envelopes};
use super::error::rpc_error;
use super::messages::{Heartbeat, ReadIndex, RequestPreVote, RequestVote, TransferLeader};
use super::probe::{Port, probe};
use super::stall::Stall;
use super::{append, snapshot};
use crate::log_store::Flushes;
use crate::settings::RaftSettings;
use crate::snapshot_store::{Snapshot, SnapshotData};
use crate::types::{Peer, StoredMembership, Types, Vote};
use crate::vote_gate::VoteGate;
use crate::waits::Waits;

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Append,
    Urgent,
    Snapshot,
    Relay,
}

/// The connections to all peers. A connection is kept until the address of the peer changes. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Connections {
    pub(super) envelopes: Envelopes,
    pub(crate) settings: Arc<RaftSettings>,
    pub(crate) detector: Detector,
    pub(crate) stall: Stall,
    pub(crate) vote_gate: VoteGate,
    /// The snapshots that this node is receiving or installing.
    pub(super) incoming_snapshots: Waits,
    network: Arc<dyn Network>,
    channels: Arc<Mutex<BTreeMap<(NodeId, Kind), Channel>>>,
    /// The current membership: openraft keeps the client of a peer when the address of the peer changes.
    members: Arc<Mutex<Arc<StoredMembership>>>,
    /// Why the last heartbeat or vote for a peer has failed, if it has.
    failures: Arc<Mutex<BTreeMap<NodeId, String>>>,
    /// Entries below this index are sent as a snapshot.
    pub(crate) purge_floor: PurgeFloor,
    pub(crate) notice_demand: NoticeDemand,
    /// Notified when a follower has found the snapshot of this node damaged.
    pub(crate) snapshot_refused: Arc<Notify>,
    /// Notified when a stream of appends to this node has ended.
    pub(super) appends_ended: Arc<Notify>,
}

impl Connections {
    pub(crate) fn new(
        envelopes: Envelopes,
        network: Arc<dyn Network>,
        settings: &RaftSettings,
        flushes: Flushes,
    ) -> Self {
        let settings = Arc::new(settings.clone());
        Self {
            envelopes,
            network,
            channels: Arc::default(),
            members: Arc::default(),
            failures: Arc::default(),
            detector: Detector::new(Arc::clone(&settings), flushes),
            stall: Stall::new(settings.write_timeout()),
            vote_gate: VoteGate::new(settings.required_entry),
            incoming_snapshots: Waits::default(),
            settings,
            purge_floor: PurgeFloor::default(),
            notice_demand: NoticeDemand::default(),
            snapshot_refused: Arc::default(),
            appends_ended: Arc::default(),
        }
    }

    /// Requests a read index from the leader.
    pub(crate) async fn read_index(
        &self,
        leader: NodeId,
        address: &str,
        deadline: Duration,
    ) -> Result<LogIndex, CallError> {
        self.ask(leader, address, ReadIndex, (), deadline).await
    }

    /// Makes an urgent call that does not come from openraft.
    pub(super) async fn ask<C: Call<Reply = Envelope<R>>, Q, R>(
        &self,
        peer: NodeId,
        address: &str,
        call: fn(Envelope<Q>) -> C,
        request: Q,
        deadline: Duration,
    ) -> Result<R, CallError> {
        let channel = self
            .channel(peer, address, Kind::Urgent)
            .map_err(|error| CallError::NotSent { address: address.to_owned(), reason: error.to_string() })?;
        let reply = channel.call(call(self.envelopes.seal(peer, request)), deadline).await?;
        Ok(self.envelopes.open(reply)?.1)
    }

    pub(super) async fn probe(&self, address: &str, timeout: Duration) -> Port {
        probe(&*self.network, address, timeout).await
    }

    /// Whether a member answers a new connection.
    pub(crate) async fn reaches(&self, member: NodeId, timeout: Duration) -> bool {
        let members = self.members();
        let Some(peer) = members.get_node(&member.0) else { return false };
        self.probe(&peer.address, timeout).await == Port::Answers
    }

    pub(crate) fn relay(&self, leader: NodeId, address: &str) -> Option<Channel> {
        self.channel(leader, address, Kind::Relay).ok()
    }

    /// Sets the membership with the addresses for the next calls.
    pub(crate) fn set_members(&self, members: &Arc<StoredMembership>) {
        *self.members.lock().unwrap_or_else(PoisonError::into_inner) = Arc::clone(members);
    }

    /// Why the last heartbeat or vote for a peer has failed; none if it was answered.
    pub(crate) fn failure(&self, peer: NodeId) -> Option<String> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner).get(&peer).cloned()
    }

    fn set_failure(&self, peer: NodeId, failure: Option<&CallError>) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        match failure {
            Some(failure) => failures.insert(peer, failure.to_string()),
            None => failures.remove(&peer),
        };
    }

    pub(super) fn members(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.members.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn channel(&self, peer: NodeId, address: &str, kind: Kind) -> io::Result<Channel> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = channels.get(&(peer, kind)).filter(|channel| channel.address() == address) {
            return Ok(channel.clone());
        }
        let channel = Channel::new(Arc::clone(&self.network), address, &ChannelSettings::default())?;
        channels.insert((peer, kind), channel.clone());
        Ok(channel)
    }
}

impl RaftNetworkFactory<Types> for Connections {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerClient {
        PeerClient {
            connections: self.clone(),
            target: NodeId(target),
            address: peer.address.clone(),
            kind: Kind::Append,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> PeerClient {
        PeerClient { kind: Kind::Urgent, ..self.new_client(target, peer).await }
    }

    async fn new_snapshot_client(&mut self, target: u64, peer: &Peer) -> PeerClient {
        PeerClient { kind: Kind::Snapshot, ..self.new_client(target, peer).await }
    }
}

/// A client for one peer and one kind of connection.
#[derive(Debug)]
pub(crate) struct PeerClient {
    connections: Connections,
    target: NodeId,
    /// The address when the client was created, in case the peer is not in the published membership yet.
    address: String,
    kind: Kind,
}

impl PeerClient {
    fn channel(&self, kind: Kind) -> Result<Channel, RPCError<Types>> {
        let members = self.connections.members();
        let address = members.get_node(&self.target.0).map_or(&self.address, |peer| &peer.address);
        self.connections.channel(self.target, address, kind).map_err(|error| Unreachable::new(&error).into())
    }

    /// Makes an urgent call, and records whether the peer has answered it.
    async fn ask<C, R>(&self, call: C, timeout: Duration) -> Result<R, RPCError<Types>>
    where
        C: Call<Reply = Envelope<R>>,
    {
        let reply = self.channel(Kind::Urgent)?.call(call, timeout).await;
        let opened = reply.and_then(|reply| Ok(self.connections.envelopes.open(reply)?.1));
        self.connections.set_failure(self.target, opened.as_ref().err());
        opened.map_err(|error| rpc_error(&error))
    }

    fn seal<T>(&self, body: T) -> Envelope<T> {
        self.connections.envelopes.seal(self.target, body)
    }
}

impl RaftNetworkV2<Types> for PeerClient {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        // A heartbeat names the last entry that the follower has acknowledged.
        let previous = rpc.prev_log_id;
        let reply =
            self.ask(Heartbeat(self.seal(rpc.into())), self.connections.settings.election_min).await?;
        let invalid = || Unreachable::from_string("a conflict with a heartbeat that names no entry");
        let response = reply.into_result(previous).ok_or_else(invalid)?;
        if let Err(AppendError::Conflict { log_id, .. }) = &response {
            let (node, acknowledged) = (self.target, log_id.index);
            log_repeated!(warn, %node, acknowledged, "node has lost acknowledged entries, sending them again");
        }
        Ok(response)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.kind == Kind::Urgent {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let channel = self.channel(Kind::Append)?;
            let Connections { envelopes, purge_floor, settings, stall, notice_demand, .. } =
                self.connections.clone();
            let follower = Follower {
                target: self.target,
                envelopes,
                purge_floor,
                notice_demand: notice_demand.clone(),
            };
            let input = input.inspect(move |request| {
                stall.record_sent(&request.entries);
                notice_demand.record_sent(&request.entries);
            });
            append::stream(&channel, follower, input, settings.election_max, settings.write_timeout()).await
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let Connections { detector, settings, .. } = &self.connections;
        detector.record_round(rpc.vote);
        self.ask(RequestVote(self.seal(rpc.into())), settings.write_timeout()).await.map(Into::into)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let Connections { detector, settings, .. } = &self.connections;
        let mut response: VoteResponse<Types> =
            self.ask(RequestPreVote(self.seal(rpc.into())), settings.election_min).await?.into();
        response.vote_granted &= !detector.delays_elections();
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let channel = self.channel(Kind::Snapshot)?;
        let send = snapshot::send(
            &channel,
            &self.connections.envelopes,
            self.target,
            vote,
            snapshot,
            &self.connections.snapshot_refused,
            option.soft_ttl(),
        );
        let sent = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            sent = send => sent,
        };
        let node = self.target;
        match &sent {
            Ok(_) => tracing::info!(%node, "snapshot sent"),
            // The node is reported as unreachable.
            Err(_) if self.connections.failure(node).is_some() => {}
            Err(error) => log_repeated!(warn, %node, %error, "failed to send snapshot, retrying"),
        }
        sent
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.ask(TransferLeader(self.seal(request.into())), self.connections.settings.write_timeout())
            .await
            .map(Into::into)
    }
}
