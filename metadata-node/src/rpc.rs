//! The RPC calls of frontends and other nodes. The [`Handle`] answers them.
//!
//! Design: `docs/dev/design/rpc.md`.

mod released;

use carnax_metadata_state::{CommandRequest, RequestVisitor, answer, visit_requests};
use carnax_platform::rpc::Router;
use carnax_rpc::{self as rpc, Call, DescribeCluster, WatchPartitions};
use futures::stream::StreamExt;
use tokio_util::sync::CancellationToken;

use crate::handle::{Answer, Handle};
use crate::local::upgrade::ShareUpgradeWait;

/// Adds calls with one reply, which a method of the handle returns.
macro_rules! unary {
    ($router:expr, $handle:expr; $($request:ty => $method:ident,)*) => {
        $router$(.unary({
            let handle = $handle.clone();
            move |request: $request| {
                let handle = handle.clone();
                async move { handle.$method(request).await }
            }
        }))*
    };
}

/// All calls except those between Raft nodes. Streams end when `shutdown` is cancelled.
pub(crate) fn router(handle: &Handle, shutdown: &CancellationToken) -> Router {
    let calls = visit_requests(Calls { router: Router::new(), handle })
        .query::<rpc::DescribeTopic>(answer::describe_topic)
        .query::<rpc::DescribeHoles>(answer::describe_holes)
        .query::<rpc::ReadInlineSlices>(answer::read_inline_slices)
        .query::<rpc::FindUnexpired>(answer::find_unexpired)
        .query::<rpc::keys::LocateKey>(answer::locate_key)
        .query::<rpc::ListTopics>(answer::list_topics)
        .query::<rpc::ListDeletedTopics>(answer::list_deleted_topics)
        .query_behind_fence::<rpc::DescribeAudit>(|state, _| Ok(answer::audit_state(state)))
        .query::<rpc::DescribeProducer>(answer::describe_producer)
        .query::<rpc::DescribeFencingToken>(answer::describe_fencing_token)
        .query::<rpc::ListWakeups>(answer::list_wakeups)
        .query::<rpc::FetchOffsets>(answer::fetch_offsets)
        .query::<rpc::DescribeGroup>(answer::describe_group)
        .query::<rpc::DescribePatterns>(|state, request| Ok(answer::describe_patterns(state, request)))
        .query::<rpc::ListGroups>(answer::list_groups)
        .query::<rpc::ListPages>(answer::list_pages)
        .query::<rpc::ListDead>(answer::list_dead)
        .query::<rpc::ListTokens>(answer::list_tokens)
        .query::<rpc::acl::ListAcls>(|state, request| Ok(answer::list_acls(state, request)))
        .query_behind_fence::<rpc::acl::FindRights>(|state, request| Ok(answer::find_rights(state, request)))
        .query_behind_fence::<rpc::acl::ListDisabled>(|state, _| Ok(answer::list_disabled(state)))
        .query::<rpc::user::ListUsers>(|state, request| Ok(answer::list_users(state, request)))
        .query::<rpc::mirror::ListAwaitedGroups>(|state, request| {
            Ok(answer::list_awaited_groups(state, request))
        })
        .query::<rpc::mirror::DescribeMirroredGroup>(|state, request| {
            Ok(answer::describe_mirrored_group(state, request))
        })
        .query::<rpc::mirror::ListCopiedAcls>(|state, request| Ok(answer::list_copied_acls(state, request)))
        .query::<rpc::DescribeSubject>(|state, request| Ok(answer::describe_subject(state, request)))
        .query::<rpc::FindSchemas>(|state, request| Ok(answer::find_schemas(state, request)))
        .query::<rpc::ListSchemaVersions>(|state, request| Ok(answer::list_schema_versions(state, request)))
        .query::<rpc::FindScramKeys>(|state, request| Ok(answer::find_scram_keys(state, request)))
        .query_behind_fence::<rpc::DescribeSettings>(|state, _| Ok(answer::describe_settings(state)));
    let router = unary! {
        calls.router, handle;
        rpc::CommitSegments => commit_segments,
        rpc::CommitColumns => commit_columns,
        rpc::FindAppend => find_append,
        rpc::ListKafkaProducers => list_kafka_producers,
        rpc::CreateTopic => create_topic,
        rpc::UndeleteTopic => propose_request,
        rpc::CheckCommand => check_command,
        rpc::OpenAudit => open_audit,
        rpc::PlanFetch => plan_fetch,
        rpc::PlanFetches => plan_fetches,
        rpc::ListTransactions => list_transactions,
        rpc::DescribeTransaction => describe_transaction,
        rpc::JoinGroup => join_group,
        rpc::Heartbeat => heartbeat,
        rpc::LeaveGroup => leave_group,
        rpc::CommitOffsets => commit_offsets,
        rpc::JoinClassicGroup => join_classic_group,
        rpc::SyncClassicGroup => sync_classic_group,
        rpc::HeartbeatClassicGroup => heartbeat_classic_group,
        rpc::RepeatCalls => repeat_calls,
        rpc::ReportFrontend => report_frontend,
        rpc::DescribeProgress => describe_progress,
        rpc::DescribeName => describe_name,
        rpc::ListFrontends => list_frontends,
        rpc::ExchangeNotices => notices,
        rpc::TakeJob => take_job,
        rpc::FindOrphans => find_orphans,
        rpc::FindOrphanTables => find_orphan_tables,
        rpc::PlanMerge => plan_merge,
        rpc::PlanCompaction => plan_compaction,
        rpc::PlanErasure => plan_erasure,
        rpc::ListErasures => list_erasures,
        rpc::PlanPage => plan_page,
        rpc::FindDead => find_dead,
        rpc::DescribeMaintenance => describe_maintenance,
        rpc::PlanTable => plan_table,
        rpc::ListTables => list_tables,
        rpc::TakeTable => take_table,
        rpc::mirror::ReportMirrors => report_mirrors,
        rpc::mirror::FindDirectWrites => find_direct_writes,
        rpc::mirror::CountUncopied => count_uncopied,
        rpc::mirror::ListMirrors => list_mirrors,
        rpc::mirror::ListMirroredTopics => list_mirrored_topics,
        rpc::ListManifests => list_manifests,
        rpc::FindToken => find_token,
        rpc::backup::RequestBackup => request_backup,
        rpc::DescribeUsage => describe_usage,
        rpc::activity::DescribeActivity => describe_activity,
        rpc::inline_usage::DescribeInlineUsage => describe_inline_usage,
        rpc::quota::ShareQuotas => share_quotas,
        rpc::concern::ListConcerns => list_concerns,
        rpc::concern::DescribeNodeHealth => describe_node_health,
        rpc::concern::ReportAuditDelay => report_audit_delay,
        rpc::concern::ReportClockOffset => report_clock_offset,
    };
    let router = queues(cluster(router, handle), handle);
    let gate = handle.clone();
    feeds(router.merge(released::router(handle)), handle, shutdown).with_gate(move |call| gate.admit(call))
}

/// Adds the calls about the nodes and their bucket.
fn cluster(router: Router, handle: &Handle) -> Router {
    let router = unary! {
        router, handle;
        rpc::bucket::MarkBucket => mark_bucket,
        rpc::AddNode => add_node,
        rpc::RemoveNode => remove_node,
        rpc::TransferLeadership => transfer_leadership,
        rpc::CheckpointState => checkpoint_state,
        rpc::UpgradeCluster => upgrade_cluster,
        ShareUpgradeWait => share_upgrade_wait,
    };
    let handle = handle.clone();
    router.unary(move |_: DescribeCluster| std::future::ready(Ok(handle.cluster_status())))
}

/// Adds the calls of queues that have a handler.
fn queues(router: Router, handle: &Handle) -> Router {
    let router = unary! {
        router, handle;
        rpc::PutQueue => put_queue,
        rpc::DescribeQueue => describe_queue,
        rpc::ListQueues => list_queues,
        rpc::ResetQueue => reset_queue,
        rpc::DeleteQueue => delete_queue,
        rpc::PauseQueue => pause_queue,
        rpc::DeclareQueue => declare_queue,
        rpc::ForcePutQueue => force_put_queue,
        rpc::PurgeQueue => purge_queue,
        rpc::FindWorkers => find_workers,
        rpc::FindMessages => find_messages,
        rpc::FindOnceKey => find_once_key,
        rpc::FindOnceRecords => find_once_records,
        rpc::ChangeMessages => change_messages,
        rpc::ListMessages => list_messages,
        rpc::RedriveMessages => redrive_messages,
        rpc::ReceiveMessages => receive_messages,
        rpc::SettleMessages => settle_messages,
        rpc::ReturnLeases => return_leases,
        rpc::TakeDeadLetters => take_dead_letters,
        rpc::JoinQueue => join_queue,
        rpc::HeartbeatQueue => heartbeat_queue,
    };
    let handle = handle.clone();
    router.server_stream(move |calls| std::future::ready(handle.serve_workers(calls)))
}

/// Adds the calls that need no handler of their own: plain commands and queries.
struct Calls<'a> {
    router: Router,
    handle: &'a Handle,
}

impl Calls<'_> {
    fn query<C: Call>(self, answer: Answer<C>) -> Self {
        let handle = self.handle.clone();
        let router = self.router.unary(move |request: C| {
            let handle = handle.clone();
            async move { handle.query(request, answer).await }
        });
        Self { router, handle: self.handle }
    }

    fn query_behind_fence<C: Call>(self, answer: Answer<C>) -> Self {
        let handle = self.handle.clone();
        let router = self.router.unary(move |request: C| {
            let handle = handle.clone();
            async move { handle.query_behind_fence(request, answer).await }
        });
        Self { router, handle: self.handle }
    }
}

impl RequestVisitor for Calls<'_> {
    fn visit<R: CommandRequest>(self) -> Self {
        let Self { router, handle } = self;
        Self { router: unary! { router, handle; R => propose_request, }, handle }
    }
}

fn feeds(router: Router, handle: &Handle, shutdown: &CancellationToken) -> Router {
    let brokers = handle.clone();
    let stop = shutdown.clone();
    let router =
        router.server_stream(move |request| std::future::ready(brokers.watch_brokers(request, &stop)));
    let feeds = handle.clone();
    let stop = shutdown.clone();
    router.bidirectional::<WatchPartitions, _, _>(move |changes| {
        let notices = feeds.watch_partitions(changes).take_until(stop.clone().cancelled_owned());
        std::future::ready(feeds.while_current(notices))
    })
}
