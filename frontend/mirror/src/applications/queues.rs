//! Copies the settings of queues, so that their order and their limits still hold after a move.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::topic::ConfigEntries;
use carnax_kafka::client::cluster::ConfigEntry;
use carnax_rpc::{DescribeQueue, PutQueue, QueueConfig};

use crate::Mirrors;
use crate::source::Source;

/// [`ConfigEntry::source`] of an entry that is set for its group.
const SET_FOR_GROUP: i8 = 8;

/// The dead-letter topic is left out: it needs the permissions of a caller in this cluster.
pub(super) async fn copy(mirrors: &Mirrors, source: &Source, queue: &GroupName) -> Result<(), Problem> {
    let Some(own) = own_config(mirrors, queue).await? else { return Ok(()) };
    let mut entries = translate(&source.group_config(queue.as_str()).await?);
    entries.retain(|name, value| name != QueueConfig::DEAD_LETTER_TOPIC && own.get(name) != Some(value));
    if entries.is_empty() {
        return Ok(());
    }
    let config = BTreeMap::from_iter(entries.into_iter().map(|(name, value)| (name, Some(value))));
    let command = PutQueue { queue: queue.clone(), topics: None, start: None, config, token: None };
    mirrors.ask_leader(command).await.map(drop)
}

/// The dead-letter topic of the source, unless the queue here has the same.
pub(crate) async fn dead_letter_topic(
    mirrors: &Mirrors,
    source: &Source,
    queue: &GroupName,
) -> Result<Option<String>, Problem> {
    let own =
        own_config(mirrors, queue).await?.and_then(|mut own| own.remove(QueueConfig::DEAD_LETTER_TOPIC));
    let theirs =
        translate(&source.group_config(queue.as_str()).await?).remove(QueueConfig::DEAD_LETTER_TOPIC);
    Ok(theirs.filter(|theirs| !theirs.is_empty() && own.as_ref() != Some(theirs)))
}

/// Describes each copied setting that has another value here. Only Carnax has all settings.
pub(crate) async fn differences(
    mirrors: &Mirrors,
    source: &Source,
    queue: &GroupName,
    is_carnax: bool,
) -> Result<Vec<String>, Problem> {
    let Some(own) = own_config(mirrors, queue).await? else { return Ok(Vec::new()) };
    let (theirs, defaults) =
        (translate(&source.group_config(queue.as_str()).await?), QueueConfig::default().to_entries());
    let is_known = |name: &str| is_carnax || QueueConfig::KAFKA_NAMES.iter().any(|(_, known)| *known == name);
    let names = QueueConfig::NAMES
        .into_iter()
        .filter(|name| *name != QueueConfig::DEAD_LETTER_TOPIC && is_known(name));
    let differences = names.filter_map(|name| {
        let [theirs, own] =
            [&theirs, &own].map(|set| set.get(name).or(defaults.get(name)).map_or("", String::as_str));
        (theirs != own).then(|| format!("{name} is {theirs:?} in the source, and {own:?} here"))
    });
    Ok(differences.collect())
}

/// The entries that are set; `None` if this cluster has no such queue.
async fn own_config(mirrors: &Mirrors, queue: &GroupName) -> Result<Option<ConfigEntries>, Problem> {
    match mirrors.client.query(DescribeQueue { queue: queue.clone(), with_details: false }).await {
        Err(problem) if problem.code == ErrorCode::QueueNotFound => Ok(None),
        described => Ok(Some(described?.config)),
    }
}

/// The entries that the group has set, and the defaults of the source that differ from those of Carnax.
fn translate(config: &[ConfigEntry]) -> ConfigEntries {
    let defaults = QueueConfig::default().to_entries();
    let entry = |name: &str| {
        let theirs = config.iter().find(|entry| entry.name == QueueConfig::kafka_name(name))?;
        let value = theirs.value.as_ref()?;
        (theirs.source == SET_FOR_GROUP || defaults.get(name) != Some(value))
            .then(|| (name.to_owned(), value.clone()))
    };
    QueueConfig::NAMES.into_iter().filter_map(entry).collect()
}
