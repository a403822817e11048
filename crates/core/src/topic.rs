//! Topic names, and the parts of the topic configuration that stored formats and clients use.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits;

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

/// The name of the configuration entry that chooses where appends are stored.
pub const APPEND_DURABILITY: &str = "append.durability";
/// The name of the configuration entry that limits record timestamps in the future.
pub const TIMESTAMP_AFTER_MAX: &str = "message.timestamp.after.max.ms";
/// The name of the configuration entry that limits record timestamps in the past.
pub const TIMESTAMP_BEFORE_MAX: &str = "message.timestamp.before.max.ms";
/// The name of the configuration entry that limits how long records wait for key compaction.
pub const MAX_COMPACTION_LAG: &str = "max.compaction.lag.ms";
/// The name of the configuration entry that chooses the [`TableMode`].
pub const TABLE_MODE: &str = "table.mode";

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

/// What an export writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableMode {
    /// Nothing. An existing table is paused.
    Off,
    /// Values as bytes.
    Raw,
    /// The fields of values as columns.
    Columns,
}

impl TableMode {
    /// The value of `table.mode`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Raw => "raw",
            Self::Columns => "columns",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_names_follow_kafkas_rules() {
        for name in ["a", "flights", "A.b_c-9", "...", &"x".repeat(249)] {
            assert_eq!(name.parse::<TopicName>().unwrap().as_str(), name);
        }
        for name in ["", ".", "..", "a/b", "ü", "a b", &"x".repeat(250)] {
            assert!(name.parse::<TopicName>().is_err(), "{name:?}");
        }
    }
}
