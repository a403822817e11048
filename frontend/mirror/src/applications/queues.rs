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
    let mut entries = differences(mirrors, source, queue).await?;
    entries.remove(QueueConfig::DEAD_LETTER_TOPIC);
    if entries.is_empty() {
        return Ok(());
    }
    let config = BTreeMap::from_iter(entries.into_iter().map(|(name, value)| (name, Some(value))));
    let command = PutQueue { queue: queue.clone(), topics: None, start: None, config, token: None };
    mirrors.ask_leader(command).await.map(drop)
}

/// The settings of the source that this cluster's queue lacks; none if it has no such queue.
pub(crate) async fn differences(
    mirrors: &Mirrors,
    source: &Source,
    queue: &GroupName,
) -> Result<ConfigEntries, Problem> {
    let own = match mirrors.client.query(DescribeQueue { queue: queue.clone(), with_details: false }).await {
        Err(problem) if problem.code == ErrorCode::QueueNotFound => return Ok(ConfigEntries::new()),
        described => described?.config,
    };
    let mut entries = translate(&source.group_config(queue.as_str()).await?);
    entries.retain(|name, value| own.get(name) != Some(value));
    Ok(entries)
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
