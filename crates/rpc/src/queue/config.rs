//! The settings of a queue.

use std::collections::BTreeSet;

use carnax_core::limits;
use carnax_core::topic::{ConfigEntries, TopicName};
use serde::{Deserialize, Serialize};

const DAY_MS: u32 = 24 * 60 * 60 * 1_000;
/// The largest value of a rate and of its burst.
const RATE_LEASES_MAX: u32 = 1_000_000;
/// A command counts up to this many leases.
const CONCURRENT_LEASES_MAX: u32 = 10_000;

/// The name of the cluster's setting that limits the unfinished messages of each queue.
pub const QUEUE_UNFINISHED_MAX: &str = "queue.unfinished.max";

/// The effective settings of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueConfig {
    /// How long a worker has a message, unless it asks for another time.
    pub lease_ms: u32,
    /// How often a message is delivered before it is dead.
    pub deliveries_max: u32,
    /// The topic that gets a copy of each dead message.
    pub dead_letter_topic: Option<TopicName>,
    pub order: QueueOrder,
    /// The delay after the first failed delivery. It doubles with each further one.
    pub backoff_ms: u32,
    pub backoff_max_ms: u32,
    /// Topics whose messages come before those of all others, highest first.
    pub priorities: Vec<TopicName>,
    /// How long retention waits for unfinished messages.
    pub retention_wait_ms: u32,
    /// Leased messages per period. Here and in the other limits, 0 is no limit.
    pub rate_max: u32,
    pub partition_rate_max: u32,
    pub rate_period_ms: u32,
    /// Messages that both rates allow at once. 0: those of one second.
    pub rate_burst: u32,
    /// Messages whose lease has not ended.
    pub concurrency_max: u32,
    pub partition_concurrency_max: u32,
}

/// Which messages of a partition wait for earlier ones. Dead messages delay no others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueOrder {
    /// No message waits.
    #[default]
    None,
    /// One lease at a time has messages of a partition, and they are the oldest unfinished ones.
    Partition,
    /// A message waits for the earlier messages of its partition with the same key. Messages without a key do not wait.
    Key,
}

impl QueueOrder {
    /// The value of the setting `order`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Partition => "partition",
            Self::Key => "key",
        }
    }
}

/// An invalid setting of a queue.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQueueConfig {
    /// The setting does not exist.
    #[error("unknown queue setting {0:?}, expected one of {known}", known = QueueConfig::NAMES.join(", "))]
    Unknown(String),
    /// The value is not allowed.
    #[error("invalid value {value:?} for {name}, expected {expects}")]
    InvalidValue {
        /// The name of the setting.
        name: &'static str,
        /// A description of the allowed values.
        expects: String,
        /// The given value.
        value: String,
    },
}

impl Default for QueueConfig {
    fn default() -> Self {
        Self {
            lease_ms: limits::QUEUE_LEASE_MS_DEFAULT,
            deliveries_max: limits::QUEUE_DELIVERIES_DEFAULT,
            dead_letter_topic: None,
            order: QueueOrder::None,
            backoff_ms: 0,
            backoff_max_ms: 15 * 60 * 1_000,
            priorities: Vec::new(),
            retention_wait_ms: 7 * DAY_MS,
            rate_max: 0,
            partition_rate_max: 0,
            rate_period_ms: 1_000,
            rate_burst: 0,
            concurrency_max: 0,
            partition_concurrency_max: 0,
        }
    }
}

impl QueueConfig {
    pub const BACKOFF_MAX_MS: &str = "backoff.max.ms";
    pub const BACKOFF_MS: &str = "backoff.ms";
    pub const CONCURRENCY_MAX: &str = "concurrency.max";
    pub const DEAD_LETTER_TOPIC: &str = "dead.letter.topic";
    pub const DELIVERIES_MAX: &str = "deliveries.max";
    pub const LEASE_MS: &str = "lease.ms";
    pub const ORDER: &str = "order";
    pub const PARTITION_CONCURRENCY_MAX: &str = "partition.concurrency.max";
    pub const PARTITION_RATE_MAX: &str = "partition.rate.max";
    pub const PRIORITIES: &str = "priorities";
    pub const RATE_BURST: &str = "rate.burst";
    pub const RATE_MAX: &str = "rate.max";
    pub const RATE_PERIOD_MS: &str = "rate.period.ms";
    pub const RETENTION_WAIT_MS: &str = "retention.wait.ms";
    /// The names of all settings, sorted.
    pub const NAMES: [&str; 14] = [
        Self::BACKOFF_MAX_MS,
        Self::BACKOFF_MS,
        Self::CONCURRENCY_MAX,
        Self::DEAD_LETTER_TOPIC,
        Self::DELIVERIES_MAX,
        Self::LEASE_MS,
        Self::ORDER,
        Self::PARTITION_CONCURRENCY_MAX,
        Self::PARTITION_RATE_MAX,
        Self::PRIORITIES,
        Self::RATE_BURST,
        Self::RATE_MAX,
        Self::RATE_PERIOD_MS,
        Self::RETENTION_WAIT_MS,
    ];
    /// The settings that share groups have too, by Kafka's names.
    pub const KAFKA_NAMES: [(&str, &str); 2] = [
        ("share.delivery.count.limit", Self::DELIVERIES_MAX),
        ("share.record.lock.duration.ms", Self::LEASE_MS),
    ];

    /// The name of a setting in the configuration of a group. Those that Kafka lacks have a prefix, and are read-only.
    pub fn kafka_name(name: &str) -> String {
        let known = Self::KAFKA_NAMES.into_iter().find(|(_, own)| *own == name);
        known.map_or_else(|| format!("carnax.{name}"), |(of_kafka, _)| of_kafka.to_owned())
    }

    /// The feature level that introduced a setting, if it exists and is newer than queues.
    pub fn level_of(name: &str) -> Option<u32> {
        match name {
            Self::BACKOFF_MAX_MS | Self::BACKOFF_MS | Self::PRIORITIES | Self::RETENTION_WAIT_MS => Some(13),
            Self::CONCURRENCY_MAX
            | Self::PARTITION_CONCURRENCY_MAX
            | Self::PARTITION_RATE_MAX
            | Self::RATE_BURST
            | Self::RATE_MAX
            | Self::RATE_PERIOD_MS => Some(16),
            _ => None,
        }
    }

    /// Whether it limits a rate or the concurrency.
    pub fn has_limits(&self) -> bool {
        self.rate_max > 0 || self.partition_rate_max > 0 || self.limits_concurrency()
    }

    pub fn limits_concurrency(&self) -> bool {
        self.concurrency_max > 0 || self.partition_concurrency_max > 0
    }

    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// An invalid entry.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidQueueConfig> {
        let mut config = Self::default();
        for (name, value) in entries {
            config.set(name, value)?;
        }
        Ok(config)
    }

    /// All settings with their effective values.
    pub fn to_entries(&self) -> ConfigEntries {
        let priorities: Vec<&str> = self.priorities.iter().map(TopicName::as_str).collect();
        let entries = [
            (Self::BACKOFF_MAX_MS, self.backoff_max_ms.to_string()),
            (Self::BACKOFF_MS, self.backoff_ms.to_string()),
            (
                Self::DEAD_LETTER_TOPIC,
                self.dead_letter_topic.as_ref().map(ToString::to_string).unwrap_or_default(),
            ),
            (Self::DELIVERIES_MAX, self.deliveries_max.to_string()),
            (Self::LEASE_MS, self.lease_ms.to_string()),
            (Self::ORDER, self.order.as_str().to_owned()),
            (Self::PRIORITIES, priorities.join(",")),
            (Self::RETENTION_WAIT_MS, self.retention_wait_ms.to_string()),
            (Self::RATE_MAX, self.rate_max.to_string()),
            (Self::PARTITION_RATE_MAX, self.partition_rate_max.to_string()),
            (Self::RATE_PERIOD_MS, self.rate_period_ms.to_string()),
            (Self::RATE_BURST, self.rate_burst.to_string()),
            (Self::CONCURRENCY_MAX, self.concurrency_max.to_string()),
            (Self::PARTITION_CONCURRENCY_MAX, self.partition_concurrency_max.to_string()),
        ];
        entries.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// The delay after this number of failed deliveries, in milliseconds. It is never below `backoff.ms`.
    pub fn backoff_after(&self, deliveries: u32) -> u32 {
        let factor = 2_u32.saturating_pow(deliveries.saturating_sub(1));
        self.backoff_ms.saturating_mul(factor).min(self.backoff_max_ms).max(self.backoff_ms)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), InvalidQueueConfig> {
        let Some(name) = Self::NAMES.into_iter().find(|known| *known == name) else {
            return Err(InvalidQueueConfig::Unknown(name.chars().take(100).collect()));
        };
        let number = |min: u32, max: u32| {
            let number = value.parse().ok().filter(|number| (min..=max).contains(number));
            number.ok_or_else(|| invalid(name, format!("a whole number from {min} to {max}"), value))
        };

        match name {
            Self::BACKOFF_MAX_MS => self.backoff_max_ms = number(0, limits::QUEUE_DELAY_MS_MAX)?,
            Self::BACKOFF_MS => self.backoff_ms = number(0, limits::QUEUE_DELAY_MS_MAX)?,
            Self::CONCURRENCY_MAX => self.concurrency_max = number(0, CONCURRENT_LEASES_MAX)?,
            Self::DEAD_LETTER_TOPIC => self.dead_letter_topic = dead_letter_topic(value)?,
            Self::DELIVERIES_MAX => self.deliveries_max = number(1, limits::QUEUE_DELIVERIES_MAX)?,
            Self::LEASE_MS => self.lease_ms = number(limits::QUEUE_LEASE_MS_MIN, limits::QUEUE_LEASE_MS_MAX)?,
            Self::ORDER => self.order = order(value)?,
            Self::PARTITION_CONCURRENCY_MAX => {
                self.partition_concurrency_max = number(0, CONCURRENT_LEASES_MAX)?
            }
            Self::PARTITION_RATE_MAX => self.partition_rate_max = number(0, RATE_LEASES_MAX)?,
            Self::PRIORITIES => self.priorities = priorities(value)?,
            Self::RATE_BURST => self.rate_burst = number(0, RATE_LEASES_MAX)?,
            Self::RATE_MAX => self.rate_max = number(0, RATE_LEASES_MAX)?,
            Self::RATE_PERIOD_MS => self.rate_period_ms = number(1, DAY_MS)?,
            Self::RETENTION_WAIT_MS => self.retention_wait_ms = number(0, 30 * DAY_MS)?,
            _ => unreachable!("each of the names has an arm"),
        }
        Ok(())
    }
}

fn dead_letter_topic(value: &str) -> Result<Option<TopicName>, InvalidQueueConfig> {
    let topic = (!value.is_empty()).then(|| value.parse()).transpose();
    topic.map_err(|_| invalid(QueueConfig::DEAD_LETTER_TOPIC, "a topic name".to_owned(), value))
}

fn order(value: &str) -> Result<QueueOrder, InvalidQueueConfig> {
    let orders = [QueueOrder::None, QueueOrder::Partition, QueueOrder::Key];
    let order = orders.into_iter().find(|order| order.as_str() == value);
    order.ok_or_else(|| invalid(QueueConfig::ORDER, "none, partition or key".to_owned(), value))
}

fn priorities(value: &str) -> Result<Vec<TopicName>, InvalidQueueConfig> {
    if value.is_empty() {
        return Ok(Vec::new());
    }

    let max = limits::QUEUE_TOPICS_MAX;
    let names: Option<Vec<TopicName>> = value.splitn(max, ',').map(|name| name.trim().parse().ok()).collect();
    names.filter(|names| BTreeSet::from_iter(names).len() == names.len()).ok_or_else(|| {
        invalid(QueueConfig::PRIORITIES, format!("up to {max} different topics, separated by commas"), value)
    })
}

fn invalid(name: &'static str, expects: String, value: &str) -> InvalidQueueConfig {
    InvalidQueueConfig::InvalidValue { name, expects, value: value.chars().take(100).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, value: &str) -> Result<QueueConfig, InvalidQueueConfig> {
        QueueConfig::from_entries(&[(name.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn settings_round_trip_and_invalid_ones_are_rejected() {
        let changed = QueueConfig {
            lease_ms: 1_000,
            deliveries_max: 1,
            dead_letter_topic: Some("dead".parse().unwrap()),
            order: QueueOrder::Key,
            priorities: vec!["urgent".parse().unwrap()],
            ..QueueConfig::default()
        };
        for config in [QueueConfig::default(), changed] {
            assert!(config.to_entries().keys().map(String::as_str).eq(QueueConfig::NAMES));
            assert_eq!(QueueConfig::from_entries(&config.to_entries()), Ok(config));
        }
        assert!(matches!(read("lease", "1000"), Err(InvalidQueueConfig::Unknown(_))));
        for (name, value) in [
            ("lease.ms", "999"),
            ("lease.ms", "43200001"),
            ("deliveries.max", "0"),
            ("order", "fifo"),
            ("dead.letter.topic", "a b"),
        ] {
            assert!(matches!(read(name, value), Err(InvalidQueueConfig::InvalidValue { .. })), "{value}");
        }
    }
}
