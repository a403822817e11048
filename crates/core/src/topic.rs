//! Topic names and topic configuration.

mod extended;
mod ignored;
mod kafka_value;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::extended::{ExtendedTopicConfig, SchemaValidation};
pub use self::ignored::{IgnoredEntry, IgnoredValues};
pub use self::kafka_value::{KafkaValue, nearest_entries};
pub use self::table::{TABLE_MODE, TableConfig, TableMode, TableReads};
use crate::limits;
use crate::quota::Quotas;

/// The name of a topic: 1 to 249 of `A–Z a–z 0–9 . _ -`, and neither `.` nor `..` (Kafka's rule).
// Omitted from the OpenAPI document.
#[cfg_attr(doc, doc = "\nCloning shares the text.")]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(try_from = "String", into = "String")]
#[cfg_attr(feature = "openapi", schema(value_type = String))]
pub struct TopicName(Arc<str>);

/// An invalid topic name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid topic name {0:?}, expected 1 to 249 characters of A-Z a-z 0-9 . _ - and neither \".\" nor \"..\""
)]
pub struct InvalidTopicName(String);

impl TopicName {
    /// The name as a string slice.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for TopicName {
    type Err = InvalidTopicName;

    fn from_str(name: &str) -> Result<Self, InvalidTopicName> {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        let fits = (1..=limits::TOPIC_NAME_BYTES_MAX).contains(&name.len());
        if fits && name.bytes().all(allowed) && name != "." && name != ".." {
            Ok(Self(name.into()))
        } else {
            Err(InvalidTopicName(name.chars().take(300).collect()))
        }
    }
}

impl TryFrom<String> for TopicName {
    type Error = InvalidTopicName;

    fn try_from(name: String) -> Result<Self, InvalidTopicName> {
        name.parse()
    }
}

impl From<TopicName> for String {
    fn from(name: TopicName) -> Self {
        name.0.as_ref().to_owned()
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The name of the configuration entry that chooses the [`AppendDurability`].
pub const APPEND_DURABILITY: &str = "append.durability";
/// The name of the configuration entry that limits record timestamps in the future.
pub const TIMESTAMP_AFTER_MAX: &str = "message.timestamp.after.max.ms";
/// The name of the configuration entry that limits record timestamps in the past.
pub const TIMESTAMP_BEFORE_MAX: &str = "message.timestamp.before.max.ms";
/// The name of the configuration entry that limits how long records wait for key compaction.
pub const MAX_COMPACTION_LAG: &str = "max.compaction.lag.ms";
/// The smallest `max.message.bytes`, unless it is a [`KafkaValue`].
const MESSAGE_BYTES_MIN: usize = 1_024;

/// Explicitly set topic configuration entries by Kafka's names; absent entries have their default.
pub type ConfigEntries = BTreeMap<String, String>;

/// The source of record timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimestampType {
    /// The producer.
    CreateTime,
    /// The append time.
    LogAppendTime,
}

/// Where the records of an append are stored when it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendDurability {
    /// In the object store.
    Bucket,
    /// On the disks of a majority of the metadata nodes if the append is small, otherwise in the object store.
    Quorum,
}

/// A typed topic configuration with Kafka's names and defaults. It has the entries of version 0.2.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicConfig {
    /// `append.durability`.
    pub append_durability: AppendDurability,
    /// `cleanup.policy` contains `delete`: old records are deleted according to `retention.*`.
    pub cleanup_delete: bool,
    /// `cleanup.policy` contains `compact`: only the newest record of each key is kept.
    pub cleanup_compact: bool,
    /// `retention.ms`: how long records are kept; `None` is unlimited (−1).
    pub retention: Option<Duration>,
    /// `retention.bytes`: how many bytes of a partition are kept; `None` is unlimited (−1).
    pub retention_bytes: Option<u64>,
    /// `max.message.bytes`: maximum size of a record batch, compressed.
    pub max_message_bytes: u32,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.after.max.ms`: how far a record timestamp can be ahead of the append; `None` is unlimited
    /// (−1). Creating a topic and resetting the entry store [`TIMESTAMP_AFTER_MAX`](limits::TIMESTAMP_AFTER_MAX).
    pub timestamp_after_max: Option<Duration>,
    /// `delete.retention.ms`: how long tombstones are kept in a compacted topic.
    pub delete_retention: Duration,
    /// `min.compaction.lag.ms`: minimum age of a record before key compaction can remove it.
    pub min_compaction_lag: Duration,
    /// `min.cleanable.dirty.ratio`: share of new data, within the data that can be compacted, that triggers a key
    /// compaction.
    pub min_cleanable_ratio: Ratio,
    /// `quota.*`: limits per second for all clients of one frontend together; `None` is unlimited (−1).
    pub quotas: Quotas,
}

/// A ratio from 0 to 1, in ten-thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ratio(u32);

impl Ratio {
    const ONE: u32 = 10_000;

    /// Whether `part / whole` is at least this ratio.
    pub fn is_reached(self, part: u64, whole: u64) -> bool {
        u128::from(part) * u128::from(Self::ONE) >= u128::from(whole) * u128::from(self.0)
    }
}

impl FromStr for Ratio {
    type Err = ();

    /// Parses a decimal number from 0 to 1 with at most four decimal places.
    fn from_str(text: &str) -> Result<Self, ()> {
        let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
        let digits = |text: &str| (1..=4).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit());
        if !digits(whole) || !digits(part) {
            return Err(());
        }
        let whole: u32 = whole.parse().map_err(drop)?;
        let part: u32 = format!("{part:0<4}").parse().map_err(drop)?;
        let ratio = whole * Self::ONE + part;
        if ratio <= Self::ONE { Ok(Self(ratio)) } else { Err(()) }
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:04}", self.0 / Self::ONE, self.0 % Self::ONE);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// An invalid topic configuration entry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConfig {
    /// The entry does not exist.
    #[error("unknown topic configuration {name:?}, expected one of {known}", known = TopicConfig::names().join(", "))]
    UnknownName {
        /// The given name.
        name: String,
    },
    /// The value is invalid.
    #[error("invalid value {value:?} for {name}, expected {expects}")]
    InvalidValue {
        /// The name of the entry.
        name: &'static str,
        /// The expected values.
        expects: &'static str,
        /// The given value.
        value: String,
    },
}

impl Default for TopicConfig {
    fn default() -> Self {
        const DAY: Duration = Duration::from_secs(24 * 60 * 60);
        Self {
            append_durability: AppendDurability::Bucket,
            cleanup_delete: true,
            cleanup_compact: false,
            retention: Some(7 * DAY),
            retention_bytes: None,
            max_message_bytes: u32::try_from(limits::BATCH_BYTES_DEFAULT).expect("the default fits 32 bits"),
            timestamp_type: TimestampType::CreateTime,
            timestamp_after_max: None,
            delete_retention: DAY,
            min_compaction_lag: Duration::ZERO,
            min_cleanable_ratio: Ratio(Ratio::ONE / 2),
            quotas: Quotas::default(),
        }
    }
}

impl TopicConfig {
    /// The [names](Self::names) that exist below feature level 12.
    pub const NAMES: [&str; 14] = [
        "append.durability",
        "cleanup.policy",
        "delete.retention.ms",
        "max.message.bytes",
        TIMESTAMP_AFTER_MAX,
        "message.timestamp.type",
        "min.cleanable.dirty.ratio",
        "min.compaction.lag.ms",
        "quota.fetch.bytes.per.second",
        "quota.fetch.requests.per.second",
        "quota.produce.bytes.per.second",
        "quota.produce.requests.per.second",
        "retention.bytes",
        "retention.ms",
    ];

    /// The names of all entries that have an effect, as in Kafka if it has them, in order.
    pub fn names() -> Vec<&'static str> {
        let mut names = [Self::NAMES.as_slice(), &extended::NAMES].concat();
        names.sort_unstable();
        names
    }

    /// The feature level that introduced an entry; `None` if it does not exist.
    pub fn level_of(name: &str) -> Option<u32> {
        match name {
            _ if extended::NAMES.contains(&name) => Some(12),
            _ if !Self::NAMES.contains(&name) => IgnoredEntry::find(name).map(|_| 12),
            "append.durability" => Some(10),
            TIMESTAMP_AFTER_MAX => Some(7),
            _ if name.starts_with("quota.") => Some(6),
            _ => Some(1),
        }
    }

    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// An unknown name or an invalid value.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidConfig> {
        ExtendedTopicConfig::from_entries(entries).map(|config| config.base)
    }

    /// Applies entries that a cluster has stored to the defaults. Names and values of a later version are skipped.
    pub fn from_known_entries(entries: &ConfigEntries) -> Self {
        let mut config = Self::default();
        for (name, value) in nearest_entries(entries) {
            let _unknown = config.set(&name, &value);
        }
        // Kafka clients can set a limit below the usual minimum.
        let given = entries.get("max.message.bytes").and_then(|bytes| bytes.parse().ok());
        config.max_message_bytes = config.max_message_bytes.min(given.unwrap_or(u32::MAX));
        config
    }

    /// The entries with the [`NAMES`](Self::NAMES), including defaults.
    pub fn to_entries(&self) -> ConfigEntries {
        let policy = match (self.cleanup_compact, self.cleanup_delete) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, _) => "delete",
        };
        let timestamp_type = match self.timestamp_type {
            TimestampType::CreateTime => "CreateTime",
            TimestampType::LogAppendTime => "LogAppendTime",
        };
        let append_durability = match self.append_durability {
            AppendDurability::Bucket => "bucket",
            AppendDurability::Quorum => "quorum",
        };
        let or_minus_one =
            |value: Option<u128>| value.map_or_else(|| "-1".to_owned(), |value| value.to_string());
        let millis = |duration: Option<Duration>| or_minus_one(duration.map(|limit| limit.as_millis()));
        let quota = |quota: Option<u64>| or_minus_one(quota.map(u128::from));
        [
            ("append.durability", append_durability.to_owned()),
            ("cleanup.policy", policy.to_owned()),
            ("delete.retention.ms", self.delete_retention.as_millis().to_string()),
            ("max.message.bytes", self.max_message_bytes.to_string()),
            (TIMESTAMP_AFTER_MAX, millis(self.timestamp_after_max)),
            ("message.timestamp.type", timestamp_type.to_owned()),
            ("min.cleanable.dirty.ratio", self.min_cleanable_ratio.to_string()),
            ("min.compaction.lag.ms", self.min_compaction_lag.as_millis().to_string()),
            ("quota.fetch.bytes.per.second", quota(self.quotas.fetch_bytes_per_second)),
            ("quota.fetch.requests.per.second", quota(self.quotas.fetch_requests_per_second)),
            ("quota.produce.bytes.per.second", quota(self.quotas.produce_bytes_per_second)),
            ("quota.produce.requests.per.second", quota(self.quotas.produce_requests_per_second)),
            ("retention.bytes", or_minus_one(self.retention_bytes.map(u128::from))),
            ("retention.ms", millis(self.retention)),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), InvalidConfig> {
        match name {
            "append.durability" => {
                self.append_durability = match value {
                    "bucket" => AppendDurability::Bucket,
                    "quorum" => AppendDurability::Quorum,
                    _ => return Err(invalid("append.durability", "bucket or quorum", value)),
                };
            }
            "cleanup.policy" => match value {
                "delete" | "compact" | "compact,delete" | "delete,compact" => {
                    self.cleanup_delete = value.contains("delete");
                    self.cleanup_compact = value.contains("compact");
                }
                _ => return Err(invalid("cleanup.policy", "delete, compact, or compact,delete", value)),
            },
            "delete.retention.ms" => self.delete_retention = parse_millis("delete.retention.ms", value)?,
            "max.message.bytes" => self.max_message_bytes = parse_message_bytes(value)?,
            TIMESTAMP_AFTER_MAX => {
                self.timestamp_after_max =
                    parse_or_unlimited(TIMESTAMP_AFTER_MAX, value)?.map(Duration::from_millis);
            }
            "message.timestamp.type" => self.timestamp_type = parse_timestamp_type(value)?,
            "min.cleanable.dirty.ratio" => {
                let expects = "a number from 0 to 1 with at most four decimal places";
                let ratio = value.parse();
                self.min_cleanable_ratio =
                    ratio.map_err(|()| invalid("min.cleanable.dirty.ratio", expects, value))?;
            }
            "min.compaction.lag.ms" => {
                self.min_compaction_lag = parse_millis("min.compaction.lag.ms", value)?
            }
            "retention.bytes" => self.retention_bytes = parse_or_unlimited("retention.bytes", value)?,
            "retention.ms" => {
                self.retention = parse_or_unlimited("retention.ms", value)?.map(Duration::from_millis);
            }
            _ => {
                let unknown = || InvalidConfig::UnknownName { name: name.chars().take(300).collect() };
                let (name, quota) = self.quota_mut(name).ok_or_else(unknown)?;
                *quota = parse_or_unlimited(name, value)?;
            }
        }
        Ok(())
    }

    fn quota_mut(&mut self, name: &str) -> Option<(&'static str, &mut Option<u64>)> {
        let quotas = &mut self.quotas;
        let entries = [
            ("quota.fetch.bytes.per.second", &mut quotas.fetch_bytes_per_second),
            ("quota.fetch.requests.per.second", &mut quotas.fetch_requests_per_second),
            ("quota.produce.bytes.per.second", &mut quotas.produce_bytes_per_second),
            ("quota.produce.requests.per.second", &mut quotas.produce_requests_per_second),
        ];
        entries.into_iter().find(|(known, _)| *known == name)
    }
}

fn invalid(name: &'static str, expects: &'static str, value: &str) -> InvalidConfig {
    InvalidConfig::InvalidValue { name, expects, value: value.chars().take(300).collect() }
}

fn parse_timestamp_type(value: &str) -> Result<TimestampType, InvalidConfig> {
    match value {
        "CreateTime" => Ok(TimestampType::CreateTime),
        "LogAppendTime" => Ok(TimestampType::LogAppendTime),
        _ => Err(invalid("message.timestamp.type", "CreateTime or LogAppendTime", value)),
    }
}

fn parse_number(value: &str) -> Option<u64> {
    value.parse().ok().filter(|number| i64::try_from(*number).is_ok())
}

fn parse_millis(name: &'static str, value: &str) -> Result<Duration, InvalidConfig> {
    let millis =
        parse_number(value).ok_or_else(|| invalid(name, "a number of milliseconds, at least 0", value))?;
    Ok(Duration::from_millis(millis))
}

fn parse_or_unlimited(name: &'static str, value: &str) -> Result<Option<u64>, InvalidConfig> {
    if value == "-1" {
        return Ok(None);
    }
    parse_number(value)
        .map(Some)
        .ok_or_else(|| invalid(name, "a number of at least 0, or -1 for no limit", value))
}

fn parse_message_bytes(value: &str) -> Result<u32, InvalidConfig> {
    let allowed = |bytes: &u32| {
        (MESSAGE_BYTES_MIN..=limits::BATCH_BYTES_MAX).contains(&usize::try_from(*bytes).unwrap_or(usize::MAX))
    };
    value
        .parse()
        .ok()
        .filter(allowed)
        .ok_or_else(|| invalid("max.message.bytes", "1024 to 8388608 bytes", value))
}
