//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs: the configuration of topics.

use std::collections::BTreeMap;

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::metadata::{AlterTopic, DescribeTopic, TopicDescription, TopicRef};
use carnax_core::problem::Problem;
use carnax_core::topic::{ConfigEntries, TopicConfig, TopicName};
use carnax_kafka::KafkaError;
use carnax_kafka::message::configs::{
    AlterConfigsRequest, AlterConfigsResponse, ConfigChange, ConfigResource, ConfigResult, ConfigType,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribedConfig, DescribedConfigs,
    IncrementalAlterConfigsRequest,
};

use super::error::{self, Refusal};
use super::repeated::{self, TOPIC_REPEATED};
use super::server::{KafkaServer, report};
use super::topic_config;
use super::topics::check_count;
use crate::access::Caller;
use crate::metadata_client::CommandError;

/// New values; `None` restores the default.
type Changes = BTreeMap<String, Option<String>>;

pub(super) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    repeated::remove(&mut request.resources, |(resource, _)| key(resource));
    let count = request.resources.len();
    let mut results = Vec::with_capacity(request.resources.len());
    for (resource, names) in request.resources {
        let described = match (check_count(count), resource.resource_type) {
            (Err(refusal), _) => Err(refusal),
            (_, ConfigResource::TOPIC) => {
                find(server, caller, Operation::Describe, &resource).await.map(|topic| entries(&topic.config))
            }
            (_, ConfigResource::BROKER) => broker_entries(server, caller),
            _ => Err(unsupported_resource(&resource)),
        };
        let (mut configs, result) = match described {
            Ok(configs) => (configs, Ok(())),
            Err(refusal) => (Vec::new(), Err(refusal)),
        };
        configs.retain(|entry| names.as_ref().is_none_or(|names| names.contains(&entry.name)));
        results.push(DescribedConfigs { result: config_result(resource, result), configs });
    }
    DescribeConfigsResponse { results }
}

/// Replaces the configuration: entries that are not listed get their default.
pub(super) async fn replace(
    server: &KafkaServer,
    caller: &Caller,
    mut request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let repeated = repeated::remove(&mut request.resources, |(resource, _)| key(resource));
    let mut responses = Vec::with_capacity(request.resources.len());
    for (resource, configs) in request.resources {
        let result = match find(server, caller, Operation::Alter, &resource).await {
            Ok(_) if repeated.contains(&key(&resource)) => {
                Err(Refusal::new(KafkaError::InvalidRequest, TOPIC_REPEATED))
            }
            Ok(topic) => {
                // Not all names: some may need a newer feature level.
                let mut changes: Changes = topic.config.keys().map(|name| (name.clone(), None)).collect();
                changes.extend(configs.into_iter().filter(|(name, _)| !topic_config::has_no_effect(name)));
                alter(server, &topic, changes, request.validate_only).await
            }
            Err(refusal) => Err(refusal),
        };
        responses.push(config_result(resource, result));
    }
    AlterConfigsResponse { responses }
}

/// Changes single entries.
pub(super) async fn change(
    server: &KafkaServer,
    caller: &Caller,
    mut request: IncrementalAlterConfigsRequest,
) -> AlterConfigsResponse {
    let repeated = repeated::remove(&mut request.resources, |(resource, _)| key(resource));
    let mut responses = Vec::with_capacity(request.resources.len());
    for (resource, changes) in request.resources {
        let result = match find(server, caller, Operation::Alter, &resource).await {
            Ok(_) if repeated.contains(&key(&resource)) => {
                Err(Refusal::new(KafkaError::InvalidRequest, TOPIC_REPEATED))
            }
            Ok(topic) => match combine(&topic.config, changes) {
                Ok(changes) => alter(server, &topic, changes, request.validate_only).await,
                Err(refusal) => Err(refusal),
            },
            Err(refusal) => Err(refusal),
        };
        responses.push(config_result(resource, result));
    }
    AlterConfigsResponse { responses }
}

fn key(resource: &ConfigResource) -> (i8, String) {
    (resource.resource_type, resource.resource_name.clone())
}

async fn find(
    server: &KafkaServer,
    caller: &Caller,
    operation: Operation,
    resource: &ConfigResource,
) -> Result<TopicDescription, Refusal> {
    if resource.resource_type != ConfigResource::TOPIC {
        return Err(unsupported_resource(resource));
    }
    let refused = |problem| refused(server, &problem);
    let name = &resource.resource_name;
    let topic: TopicName = name.parse().map_err(|error| Refusal::new(KafkaError::InvalidTopic, &error))?;
    caller.check(operation, Resource::Topic(name)).map_err(refused)?;
    let topic = TopicRef { name: topic, id: None };
    server.api.client.query(DescribeTopic { topic, with_offsets: false }).await.map_err(refused)
}

async fn alter(
    server: &KafkaServer,
    topic: &TopicDescription,
    changes: Changes,
    validate_only: bool,
) -> Result<(), Refusal> {
    let set = changes.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?)));
    TopicConfig::from_entries(&set.collect())
        .map_err(|error| Refusal::new(KafkaError::InvalidConfig, &error))?;
    if validate_only {
        return Ok(());
    }
    let topic = TopicRef { name: topic.name.clone(), id: Some(topic.topic_id) };
    let command = AlterTopic { topic, partitions: None, config: changes };
    let altered = server.api.client.command(command).await.map_err(CommandError::into_problem);
    server.api.topics.insert(&altered.map_err(|problem| refused(server, &problem))?);
    Ok(())
}

/// The values that result from changes.
fn combine(current: &ConfigEntries, changes: Vec<ConfigChange>) -> Result<Changes, Refusal> {
    let mut result = Changes::new();
    for ConfigChange { name, operation, value } in changes {
        // MirrorMaker resets all entries that its source does not set, also in clusters whose level is too low for them.
        let resets_nothing = operation == ConfigChange::DELETE
            && !current.contains_key(&name)
            && TopicConfig::level_of(&name) == Some(12);
        if resets_nothing || topic_config::has_no_effect(&name) {
            continue;
        }
        let words = || {
            let current = topic_config::effective(current).remove(&name).unwrap_or_default();
            current.split(',').filter(|word| !word.is_empty()).map(str::to_owned).collect::<Vec<_>>()
        };
        let given = value.clone().unwrap_or_default();
        let is_given = |word: &String| given.split(',').any(|given| given == word.as_str());
        let is_list = topic_config::value_type(&name) == ConfigType::List;
        let value = match operation {
            ConfigChange::SET => value,
            ConfigChange::DELETE => None,
            ConfigChange::APPEND if is_list => {
                let kept = words().into_iter().filter(|word| !is_given(word));
                Some(kept.chain([given.clone()]).collect::<Vec<_>>().join(","))
            }
            ConfigChange::SUBTRACT if is_list => {
                Some(words().into_iter().filter(|word| !is_given(word)).collect::<Vec<_>>().join(","))
            }
            _ => {
                let reason = format!("operation {operation} is not possible for {name}");
                return Err(Refusal::new(KafkaError::InvalidConfig, &reason));
            }
        };
        result.insert(name, value);
    }
    Ok(result)
}

fn entries(config: &ConfigEntries) -> Vec<DescribedConfig> {
    let defaults = TopicConfig::default().to_entries();
    let entry = |(name, value): (String, String)| DescribedConfig {
        default: defaults.get(&name).cloned().unwrap_or_default(),
        is_set: config.contains_key(&name),
        read_only: false,
        config_type: topic_config::value_type(&name),
        name,
        value,
    };
    topic_config::effective(config).into_iter().map(entry).collect()
}

/// What tools ask a broker for. The settings of a cluster are available over HTTP.
fn broker_entries(server: &KafkaServer, caller: &Caller) -> Result<Vec<DescribedConfig>, Refusal> {
    caller.check(Operation::Describe, Resource::Cluster).map_err(|problem| {
        report(server, "DescribeConfigs", &problem);
        Refusal::new(KafkaError::ClusterAuthorizationFailed, &problem.detail)
    })?;
    let partitions = server.api.settings.kafka.kafka_auto_create_partitions;
    let entry = |name: &str, value: String| DescribedConfig {
        name: name.to_owned(),
        default: value.clone(),
        value,
        is_set: false,
        read_only: true,
        config_type: ConfigType::String,
    };
    Ok(vec![
        entry("auto.create.topics.enable", (partitions > 0).to_string()),
        entry("default.replication.factor", "1".to_owned()),
        entry("num.partitions", partitions.max(1).to_string()),
    ])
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

fn unsupported_resource(resource: &ConfigResource) -> Refusal {
    let reason =
        format!("resources of type {} have no configuration that can be changed", resource.resource_type);
    Refusal::new(KafkaError::InvalidRequest, &reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_of_level_12_is_reset_only_if_it_is_set() {
        let name = "max.compaction.lag.ms".to_owned();
        let reset =
            || vec![ConfigChange { name: name.clone(), operation: ConfigChange::DELETE, value: None }];
        assert_eq!(combine(&ConfigEntries::new(), reset()).unwrap(), Changes::new());
        let current = ConfigEntries::from([(name.clone(), "5".to_owned())]);
        assert_eq!(combine(&current, reset()).unwrap(), Changes::from([(name.clone(), None)]));
    }

    #[test]
    fn words_are_added_to_and_removed_from_lists_only() {
        let change = |name: &str, operation, value: &str| ConfigChange {
            name: name.to_owned(),
            operation,
            value: Some(value.to_owned()),
        };
        let policy = |operation, value| {
            let changes = vec![change("cleanup.policy", operation, value)];
            combine(&ConfigEntries::new(), changes).unwrap().remove("cleanup.policy").unwrap().unwrap()
        };
        assert_eq!(policy(ConfigChange::SET, "compact"), "compact");
        assert_eq!(policy(ConfigChange::APPEND, "compact"), "delete,compact");
        assert_eq!(policy(ConfigChange::APPEND, "delete"), "delete");
        assert_eq!(policy(ConfigChange::SUBTRACT, "delete"), "");
        let changes = vec![change("retention.ms", ConfigChange::APPEND, "1")];
        assert_eq!(combine(&ConfigEntries::new(), changes).unwrap_err().error, KafkaError::InvalidConfig);
        let changes = vec![change("segment.bytes", ConfigChange::SET, "1")];
        assert_eq!(combine(&ConfigEntries::new(), changes).unwrap(), Changes::new());
    }
}
