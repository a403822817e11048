//! The settings of a queue.

use std::collections::BTreeSet;

use carnax_core::limits;
use carnax_core::metadata as released;
use carnax_core::topic::{ConfigEntries, TopicName};

use crate::QueueOrder;

const DAY_MS: u32 = 24 * 60 * 60 * 1_000;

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
        released::QueueConfig::default().into()
    }
}

impl From<released::QueueConfig> for QueueConfig {
    fn from(config: released::QueueConfig) -> Self {
        let released::QueueConfig { lease_ms, deliveries_max, dead_letter_topic, order } = config;
        Self {
            lease_ms,
            deliveries_max,
            dead_letter_topic,
            order,
            backoff_ms: 0,
            backoff_max_ms: 15 * 60 * 1_000,
            priorities: Vec::new(),
            retention_wait_ms: 7 * DAY_MS,
        }
    }
}

impl QueueConfig {
    pub const BACKOFF_MAX_MS: &str = "backoff.max.ms";
    pub const BACKOFF_MS: &str = "backoff.ms";
    pub const DEAD_LETTER_TOPIC: &str = released::QueueConfig::DEAD_LETTER_TOPIC;
    pub const DELIVERIES_MAX: &str = released::QueueConfig::DELIVERIES_MAX;
    pub const LEASE_MS: &str = released::QueueConfig::LEASE_MS;
    pub const ORDER: &str = released::QueueConfig::ORDER;
    pub const PRIORITIES: &str = "priorities";
    pub const RETENTION_WAIT_MS: &str = "retention.wait.ms";
    /// The names of all settings, sorted.
    pub const NAMES: [&str; 8] = [
        Self::BACKOFF_MAX_MS,
        Self::BACKOFF_MS,
        Self::DEAD_LETTER_TOPIC,
        Self::DELIVERIES_MAX,
        Self::LEASE_MS,
        Self::ORDER,
        Self::PRIORITIES,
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

    /// Whether a setting exists, and needs the level [`QUEUE_RETRIES`](crate::level::QUEUE_RETRIES).
    pub fn needs_retry_level(name: &str) -> bool {
        Self::NAMES.contains(&name) && !released::QueueConfig::NAMES.contains(&name)
    }

    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// An invalid entry.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidQueueConfig> {
        let mut older = entries.clone();
        older.retain(|name, _| !Self::needs_retry_level(name));
        let mut config = Self::from(released::QueueConfig::from_entries(&older)?);
        for (name, millis, max) in [
            (Self::BACKOFF_MS, &mut config.backoff_ms, limits::QUEUE_DELAY_MS_MAX),
            (Self::BACKOFF_MAX_MS, &mut config.backoff_max_ms, limits::QUEUE_DELAY_MS_MAX),
            (Self::RETENTION_WAIT_MS, &mut config.retention_wait_ms, 30 * DAY_MS),
        ] {
            let Some(value) = entries.get(name) else { continue };
            let number = value.parse().ok().filter(|number| *number <= max);
            *millis =
                number.ok_or_else(|| invalid(name, format!("a whole number from 0 to {max}"), value))?;
        }
        if let Some(value) = entries.get(Self::PRIORITIES).filter(|value| !value.is_empty()) {
            config.priorities = priorities(value)?;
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
        ];
        entries.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// The delay after this number of failed deliveries, in milliseconds. It is never below `backoff.ms`.
    pub fn backoff_after(&self, deliveries: u32) -> u32 {
        let factor = 2_u32.saturating_pow(deliveries.saturating_sub(1));
        self.backoff_ms.saturating_mul(factor).min(self.backoff_max_ms).max(self.backoff_ms)
    }
}

impl From<released::InvalidQueueConfig> for InvalidQueueConfig {
    fn from(error: released::InvalidQueueConfig) -> Self {
        match error {
            released::InvalidQueueConfig::Unknown(name) => Self::Unknown(name),
            released::InvalidQueueConfig::InvalidValue { name, expects, value } => {
                Self::InvalidValue { name, expects, value }
            }
        }
    }
}

fn priorities(value: &str) -> Result<Vec<TopicName>, InvalidQueueConfig> {
    let max = limits::QUEUE_TOPICS_MAX;
    let names: Option<Vec<TopicName>> = value.splitn(max, ',').map(|name| name.trim().parse().ok()).collect();
    names.filter(|names| BTreeSet::from_iter(names).len() == names.len()).ok_or_else(|| {
        invalid(QueueConfig::PRIORITIES, format!("up to {max} different topics, separated by commas"), value)
    })
}

fn invalid(name: &'static str, expects: String, value: &str) -> InvalidQueueConfig {
    InvalidQueueConfig::InvalidValue { name, expects, value: value.chars().take(100).collect() }
}
