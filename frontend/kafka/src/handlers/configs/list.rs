//! ListConfigResources: the topics, the brokers and the configured share groups. No other resource has a configuration of its own.

use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use carnax_kafka::message::configs::ConfigResource;
use carnax_rpc::QueueDescription;
use carnax_rpc::acl::{Operation, Resource};

use crate::handlers::describe_cluster::refused;
use crate::handlers::groups::share;
use crate::handlers::metadata;
use crate::server::KafkaServer;

const TYPES: [i8; 5] = [
    ConfigResource::TOPIC,
    ConfigResource::BROKER,
    ConfigResource::BROKER_LOGGER,
    ConfigResource::CLIENT_METRICS,
    ConfigResource::GROUP,
];

pub(crate) async fn list(
    server: &KafkaServer,
    caller: &Caller,
    request: &ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let types = request.resource_types.as_slice();
    let (error, resources) = match resources(server, caller, if types.is_empty() { &TYPES } else { types })
        .await
    {
        Ok(_) if !types.iter().all(|one| TYPES.contains(one)) => (KafkaError::UnsupportedVersion, Vec::new()),
        Ok(resources) => (KafkaError::None, resources),
        Err(problem) => (refused(server, "ListConfigResources", &problem), Vec::new()),
    };
    ListConfigResourcesResponse { error, resources }
}

async fn resources(
    server: &KafkaServer,
    caller: &Caller,
    types: &[i8],
) -> Result<Vec<ConfigResource>, Problem> {
    caller.check(Operation::DescribeConfigs, Resource::Cluster)?;
    let resource = |resource_type, resource_name| ConfigResource { resource_type, resource_name };
    let mut resources = Vec::new();
    if types.contains(&ConfigResource::BROKER) {
        let brokers = server.brokers.get().await.brokers().into_iter();
        resources.extend(brokers.map(|broker| resource(ConfigResource::BROKER, broker.node_id.to_string())));
    }
    if types.contains(&ConfigResource::TOPIC) {
        let names = metadata::all_topics(server, caller, |topic| topic.name.to_string()).await?;
        resources.extend(names.into_iter().map(|name| resource(ConfigResource::TOPIC, name)));
    }
    if types.contains(&ConfigResource::GROUP) {
        let configured = |queue: &QueueDescription| {
            let name = queue.queue.as_str();
            (share::config::is_configured(queue) && caller.may(Operation::Describe, Resource::Group(name)))
                .then(|| resource(ConfigResource::GROUP, name.to_owned()))
        };
        resources.extend(share::queues::list(server, configured).await?);
    }
    Ok(resources)
}
