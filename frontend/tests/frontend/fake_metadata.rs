//! A single metadata node for tests: the real state machine behind a real RPC server, without Raft. It fails on demand.

mod classic_groups;
mod commits;
mod feed;
mod frontends;
mod inline;
mod jobs;
mod lost;
mod queues;
mod registry;
mod repeated_calls;
mod status;
mod tables;
mod tokens;
mod topics;
mod transactions;

use std::collections::VecDeque;
use std::future::{Ready, pending, ready};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, CommitNumber, Incarnation, LogIndex, NodeId, SessionId, TopicId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::MergePlanner;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, State, answer};
use carnax_platform::rpc::{Router, serve};
use carnax_rpc::acl::ListDisabled;
use carnax_rpc::mirror::{ListMirrors, MirrorList};
use carnax_rpc::{
    AfterReport, AlterSettings, AlterToken, AlterTopic, AlterUsers, ChangeAcls, CommitOffsets, CreateToken,
    CreateTopic, DeleteGroup, DeleteTopic, DeleteWakeup, DescribeSettings, DescribeUsage, FetchPlan,
    FetchPlans, FindToken, FinishCompaction, ForgetDead, Heartbeat, JoinGroup, LeaveGroup, MemberAssignment,
    OpenSession, PlanFetch, PlanFetches, PurgeTopic, PutWakeup, RaiseProducerEpoch, ReplaceByPage,
    ReplaceSlices, ReportJob, ReportUsage, RevokeToken, SetFencingToken, TokenFound, TopicDescription,
    TouchToken, TrimPartition, UndeleteTopic, UnitCommit, UsageMonth,
};

pub use self::inline::InlineTraffic;
pub use self::lost::Lost;
pub use self::repeated_calls::BatchCounts;
use super::network;

/// The log time at the start, in milliseconds.
pub const START: i64 = 1_700_000_000_000;

/// How one segment commit fails.
#[derive(Debug, Clone, Copy)]
pub enum CommitFault {
    /// The commit is applied, but its reply is lost.
    LoseReply,
    LoseRequest,
    Reject(ErrorCode),
    /// The request arrives so late that its segments are too old.
    Late,
}

#[derive(Clone)]
pub struct FakeMetadata {
    pub address: String,
    inner: Arc<Inner>,
}

struct Inner {
    log: Mutex<Log>,
    batches: repeated_calls::Batches,
    commit_faults: Mutex<VecDeque<CommitFault>>,
    group_faults: Mutex<VecDeque<Lost>>,
    commits: Mutex<Vec<(SessionId, CommitNumber)>>,
    plan_count: AtomicU64,
    topic_queries: AtomicU64,
    receives: AtomicU64,
    workers: queues::Workers,
    has_no_quorum: AtomicBool,
    has_no_registry: AtomicBool,
    is_backup_stalled: AtomicBool,
    registry_queries: AtomicU64,
    status: status::Status,
    strip_unit: Mutex<fn(&mut UnitCommit)>,
    feed: feed::Feed,
    inline: inline::InlineReads,
    frontends: frontends::Frontends,
    /// The maximum lease duration that workers receive.
    lease_ms: AtomicU64,
    /// The number of reports that extended the lease of a job.
    renewals: AtomicU64,
}

/// The state machine and the position and time of its last entry.
struct Log {
    state: State,
    level: FeatureLevel,
    applied: LogIndex,
    time: Timestamp,
    merges: MergePlanner,
}

impl FakeMetadata {
    pub async fn start() -> Self {
        Self::start_at_level(FeatureLevel::CURRENT).await
    }

    /// Starts a node whose state has this level. Its status still reports the current one.
    pub async fn start_at_level(level: FeatureLevel) -> Self {
        let log = Log {
            state: State::default(),
            level,
            applied: LogIndex(0),
            time: Timestamp::from_millis(START),
            merges: MergePlanner::default(),
        };
        let inner = Arc::new(Inner {
            log: Mutex::new(log),
            batches: repeated_calls::Batches::default(),
            commit_faults: Mutex::default(),
            group_faults: Mutex::default(),
            commits: Mutex::default(),
            plan_count: AtomicU64::new(0),
            topic_queries: AtomicU64::new(0),
            receives: AtomicU64::new(0),
            workers: queues::Workers::default(),
            has_no_quorum: AtomicBool::new(false),
            has_no_registry: AtomicBool::new(false),
            is_backup_stalled: AtomicBool::new(false),
            registry_queries: AtomicU64::new(0),
            status: status::Status::default(),
            strip_unit: Mutex::new(|_| ()),
            feed: feed::Feed::default(),
            inline: inline::InlineReads::default(),
            frontends: frontends::Frontends::default(),
            lease_ms: AtomicU64::new(u64::MAX),
            renewals: AtomicU64::new(0),
        });
        let (listener, address) = network::listen().await;
        inner.bootstrap(&address, Incarnation(1));
        tokio::spawn(serve(listener, router(&inner), pending()));
        Self { address, inner }
    }

    /// Removes fields from the units of later commits, as in data that an earlier release has stored.
    pub fn strip_units(&self, strip: fn(&mut UnitCommit)) {
        *self.inner.strip_unit.lock().unwrap() = strip;
    }

    /// Lets the next segment commits fail, one per fault.
    pub fn script(&self, faults: impl IntoIterator<Item = CommitFault>) {
        self.inner.commit_faults.lock().unwrap().extend(faults);
    }

    /// Replaces the remaining faults.
    pub fn replace_script(&self, faults: impl IntoIterator<Item = CommitFault>) {
        *self.inner.commit_faults.lock().unwrap() = faults.into_iter().collect();
    }

    /// Loses the request or the reply of the next group command, `CommitTable`, `EndTransaction` or `ReceiveMessages`.
    pub fn lose_group_command(&self, lost: Lost) {
        self.inner.group_faults.lock().unwrap().push_back(lost);
    }

    /// Withdraws the remaining faults of [`lose_group_command`](Self::lose_group_command).
    pub fn lose_no_commands(&self) {
        self.inner.group_faults.lock().unwrap().clear();
    }

    /// All segment commits that were sent, in order, including lost ones.
    pub fn commits(&self) -> Vec<(SessionId, CommitNumber)> {
        self.inner.commits.lock().unwrap().clone()
    }

    /// The linearizable reads for fetches: queries of plans, and confirmations of feeds.
    pub fn plan_count(&self) -> u64 {
        self.inner.plan_count.load(Ordering::SeqCst)
    }

    /// The number of appended records in all usage reports.
    pub fn reported_records(&self) -> u64 {
        let question =
            DescribeUsage { month: UsageMonth::This, after_topic: None, after_token: None, limit: 1 };
        let log = self.inner.log();
        answer::describe_usage(&log.state, &question, log.time).unwrap().traffic.records_in
    }

    pub fn set_quorum_lost(&self, lost: bool) {
        self.inner.has_no_quorum.store(lost, Ordering::SeqCst);
    }

    /// Starts again with an empty state under another incarnation.
    pub fn restore(&self, incarnation: Incarnation) {
        self.replace_script([]);
        self.inner.log().state = State::default();
        self.inner.bootstrap(&self.address, incarnation);
    }

    /// Reports shorter leases to workers, so that they renew them more often.
    pub fn shorten_leases(&self, to: Duration) {
        self.inner.lease_ms.store(u64::try_from(to.as_millis()).unwrap(), Ordering::SeqCst);
    }

    pub fn renewals(&self) -> u64 {
        self.inner.renewals.load(Ordering::SeqCst)
    }

    /// Lets the cluster store small segments itself, and archives those that it has.
    pub fn allow_inline(&self) {
        let mut voters = vec![NodeId(1)];
        for disk in 2..=3 {
            match self.inner.apply(Command::RegisterNode { address: format!("{disk}:1"), disk }) {
                Ok(Reply::NodeRegistered { node, .. }) => voters.push(node),
                other => panic!("unexpected reply {other:?}"),
            }
        }
        self.inner.apply(Command::SetVoters { voters }).unwrap();
        let inline = Some(answer::inline_mark(&self.inner.log().state));
        self.inner.apply(Command::NoteArchived { inline }).unwrap();
    }

    /// Lets the cluster refuse small segments that were not uploaded.
    pub fn refuse_inline(&self) {
        self.inner.apply(Command::NoteArchived { inline: None }).unwrap();
    }

    /// Removes what has expired by the log time, as the leader does periodically.
    pub fn expire(&self) {
        self.inner.apply(Command::ExpireSessions).unwrap();
    }

    /// Advances the log time.
    pub fn advance(&self, time: Duration) {
        self.inner.log().advance(time);
    }
}

impl Log {
    fn advance(&mut self, time: Duration) {
        self.time = self.time.saturating_add(time);
    }
}

impl Inner {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap()
    }

    fn bootstrap(&self, address: &str, incarnation: Incarnation) {
        let bootstrap = Command::Bootstrap {
            cluster: ClusterId::from_bytes([1; 16]),
            incarnation,
            voters_wanted: 1,
            address: address.to_owned(),
            disk: 1,
        };
        self.apply(bootstrap).unwrap();
        self.apply(Command::SetVoters { voters: vec![NodeId(1)] }).unwrap();
    }

    fn check_quorum(&self) -> Result<(), Problem> {
        if self.has_no_quorum.load(Ordering::SeqCst) {
            return Err(Problem::new(ErrorCode::NoQuorum, "quorum disabled by the test"));
        }
        Ok(())
    }

    fn apply(&self, command: Command) -> Result<Reply, Problem> {
        let (outcomes, index) = {
            let mut log = self.log();
            log.applied = LogIndex(log.applied.0 + 1);
            log.advance(Duration::from_millis(1));
            let index = log.applied;
            let entry = Entry { level: log.level, log_time: log.time, commands: vec![command] };
            (log.state.apply(index, &entry), index)
        };
        self.feed.publish(index, answer::grown_partitions(&outcomes));
        outcomes.into_iter().next().unwrap()
    }

    async fn command(&self, command: Command) -> Result<Reply, Problem> {
        self.check_quorum()?;
        if matches!(&command, Command::ReportJob(report) if report.next == AfterReport::GoOn) {
            self.renewals.fetch_add(1, Ordering::SeqCst);
        }
        let lost =
            if lost::can_be_lost(&command) { self.group_faults.lock().unwrap().pop_front() } else { None };
        if lost == Some(Lost::Request) {
            pending::<()>().await;
        }
        let reply = self.apply(command);
        if lost == Some(Lost::Reply) {
            pending::<()>().await;
        }
        reply
    }

    async fn heartbeat(&self, heartbeat: Heartbeat) -> Result<MemberAssignment, Problem> {
        self.check_quorum()?;
        let must_confirm = answer::must_confirm(&self.log().state, &heartbeat);
        if must_confirm {
            self.command(Command::ConfirmAssignment(heartbeat.clone())).await?;
        }
        answer::member_assignment(&self.log().state, &heartbeat)
    }

    fn create_topic(&self, request: &CreateTopic) -> Result<TopicDescription, Problem> {
        self.check_quorum()?;
        let id = TopicId::from_bytes(u128::from(self.log().applied.0 + 1_000).to_be_bytes());
        match self.apply(Command::CreateTopic { id, request: request.clone() })? {
            Reply::TopicCreated(reply) => Ok(reply),
            other => panic!("unexpected reply {other:?}"),
        }
    }

    fn find_token(&self, request: &FindToken) -> Result<TokenFound, Problem> {
        self.check_quorum()?;
        let log = self.log();
        let found = answer::find_token(&log.state, request);
        Ok(TokenFound { log_time: found.log_time.max(log.time), ..found })
    }

    fn plan_fetch(&self, request: &PlanFetch) -> Result<FetchPlan, Problem> {
        self.plan_count.fetch_add(1, Ordering::SeqCst);
        self.check_quorum()?;
        let plan = answer::plan_fetch(&self.log().state, request)?;
        self.inline.count_attached(plan.attached_bytes());
        Ok(plan)
    }

    fn plan_fetches(&self, request: &PlanFetches) -> Result<FetchPlans, Problem> {
        self.plan_count.fetch_add(1, Ordering::SeqCst);
        self.check_quorum()?;
        let found = answer::plan_fetches(&self.log().state, request);
        self.inline
            .count_attached(found.plans.iter().flatten().map(|found| found.plan.attached_bytes()).sum());
        Ok(found)
    }
}

/// Handles a call immediately.
fn handler<C, R, H>(
    inner: &Arc<Inner>,
    handle: H,
) -> impl Fn(C) -> Ready<Result<R, Problem>> + Clone + Send + Sync + 'static + use<C, R, H>
where
    H: Fn(&Inner, &C) -> Result<R, Problem> + Clone + Send + Sync + 'static,
{
    let inner = Arc::clone(inner);
    move |request| ready(handle(&inner, &request))
}

/// Answers a query from the state.
fn query<C: 'static, R: 'static>(
    inner: &Arc<Inner>,
    answer: fn(&State, &C) -> Result<R, Problem>,
) -> impl Fn(C) -> Ready<Result<R, Problem>> + Clone + Send + Sync + 'static + use<C, R> {
    handler(inner, move |inner: &Inner, request: &C| {
        inner.check_quorum()?;
        answer(&inner.log().state, request)
    })
}

/// Answers a query from the state and the log time.
fn timed_query<C: 'static, R: 'static>(
    inner: &Arc<Inner>,
    answer: fn(&State, &C, Timestamp) -> Result<R, Problem>,
) -> impl Fn(C) -> Ready<Result<R, Problem>> + Clone + Send + Sync + 'static + use<C, R> {
    handler(inner, move |inner: &Inner, request: &C| {
        inner.check_quorum()?;
        let log = inner.log();
        answer(&log.state, request, log.time)
    })
}

/// Applies a request as the command of the same name.
macro_rules! command {
    ($inner:ident, $request:ident => $reply:ident) => {{
        let inner = Arc::clone($inner);
        move |request: $request| {
            let inner = Arc::clone(&inner);
            async move {
                match inner.command(Command::$request(request)).await? {
                    Reply::$reply(reply) => Ok(reply.into()),
                    other => panic!("unexpected reply {other:?}"),
                }
            }
        }
    }};
}
use command;

fn router(inner: &Arc<Inner>) -> Router {
    let router = frontends::routes(feed::routes(Router::new(), inner), inner);
    let router = topics::routes(topic_routes(router, inner), inner);
    let router = status::routes(registry::routes(router, inner), inner);
    let router = classic_groups::routes(group_routes(router, inner), inner);
    let router = repeated_calls::routes(router, inner);
    let router = tables::routes(job_routes(router, inner), inner);
    let router = queues::routes(token_routes(router, inner), inner);
    let router = inline::routes(router, inner);
    let router = transactions::routes(commits::routes(router, inner), inner);
    router
        .unary(command!(inner, OpenSession => SessionOpened))
        .unary(command!(inner, RaiseProducerEpoch => ProducerEpochRaised))
        .unary(query(inner, answer::describe_producer))
        .unary(query(inner, |state, request: &carnax_rpc::FindAppend| {
            Ok(answer::find_append(state, request))
        }))
        .unary(query(inner, answer::list_kafka_producers))
        .unary(handler(inner, Inner::plan_fetch))
        .unary(handler(inner, Inner::plan_fetches))
        .unary(command!(inner, AlterSettings => SettingsAltered))
        .unary(query(inner, |state, _: &DescribeSettings| Ok(answer::describe_settings(state))))
        .unary(command!(inner, ReportUsage => UsageReported))
        .unary(timed_query(inner, answer::describe_usage))
        .unary(timed_query(inner, answer::describe_inline_usage))
}

fn topic_routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(handler(inner, Inner::create_topic))
        .unary(timed_query(inner, answer::check_command))
        .unary(command!(inner, AlterTopic => TopicAltered))
        .unary(command!(inner, DeleteTopic => TopicDeleted))
        .unary(command!(inner, UndeleteTopic => TopicUndeleted))
        .unary(command!(inner, PurgeTopic => TopicPurged))
        .unary(query(inner, answer::list_deleted_topics))
        .unary(timed_query(inner, |_, _: &ListMirrors, log_time| {
            Ok(MirrorList { mirrors: Vec::new(), log_time })
        }))
        .unary(command!(inner, TrimPartition => PartitionTrimmed))
        .unary(command!(inner, SetFencingToken => FencingTokenSet))
        .unary(query(inner, answer::describe_fencing_token))
        .unary(command!(inner, PutWakeup => WakeupPut))
        .unary(command!(inner, DeleteWakeup => WakeupDeleted))
        .unary(query(inner, answer::list_wakeups))
}

fn group_routes(router: Router, inner: &Arc<Inner>) -> Router {
    let heartbeats = Arc::clone(inner);
    router
        .unary(command!(inner, JoinGroup => GroupJoined))
        .unary(command!(inner, LeaveGroup => GroupLeft))
        .unary(command!(inner, CommitOffsets => OffsetsCommitted))
        .unary(command!(inner, DeleteGroup => GroupDeleted))
        .unary(query(inner, answer::describe_group))
        .unary(query(inner, |state, request| Ok(answer::describe_patterns(state, request))))
        .unary(query(inner, answer::list_groups))
        .unary(move |heartbeat: Heartbeat| {
            let inner = Arc::clone(&heartbeats);
            async move { inner.heartbeat(heartbeat).await }
        })
}

fn job_routes(router: Router, inner: &Arc<Inner>) -> Router {
    jobs::routes(router, inner)
        .unary(command!(inner, ReportJob => JobReported))
        .unary(query(inner, answer::find_orphans))
        .unary(query(inner, answer::list_manifests))
        .unary(query(inner, answer::list_dead))
        .unary(query(inner, answer::list_pages))
        .unary(command!(inner, ForgetDead => DeadForgotten))
        .unary(command!(inner, ReplaceSlices => SlicesReplaced))
        .unary(command!(inner, FinishCompaction => CompactionFinished))
        .unary(timed_query(inner, answer::plan_page))
        .unary(command!(inner, ReplaceByPage => PageReplaced))
}

fn token_routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(command!(inner, CreateToken => TokenCreated))
        .unary(query(inner, |state, request| Ok(answer::find_scram_keys(state, request))))
        .unary(command!(inner, AlterToken => TokenAltered))
        .unary(command!(inner, RevokeToken => TokenRevoked))
        .unary(command!(inner, TouchToken => TokenTouched))
        .unary(command!(inner, ChangeAcls => RightsChanged))
        .unary(command!(inner, AlterUsers => UsersAltered))
        .unary(query(inner, |state, request| Ok(answer::find_rights(state, request))))
        .unary(query(inner, |state, request| Ok(answer::list_acls(state, request))))
        .unary(query(inner, |state, request| Ok(answer::list_users(state, request))))
        .unary(query(inner, |state, _: &ListDisabled| Ok(answer::list_disabled(state))))
        .unary(query(inner, answer::list_tokens))
        .unary(handler(inner, Inner::find_token))
        .unary(handler(inner, Inner::request_backup))
}
