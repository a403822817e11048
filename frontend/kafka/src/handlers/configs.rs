//! DescribeConfigs: the configuration of topics, brokers and groups.

pub(crate) mod alter;
pub(crate) mod list;
mod server_config;
mod uncopied;

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::Response;
use carnax_kafka::message::configs::{
    ConfigResource, ConfigResult, DescribeConfigsRequest, DescribedConfig, LazyConfigs,
};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::mirror::Phase;
use carnax_rpc::{DescribeTopic, TopicDescription, TopicRef};
use futures::StreamExt;

use super::groups::share;
use super::topics::{CONCURRENT_TOPICS, check_count};
use super::{repeated, topic_config};
use crate::brokers::leaders::is_lane;
use crate::error::{self, Refusal};
use crate::server::{KafkaServer, report};

/// The configuration of a resource.
#[derive(Debug)]
enum Described {
    /// The entries that a topic has set, and its phase in a mirror.
    Topic(ConfigEntries, Option<Phase>),
    Complete(Vec<DescribedConfig>),
}

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DescribeConfigsRequest,
) -> impl Response + use<> {
    repeated::remove(&mut request.resources, |(resource, _)| key(resource));
    let count = request.resources.len();
    let one = async |(resource, names): (ConfigResource, Option<Vec<String>>)| {
        let names: BTreeSet<String> = names.into_iter().flatten().collect();
        let (described, result) = match describe_one(server, caller, &resource, count).await {
            Ok(described) => (described, Ok(())),
            Err(refusal) => (Described::Complete(Vec::new()), Err(refusal)),
        };
        (config_result(resource, result), (described, names))
    };
    let all = futures::stream::iter(request.resources.into_iter().map(one)).buffered(CONCURRENT_TOPICS);
    let (results, described): (Vec<_>, Vec<_>) = all.boxed().unzip().await;
    let configs = move |index: usize| {
        let (described, names) = &described[index];
        let mut configs = match described {
            Described::Topic(stored, phase) => {
                topic_config::describe(stored).into_iter().chain(phase.map(topic_config::origin)).collect()
            }
            Described::Complete(configs) => configs.clone(),
        };
        configs.retain(|entry| names.is_empty() || names.contains(&entry.name));
        configs
    };
    let default_name: fn(&str) -> &str = server_config::default_name;
    LazyConfigs { results, configs, default_name: request.include_synonyms.then_some(default_name) }
}

async fn describe_one(
    server: &KafkaServer,
    caller: &Caller,
    resource: &ConfigResource,
    count: usize,
) -> Result<Described, Refusal> {
    check_count(count)?;
    if let Some(described) = uncopied::as_described(resource) {
        authorize(server, caller, Operation::DescribeConfigs, &described)?;
        return uncopied::describe(server, &described).await.map(Described::Complete);
    }
    authorize(server, caller, Operation::DescribeConfigs, resource)?;
    let name = resource.resource_name.as_str();
    let invalid = |reason: &str| Err(Refusal::new(KafkaError::InvalidRequest, reason));
    let node_id = server.brokers.node_id();
    let is_own = name == node_id.to_string() || name.parse().is_ok_and(is_lane);
    let configs = match resource.resource_type {
        ConfigResource::TOPIC => {
            let topic = find(server, name).await?;
            return Ok(Described::Topic(topic.config, topic.mirror.map(|mirror| mirror.phase)));
        }
        // The defaults of all brokers that were changed at run time.
        ConfigResource::BROKER if name.is_empty() => Vec::new(),
        _ if name.is_empty() => return invalid("the resource has no name"),
        ConfigResource::BROKER | ConfigResource::BROKER_LOGGER if !is_own => {
            return invalid(&format!("wrong broker id: expected {node_id}"));
        }
        ConfigResource::BROKER => {
            server_config::broker(server).await.map_err(|problem| refused(server, &problem))?
        }
        ConfigResource::GROUP => {
            let of_queue = share::config::describe(server, name).await?;
            [server_config::group(server), of_queue, server_config::share_group(server)].concat()
        }
        _ => Vec::new(),
    };
    Ok(Described::Complete(configs))
}

fn key(resource: &ConfigResource) -> (i8, String) {
    (resource.resource_type, resource.resource_name.clone())
}

/// Checks the type of a resource, and the permission on it.
fn authorize(
    server: &KafkaServer,
    caller: &Caller,
    operation: Operation,
    resource: &ConfigResource,
) -> Result<(), Refusal> {
    let name = resource.resource_name.as_str();
    let (resource, error) = match resource.resource_type {
        ConfigResource::TOPIC => (Resource::Topic(name), KafkaError::TopicAuthorizationFailed),
        ConfigResource::GROUP => (Resource::Group(name), KafkaError::GroupAuthorizationFailed),
        ConfigResource::BROKER | ConfigResource::BROKER_LOGGER | ConfigResource::CLIENT_METRICS => {
            (Resource::Cluster, KafkaError::ClusterAuthorizationFailed)
        }
        other => {
            return Err(Refusal::new(KafkaError::InvalidRequest, &format!("unknown resource type {other}")));
        }
    };
    caller.check(operation, resource).map_err(|problem| Refusal { error, ..refused(server, &problem) })
}

async fn find(server: &KafkaServer, name: &str) -> Result<TopicDescription, Refusal> {
    let name: TopicName = name.parse().map_err(|error| Refusal::new(KafkaError::InvalidTopic, &error))?;
    let query = DescribeTopic { topic: TopicRef { name, id: None }, with_offsets: false };
    server.services.client.query(query).await.map_err(|problem| refused(server, &problem))
}

fn config_result(resource: ConfigResource, result: Result<(), Refusal>) -> ConfigResult {
    let (error, error_message) = match result {
        Ok(()) => (KafkaError::None, None),
        Err(Refusal { error, message }) => (error, Some(message)),
    };
    ConfigResult { error, error_message, resource }
}

fn refused(server: &KafkaServer, problem: &Problem) -> Refusal {
    report(server, "configs", problem);
    let error = match problem.code {
        ErrorCode::InvalidValue => KafkaError::InvalidConfig,
        code => error::topic(code),
    };
    Refusal::new(error, &problem.detail)
}
