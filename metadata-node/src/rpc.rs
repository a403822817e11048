//! The RPC calls of frontends and other nodes. The [`Handle`] answers them.

use carnax_core::metadata::{
    AddNode, AlterSettings, AlterToken, AlterTopic, AnnounceFrontend, CheckpointState, CommitOffsets,
    CommitSegments, CreateScramToken, CreateToken, CreateTopic, DeleteGroup, DeleteTopic, DeleteWakeup,
    DescribeCluster, DescribeFencingToken, DescribeGroup, DescribeMaintenance, DescribeProducer,
    DescribeSettings, DescribeTopic, DescribeUsage, FetchOffsets, FindDead, FindOrphans, FindScramKeys,
    FindToken, FinishCompaction, ForgetDead, Heartbeat, HeartbeatClassicGroup, JoinClassicGroup, JoinGroup,
    LeaveGroup, ListDead, ListGroups, ListKafkaProducers, ListManifests, ListPages, ListTokens, ListTopics,
    ListWakeups, OpenKafkaProducer, OpenSession, PlanCompaction, PlanFetch, PlanFetches, PlanMerge, PlanPage,
    PutWakeup, RaiseProducerEpoch, RemoveNode, ReplaceByPage, ReplaceSlices, ReportHealth, ReportJob,
    ReportUsage, RevokeToken, SetFencingToken, SyncClassicGroup, TakeJob, TouchToken, TransferLeadership,
    TrimPartition, UpgradeCluster, WatchCommits, WatchPartitions,
};
use carnax_platform::rpc::Router;
use futures::stream::StreamExt;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

/// All calls except those between Raft nodes. Streams end when `shutdown` is cancelled.
pub(crate) fn router(handle: &Handle, shutdown: &CancellationToken) -> Router {
    let router = commands(Router::new(), handle);
    let router = topics(router, handle);
    let router = feeds(router, handle, shutdown);
    let router = groups(router, handle);
    let router = jobs(router, handle);
    let router = access(router, handle);
    membership(router, handle)
}

/// Adds a call with one response, which a method of the handle returns.
macro_rules! unary {
    ($router:expr, $handle:expr, $request:ty, $method:ident) => {{
        let handle = $handle.clone();
        $router.unary(move |request: $request| {
            let handle = handle.clone();
            async move { handle.$method(request).await }
        })
    }};
}

/// Adds calls whose requests are proposed as commands without further work.
macro_rules! proposals {
    ($router:expr, $handle:expr, $($request:ty),* $(,)?) => {{
        let router = $router;
        $(let router = unary!(router, $handle, $request, propose_request);)*
        router
    }};
}

fn commands(router: Router, handle: &Handle) -> Router {
    proposals!(
        router,
        handle,
        OpenSession,
        AlterTopic,
        DeleteTopic,
        TrimPartition,
        RaiseProducerEpoch,
        SetFencingToken,
        AlterSettings,
        CommitOffsets,
        DeleteGroup,
        OpenKafkaProducer,
        PutWakeup,
        DeleteWakeup,
        CreateToken,
        CreateScramToken,
        AlterToken,
        RevokeToken,
        TouchToken,
        ReportUsage,
        ReportJob,
        ReplaceSlices,
        ReplaceByPage,
        FinishCompaction,
        ForgetDead,
    )
}

fn topics(router: Router, handle: &Handle) -> Router {
    let router = unary!(router, handle, CommitSegments, commit_segments);
    let router = unary!(router, handle, CreateTopic, create_topic);
    let router = unary!(router, handle, PlanFetch, plan_fetch);
    let router = unary!(router, handle, PlanFetches, plan_fetches);
    let router = unary!(router, handle, DescribeTopic, describe_topic);
    let router = unary!(router, handle, ListTopics, list_topics);
    let router = unary!(router, handle, DescribeProducer, describe_producer);
    let router = unary!(router, handle, ListKafkaProducers, list_kafka_producers);
    let router = unary!(router, handle, DescribeFencingToken, describe_fencing_token);
    unary!(router, handle, ListWakeups, list_wakeups)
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

fn groups(router: Router, handle: &Handle) -> Router {
    let router = unary!(router, handle, JoinGroup, join_group);
    let router = unary!(router, handle, Heartbeat, heartbeat);
    let router = unary!(router, handle, LeaveGroup, leave_group);
    let router = unary!(router, handle, JoinClassicGroup, join_classic_group);
    let router = unary!(router, handle, SyncClassicGroup, sync_classic_group);
    let router = unary!(router, handle, HeartbeatClassicGroup, heartbeat_classic_group);
    let router = unary!(router, handle, AnnounceFrontend, announce_frontend);
    let router = unary!(router, handle, ReportHealth, report_health);
    let router = unary!(router, handle, FetchOffsets, fetch_offsets);
    let router = unary!(router, handle, DescribeGroup, describe_group);
    unary!(router, handle, ListGroups, list_groups)
}

fn jobs(router: Router, handle: &Handle) -> Router {
    let router = unary!(router, handle, TakeJob, take_job);
    let router = unary!(router, handle, FindOrphans, find_orphans);
    let router = unary!(router, handle, PlanMerge, plan_merge);
    let router = unary!(router, handle, PlanCompaction, plan_compaction);
    let router = unary!(router, handle, PlanPage, plan_page);
    let router = unary!(router, handle, FindDead, find_dead);
    let router = unary!(router, handle, DescribeMaintenance, describe_maintenance);
    let router = unary!(router, handle, ListManifests, list_manifests);
    let router = unary!(router, handle, ListPages, list_pages);
    unary!(router, handle, ListDead, list_dead)
}

fn access(router: Router, handle: &Handle) -> Router {
    let router = unary!(router, handle, ListTokens, list_tokens);
    let router = unary!(router, handle, FindToken, find_token);
    let router = unary!(router, handle, FindScramKeys, find_scram_keys);
    let router = unary!(router, handle, DescribeUsage, describe_usage);
    unary!(router, handle, DescribeSettings, describe_settings)
}

fn membership(router: Router, handle: &Handle) -> Router {
    let status_handle = handle.clone();
    let router = router.unary(move |_: DescribeCluster| {
        let status = status_handle.cluster_status();
        async move { Ok(status) }
    });
    let router = unary!(router, handle, AddNode, add_node);
    let router = unary!(router, handle, RemoveNode, remove_node);
    let router = unary!(router, handle, TransferLeadership, transfer_leadership);
    let router = unary!(router, handle, CheckpointState, checkpoint_state);
    unary!(router, handle, UpgradeCluster, upgrade_cluster)
}
