//! The settings of a queue.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::limits;
use crate::topic::{ConfigEntries, TopicName};

/// The effective settings of a queue.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueConfig {
    /// `lease.ms`: how long a worker has a message, unless it asks for another time. 1 s to 12 hours, default 30 s.
    pub lease_ms: u32,
    /// `deliveries.max`: how often a message is delivered before it is dead. 1 to 1,000, default 5.
    pub deliveries_max: u32,
    /// `dead.letter.topic`: the topic that gets a copy of each dead message; not a topic of the queue. If it is empty,
    /// which is the default, dead messages are dropped.
    pub dead_letter_topic: Option<TopicName>,
    /// `order`: `none`, which is the default, `partition` or `key`.
    pub order: QueueOrder,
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

/// An invalid setting of a queue.
///
/// Frozen: servers use its successor in `carnax-rpc`.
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
        }
    }
}

impl QueueConfig {
    /// The name of [`dead_letter_topic`](Self::dead_letter_topic).
    pub const DEAD_LETTER_TOPIC: &str = "dead.letter.topic";
    /// The name of [`deliveries_max`](Self::deliveries_max).
    pub const DELIVERIES_MAX: &str = "deliveries.max";
    /// The name of [`lease_ms`](Self::lease_ms).
    pub const LEASE_MS: &str = "lease.ms";
    /// The name of [`order`](Self::order).
    pub const ORDER: &str = "order";
    /// The names of all settings, sorted.
    pub const NAMES: [&str; 4] = [Self::DEAD_LETTER_TOPIC, Self::DELIVERIES_MAX, Self::LEASE_MS, Self::ORDER];

    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// The first invalid entry.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidQueueConfig> {
        let mut config = Self::default();
        for (name, value) in entries {
            match name.as_str() {
                Self::DEAD_LETTER_TOPIC if value.is_empty() => {}
                Self::DEAD_LETTER_TOPIC => {
                    let invalid = |_| invalid(Self::DEAD_LETTER_TOPIC, "a topic name", value);
                    config.dead_letter_topic = Some(value.parse().map_err(invalid)?);
                }
                Self::DELIVERIES_MAX => {
                    let range = 1..=limits::QUEUE_DELIVERIES_MAX;
                    config.deliveries_max = number(Self::DELIVERIES_MAX, value, &range)?;
                }
                Self::LEASE_MS => {
                    let range = limits::QUEUE_LEASE_MS_MIN..=limits::QUEUE_LEASE_MS_MAX;
                    config.lease_ms = number(Self::LEASE_MS, value, &range)?;
                }
                Self::ORDER => {
                    let orders = [QueueOrder::None, QueueOrder::Partition, QueueOrder::Key];
                    let order = orders.into_iter().find(|order| order.as_str() == value);
                    config.order =
                        order.ok_or_else(|| invalid(Self::ORDER, "none, partition or key", value))?;
                }
                name => return Err(InvalidQueueConfig::Unknown(name.chars().take(100).collect())),
            }
        }
        Ok(config)
    }

    /// All settings with their effective values.
    pub fn to_entries(&self) -> ConfigEntries {
        let dead_letter_topic = self.dead_letter_topic.as_ref().map(ToString::to_string);
        let entries = [
            (Self::DEAD_LETTER_TOPIC, dead_letter_topic.unwrap_or_default()),
            (Self::DELIVERIES_MAX, self.deliveries_max.to_string()),
            (Self::LEASE_MS, self.lease_ms.to_string()),
            (Self::ORDER, self.order.as_str().to_owned()),
        ];
        entries.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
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

fn number(name: &'static str, value: &str, range: &RangeInclusive<u32>) -> Result<u32, InvalidQueueConfig> {
    let number = value.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| {
        invalid(name, &format!("a whole number from {} to {}", range.start(), range.end()), value)
    })
}

fn invalid(name: &'static str, expects: &str, value: &str) -> InvalidQueueConfig {
    let value = value.chars().take(100).collect();
    InvalidQueueConfig::InvalidValue { name, expects: expects.to_owned(), value }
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
