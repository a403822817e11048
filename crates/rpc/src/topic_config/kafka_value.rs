//! Values that Kafka allows for entries with an effect. From feature level 12 on, topics store them as they were given,
//! because tools compare what they read with what they have set.

use carnax_core::limits;
use carnax_core::topic::ConfigEntries;

use super::MESSAGE_BYTES_MIN;
use crate::Ratio;

/// A value of one of the entries for which Kafka allows more than [`TopicConfig`](super::TopicConfig).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaValue {
    /// The value without spaces, leading zeros and repetitions, which limits its length.
    pub stored: String,
    /// The nearest value that [`from_entries`](super::TopicConfig::from_entries) allows.
    pub nearest: String,
}

impl KafkaValue {
    /// Parses a value; `None` if it is invalid, or if the entry is another one.
    pub fn parse(name: &str, value: &str) -> Option<Self> {
        let (stored, nearest) = match name {
            "cleanup.policy" => {
                let words = || value.split(',').map(str::trim);
                let first = words().next()?;
                if !words().all(|word| word == "compact" || word == "delete") {
                    return None;
                }
                match words().find(|word| *word != first) {
                    Some(second) => (format!("{first},{second}"), "compact,delete".to_owned()),
                    None => (first.to_owned(), first.to_owned()),
                }
            }
            "max.message.bytes" => {
                let bytes = usize::try_from(value.parse::<i32>().ok()?).ok()?;
                (bytes.to_string(), bytes.clamp(MESSAGE_BYTES_MIN, limits::BATCH_BYTES_MAX).to_string())
            }
            "min.cleanable.dirty.ratio" => {
                let ratio = value.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio))?.abs();
                (ratio.to_string(), format!("{ratio:.4}").parse::<Ratio>().ok()?.to_string())
            }
            "retention.bytes" => {
                let bytes = value.parse::<i64>().ok()?;
                (bytes.to_string(), bytes.max(-1).to_string())
            }
            _ => return None,
        };
        Some(Self { stored, nearest })
    }
}

/// Replaces each [`KafkaValue`] with its nearest value.
pub fn nearest_entries(entries: &ConfigEntries) -> ConfigEntries {
    let nearest = |(name, value): (&String, &String)| {
        (name.clone(), KafkaValue::parse(name, value).map_or_else(|| value.clone(), |value| value.nearest))
    };
    entries.iter().map(nearest).collect()
}
