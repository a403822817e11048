//! The configuration of a source topic, as entries of Carnax.

use carnax_core::topic::{ConfigEntries, MAX_COMPACTION_LAG, TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX};
use carnax_kafka::client::cluster::ConfigEntry;
use carnax_rpc::mirror::ORIGIN;
use carnax_rpc::{IgnoredEntry, TopicConfig, nearest_entries};

const SET_FOR_TOPIC: i8 = 1;
/// Kafka 3's limit of timestamps in both directions.
const TIMESTAMP_DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";
const NO_LIMIT: &str = "9223372036854775807";

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Translated {
    /// The entries that the topic has set, and the defaults of the source that differ from those of Carnax.
    pub(crate) entries: ConfigEntries,
    /// The names of entries that may have an effect, and that Carnax lacks or cannot read.
    pub(crate) refused: Vec<String>,
}

pub(crate) fn translate(config: &[ConfigEntry]) -> Translated {
    let Translated { mut entries, mut refused } = Translated::default();
    let defaults = TopicConfig::default();
    let keeps_all = value(config, "cleanup.policy") == Some("");
    for ConfigEntry { name, value, source } in config {
        let is_set = *source == SET_FOR_TOPIC;
        let has_effect = || IgnoredEntry::find(name).is_none() && TopicConfig::level_of(name).is_some();
        let is_copied = !matches!(name.as_str(), ORIGIN | TIMESTAMP_DIFFERENCE_MAX);
        let Some(value) = value.as_deref().filter(|_| is_copied && (is_set || has_effect())) else {
            continue;
        };
        let value = match name.as_str() {
            "cleanup.policy" if keeps_all => "delete",
            "retention.ms" | "retention.bytes" if keeps_all => "-1",
            // Kafka has no −1 for these.
            MAX_COMPACTION_LAG | TIMESTAMP_BEFORE_MAX if value == NO_LIMIT => "-1",
            _ => value,
        };
        let entry = ConfigEntries::from([(name.clone(), value.to_owned())]);
        match TopicConfig::from_entries(&nearest_entries(&entry)) {
            Ok(typed) if !is_set && typed == defaults => {}
            Ok(_) => entries.extend(entry),
            Err(_) => refused.push(name.clone()),
        }
    }
    let both = value(config, TIMESTAMP_DIFFERENCE_MAX)
        .filter(|limit| limit.parse::<i64>().is_ok_and(|limit| (0..i64::MAX).contains(&limit)));
    for name in [TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX] {
        if let Some(both) =
            both.filter(|_| entries.get(name).is_none_or(|own| own == NO_LIMIT || own == "-1"))
        {
            entries.insert(name.to_owned(), both.to_owned());
        }
    }
    // A new topic would get a limit of one hour.
    entries.entry(TIMESTAMP_AFTER_MAX.to_owned()).or_insert_with(|| NO_LIMIT.to_owned());
    Translated { entries, refused }
}

pub(super) fn value<'a>(config: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
    config.iter().find(|entry| entry.name == name)?.value.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(config: &[(&str, &str, i8)]) -> (Vec<String>, Vec<String>) {
        let entry = |&(name, value, source): &(&str, &str, i8)| ConfigEntry {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source,
        };
        let Translated { entries, refused } = translate(&config.iter().map(entry).collect::<Vec<_>>());
        (entries.iter().map(|(name, value)| format!("{name}={value}")).collect(), refused)
    }

    #[test]
    fn defaults_of_brokers_are_copied_if_they_have_another_effect() {
        let (entries, refused) = translated(&[
            ("retention.ms", "2592000000", 4),
            ("retention.bytes", "-1", 5),
            ("segment.ms", "5", 4),
            ("segment.bytes", "1048576", 1),
            ("vendor.default", "x", 5),
            ("vendor.set", "x", 1),
            ("read.only", "true", 1),
            (MAX_COMPACTION_LAG, NO_LIMIT, 5),
            (TIMESTAMP_DIFFERENCE_MAX, "7", 1),
            (TIMESTAMP_BEFORE_MAX, "9", 1),
        ]);
        let expected = [
            "message.timestamp.after.max.ms=7",
            "message.timestamp.before.max.ms=9",
            "read.only=true",
            "retention.ms=2592000000",
            "segment.bytes=1048576",
        ];
        assert_eq!(entries, expected);
        assert_eq!(refused, ["vendor.set"]);
    }

    #[test]
    fn a_topic_without_a_cleanup_policy_keeps_its_records() {
        let (entries, _) = translated(&[("cleanup.policy", "", 1), ("retention.ms", "604800000", 5)]);
        assert_eq!(
            entries,
            ["cleanup.policy=delete", &format!("{TIMESTAMP_AFTER_MAX}={NO_LIMIT}"), "retention.ms=-1"]
        );
    }
}
