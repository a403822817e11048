//! Tells a mirror what this cluster has that it does not copy. The counts are entries of resource types that Kafka lacks.

use carnax_kafka::KafkaError;
use carnax_kafka::message::configs::{ConfigResource, ConfigType, DescribedConfig};
use carnax_rpc::mirror::{CountUncopied, Holder};

use super::refused;
use crate::error::Refusal;
use crate::server::KafkaServer;

/// The resource whose permission a request for counts needs; `None` for other requests.
pub(super) fn as_described(resource: &ConfigResource) -> Option<ConfigResource> {
    let resource_type = match resource.resource_type {
        Holder::CLUSTER => ConfigResource::BROKER,
        Holder::TOPIC => ConfigResource::TOPIC,
        Holder::QUEUE => ConfigResource::GROUP,
        _ => return None,
    };
    Some(ConfigResource { resource_type, resource_name: resource.resource_name.clone() })
}

pub(super) async fn describe(
    server: &KafkaServer,
    resource: &ConfigResource,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let name = &resource.resource_name;
    let holder = match resource.resource_type {
        ConfigResource::TOPIC => name.parse().ok().map(Holder::Topic),
        ConfigResource::GROUP => name.parse().ok().map(Holder::Queue),
        _ => Some(Holder::Cluster),
    };
    let holder = holder.ok_or_else(|| Refusal::new(KafkaError::InvalidRequest, "invalid name"))?;
    let counts = server.services.client.query(CountUncopied { holder }).await;
    let entry = |(name, count): (String, u64)| DescribedConfig {
        name,
        value: count.to_string(),
        default: "0".to_owned(),
        is_set: false,
        read_only: true,
        config_type: ConfigType::Long,
    };
    Ok(counts.map_err(|problem| refused(server, &problem))?.into_iter().map(entry).collect())
}
