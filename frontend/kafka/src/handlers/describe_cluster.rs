//! What tools ask about the cluster: its brokers, the sizes of partitions, and lists that are always empty.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_kafka::message::cluster::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest, DescribeLogDirsResponse,
    EmptyList,
};
use carnax_kafka::{ApiKey, KafkaError};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DescribeTopic, TopicRef};
use futures::StreamExt;

use super::topics::CONCURRENT_TOPICS;
use super::{authorized, metadata, repeated};
use crate::server::{KafkaServer, report};
use crate::{client, error};

/// The name of the folder in which a broker seems to have its partitions.
pub(crate) const LOG_DIR: &str = "/object-store";

pub(crate) async fn brokers(
    server: &KafkaServer,
    caller: &Caller,
    client_id: &str,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let failed = |error| DescribeClusterResponse { error, controller_id: -1, ..Default::default() };
    if let Some(error) = request.endpoint_error {
        return failed(error);
    }
    let Some(cluster_id) = server.cluster_id().await else { return failed(KafkaError::RequestTimedOut) };
    let brokers = server.brokers.get().await;
    let controller = brokers.nearest(server.brokers.node_id(), "", client::id::zone(client_id));
    let operations = || authorized::operations(caller, Resource::Cluster);
    DescribeClusterResponse {
        error: KafkaError::None,
        cluster_id,
        controller_id: controller.node_id,
        brokers: brokers.brokers(),
        authorized_operations: request.include_authorized_operations.then(operations),
    }
}

/// No partition is ever moved between frontends, and quotas belong to tokens and topics instead of users and client ids.
pub(crate) fn empty_list(
    server: &KafkaServer,
    caller: &Caller,
    api: ApiKey,
    filter_error: Option<KafkaError>,
) -> EmptyList {
    let operation =
        if api == ApiKey::DescribeClientQuotas { Operation::DescribeConfigs } else { Operation::Describe };
    let error = match caller.check(operation, Resource::Cluster) {
        Ok(()) => filter_error.unwrap_or(KafkaError::None),
        Err(problem) => refused(server, api.name(), &problem),
    };
    EmptyList { error }
}

/// Clients ask all brokers and add up the sizes. So each partition is listed by its leader only.
pub(crate) async fn log_dirs(
    server: &KafkaServer,
    caller: &Caller,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let (error, topics) = match sizes(server, caller, request).await {
        Ok(topics) => (KafkaError::None, topics),
        Err(problem) => (refused(server, "DescribeLogDirs", &problem), Vec::new()),
    };
    DescribeLogDirsResponse { error, log_dir: LOG_DIR.to_owned(), topics }
}

async fn sizes(
    server: &KafkaServer,
    caller: &Caller,
    request: DescribeLogDirsRequest,
) -> Result<Vec<(String, Vec<(i32, i64)>)>, Problem> {
    caller.check(Operation::Describe, Resource::Cluster)?;
    let wanted = request.topics.map(repeated::by_topic);
    let names: Vec<TopicName> = match &wanted {
        Some(wanted) => {
            let visible = wanted.keys().filter(|name| caller.may(Operation::Describe, Resource::Topic(name)));
            visible.filter_map(|name| name.parse().ok()).collect()
        }
        None => metadata::all_topics(server, caller, |topic| topic.name.clone()).await?,
    };
    let describe = |name: TopicName| {
        server.services.client.query(DescribeTopic { topic: TopicRef { name, id: None }, with_offsets: true })
    };
    let mut described = futures::stream::iter(names).map(describe).buffered(CONCURRENT_TOPICS).boxed();
    let brokers = server.brokers.get().await;
    let mut topics = Vec::new();
    while let Some(topic) = described.next().await {
        let topic = match topic {
            Err(problem) if problem.code == ErrorCode::TopicNotFound => continue,
            topic => topic?,
        };
        let wanted = wanted.as_ref().and_then(|wanted| wanted.get(topic.name.as_str()));
        let partitions: Vec<(i32, i64)> = (0..i32::MAX)
            .zip(&topic.offsets)
            .filter(|(index, _)| wanted.is_none_or(|wanted| wanted.contains(index)))
            .filter(|(index, _)| {
                brokers.leader(topic.topic_id, index.unsigned_abs(), None) == server.brokers.node_id()
            })
            .map(|(index, partition)| (index, i64::try_from(partition.bytes).unwrap_or(i64::MAX)))
            .collect();
        if !partitions.is_empty() {
            topics.push((topic.name.to_string(), partitions));
        }
    }
    Ok(topics)
}

/// The error of a request that needs a permission on the cluster.
pub(crate) fn refused(server: &KafkaServer, api: &str, problem: &Problem) -> KafkaError {
    report(server, api, problem);
    match error::topic(problem.code) {
        KafkaError::TopicAuthorizationFailed => KafkaError::ClusterAuthorizationFailed,
        error => error,
    }
}
