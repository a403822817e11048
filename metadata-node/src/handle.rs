//! The operations of this node. Raft is hidden behind them.
//!
//! Commands go through the log, and only the leader answers them. Any node answers queries, from a state that includes
//! everything that was acknowledged before the query arrived. The state machine cannot generate ids, so the handle
//! does.

mod activity;
mod admission;
mod backup;
mod bucket;
mod classic_groups;
mod cluster;
mod commit_feed;
mod concerns;
mod fitness;
mod floor;
mod groups;
mod jobs;
mod kafka;
mod manifests;
pub(crate) mod membership;
mod mirrors;
mod producers;
mod queues;
mod readiness;
mod repeated_calls;
mod scrape;
mod start;
mod store;
mod tables;
mod time;
mod tokens;
mod topics;
mod transactions;
mod upgrade;
mod usage;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, Incarnation};
use carnax_core::problem::Problem;
use carnax_metadata_raft::{RaftNode, ReadBacks, StateView};
use carnax_metadata_state::answer::ObjectTopics;
use carnax_metadata_state::{Command, CommandRequest, FeatureLevel, Reply, State, check_fence, fenced};
use carnax_object_store::ObjectStore;
use carnax_platform::entropy::Entropy;
use carnax_platform::tls::ClusterTls;
use carnax_rpc::Call;
use tokio::time::Instant;

pub(crate) use self::fitness::PROBE_TIMEOUT;
use crate::local::activity::RecentActivity;
use crate::local::concerns::Findings;
use crate::local::disk_space::DiskSpace;
use crate::local::frontends::Frontends;
use crate::local::group_sessions::GroupSessions;
use crate::local::job_scan::JobScan;
use crate::local::known_key::KnownKey;
use crate::local::mirror_workers::MirrorWorkers;
use crate::local::old_frontends::OldFrontends;
use crate::local::queue_quota::QueueQuota;
use crate::local::queue_workers::QueueWorkers;
use crate::local::read_activity::ReadActivity;
use crate::local::shared_quotas::SharedQuotas;
use crate::local::start_findings::StartFindings;
use crate::local::table_claims::TableClaims;
use crate::local::upgrade::UpgradeWait;
use crate::local::usage::StoreUsage;
use crate::metrics::Metrics;
use crate::stamper::Stamper;

/// How long a node works on a call. The timeouts of clients are longer, so that they receive the reason of a failure.
pub(crate) const DEADLINE: Duration = Duration::from_secs(8);
/// Why a new cluster does not accept appends yet.
const NO_TIME: &str = "the cluster is starting: appends, new topics and new tokens wait until a majority \
    of the metadata nodes agree on the time; if this lasts, check their clocks";

/// A function of the state machine that answers a query.
pub(crate) type Answer<C> = fn(&State, &C) -> Result<<C as Call>::Reply, Problem>;

/// The operations of a node. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Handle(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    parts: HandleParts,
    store: Arc<dyn ObjectStore>,
    /// The location of the bucket with its endpoint.
    bucket_address: tokio::sync::OnceCell<String>,
    /// The last mark in the bucket, and when its write began. One write runs at a time.
    last_mark: tokio::sync::Mutex<Option<(u64, Instant)>>,
    /// Whether a request to the bucket has failed or is slow.
    is_bucket_in_doubt: AtomicBool,
    metrics: Metrics,
    disk_space: DiskSpace,
    store_usage: StoreUsage,
    read_activity: ReadActivity,
    /// The last log entry that is known to be archived.
    archived: AtomicU64,
    /// The last log entry whose archiving a frontend has requested.
    archive_requested: AtomicU64,
    /// Without an archive: the term in which the bucket records that this leader deletes objects all the same.
    off_term: AtomicU64,
    /// The last term in which this node has led, and had applied all earlier entries.
    informed_term: AtomicU64,
    /// The entry before which this node has deleted the backup.
    backup_start: AtomicU64,
    backup_read_backs: ReadBacks,
    job_scan: JobScan,
    mirror_workers: Mutex<MirrorWorkers>,
    queue_quota: QueueQuota,
    queue_workers: QueueWorkers,
    shared_quotas: SharedQuotas,
    table_claims: TableClaims,
    findings: Mutex<Findings>,
    start_findings: Mutex<StartFindings>,
    activity: Mutex<RecentActivity>,
    /// The topics in the objects that erasures have waited for.
    inspected_objects: Mutex<Arc<ObjectTopics>>,
    old_frontends: Mutex<OldFrontends>,
    upgrade_wait: Mutex<UpgradeWait>,
    /// Whether this node, as the leader, may still have to create the configured administrator token.
    admin_token_pending: AtomicBool,
}

/// What a handle is made of.
#[derive(Debug)]
pub(crate) struct HandleParts {
    pub(crate) raft: RaftNode,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) sessions: GroupSessions,
    pub(crate) frontends: Frontends,
    pub(crate) stamper: Stamper,
    pub(crate) server_key: Arc<KnownKey>,
    pub(crate) tls: Option<ClusterTls>,
    /// The option `--override-bucket`.
    pub(crate) overrides_bucket: bool,
    /// The intended number of voters, on the node that has created the cluster.
    pub(crate) bootstrap_voters: Option<u32>,
    pub(crate) cluster: ClusterId,
    pub(crate) incarnation: Incarnation,
    /// The location of the bucket.
    pub(crate) location: String,
    /// Whether the log is archived in the bucket.
    pub(crate) is_archived: bool,
    /// For how long all servers must have been new before the leader raises the feature level.
    pub(crate) upgrade_wait: Duration,
    /// Whether an administrator token is configured.
    pub(crate) has_admin_token: bool,
}

/// Proposes a command and unwraps the reply variant that belongs to it.
macro_rules! reply {
    ($handle:expr, $command:expr, $variant:ident) => {
        match $handle.propose($command).await? {
            carnax_metadata_state::Reply::$variant(reply) => Ok(reply),
            other => Err($crate::handle::unexpected_reply(&other)),
        }
    };
}
use reply;

impl Handle {
    pub(crate) fn new(parts: HandleParts, store: Arc<dyn ObjectStore>) -> Self {
        let store_usage = StoreUsage::new(Arc::clone(&store), &*parts.entropy);
        let admin_token_pending = AtomicBool::new(parts.has_admin_token);
        let upgrade_wait = Mutex::new(UpgradeWait::new(parts.upgrade_wait));
        Self(Arc::new(Inner {
            parts,
            store,
            bucket_address: tokio::sync::OnceCell::new(),
            last_mark: tokio::sync::Mutex::default(),
            is_bucket_in_doubt: AtomicBool::default(),
            metrics: Metrics::new(),
            disk_space: DiskSpace::default(),
            store_usage,
            read_activity: ReadActivity::default(),
            archived: AtomicU64::default(),
            archive_requested: AtomicU64::default(),
            off_term: AtomicU64::default(),
            informed_term: AtomicU64::default(),
            backup_start: AtomicU64::default(),
            backup_read_backs: ReadBacks::default(),
            job_scan: JobScan::default(),
            mirror_workers: Mutex::default(),
            queue_quota: QueueQuota::default(),
            queue_workers: QueueWorkers::default(),
            shared_quotas: SharedQuotas::default(),
            table_claims: TableClaims::default(),
            findings: Mutex::default(),
            start_findings: Mutex::default(),
            activity: Mutex::default(),
            inspected_objects: Mutex::default(),
            old_frontends: Mutex::default(),
            upgrade_wait,
            admin_token_pending,
        }))
    }

    pub(crate) fn raft(&self) -> &RaftNode {
        &self.0.parts.raft
    }

    pub(crate) fn store(&self) -> &dyn ObjectStore {
        &*self.0.store
    }

    pub(crate) fn sessions(&self) -> &GroupSessions {
        &self.0.parts.sessions
    }

    pub(crate) fn disk_space(&self) -> &DiskSpace {
        &self.0.disk_space
    }

    pub(crate) fn store_usage(&self) -> &StoreUsage {
        &self.0.store_usage
    }

    pub(crate) fn read_activity(&self) -> &ReadActivity {
        &self.0.read_activity
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// The highest feature level that this node supports.
    pub(crate) fn level_max(&self) -> FeatureLevel {
        self.raft().level_max()
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.0.parts.cluster
    }

    /// Records that the configured administrator token was created, or is not needed.
    pub(crate) fn finish_admin_token(&self) {
        self.0.admin_token_pending.store(false, Ordering::Release);
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.0.parts.incarnation
    }

    /// Proposes a command and waits for the reply of the state machine.
    ///
    /// Dropping the future does not withdraw the command.
    pub(crate) async fn propose(&self, command: Command) -> Result<Reply, Problem> {
        self.counted(self.check_disk())?;
        if !self.has_floor() {
            self.counted(Box::pin(self.check_below_floor(&command)).await)?;
        }
        if needs_time(&command) {
            self.counted(Box::pin(self.check_time()).await)?;
        }
        let fence = self.raft().state().state.fence();
        if self.start_findings().is_closing(fence) && !matches!(command, Command::SetFence { .. }) {
            return self.counted(Err(if self.raft().leadership().leads {
                fenced()
            } else {
                self.not_leading()
            }));
        }
        // A follower may not know the latest state. It only has to return the leader's address.
        if self.raft().leadership().leads {
            // Refused retries would only fill the log.
            self.counted(check_fence(&self.raft().state().state, &command))?;
        }
        let timer = self.metrics().commit.start_timer();
        let proposed = self.raft().propose(command, DEADLINE).await;
        timer.observe_duration();
        self.counted(proposed.and_then(|applied| applied.outcome))
    }

    /// Proposes the command that a request consists of.
    pub(crate) async fn propose_request<R: CommandRequest>(&self, request: R) -> Result<R::Reply, Problem> {
        let reply = self.propose(request.into_command()).await?;
        R::from_reply(reply).ok_or_else(|| {
            let detail = format!("unexpected reply from the state machine to {}", R::NAME);
            Problem::new(ErrorCode::Internal, detail)
        })
    }

    /// Answers a query that needs only the state.
    pub(crate) async fn query<C: Call>(&self, request: C, answer: Answer<C>) -> Result<C::Reply, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer(&view.state, &request))
    }

    /// Answers a query that the status of a fenced cluster needs too, such as one about permissions.
    pub(crate) async fn query_behind_fence<C: Call>(
        &self,
        request: C,
        answer: Answer<C>,
    ) -> Result<C::Reply, Problem> {
        self.counted(answer(&self.state_behind_fence().await?.state, &request))
    }

    /// A state that includes everything that was acknowledged before this call.
    ///
    /// Behind a fence, there is none, because the promoted standby acknowledges writes too. It starts only after the fence was
    /// committed, so each later read sees the fence.
    pub(crate) async fn linearizable(&self) -> Result<Arc<StateView>, Problem> {
        let view = self.latest_state().await?;
        self.counted(self.check_open(&view.state)).map(|()| view)
    }

    /// As [`linearizable`](Self::linearizable), but also if the cluster is fenced.
    async fn state_behind_fence(&self) -> Result<Arc<StateView>, Problem> {
        let view = self.latest_state().await?;
        self.counted(self.check_floor(&view.state)).map(|()| view)
    }

    /// A state that includes everything that this cluster has acknowledged before the call, even if it is fenced or below the
    /// floor.
    pub(crate) async fn latest_state(&self) -> Result<Arc<StateView>, Problem> {
        self.linearizable_within(DEADLINE).await
    }

    /// [`latest_state`](Self::latest_state) with a deadline of the caller's choice.
    pub(crate) async fn linearizable_within(&self, deadline: Duration) -> Result<Arc<StateView>, Problem> {
        let timer = self.metrics().read_index.start_timer();
        let view = self.raft().linearizable(deadline).await;
        timer.observe_duration();
        if view.is_ok() {
            self.read_activity().record_read();
        }
        self.counted(view)
    }

    /// [`linearizable`](Self::linearizable) on the leader; an error on other nodes.
    async fn linearizable_at_leader(&self) -> Result<Arc<StateView>, Problem> {
        let view = self.linearizable().await?;
        if self.raft().leadership().leads { Ok(view) } else { self.counted(Err(self.not_leading())) }
    }

    pub(crate) fn not_leading(&self) -> Problem {
        match self.raft().leadership().leader {
            Some((node, address)) if node != self.raft().id() => {
                Problem::new(ErrorCode::NotLeader, format!("node {node} leads")).with(|facts| {
                    facts.leader = Some(node);
                    facts.leader_address = Some(address);
                })
            }
            _ => Problem::new(ErrorCode::NoQuorum, "no leader is confirmed by a quorum"),
        }
    }

    /// Counts a refused call in the metrics. If the start or the version of this node explains the lack of a leader, the refusal says so.
    fn counted<T>(&self, mut answer: Result<T, Problem>) -> Result<T, Problem> {
        if let Err(problem) = &mut answer {
            self.metrics().refused.with_label_values(&[problem.code.as_str()]).inc();
            if problem.code == ErrorCode::NoQuorum
                && let Some(concern) = self.isolation_concern().or_else(|| self.start_concern())
            {
                problem.detail = concern.sentence(false, false);
            }
        }
        answer
    }
}

/// Whether a command stores its time.
fn needs_time(command: &Command) -> bool {
    matches!(
        command,
        Command::OpenSession(_)
            | Command::CommitSegments(_)
            | Command::OpenTransactionalProducer(_)
            | Command::CreateTopic { .. }
            | Command::CreateToken(_)
            | Command::ChangeMirror(_)
            | Command::OpenKafkaProducer(_)
            | Command::AddToTransaction(_)
            | Command::CommitOffsets(_)
            | Command::DeleteTopic(_)
            | Command::ReceiveMessages(_)
            | Command::SettleMessages(_)
            | Command::ChangeMessages(_)
    )
}

fn stale_incarnation(own: Incarnation) -> Problem {
    let detail = format!("stale incarnation, the cluster has incarnation {own}: open a new session");
    Problem::new(ErrorCode::StaleIncarnation, detail)
}

fn unexpected_reply(reply: &Reply) -> Problem {
    Problem::new(ErrorCode::Internal, format!("unexpected reply from the state machine: {reply:?}"))
}
