//! Queues, as the leader serves them: a receive that changes nothing is not applied.

use std::future::Ready;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_platform::rpc::Router;
use carnax_rpc::{
    ChangeMessages, ClaimMessages, CombinedCalls, DeadLettersTaken, DeclareQueue, DeleteQueue, DeletedQueue,
    DescribeQueue, FetchPlan, ForcePutQueue, JoinQueue, LeaveQueue, ListMessages, MessagesReceived,
    MessagesSettled, PauseQueue, PurgeQueue, PutQueue, QueueDescription, ReceiveMessages, RedriveMessages,
    RefillSchedule, RepeatedSlices, ResetQueue, SettleMessages, TakeDeadLetters, WorkerCall, WorkerReply,
};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{RwLock, RwLockWriteGuard, oneshot};

use super::{FakeMetadata, Inner, command, handler, query, timed_query};

#[derive(Debug, Default)]
pub(super) struct Workers {
    combined_calls: AtomicU64,
    /// Replies to plain settlements wait for it.
    gate: RwLock<()>,
    /// The next list of messages sends the end of its delay here.
    hold: Mutex<Option<oneshot::Sender<oneshot::Sender<()>>>>,
}

/// A reply that is held back after its content was decided.
pub struct HeldReply(oneshot::Receiver<oneshot::Sender<()>>);

impl HeldReply {
    /// Waits until the reply is ready, and sends it after some work.
    pub async fn during(self, work: impl Future<Output = ()>) {
        let _release = self.0.await.unwrap();
        work.await;
    }
}

impl Workers {
    async fn delay<R>(&self, reply: R) -> R {
        let hold = self.hold.lock().unwrap().take();
        if let Some(hold) = hold {
            let (release, released) = oneshot::channel();
            hold.send(release).unwrap();
            released.await.ok();
        }
        reply
    }
}

impl FakeMetadata {
    pub fn combined_calls(&self) -> u64 {
        self.inner.workers.combined_calls.load(Ordering::SeqCst)
    }

    /// Holds back the replies to plain settlements until the result is dropped.
    pub async fn hold_settlements(&self) -> RwLockWriteGuard<'_, ()> {
        self.inner.workers.gate.write().await
    }

    /// Holds back the next reply to `ListMessages` or `TakeDeadLetters`.
    pub fn hold_next_list(&self) -> HeldReply {
        let (hold, held) = oneshot::channel();
        *self.inner.workers.hold.lock().unwrap() = Some(hold);
        HeldReply(held)
    }

    /// The number of applied commands.
    pub fn applied(&self) -> u64 {
        self.inner.log().applied.0
    }

    /// The number of answered receives, also of those that were not applied.
    pub fn receives(&self) -> u64 {
        self.inner.receives.load(Ordering::SeqCst)
    }

    /// Ends the last allowed leases that have expired, as the leader does periodically.
    pub fn expire_leases(&self, queue: &str) {
        self.inner.apply(Command::ExpireLeases { queue: queue.parse().unwrap() }).unwrap();
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    let receiving = Arc::clone(inner);
    let settling = Arc::clone(inner);
    let combining = Arc::clone(inner);
    router
        .server_stream(move |CombinedCalls { calls, .. }| {
            let inner = Arc::clone(&combining);
            async move {
                inner.workers.combined_calls.fetch_add(1, Ordering::SeqCst);
                let replies = calls.into_iter().enumerate().map(|(position, call)| {
                    let inner = Arc::clone(&inner);
                    async move { (position, serve(&inner, call).await) }
                });
                let replies: FuturesUnordered<_> = replies.collect();
                let mut repeated = RepeatedSlices::default();
                Ok(replies
                    .map(move |(position, reply)| Ok((position, reply.map(|reply| repeated.omit(reply)))))
                    .boxed())
            }
        })
        .unary(handler(inner, |inner, request: &PutQueue| {
            change(inner, &request.queue, Command::PutQueue(request.clone()))
        }))
        .unary(handler(inner, |inner, request: &ResetQueue| {
            change(inner, &request.queue, Command::ResetQueue(request.clone()))
        }))
        .unary(handler(inner, |inner, request: &DeleteQueue| {
            inner.check_quorum()?;
            inner.apply(Command::DeleteQueue(request.clone())).map(|_| DeletedQueue {})
        }))
        .unary(handler(inner, |inner, request: &DeclareQueue| {
            change(inner, &request.definition.queue, Command::DeclareQueue(request.clone()))
        }))
        .unary(handler(inner, |inner, request: &ForcePutQueue| {
            change(inner, &request.definition.queue, Command::ForcePutQueue(request.clone()))
        }))
        .unary(handler(inner, |inner, request: &PurgeQueue| {
            change(inner, &request.queue, Command::PurgeQueue(request.clone()))
        }))
        .unary(handler(inner, |inner, request: &ChangeMessages| {
            match inner.apply(Command::ChangeMessages(request.clone()))? {
                Reply::MessagesChanged { changed, .. } => Ok(changed),
                other => panic!("unexpected reply {other:?}"),
            }
        }))
        .unary(timed_query(inner, answer::find_messages))
        .unary(timed_query(inner, answer::find_once_key))
        .unary(timed_query(inner, answer::find_once_records))
        .unary(handler(inner, |inner, request: &carnax_rpc::ReturnLeases| {
            let commands = answer::returns(&inner.log().state, request);
            for command in commands {
                inner.apply(Command::SettleMessages(command))?;
            }
            Ok(MessagesSettled::default())
        }))
        .unary(timed_query(inner, answer::describe_queue))
        .unary(timed_query(inner, answer::list_queues))
        .unary(holdable(inner, timed_query::<ListMessages, _>(inner, answer::list_messages)))
        .unary(handler(inner, |inner, request: &PauseQueue| {
            change(inner, &request.queue, Command::PauseQueue(request.clone()))
        }))
        .unary(handler(inner, |inner, request: &RedriveMessages| {
            match inner.apply(Command::RedriveMessages(request.clone()))? {
                Reply::MessagesRedriven { redriven, .. } => Ok(redriven),
                other => panic!("unexpected reply {other:?}"),
            }
        }))
        .unary(command!(inner, ClaimMessages => MessagesClaimed))
        .unary(move |request: ReceiveMessages| {
            let inner = Arc::clone(&receiving);
            async move { receive(&inner, &request).await }
        })
        .unary(move |request: SettleMessages| {
            let inner = Arc::clone(&settling);
            async move {
                let settled = settled_by(&inner, Command::SettleMessages(request)).await;
                drop(inner.workers.gate.read().await);
                settled
            }
        })
        .unary(holdable(inner, handler(inner, take_dead_letters)))
        .unary(command!(inner, JoinQueue => GroupJoined))
        .unary(query(inner, answer::queue_assignment))
        .unary(command!(inner, RefillSchedule => ScheduleRefilled))
        .unary(command!(inner, LeaveQueue => GroupLeft))
}

fn holdable<C, R, H>(
    inner: &Arc<Inner>,
    handle: H,
) -> impl Fn(C) -> BoxFuture<'static, R> + Clone + Send + Sync + 'static + use<C, R, H>
where
    R: Send + 'static,
    H: Fn(C) -> Ready<R> + Clone + Send + Sync + 'static,
{
    let inner = Arc::clone(inner);
    move |request| {
        let inner = Arc::clone(&inner);
        let reply = handle(request).into_inner();
        Box::pin(async move { inner.workers.delay(reply).await })
    }
}

fn change(inner: &Inner, queue: &GroupName, command: Command) -> Result<QueueDescription, Problem> {
    inner.check_quorum()?;
    let Reply::QueueChanged { newly_created, .. } = inner.apply(command)? else { panic!("unexpected reply") };
    let log = inner.log();
    let request = DescribeQueue { queue: queue.clone(), with_details: true };
    Ok(QueueDescription { newly_created, ..answer::describe_queue(&log.state, &request, log.time)? })
}

async fn serve(inner: &Inner, call: WorkerCall) -> Result<WorkerReply, Problem> {
    match call {
        WorkerCall::Receive(request) => receive(inner, &request).await.map(WorkerReply::Received),
        WorkerCall::Settle(request) => {
            settled_by(inner, Command::SettleMessages(request)).await.map(WorkerReply::Settled)
        }
    }
}

async fn receive(inner: &Inner, request: &ReceiveMessages) -> Result<MessagesReceived, Problem> {
    inner.check_quorum()?;
    let must_apply = {
        let log = inner.log();
        answer::must_receive(&log.state, request, log.time)?
    };
    let settled = if must_apply {
        settled_by(inner, Command::ReceiveMessages(request.clone())).await?
    } else {
        MessagesSettled::default()
    };
    let log = inner.log();
    inner.receives.fetch_add(1, Ordering::SeqCst);
    let received = answer::received(&log.state, request, settled, log.time);
    let plans = received.leased.iter().flat_map(|leased| &leased.messages.plan);
    inner.inline.count_attached(plans.map(FetchPlan::attached_bytes).sum());
    Ok(received)
}

async fn settled_by(inner: &Inner, command: Command) -> Result<MessagesSettled, Problem> {
    match inner.command(command).await? {
        Reply::MessagesSettled { settled, .. } => Ok(settled),
        other => panic!("unexpected reply {other:?}"),
    }
}

fn take_dead_letters(inner: &Inner, request: &TakeDeadLetters) -> Result<DeadLettersTaken, Problem> {
    inner.check_quorum()?;
    let due = {
        let log = inner.log();
        answer::next_dead_letters(&log.state, log.time, request.lease)
    };
    let Some(queue) = due else { return Ok(DeadLettersTaken { letters: None, ask_again_ms: u64::MAX }) };
    inner.apply(Command::LeaseDeadLetters { queue: queue.clone(), request: request.clone() })?;
    let letters = answer::dead_letters(&inner.log().state, &queue, request.lease);
    Ok(DeadLettersTaken { letters, ask_again_ms: 0 })
}
