//! AlterConfigs and IncrementalAlterConfigs. Only the configuration of topics and share groups can be changed.

use std::collections::BTreeSet;

use carnax_core::topic::ConfigEntries;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::KafkaError;
use carnax_kafka::message::configs::{
    AlterConfigsRequest, AlterConfigsResponse, ConfigChange, ConfigResource, ConfigType,
    IncrementalAlterConfigsRequest,
};
use carnax_rpc::acl::Operation;
use carnax_rpc::{AlterTopic, TopicConfig, TopicRef};
use serde_json::json;

use super::{authorize, config_result, find, key, refused, server_config};
use crate::error::Refusal;
use crate::handlers::groups::share;
use crate::handlers::repeated;
use crate::handlers::topic_config::{self, Changes, DEFAULTS};
use crate::server::KafkaServer;

/// What happens to the entries that a request does not name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OtherEntries {
    Kept,
    Reset,
}

/// Replaces the configuration: entries that are not listed get their default.
pub(crate) async fn replace(
    server: &KafkaServer,
    caller: &Caller,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let set = |(name, value)| ConfigChange { name, operation: ConfigChange::SET, value };
    let resources = request.resources.into_iter();
    let resources = resources.map(|(resource, entries)| (resource, entries.into_iter().map(set).collect()));
    let request = IncrementalAlterConfigsRequest {
        resources: resources.collect(),
        validate_only: request.validate_only,
    };
    change(server, caller, request, OtherEntries::Reset).await
}

/// Changes single entries.
pub(crate) async fn change(
    server: &KafkaServer,
    caller: &Caller,
    mut request: IncrementalAlterConfigsRequest,
    others: OtherEntries,
) -> AlterConfigsResponse {
    let repeated = repeated::remove(&mut request.resources, |(resource, _)| key(resource));
    let mut responses = Vec::with_capacity(request.resources.len());
    for (resource, changes) in request.resources {
        let result = match repeated.contains(&key(&resource)) {
            true => Err(invalid("resource named more than once in the request")),
            false => alter(server, caller, &resource, changes, others, request.validate_only).await,
        };
        responses.push(config_result(resource, result));
    }
    AlterConfigsResponse { responses }
}

async fn alter(
    server: &KafkaServer,
    caller: &Caller,
    resource: &ConfigResource,
    given: Vec<ConfigChange>,
    others: OtherEntries,
    validate_only: bool,
) -> Result<(), Refusal> {
    check_form(&given)?;
    authorize(server, caller, Operation::AlterConfigs, resource)?;
    if resource.resource_type == ConfigResource::GROUP
        && given.iter().all(|change| change.name.starts_with(share::config::PREFIX))
    {
        let mut changes = if others == OtherEntries::Reset { share::config::resets() } else { Vec::new() };
        changes.extend(given);
        let fixed = server_config::share_group(server);
        return Box::pin(share::config::alter(
            server,
            caller,
            &resource.resource_name,
            changes,
            &fixed,
            validate_only,
        ))
        .await;
    }
    if resource.resource_type != ConfigResource::TOPIC {
        let reason = "only topics and share groups can be configured here: use `carnax cluster settings` and the options of the frontends";
        return if given.is_empty() { Ok(()) } else { Err(invalid(reason)) };
    }
    if resource.resource_name.is_empty() {
        return Err(invalid("the topic has no name"));
    }
    // As in Kafka, invalid entries are reported before a missing topic.
    let topic = match find(server, &resource.resource_name).await {
        Err(refusal) if refusal.error != KafkaError::UnknownTopicOrPartition => return Err(refusal),
        found => found,
    };
    let current = topic.as_ref().map(|topic| topic.config.clone()).unwrap_or_default();
    let resets = current
        .keys()
        .filter(|name| others == OtherEntries::Reset && !TopicConfig::attributes_of(name).is_kept)
        .map(|name| (name.clone(), None));
    let changes = topic_config::translate(resets.chain(combine(&current, given)?));
    let entries = topic_config::apply(&current, &changes)?;
    let topic = topic?;
    // MirrorMaker repeats the configuration of all topics every few minutes.
    if validate_only || entries == current {
        return Ok(());
    }
    let topic = TopicRef { name: topic.name, id: Some(topic.topic_id) };
    let change =
        Change::new("topic.alter", format_args!("topic/{}", topic.name)).with(json!({"config": changes}));
    let command = AlterTopic { topic, partitions: None, config: changes };
    let altered = server.services.change(caller, change, topic_config::send(server, command)).await;
    altered.map(drop).map_err(|problem| refused(server, &problem))
}

fn check_form(changes: &[ConfigChange]) -> Result<(), Refusal> {
    let mut names = BTreeSet::new();
    for ConfigChange { name, operation, value } in changes {
        if !names.insert(name) {
            return Err(invalid(&format!("entry {name} named more than once")));
        }
        if !(ConfigChange::SET..=ConfigChange::SUBTRACT).contains(operation) {
            return Err(invalid(&format!("unknown operation {operation} for {name}")));
        }
        if value.is_none() && *operation != ConfigChange::DELETE {
            return Err(invalid(&format!("no value for {name}")));
        }
    }
    Ok(())
}

/// The values that result from changes.
fn combine(current: &ConfigEntries, changes: Vec<ConfigChange>) -> Result<Changes, Refusal> {
    let mut result = Changes::new();
    for ConfigChange { name, operation, value } in changes {
        let value = match operation {
            ConfigChange::SET => value,
            ConfigChange::DELETE => None,
            _ if topic_config::value_type(&name) != ConfigType::List => {
                return Err(Refusal::new(KafkaError::InvalidConfig, &format!("{name} is not a list")));
            }
            _ => {
                let list = current.get(&name).or_else(|| DEFAULTS.get(&name));
                let (list, given) = (words(list), words(value.as_ref()));
                let changed: Vec<&str> = match operation {
                    ConfigChange::APPEND => [list.clone(), without(given, &list)].concat(),
                    _ => without(list, &given),
                };
                Some(changed.join(","))
            }
        };
        result.insert(name, value);
    }
    Ok(result)
}

fn words(list: Option<&String>) -> Vec<&str> {
    list.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|word| !word.is_empty()).collect()
}

fn without<'a>(mut words: Vec<&'a str>, others: &[&str]) -> Vec<&'a str> {
    words.retain(|word| !others.contains(word));
    words
}

fn invalid(reason: &str) -> Refusal {
    Refusal::new(KafkaError::InvalidRequest, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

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
    }
}
