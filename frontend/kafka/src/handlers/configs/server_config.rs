//! The configuration of a broker and of a group: what tools read to learn the defaults and limits of a cluster. Entries that
//! come from options have the values of this frontend.

use std::time::Duration;

use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_kafka::message::configs::{ConfigType, DescribedConfig};
use carnax_rpc::{ClusterSettings, DescribeSettings};

use crate::handlers::describe_cluster::LOG_DIR;
use crate::handlers::topic_config::{self, DEFAULTS};
use crate::server::KafkaServer;

/// The release of Kafka whose requests are offered. User interfaces choose their features by it.
const PROTOCOL_VERSION: &str = "4.0-IV3";

/// Entries of topics, with the names of their defaults in a broker.
const TOPIC_DEFAULTS: [(&str, &str); 30] = [
    ("cleanup.policy", "log.cleanup.policy"),
    ("compression.gzip.level", "compression.gzip.level"),
    ("compression.lz4.level", "compression.lz4.level"),
    ("compression.type", "compression.type"),
    ("compression.zstd.level", "compression.zstd.level"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("file.delete.delay.ms", "log.segment.delete.delay.ms"),
    ("flush.messages", "log.flush.interval.messages"),
    ("flush.ms", "log.flush.interval.ms"),
    ("index.interval.bytes", "log.index.interval.bytes"),
    ("local.retention.bytes", "log.local.retention.bytes"),
    ("local.retention.ms", "log.local.retention.ms"),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("max.message.bytes", "message.max.bytes"),
    ("message.downconversion.enable", "log.message.downconversion.enable"),
    ("message.format.version", "log.message.format.version"),
    ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms"),
    ("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms"),
    ("message.timestamp.type", "log.message.timestamp.type"),
    ("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio"),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
    ("min.insync.replicas", "min.insync.replicas"),
    ("preallocate", "log.preallocate"),
    ("retention.bytes", "log.retention.bytes"),
    ("retention.ms", "log.retention.ms"),
    ("segment.bytes", "log.segment.bytes"),
    ("segment.index.bytes", "log.index.size.max.bytes"),
    ("segment.jitter.ms", "log.roll.jitter.ms"),
    ("segment.ms", "log.roll.ms"),
    ("unclean.leader.election.enable", "unclean.leader.election.enable"),
];

/// The entries of a broker, in order of names.
///
/// # Errors
/// The settings of the cluster cannot be queried.
pub(super) async fn broker(server: &KafkaServer) -> Result<Vec<DescribedConfig>, Problem> {
    let mut settings = ClusterSettings::default().to_entries();
    settings.extend(server.services.client.query(DescribeSettings {}).await?.entries);
    let setting = |name: &str| settings.get(name).and_then(|millis| millis.parse::<u64>().ok()).unwrap_or(0);
    let kafka = &server.services.settings.kafka;
    let partitions = kafka.kafka_auto_create_partitions;
    let node_id = u64::from(server.brokers.node_id().unsigned_abs());
    let retention_ms = DEFAULTS.get("retention.ms").and_then(|millis| millis.parse::<u64>().ok());
    let boolean = |name, value: bool| entry(name, value.to_string(), ConfigType::Boolean);
    let text = |name, value: &str| entry(name, value.to_owned(), ConfigType::String);
    let mut entries = vec![
        boolean("auto.create.topics.enable", partitions > 0),
        int("broker.id", node_id),
        int("default.replication.factor", 1),
        boolean("delete.topic.enable", true),
        millis("group.consumer.heartbeat.interval.ms", heartbeat_interval(server)),
        millis("group.consumer.session.timeout.ms", kafka.session_timeout),
        int("group.initial.rebalance.delay.ms", setting("group.initial.delay.ms")),
        millis("group.max.session.timeout.ms", limits::MEMBER_SESSION_MAX),
        millis("group.min.session.timeout.ms", limits::MEMBER_SESSION_MIN),
        text("inter.broker.protocol.version", PROTOCOL_VERSION),
        boolean("log.cleaner.enable", true),
        text("log.dirs", LOG_DIR),
        int("log.retention.hours", retention_ms.unwrap_or(0) / 3_600_000),
        int("node.id", node_id),
        int("num.partitions", partitions.max(1).into()),
        int("offset.metadata.max.bytes", limits::OFFSET_METADATA_BYTES_MAX as u64),
        int("offsets.retention.minutes", setting("group.offsets.retention.ms").div_ceil(60_000)),
        int("producer.id.expiration.ms", setting("kafka.producer.window.ms")),
        int("socket.request.max.bytes", server.services.settings.http.body_bytes_max),
    ];
    entries.extend(server.brokers.zone().map(|zone| text("broker.rack", zone)));
    entries.extend(TOPIC_DEFAULTS.into_iter().filter_map(|(of_topic, name)| {
        Some(entry(name, DEFAULTS.get(of_topic)?.clone(), topic_config::value_type(of_topic)))
    }));
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}

/// The entries of a group, which are the same for all groups.
pub(super) fn group(server: &KafkaServer) -> Vec<DescribedConfig> {
    vec![
        millis("consumer.heartbeat.interval.ms", heartbeat_interval(server)),
        millis("consumer.session.timeout.ms", server.services.settings.kafka.session_timeout),
    ]
}

/// The entries that are the same for all share groups.
pub(super) fn share_group(server: &KafkaServer) -> Vec<DescribedConfig> {
    vec![
        millis("share.heartbeat.interval.ms", heartbeat_interval(server)),
        entry("share.isolation.level", "read_committed".to_owned(), ConfigType::String),
        millis("share.session.timeout.ms", server.services.settings.kafka.session_timeout),
    ]
}

/// The name under which the default of an entry is listed among its synonyms.
pub(super) fn default_name(name: &str) -> &str {
    TOPIC_DEFAULTS.iter().find(|(of_topic, _)| *of_topic == name).map_or(name, |(_, of_broker)| of_broker)
}

fn heartbeat_interval(server: &KafkaServer) -> Duration {
    limits::HEARTBEAT_INTERVAL_MAX.min(server.services.settings.kafka.session_timeout / 3)
}

fn millis(name: &str, time: Duration) -> DescribedConfig {
    int(name, u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

fn int(name: &str, value: u64) -> DescribedConfig {
    entry(name, i32::try_from(value).unwrap_or(i32::MAX).to_string(), ConfigType::Int)
}

fn entry(name: &str, value: String, config_type: ConfigType) -> DescribedConfig {
    let (name, default) = (name.to_owned(), value.clone());
    DescribedConfig { name, value, default, is_set: false, read_only: true, config_type }
}
