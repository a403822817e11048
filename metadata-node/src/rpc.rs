//! The RPC calls of frontends and other nodes. The [`Handle`] answers them.

use carnax_core::metadata::{self, Call, DescribeCluster, WatchCommits, WatchPartitions};
use carnax_metadata_state::{CommandRequest, RequestVisitor, answer, visit_requests};
use carnax_platform::rpc::Router;
use futures::stream::StreamExt;
use tokio_util::sync::CancellationToken;

use crate::handle::{Answer, Handle};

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
        .query::<metadata::DescribeTopic>(answer::describe_topic)
        .query::<metadata::DescribeTopicEnds>(answer::describe_topic_ends)
        .query::<metadata::ListTopics>(answer::list_topics)
        .query::<metadata::DescribeProducer>(answer::describe_producer)
        .query::<metadata::ListKafkaProducers>(answer::list_kafka_producers)
        .query::<metadata::DescribeFencingToken>(answer::describe_fencing_token)
        .query::<metadata::ListWakeups>(answer::list_wakeups)
        .query::<metadata::ListQueueWakeups>(answer::list_queue_wakeups)
        .query::<metadata::FetchOffsets>(answer::fetch_offsets)
        .query::<metadata::FetchStableOffsets>(answer::fetch_stable_offsets)
        .query::<metadata::DescribeGroup>(answer::describe_group)
        .query::<metadata::ListGroups>(answer::list_groups)
        .query::<metadata::ListPages>(answer::list_pages)
        .query::<metadata::ListDead>(answer::list_dead)
        .query::<metadata::ListTokens>(answer::list_tokens)
        .query::<metadata::DescribeSubject>(|state, request| Ok(answer::describe_subject(state, request)))
        .query::<metadata::FindSchemas>(|state, request| Ok(answer::find_schemas(state, request)))
        .query::<metadata::ListSchemaVersions>(|state, request| {
            Ok(answer::list_schema_versions(state, request))
        })
        .query::<metadata::FindScramKeys>(|state, request| Ok(answer::find_scram_keys(state, request)))
        .query::<metadata::DescribeSettings>(|state, _| Ok(answer::describe_settings(state)));
    let router = unary! {
        calls.router, handle;
        metadata::CommitSegments => commit_segments,
        metadata::CommitExtendedSegments => commit_extended_segments,
        metadata::CreateTopic => create_topic,
        metadata::PlanFetch => plan_fetch,
        metadata::PlanFetches => plan_fetches,
        metadata::PlanIsolatedFetches => plan_isolated_fetches,
        metadata::ListTransactions => list_transactions,
        metadata::DescribeTransaction => describe_transaction,
        metadata::JoinGroup => join_group,
        metadata::Heartbeat => heartbeat,
        metadata::LeaveGroup => leave_group,
        metadata::JoinClassicGroup => join_classic_group,
        metadata::SyncClassicGroup => sync_classic_group,
        metadata::HeartbeatClassicGroup => heartbeat_classic_group,
        metadata::PutQueue => put_queue,
        metadata::DescribeQueue => describe_queue,
        metadata::ListQueues => list_queues,
        metadata::ResetQueue => reset_queue,
        metadata::DeleteQueue => delete_queue,
        metadata::ReceiveMessages => receive_messages,
        metadata::SettleMessages => settle_messages,
        metadata::TakeDeadLetters => take_dead_letters,
        metadata::JoinQueue => join_queue,
        metadata::HeartbeatQueue => heartbeat_queue,
        metadata::AnnounceFrontend => announce_frontend,
        metadata::ReportLoad => report_load,
        metadata::ListFrontends => list_frontends,
        metadata::ReportHealth => report_health,
        metadata::ExchangeNotices => exchange_notices,
        metadata::TakeJob => take_job,
        metadata::FindOrphans => find_orphans,
        metadata::PlanMerge => plan_merge,
        metadata::PlanCompaction => plan_compaction,
        metadata::PlanPage => plan_page,
        metadata::FindDead => find_dead,
        metadata::DescribeMaintenance => describe_maintenance,
        metadata::PlanTable => plan_table,
        metadata::ListTables => list_tables,
        metadata::TakeTable => take_table,
        metadata::ListManifests => list_manifests,
        metadata::FindToken => find_token,
        metadata::DescribeUsage => describe_usage,
        metadata::AddNode => add_node,
        metadata::RemoveNode => remove_node,
        metadata::TransferLeadership => transfer_leadership,
        metadata::CheckpointState => checkpoint_state,
        metadata::UpgradeCluster => upgrade_cluster,
    };
    let status_handle = handle.clone();
    let router =
        router.unary(move |_: DescribeCluster| std::future::ready(Ok(status_handle.cluster_status())));
    feeds(router, handle, shutdown)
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
}

impl RequestVisitor for Calls<'_> {
    fn visit<R: CommandRequest>(self) -> Self {
        let Self { router, handle } = self;
        Self { router: unary! { router, handle; R => propose_request, }, handle }
    }
}

fn feeds(router: Router, handle: &Handle, shutdown: &CancellationToken) -> Router {
    let feeds = handle.clone();
    let stop = shutdown.clone();
    let router = router.server_stream(move |_: WatchCommits| {
        let notices = feeds.watch_commits().take_until(stop.clone().cancelled_owned());
        std::future::ready(feeds.while_current(notices))
    });
    let feeds = handle.clone();
    let stop = shutdown.clone();
    router.bidirectional::<WatchPartitions, _, _>(move |changes| {
        let notices = feeds.watch_partitions(changes).take_until(stop.clone().cancelled_owned());
        std::future::ready(feeds.while_current(notices))
    })
}
