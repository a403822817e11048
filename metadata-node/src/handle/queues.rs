//! Queues. Only the leader knows the log time, by which leases end, so it serves the receives.
//!
//! Design: `docs/dev/design/queues.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::problem::{Problem, Reason};
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{
    COMBINED_CALLS_MAX, ChangeMessages, ChangedMessages, CombinedCalls, DeadLettersTaken, DeclareQueue,
    DeleteQueue, DeletedQueue, DescribeQueue, FindMessages, FindOnceKey, FindOnceRecords, FindWorkers,
    ForcePutQueue, HeartbeatQueue, JobIds, JoinQueue, ListMessages, ListQueues, MemberAssignment,
    MessagePage, MessagesChanged, MessagesFound, MessagesReceived, MessagesSettled, OnceKeyFound,
    OnceRecordsFound, PauseQueue, PurgeQueue, PutQueue, QueueDescription, QueuePage, ReceiveMessages,
    RedriveMessages, RepeatedSlices, ResetQueue, ReturnLeases, SettleMessages, StreamCall, TakeDeadLetters,
    WorkerCall, WorkerReply, WorkersFound,
};
use futures::stream::{BoxStream, FuturesUnordered, StreamExt};
use prometheus::proto::MetricFamily;

use super::{Handle, unexpected_reply};
use crate::local::group_sessions::CONFIRM_TIMEOUT;
use crate::metrics::queues;

/// When workers ask for dead letters again if a queue has a dead-letter topic, in milliseconds.
const DEAD_LETTERS_POLL_MS: u64 = 1_000;
/// The same if none has.
const DEAD_LETTERS_IDLE_POLL_MS: u64 = 10_000;

impl Handle {
    pub(crate) async fn put_queue(&self, request: PutQueue) -> Result<QueueDescription, Problem> {
        let queue = request.queue.clone();
        let newly_created = self.change_queue(Command::PutQueue(request)).await?;
        Ok(QueueDescription { newly_created, ..self.describe_changed(queue)? })
    }

    pub(crate) async fn declare_queue(&self, request: DeclareQueue) -> Result<QueueDescription, Problem> {
        let queue = request.definition.queue.clone();
        let newly_created = self.change_queue(Command::DeclareQueue(request)).await?;
        Ok(QueueDescription { newly_created, ..self.describe_changed(queue)? })
    }

    pub(crate) async fn force_put_queue(&self, request: ForcePutQueue) -> Result<QueueDescription, Problem> {
        let queue = request.definition.queue.clone();
        let newly_created = self.change_queue(Command::ForcePutQueue(request)).await?;
        Ok(QueueDescription { newly_created, ..self.describe_changed(queue)? })
    }

    pub(crate) async fn purge_queue(&self, request: PurgeQueue) -> Result<QueueDescription, Problem> {
        let queue = request.queue.clone();
        self.change_queue(Command::PurgeQueue(request)).await?;
        self.describe_changed(queue)
    }

    pub(crate) async fn reset_queue(&self, request: ResetQueue) -> Result<QueueDescription, Problem> {
        let queue = request.queue.clone();
        self.change_queue(Command::ResetQueue(request)).await?;
        self.describe_changed(queue)
    }

    pub(crate) async fn pause_queue(&self, request: PauseQueue) -> Result<QueueDescription, Problem> {
        let queue = request.queue.clone();
        self.change_queue(Command::PauseQueue(request)).await?;
        self.describe_changed(queue)
    }

    pub(crate) async fn delete_queue(&self, request: DeleteQueue) -> Result<DeletedQueue, Problem> {
        self.change_queue(Command::DeleteQueue(request)).await.map(|_| DeletedQueue {})
    }

    pub(crate) async fn describe_queue(&self, request: DescribeQueue) -> Result<QueueDescription, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::describe_queue(&view.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn list_queues(&self, request: ListQueues) -> Result<QueuePage, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::list_queues(&view.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn list_messages(&self, request: ListMessages) -> Result<MessagePage, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::list_messages(&view.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn find_workers(
        &self,
        FindWorkers { mut queues }: FindWorkers,
    ) -> Result<WorkersFound, Problem> {
        self.counted(self.check_leadership())?;
        let now = self.log_time();
        queues.retain(|queue| self.0.queue_workers.has_recent_call(queue, now));
        Ok(WorkersFound { queues })
    }

    pub(crate) async fn find_messages(&self, request: FindMessages) -> Result<MessagesFound, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::find_messages(&view.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn find_once_key(&self, request: FindOnceKey) -> Result<OnceKeyFound, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::find_once_key(&view.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn find_once_records(
        &self,
        request: FindOnceRecords,
    ) -> Result<OnceRecordsFound, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::find_once_records(&view.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn change_messages(&self, request: ChangeMessages) -> Result<MessagesChanged, Problem> {
        // As with settlements, a flood of them slows only the deliveries of its own queue.
        let _ = self.take_quota(&request.queue);
        match self.propose(Command::ChangeMessages(request)).await? {
            Reply::MessagesChanged { changed, .. } => Ok(changed),
            other => Err(unexpected_reply(&other)),
        }
    }

    pub(crate) async fn redrive_messages(
        &self,
        request: RedriveMessages,
    ) -> Result<ChangedMessages, Problem> {
        match self.propose(Command::RedriveMessages(request)).await? {
            Reply::MessagesRedriven { redriven, .. } => Ok(redriven),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Starts all calls together, so that their commands share a log entry.
    pub(crate) fn serve_workers(
        &self,
        CombinedCalls { calls, .. }: CombinedCalls,
    ) -> Result<BoxStream<'static, Result<<CombinedCalls as StreamCall>::Item, Problem>>, Problem> {
        self.counted(self.check_leadership())?;
        if calls.len() > COMBINED_CALLS_MAX {
            let detail = format_args!("too many combined calls: {}, limit {COMBINED_CALLS_MAX}", calls.len());
            return self.counted(Err(Problem::new(ErrorCode::TooLarge, detail)));
        }
        let serve = |(position, call)| {
            let handle = self.clone();
            async move {
                let reply = match call {
                    WorkerCall::Receive(call) => {
                        handle.receive_messages(call).await.map(WorkerReply::Received)
                    }
                    WorkerCall::Settle(call) => handle.settle_messages(call).await.map(WorkerReply::Settled),
                };
                (position, reply)
            }
        };
        let replies: FuturesUnordered<_> = calls.into_iter().enumerate().map(serve).collect();
        let mut repeated = RepeatedSlices::default();
        let mut shorten = move |reply| repeated.omit(reply);
        Ok(replies.map(move |(position, reply)| Ok((position, reply.map(&mut shorten)))).boxed())
    }

    /// Proposes the receive only if it changes the state, so that idle workers write nothing to the log.
    pub(crate) async fn receive_messages(
        &self,
        request: ReceiveMessages,
    ) -> Result<MessagesReceived, Problem> {
        self.counted(self.check_leadership())?;
        self.note_worker(&request.queue);
        // The command confirms the leadership itself. Any other answer needs a quorum first.
        if answer::must_receive(&self.raft().state().state, &request, self.log_time()) != Ok(true) {
            let view = self.linearizable_at_leader().await?;
            let now = self.log_time();
            if !self.counted(answer::must_receive(&view.state, &request, now))? {
                return Ok(answer::received(&view.state, &request, MessagesSettled::default(), now));
            }
        }
        self.counted(self.check_time_for_leases())?;
        if let Err(limit) = self.take_quota(&request.queue) {
            return self.refuse_receive(request, limit).await;
        }
        let settled = self.settled_by(Command::ReceiveMessages(request.clone())).await?;
        let received = answer::received(&self.raft().state().state, &request, settled, self.log_time());
        if !received.leased.is_empty() {
            self.read_activity().record_fetch();
        }
        Ok(received)
    }

    /// Applies only the settlements of a receive that is beyond the quota.
    async fn refuse_receive(
        &self,
        request: ReceiveMessages,
        limit: u64,
    ) -> Result<MessagesReceived, Problem> {
        let now = self.log_time();
        let empty = answer::received(&self.raft().state().state, &request, MessagesSettled::default(), now);
        let ReceiveMessages { queue, settlements, .. } = request;
        let settled = if settlements.is_empty() {
            MessagesSettled::default()
        } else {
            self.settled_by(Command::SettleMessages(SettleMessages { queue, settlements, release: None }))
                .await?
        };
        let detail = format!(
            "too many commands of queues: limit {limit} per second (queue.commands.per.second), and this queue has used up its share"
        );
        let refusal = Problem::new(ErrorCode::TooManyRequests, detail)
            .with_reason(Reason::LimitReached)
            .with(|facts| {
                facts.limit = Some(limit);
                facts.retry_after_seconds = Some(1);
            });
        Ok(MessagesReceived {
            settled,
            leased: Vec::new(),
            jobs: JobIds::default(),
            lease_ms: empty.lease_ms,
            read_ahead: Vec::new(),
            unread: Vec::new(),
            due_in_ms: Some(1_000),
            refusal: self.counted(Err::<(), _>(refusal)).err(),
        })
    }

    pub(crate) async fn settle_messages(&self, request: SettleMessages) -> Result<MessagesSettled, Problem> {
        self.note_worker(&request.queue);
        // Settlements are never refused, but use up only the share of their own queue.
        let _ = self.take_quota(&request.queue);
        self.settled_by(Command::SettleMessages(request)).await
    }

    /// Writes to the log only if the leases have messages, because most retries follow an attempt that has leased none.
    pub(crate) async fn return_leases(&self, request: ReturnLeases) -> Result<MessagesSettled, Problem> {
        let commands = answer::returns(&self.linearizable_at_leader().await?.state, &request);
        for command in commands {
            self.settle_messages(command).await?;
        }
        Ok(MessagesSettled::default())
    }

    /// If nothing is due, the answer comes from the leader's state, so that idle workers write nothing to the log.
    pub(crate) async fn take_dead_letters(
        &self,
        request: TakeDeadLetters,
    ) -> Result<DeadLettersTaken, Problem> {
        self.0.job_scan.count_request();
        self.counted(self.check_leadership())?;
        let view = self.raft().state();
        let Some(queue) = answer::next_dead_letters(&view.state, self.log_time(), request.lease) else {
            let is_used = answer::has_dead_letter_topics(&view.state);
            let ask_again_ms = if is_used { DEAD_LETTERS_POLL_MS } else { DEAD_LETTERS_IDLE_POLL_MS };
            return Ok(DeadLettersTaken { letters: None, ask_again_ms });
        };
        let lease = request.lease;
        self.propose(Command::LeaseDeadLetters { queue: queue.clone(), request }).await?;
        let letters = answer::dead_letters(&self.raft().state().state, &queue, lease);
        Ok(DeadLettersTaken { letters, ask_again_ms: 0 })
    }

    pub(crate) async fn join_queue(&self, request: JoinQueue) -> Result<MemberAssignment, Problem> {
        let session = self.hold_session(&request.queue, &request.member).await?;
        let joined = self.propose_request(request).await?;
        session.restart(joined.epoch, Duration::from_millis(joined.session_timeout_millis));
        Ok(joined)
    }

    pub(crate) async fn heartbeat_queue(&self, request: HeartbeatQueue) -> Result<MemberAssignment, Problem> {
        self.counted(self.check_leadership())?;
        let _session = self.hold_session(&request.queue, &request.member).await?;
        let view = self.linearizable_within(CONFIRM_TIMEOUT).await?;
        self.counted(self.check_leadership())?;
        self.counted(answer::queue_assignment(&view.state, &request))
    }

    /// The metrics of queues, for a leader.
    pub(super) async fn queue_metrics(&self) -> Vec<MetricFamily> {
        let (view, now) = (self.raft().state(), self.log_time());
        // A million runs take longer than other tasks may wait.
        let families = tokio::task::spawn_blocking(move || {
            queues::families(answer::queue_descriptions(&view.state, now))
        });
        families.await.unwrap_or_else(|error| {
            tracing::error!(%error, "failed to count the messages of queues");
            Vec::new()
        })
    }

    fn note_worker(&self, queue: &GroupName) {
        if answer::queue_owner(&self.raft().state().state, queue).is_ok() {
            self.0.queue_workers.note(queue, self.log_time());
        }
    }

    /// Counts a command. Fails with `queue.commands.per.second` if the queue has had its share of it.
    fn take_quota(&self, queue: &GroupName) -> Result<(), u64> {
        let view = self.raft().state();
        let limit = answer::queue_commands_per_second(&view.state);
        // Commands for invented names must not use up the quota.
        let Ok(owner) = answer::queue_owner(&view.state, queue) else { return Ok(()) };
        if self.0.queue_quota.take(self.log_time(), limit, queue, owner) { Ok(()) } else { Err(limit) }
    }

    /// Returns whether the command created the queue.
    async fn change_queue(&self, command: Command) -> Result<bool, Problem> {
        match self.propose(command).await? {
            Reply::QueueChanged { newly_created, .. } => Ok(newly_created),
            other => Err(unexpected_reply(&other)),
        }
    }

    async fn settled_by(&self, command: Command) -> Result<MessagesSettled, Problem> {
        match self.propose(command).await? {
            Reply::MessagesSettled { settled, .. } => Ok(settled),
            other => Err(unexpected_reply(&other)),
        }
    }

    fn describe_changed(&self, queue: GroupName) -> Result<QueueDescription, Problem> {
        let request = DescribeQueue { queue, with_details: true };
        answer::describe_queue(&self.raft().state().state, &request, self.log_time())
    }
}
