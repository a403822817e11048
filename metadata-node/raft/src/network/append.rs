//! The pipelined stream of appends to one follower.
//!
//! Requests are taken from openraft only while it polls the replies, and never after it has dropped them, because a
//! taken request counts as sent, and a new stream begins after the last reply. The connection is opened only
//! when there is a request.
//!
//! openraft does not purge entries that it still streams to a follower. If a follower is too slow, its stream is closed
//! while it lacks entries that must be purged. Then openraft purges them and sends a snapshot instead.

use std::collections::VecDeque;
use std::time::Duration;

use carnax_core::id::NodeId;
use carnax_platform::rpc::{Channel, ReplyStream};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::entry::RaftEntry as _;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use super::commit_notices::{self, NoticeDemand};
use super::envelope::{Envelope, Envelopes};
use super::error::rpc_error;
use super::messages::Append;
use super::wire::{AppendReply, AppendRequest};
use crate::types::Types;

/// The maximum number of requests without a reply.
const PIPELINE_MAX: usize = 64;

type Request = AppendEntriesRequest<Types>;
type Reply = Result<AppendResult<Types>, RPCError<Types>>;

/// The lowest index that is still streamed to followers. Entries below it must be purged. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct PurgeFloor(watch::Sender<u64>);

impl PurgeFloor {
    pub(crate) fn raise(&self, index: u64) {
        self.0.send_if_modified(|floor| {
            let higher = *floor < index;
            *floor = index.max(*floor);
            higher
        });
    }

    /// Waits until `entry` is below the floor. Never resolves without an entry.
    async fn rises_above(&self, entry: Option<u64>) {
        let Some(entry) = entry else { return std::future::pending().await };
        // Does not fail, because `self` owns the sender.
        let _ = self.0.subscribe().wait_for(|floor| entry < *floor).await;
    }
}

fn first_entry(request: &Request) -> Option<u64> {
    Some(request.entries.first()?.index())
}

fn lags() -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string("the follower lags too far behind"))
}

/// The receiver of a stream, and what the leader shares among its streams.
pub(super) struct Follower {
    pub(super) target: NodeId,
    pub(super) envelopes: Envelopes,
    pub(super) purge_floor: PurgeFloor,
    pub(super) notice_demand: NoticeDemand,
}

/// A request without a reply.
struct Sent {
    at: Instant,
    /// The index of its first entry, if it has entries.
    first: Option<u64>,
}

/// Sends the requests and returns the replies in the same order. Ends after the last request, or with an error if the
/// follower does not reply for `idle_max`, or lacks entries below the [`PurgeFloor`].
pub(super) async fn stream(
    channel: &Channel,
    follower: Follower,
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    open_timeout: Duration,
    idle_max: Duration,
) -> Result<BoxStream<'static, Reply>, RPCError<Types>> {
    let Follower { target, envelopes, purge_floor, notice_demand } = follower;
    let needs_notices = watch::Sender::new(true);
    let mut requests = Box::pin(commit_notices::filter(requests, &notice_demand, needs_notices.subscribe()));

    let Some(first) = requests.next().await else { return Ok(stream::empty().boxed()) };
    let needed = first_entry(&first);
    let requests = stream::iter([first]).chain(requests);
    let (sender, receiver) = mpsc::channel(PIPELINE_MAX);
    let replies = tokio::select! {
        biased;
        () = purge_floor.rises_above(needed) => return Err(lags()),
        replies = channel.bidirectional::<Append>(ReceiverStream::new(receiver), open_timeout) => {
            replies.map_err(|error| rpc_error(&error))?
        }
    };
    let pipeline = Pipeline {
        envelopes,
        target,
        requests,
        sender: Some(sender),
        replies,
        waiting: VecDeque::new(),
        idle_max,
        purge_floor,
        needs_notices,
    };
    Ok(stream::unfold(Some(pipeline), |pipeline| async move {
        let mut pipeline = pipeline?;
        let reply = pipeline.next_reply().await?;
        let continues = matches!(reply, Ok(Ok(_)));
        Some((reply, continues.then_some(pipeline)))
    })
    .boxed())
}

struct Pipeline<S> {
    envelopes: Envelopes,
    target: NodeId,
    requests: S,
    /// None once all requests are sent.
    sender: Option<mpsc::Sender<Envelope<AppendRequest>>>,
    replies: ReplyStream<Envelope<AppendReply>>,
    /// The requests without a reply, in order.
    waiting: VecDeque<Sent>,
    idle_max: Duration,
    purge_floor: PurgeFloor,
    /// Whether the follower needs every commit notice, according to its last reply.
    needs_notices: watch::Sender<bool>,
}

impl<S: Stream<Item = Request> + Unpin> Pipeline<S> {
    /// Sends requests until a reply arrives; `None` after the last reply.
    async fn next_reply(&mut self) -> Option<Reply> {
        loop {
            let needed = self.waiting.iter().find_map(|sent| sent.first);
            let idle_max = self.idle_max;
            let deadline = self.waiting.front().map(|sent| sent.at + idle_max);
            let may_send = self.waiting.len() < PIPELINE_MAX && self.sender.is_some();
            if self.sender.is_none() && self.waiting.is_empty() {
                return None;
            }
            tokio::select! {
                biased;
                () = self.purge_floor.rises_above(needed) => return Some(Err(lags())),
                reply = self.replies.next() => return Some(self.replied(reply)),
                request = self.requests.next(), if may_send => self.send(request),
                () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    return Some(Err(broken(format!("no reply within {idle_max:?}"))));
                }
            }
        }
    }

    fn send(&mut self, request: Option<Request>) {
        let sent = request.and_then(|request| {
            let sent = Sent { at: Instant::now(), first: first_entry(&request) };
            let envelope = self.envelopes.seal(self.target, AppendRequest::from(request));
            // The channel is not full, because its capacity is the limit of requests without a reply. If the transport
            // has failed, the stream of replies reports it.
            self.sender.as_ref()?.try_send(envelope).ok().map(|()| sent)
        });
        match sent {
            Some(sent) => self.waiting.push_back(sent),
            None => self.sender = None,
        }
    }

    fn replied(
        &mut self,
        reply: Option<Result<Envelope<AppendReply>, carnax_platform::rpc::CallError>>,
    ) -> Reply {
        let Some(reply) = reply else { return Err(broken("the follower closed the stream".to_owned())) };
        let reply = reply.map_err(|error| rpc_error(&error))?;
        let needs_notices = !reply.declines_notices;
        let (_, result) = self.envelopes.open(reply).map_err(|problem| rpc_error(&problem.into()))?;

        self.needs_notices
            .send_if_modified(|before| std::mem::replace(before, needs_notices) != needs_notices);
        self.waiting.pop_front().ok_or_else(|| broken("a reply without a request".to_owned()))?;
        Ok(result.into())
    }
}

fn broken(reason: String) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(reason))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use carnax_core::id::ClusterId;
    use carnax_core::time::Timestamp;
    use carnax_platform::clock::SystemClock;
    use carnax_platform::network::{Network, TcpNetwork};
    use carnax_platform::rpc::{ChannelSettings, Router, serve};

    use super::*;
    use crate::settings::RaftSettings;
    use crate::types::{LeaderId, LogId, RaftEntry, Vote};

    fn follower() -> Follower {
        let settings = RaftSettings::new(ClusterId::from_parts(Timestamp::EPOCH, 1), NodeId(1));
        let envelopes = Envelopes::new(&settings, Arc::new(SystemClock::new()));
        Follower {
            target: NodeId(2),
            envelopes,
            purge_floor: PurgeFloor::default(),
            notice_demand: NoticeDemand::default(),
        }
    }

    fn request() -> Request {
        let leader_id = LeaderId { term: 1, node_id: 1 };
        Request {
            vote: Vote { leader_id, committed: true },
            prev_log_id: Some(LogId::new(leader_id, 7)),
            entries: vec![RaftEntry::new_blank(LogId::new(leader_id, 8))],
            leader_commit: None,
        }
    }

    /// The leader's error for a follower that never replies, while the log is purged up to `floor`.
    async fn first_reply(floor: u64) -> RPCError<Types> {
        let silent = Router::new().bidirectional::<Append, _, _>(|_| async { Ok(stream::pending().boxed()) });
        let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_address().unwrap().to_string();
        tokio::spawn(serve(listener, silent, std::future::pending()));

        let channel = Channel::new(Arc::new(TcpNetwork), &address, &ChannelSettings::default()).unwrap();
        let follower = follower();
        let purge_floor = follower.purge_floor.clone();
        let requests = stream::iter([request()]).chain(stream::pending());
        let idle_max = Duration::from_millis(50);
        let replies = stream(&channel, follower, requests, Duration::from_secs(10), idle_max).await;
        let mut replies = replies.unwrap();
        let (reply, ()) = tokio::join!(replies.next(), async { purge_floor.raise(floor) });
        reply.unwrap().unwrap_err()
    }

    #[tokio::test]
    async fn streams_to_silent_and_lagging_followers_are_closed() {
        assert!(matches!(first_reply(8).await, RPCError::Network(_)), "silent");
        assert!(matches!(first_reply(9).await, RPCError::Unreachable(_)), "below the floor");
    }

    #[tokio::test]
    async fn connecting_to_an_unreachable_peer_takes_one_request_per_attempt() {
        let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_address().unwrap().to_string();
        drop(listener);
        let channel = Channel::new(Arc::new(TcpNetwork), &address, &ChannelSettings::default()).unwrap();
        let asked = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&asked);
        let requests = stream::iter([request()]).inspect(move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
        });
        let idle_max = Duration::from_secs(10);
        let result = stream(&channel, follower(), requests, idle_max, idle_max).await;
        assert!(result.is_err(), "the port is closed");
        assert_eq!(asked.load(Ordering::Relaxed), 1, "one request per attempt");
    }
}
