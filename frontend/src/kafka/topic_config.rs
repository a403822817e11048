//! The configuration of topics: Kafka's names, of which many have no meaning without brokers and disks.

use carnax_core::topic::{ConfigEntries, TopicConfig};
use carnax_kafka::message::configs::ConfigType;
use carnax_kafka::message::topics::TopicConfigEntry;

/// Settings for the disks and replicas of brokers. Tools such as Kafka Connect set some of them, so they are accepted
/// and have no effect.
const WITHOUT_EFFECT: [&str; 20] = [
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "message.downconversion.enable",
    "message.format.version",
    "min.insync.replicas",
    "preallocate",
    "remote.storage.enable",
    "segment.bytes",
    "segment.ms",
    "unclean.leader.election.enable",
];

/// Whether a setting of Kafka is accepted without effect.
pub(super) fn has_no_effect(name: &str) -> bool {
    WITHOUT_EFFECT.contains(&name) || name.starts_with("segment.")
}

/// The entries that have an effect.
pub(super) fn entries(configs: Vec<TopicConfigEntry>) -> ConfigEntries {
    let with_effect = configs.into_iter().filter(|entry| !has_no_effect(&entry.name));
    with_effect.filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

/// The configuration of a topic, including defaults.
pub(super) fn effective(entries: &ConfigEntries) -> ConfigEntries {
    // Entries of a later version are returned unchanged.
    TopicConfig::from_entries(entries).map_or_else(|_| entries.clone(), |config| config.to_entries())
}

/// The type of the values of an entry.
pub(super) fn value_type(name: &str) -> ConfigType {
    match name {
        "cleanup.policy" => ConfigType::List,
        "append.durability" | "message.timestamp.type" => ConfigType::String,
        "min.cleanable.dirty.ratio" => ConfigType::Double,
        "max.message.bytes" => ConfigType::Int,
        _ => ConfigType::Long,
    }
}
