//! What tools ask about the cluster: its brokers, the sizes of partitions, and lists that are always empty.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::metadata::{DescribeTopic, TopicRef};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_kafka::KafkaError;
use carnax_kafka::message::cluster::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest, DescribeLogDirsResponse,
    EmptyList,
};
use futures::StreamExt;

use super::server::{KafkaServer, report};
use super::{client_zone, error, metadata};
use crate::access::Caller;

/// Concurrent topic queries per request.
const CONCURRENT_TOPICS: usize = 16;
/// The name of the folder in which a broker seems to have its partitions.
const LOG_DIR: &str = "/object-store";

pub(super) async fn brokers(
    server: &KafkaServer,
    client_id: &str,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let brokers = server.brokers.get().await;
    let cluster_id = server.cluster().await.id;
    let error = match &cluster_id {
        _ if !request.is_for_brokers => KafkaError::MismatchedEndpointType,
        Some(_) => KafkaError::None,
        None => KafkaError::RequestTimedOut,
    };
    DescribeClusterResponse {
        error,
        cluster_id: cluster_id.unwrap_or_default(),
        controller_id: brokers
            .nearest(server.brokers.node_id(), "", client_zone::of_client(client_id))
            .node_id,
        brokers: brokers.brokers(),
    }
}

/// No partition is ever moved between frontends, and quotas belong to tokens and topics instead of users and client ids.
pub(super) fn empty_list(server: &KafkaServer, caller: &Caller, api: &str) -> EmptyList {
    let checked = caller.check(Operation::Describe, Resource::Cluster);
    EmptyList { error: checked.map_or_else(|problem| refused(server, api, &problem), |()| KafkaError::None) }
}

/// Clients ask all brokers and add up the sizes. So each partition is listed by its leader only.
pub(super) async fn log_dirs(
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
    let wanted = request.topics.map(|topics| {
        let mut wanted = BTreeMap::<String, BTreeSet<i32>>::new();
        for (name, partitions) in topics {
            wanted.entry(name).or_default().extend(partitions);
        }
        wanted
    });
    let mut names = metadata::all_topics(server, caller, |topic| topic.name.clone()).await?;
    names.retain(|name| wanted.as_ref().is_none_or(|wanted| wanted.contains_key(name.as_str())));
    let describe = |name: TopicName| {
        server.api.client.query(DescribeTopic { topic: TopicRef { name, id: None }, with_offsets: true })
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
pub(super) fn refused(server: &KafkaServer, api: &str, problem: &Problem) -> KafkaError {
    report(server, api, problem);
    match error::topic(problem.code) {
        KafkaError::TopicAuthorizationFailed => KafkaError::ClusterAuthorizationFailed,
        error => error,
    }
}
