//! The configuration of topics as Kafka clients write and read it.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::topic::{ConfigEntries, TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX};
use carnax_frontend_base::metadata_client::CommandError;
use carnax_kafka::KafkaError;
use carnax_kafka::message::configs::{ConfigType, DescribedConfig};
use carnax_rpc::mirror::{FOLLOWING, ORIGIN, Phase};
use carnax_rpc::{
    Call, IgnoredEntry, REPLICATION_FACTOR, TIMESTAMP_LIMIT_SET, TopicConfig, TopicDescription, ValueType,
    nearest_entries,
};

use crate::error::Refusal;
use crate::server::KafkaServer;

/// Kafka 3's limit of timestamps in both directions.
const TIMESTAMP_DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";
const NO_LIMIT: &str = "9223372036854775807";

/// The configuration of a new topic.
pub(crate) static DEFAULTS: LazyLock<ConfigEntries> = LazyLock::new(|| {
    let config =
        TopicConfig { timestamp_after_max: Some(limits::TIMESTAMP_AFTER_MAX), ..TopicConfig::default() };
    let typed = without_notes(config.to_entries());
    let ignored = IgnoredEntry::ALL.iter().map(|entry| (entry.name.to_owned(), entry.default.to_owned()));
    typed.into_iter().map(|(name, value)| (name.clone(), spell(&name, value))).chain(ignored).collect()
});

/// New values; `None` restores the default.
pub(crate) type Changes = BTreeMap<String, Option<String>>;

/// Translates Kafka's names. Invalid entries are left for [`apply`] to refuse.
pub(crate) fn translate(given: impl IntoIterator<Item = (String, Option<String>)>) -> Changes {
    let mut changes = Changes::new();
    for (name, value) in given {
        // As in Kafka, any name can be reset. MirrorMaker resets all that its source knows.
        if value.is_some() || TopicConfig::level_of(&name).is_some() {
            changes.insert(name, value.map(|value| value.trim().to_owned()));
        }
    }
    if let Some(both) = changes.remove(TIMESTAMP_DIFFERENCE_MAX) {
        for name in [TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX] {
            let own = changes.entry(name.to_owned()).or_default();
            *own = own.take().or_else(|| both.clone());
        }
    }
    if let Some(value) = changes.get(TIMESTAMP_AFTER_MAX) {
        let is_default = value.as_ref() == DEFAULTS.get(TIMESTAMP_AFTER_MAX);
        changes.insert(TIMESTAMP_LIMIT_SET.to_owned(), is_default.then(|| true.to_string()));
    }
    // A reset stores this default. With its value, `apply` recognizes a reset that changes nothing.
    if let Some(reset @ None) = changes.get_mut(TIMESTAMP_AFTER_MAX) {
        *reset = DEFAULTS.get(TIMESTAMP_AFTER_MAX).cloned();
    }
    changes
}

/// The entries that are set after changes.
///
/// # Errors
/// `InvalidConfig`.
pub(crate) fn apply(current: &ConfigEntries, changes: &Changes) -> Result<ConfigEntries, Refusal> {
    let mut entries = current.clone();
    entries.retain(|name, _| !changes.contains_key(name));
    entries.extend(values(changes));
    let mut checked = nearest_entries(&entries);
    // Only the metadata nodes can check stored entries of a later version.
    checked.retain(|name, _| changes.contains_key(name) || TopicConfig::level_of(name).is_some());
    TopicConfig::from_entries(&checked).map_err(|error| Refusal::new(KafkaError::InvalidConfig, &error))?;
    Ok(entries)
}

/// The entries that changes set.
pub(crate) fn values(changes: &Changes) -> ConfigEntries {
    changes.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect()
}

/// Sends a command that creates or alters a topic, and caches the result.
pub(crate) async fn send(
    server: &KafkaServer,
    command: impl Call<Reply = TopicDescription>,
) -> Result<TopicDescription, Problem> {
    let topic = server.services.client.command(command).await.map_err(CommandError::into_problem)?;
    server.services.topics.insert(&topic);
    Ok(topic)
}

/// All entries of a topic, including defaults, in order of names.
pub(crate) fn describe(stored: &ConfigEntries) -> Vec<DescribedConfig> {
    let mut set = without_notes(stored.clone());
    // This default is stored with each topic, and its absence means no limit.
    let after_max = set.remove(TIMESTAMP_AFTER_MAX).unwrap_or_else(|| NO_LIMIT.to_owned());
    if DEFAULTS.get(TIMESTAMP_AFTER_MAX) != Some(&after_max)
        || stored.get(TIMESTAMP_LIMIT_SET).is_some_and(|is_set| is_set == "true")
    {
        set.insert(TIMESTAMP_AFTER_MAX.to_owned(), after_max);
    }
    let all: BTreeMap<&String, &String> = DEFAULTS.iter().chain(&set).collect();
    let entry = |(name, value): (&String, &String)| DescribedConfig {
        name: name.clone(),
        value: spell(name, value.clone()),
        default: DEFAULTS.get(name).cloned().unwrap_or_default(),
        is_set: set.contains_key(name),
        read_only: false,
        config_type: value_type(name),
    };
    all.into_iter().map(entry).collect()
}

/// The entry by which an opposite mirror finds whether it can continue its own topic. Tools do not copy it: it is a default.
pub(crate) fn origin(phase: Phase) -> DescribedConfig {
    let value = match phase {
        Phase::Promoted { origin, .. } => format!("{origin:032x}"),
        Phase::Following | Phase::Draining { .. } => FOLLOWING.to_owned(),
    };
    DescribedConfig {
        name: ORIGIN.to_owned(),
        default: value.clone(),
        value,
        is_set: false,
        read_only: true,
        config_type: ConfigType::String,
    }
}

/// The replication factor with which a topic was created.
pub(crate) fn replication_factor(stored: &ConfigEntries) -> u8 {
    stored.get(REPLICATION_FACTOR).and_then(|factor| factor.parse::<u8>().ok()).unwrap_or(1).max(1)
}

fn without_notes<V>(mut entries: BTreeMap<String, V>) -> BTreeMap<String, V> {
    entries.retain(|name, _| TopicConfig::attributes_of(name).is_listed);
    entries
}

/// The type of the values of an entry.
pub(crate) fn value_type(name: &str) -> ConfigType {
    match TopicConfig::attributes_of(name).value_type {
        ValueType::Boolean => ConfigType::Boolean,
        ValueType::String => ConfigType::String,
        ValueType::Int => ConfigType::Int,
        ValueType::Long | ValueType::LongLimit => ConfigType::Long,
        ValueType::Double => ConfigType::Double,
        ValueType::List => ConfigType::List,
    }
}

/// A stored value as Kafka writes it.
fn spell(name: &str, value: String) -> String {
    let value_type = TopicConfig::attributes_of(name).value_type;
    if value == "-1" && value_type == ValueType::LongLimit {
        return NO_LIMIT.to_owned();
    }
    if value_type != ValueType::Double {
        return value;
    }
    // Java writes at least one decimal place, and small numbers with an exponent.
    let Ok(ratio) = value.parse::<f64>() else { return value };
    if ratio == 0.0 || ratio >= 0.001 {
        return format!("{ratio:?}");
    }
    let text = format!("{ratio:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_of_a_later_version_is_described_as_text() {
        let described = describe(&[("later.entry".to_owned(), "word".to_owned())].into());
        let entry = described.iter().find(|entry| entry.name == "later.entry").unwrap();
        assert_eq!((entry.value.as_str(), entry.config_type), ("word", ConfigType::String));
    }
}
