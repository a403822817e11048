//! The entries `share.*` of the configuration of a group, which are the settings of its queue.

use std::collections::BTreeMap;

use carnax_core::name::GroupName;
use carnax_core::topic::ConfigEntries;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::KafkaError;
use carnax_kafka::message::configs::{ConfigChange, ConfigType, DescribedConfig};
use carnax_rpc::{PutQueue, QueueConfig, QueueDescription, QueueStart};
use serde_json::json;

use super::queues;
use crate::error::Refusal;
use crate::server::KafkaServer;

/// The start of the names of all entries.
pub(crate) const PREFIX: &str = "share.";
const AUTO_OFFSET_RESET: &str = "share.auto.offset.reset";
const ENTRIES: [(&str, &str); 2] = QueueConfig::KAFKA_NAMES;

/// The settings of a queue. The default is that of one that does not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Settings {
    start: QueueStart,
    config: ConfigEntries,
}

/// The entries of a group that can be changed.
pub(crate) async fn describe(server: &KafkaServer, group: &str) -> Result<Vec<DescribedConfig>, Refusal> {
    let settings = match group.parse::<GroupName>() {
        Ok(queue) => Settings::find(server, &queue).await?.unwrap_or_default(),
        Err(_) => Settings::default(),
    };
    Ok(settings.describe())
}

/// Whether a queue has an entry that is not the default.
pub(crate) fn is_configured(queue: &QueueDescription) -> bool {
    queue.start != QueueStart::default() || ENTRIES.iter().any(|(_, name)| queue.config.contains_key(*name))
}

/// Changes that restore the defaults.
pub(crate) fn resets() -> Vec<ConfigChange> {
    let names = ENTRIES.iter().map(|(name, _)| *name).chain([AUTO_OFFSET_RESET]);
    names
        .map(|name| ConfigChange { name: name.to_owned(), operation: ConfigChange::DELETE, value: None })
        .collect()
}

/// Applies changes in their order. The first real change creates the queue, because users configure a group before its
/// first member joins. The entries in `fixed` accept only the value that they have.
pub(crate) async fn alter(
    server: &KafkaServer,
    caller: &Caller,
    group: &str,
    changes: Vec<ConfigChange>,
    fixed: &[DescribedConfig],
    validate_only: bool,
) -> Result<(), Refusal> {
    let queue: GroupName = group.parse().map_err(|error| Refusal::new(KafkaError::InvalidGroupId, &error))?;
    let found = Settings::find(server, &queue).await?;
    let is_new = found.is_none();
    let current = found.unwrap_or_default();
    let mut changed = current.clone();
    for change in changes {
        changed
            .apply(change, fixed)
            .map_err(|message| Refusal { error: KafkaError::InvalidConfig, message })?;
    }
    if validate_only || changed == current {
        return Ok(());
    }
    let names = ENTRIES.into_iter().map(|(_, name)| name);
    let config: BTreeMap<String, Option<String>> = names
        .filter(|name| changed.config.get(*name) != current.config.get(*name))
        .map(|name| (name.to_owned(), changed.config.get(name).cloned()))
        .collect();
    // Only a command with a start position creates the queue.
    let start = (is_new || changed.start != current.start).then_some(changed.start);
    let change = Change::new("queue.put", format_args!("group/{queue}"))
        .with(json!({"start": start, "config": config}));
    let command = PutQueue { queue, topics: None, start, config, token: caller.account().cloned() };
    let put =
        server.services.change(caller, change, server.services.client.idempotent_command(command)).await;
    put.map(drop).map_err(|error| queues::refusal(server, &error.into_problem()))
}

impl Settings {
    async fn find(server: &KafkaServer, queue: &GroupName) -> Result<Option<Self>, Refusal> {
        let found = queues::find(server, queue, false).await?;
        Ok(found.map(|queue| Self { start: queue.start, config: queue.config }))
    }

    fn describe(&self) -> Vec<DescribedConfig> {
        let entry = |name: &str, set: Option<&str>, default: &str, config_type| DescribedConfig {
            name: name.to_owned(),
            value: set.unwrap_or(default).to_owned(),
            default: default.to_owned(),
            is_set: set.is_some(),
            read_only: false,
            config_type,
        };
        let start = (self.start == QueueStart::Earliest).then_some("earliest");
        let defaults = QueueConfig::default().to_entries();
        let numbers = ENTRIES.into_iter().map(|(name, of_queue)| {
            entry(name, self.config.get(of_queue).map(String::as_str), &defaults[of_queue], ConfigType::Int)
        });
        // For mirrors. A share group that only Kafka clients have configured has none.
        let others = self.config.iter().filter(|(name, _)| ENTRIES.iter().all(|(_, known)| known != name));
        let others = others.map(|(name, value)| DescribedConfig {
            read_only: true,
            ..entry(
                &QueueConfig::kafka_name(name),
                Some(value),
                defaults.get(name).map_or("", String::as_str),
                ConfigType::String,
            )
        });
        [entry(AUTO_OFFSET_RESET, start, "latest", ConfigType::String)]
            .into_iter()
            .chain(numbers)
            .chain(others)
            .collect()
    }

    fn apply(&mut self, change: ConfigChange, fixed: &[DescribedConfig]) -> Result<(), String> {
        let ConfigChange { name, operation, value } = change;
        let value = match operation {
            ConfigChange::SET => value.as_deref().map(str::trim),
            ConfigChange::DELETE => None,
            _ => return Err(format!("{name:.100} is not a list")),
        };
        if name == AUTO_OFFSET_RESET {
            self.start = match value {
                Some("earliest") => QueueStart::Earliest,
                Some("latest") | None => QueueStart::Latest,
                Some(other) => {
                    return Err(format!(
                        "invalid value {other:.100} for {name}, expected earliest or latest"
                    ));
                }
            };
        } else if let Some((_, of_queue)) = ENTRIES.into_iter().find(|(known, _)| *known == name) {
            match value {
                Some(value) => self.config.insert(of_queue.to_owned(), value.to_owned()),
                None => self.config.remove(of_queue),
            };
            QueueConfig::from_entries(&self.config).map_err(|error| format!("{name}: {error}"))?;
        } else {
            let entry = fixed.iter().find(|entry| entry.name == name);
            let entry = entry.ok_or_else(|| format!("unknown group configuration {name:.100}"))?;
            if value.is_some_and(|value| value != entry.value) {
                return Err(format!("{name} is {} for all groups", entry.value));
            }
        }
        Ok(())
    }
}
