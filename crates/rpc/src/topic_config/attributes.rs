//! How the protocols treat a topic entry.

use crate::{IgnoredEntry, IgnoredValues};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryAttributes {
    pub value_type: ValueType,
    /// Whether descriptions of a topic include it. False for a note that only lets Kafka's tools read back what they have set,
    /// because tools would remove or copy it.
    pub is_listed: bool,
    /// Whether it keeps its value if Kafka's AlterConfigs replaces the configuration and does not name it.
    pub is_kept: bool,
}

/// The type of an entry for Kafka clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    Boolean,
    String,
    Int,
    Long,
    /// A `Long` for which Kafka has no −1, and uses the largest number instead.
    LongLimit,
    Double,
    /// Comma-separated words, which IncrementalAlterConfigs can add and remove.
    List,
}

impl EntryAttributes {
    /// Of an entry that a later version has stored.
    pub(super) const UNKNOWN: Self = Self { value_type: ValueType::String, is_listed: true, is_kept: true };

    /// The attributes of an entry that is listed, and that AlterConfigs resets.
    pub(super) const fn plain(value_type: ValueType) -> Self {
        Self { value_type, is_listed: true, is_kept: false }
    }
}

impl From<IgnoredEntry> for EntryAttributes {
    fn from(entry: IgnoredEntry) -> Self {
        Self::plain(match entry.values {
            IgnoredValues::Boolean => ValueType::Boolean,
            IgnoredValues::Int(..) => ValueType::Int,
            IgnoredValues::Long(_) => ValueType::Long,
            IgnoredValues::Word(_) | IgnoredValues::Text => ValueType::String,
            IgnoredValues::Replicas => ValueType::List,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicConfig;

    #[test]
    fn every_default_has_the_type_of_its_entry() {
        for (name, value) in TopicConfig::default().to_entries() {
            let value_type = TopicConfig::attributes_of(&name).value_type;
            let fits = match value_type {
                ValueType::Boolean => value.parse::<bool>().is_ok(),
                ValueType::Int => value.parse::<i32>().is_ok(),
                ValueType::Long | ValueType::LongLimit => value.parse::<i64>().is_ok(),
                ValueType::Double => value.parse::<f64>().is_ok(),
                ValueType::String | ValueType::List => true,
            };
            assert!(fits, "{name}: {value:?} is no {value_type:?}");
        }
    }
}
