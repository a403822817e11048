//! Cluster settings, stored in the replicated state so that all nodes use the same values.

use std::collections::BTreeMap;
use std::ops::{Deref, RangeInclusive};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::limits;
use crate::topic::{AppendDurability, ConfigEntries, InvalidConfig};
use crate::usage::Prices;

/// Changes cluster settings. Absent entries remain unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterSettings {
    /// Entries to set, or to reset to their default (`None`).
    pub entries: BTreeMap<String, Option<String>>,
}

/// Returns the cluster settings (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeSettings {}

/// Explicitly set entries, without the defaults.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsDescription {
    /// Values by name, as text.
    pub entries: ConfigEntries,
}

/// The effective cluster settings. All times are log time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterSettings {
    /// `producer.window.ms`: how long a producer is stored after its last append. 1 s to 366 days, default 7 days.
    pub producer_window: Duration,
    /// `producer.max`: maximum number of stored producers; beyond it, new ones are rejected with 429. Default 100,000.
    pub producers_max: u64,
    /// `idempotency.window.ms`: how long an idempotency key is stored. 1 s to 366 days, default 1 hour.
    pub idempotency_window: Duration,
    /// `idempotency.max`: maximum number of stored keys; beyond it, new ones are rejected with 429. Default 1,000,000.
    pub idempotency_keys_max: u64,
    /// `group.offsets.retention.ms`: how long the offsets of a group without members are kept after its last offset
    /// commit or member (Kafka's `offsets.retention.minutes`). 1 s to 3660 days, default 7 days.
    pub group_retention: Duration,
    /// `group.initial.delay.ms`: how long the first rebalance of an empty group of Kafka clients waits for further
    /// members (Kafka's `group.initial.rebalance.delay.ms`). 0 to 60,000 ms, default 500 ms.
    pub group_initial_delay: Duration,
    /// `kafka.producer.window.ms`: how long the sequence numbers of an idempotent Kafka producer are stored after its
    /// last batch (Kafka's `producer.id.expiration.ms`). 1 s to 366 days, default 1 day.
    pub kafka_producer_window: Duration,
    /// `kafka.producer.partitions.max`: maximum number of idempotent Kafka producers, and of their partitions; beyond
    /// it, new ones are rejected with 429. Default 1,000,000 (about 180 MB).
    pub kafka_partitions_max: u64,
    /// `commit.deadline.ms`: maximum age of a segment at its commit, by its ULID. 1 s to 15 minutes, default 15
    /// minutes.
    pub commit_deadline: Duration,
    /// `orphan.age.ms`: age at which an object that was not committed becomes an orphan, by its ULID. More than
    /// `commit.deadline.ms`, at most 366 days; default 1 hour.
    pub orphan_age: Duration,
    /// `orphan.scan.interval.ms`: interval between searches for orphans; skipped if there were no appends. 1 s to 366
    /// days, default 6 hours.
    pub orphan_scan_interval: Duration,
    /// `delete.grace.ms`: time between the death of an object and its deletion. 1 s to 366 days, default 15 minutes.
    pub delete_grace: Duration,
    /// `merge.slices`: number of small slices of a partition that triggers a merge. 2 to 1,000, default 32.
    pub merge_slices: u64,
    /// `merge.bytes`: maximum size of a merged object; a smaller value reduces the memory of workers, but increases the
    /// number of objects. 256 to 134,217,728 (128 MiB), default 128 MiB.
    pub merge_bytes: u64,
    /// `compact.interval.ms`: minimum time between two key compactions of a partition, unless much was appended. 1 s to
    /// 366 days, default 10 minutes.
    pub compact_interval: Duration,
    /// `page.slices`: number of slices per manifest page; a page is written when a partition has twice as many old
    /// slices. 2 to 4,096, default 512.
    pub page_slices: u64,
    /// `slices.max`: maximum number of slices in the memory of the metadata nodes; beyond it, appends are rejected with
    /// 429 until merges have reduced the number. 1,000 to 1,000,000,000, default 10,000,000 (about 1 GB).
    pub slices_max: u64,
    /// `inline.bytes`: maximum size of the records that the metadata nodes store until they are moved to the object
    /// store (`append.durability=quorum`); beyond it, all appends are uploaded. 0 to 268,435,456 (256 MiB), default 128
    /// MiB (16 MiB below feature level 12).
    pub inline_bytes: u64,
    /// `price.put.nanodollars`, `price.get…`, `price.head…`, `price.list…`, `price.delete…`: price of a request;
    /// `price.gib.month.nanodollars`: price of storing one GiB for a month. 0 to 10¹², default: S3 Standard in
    /// us-east-1.
    pub prices: Prices,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            producer_window: days(7),
            producers_max: 100_000,
            idempotency_window: Duration::from_secs(60 * 60),
            idempotency_keys_max: 1_000_000,
            group_retention: days(7),
            group_initial_delay: limits::CLASSIC_INITIAL_DELAY,
            kafka_producer_window: days(1),
            kafka_partitions_max: 1_000_000,
            commit_deadline: limits::COMMIT_DEADLINE,
            orphan_age: limits::ORPHAN_AGE,
            orphan_scan_interval: Duration::from_secs(6 * 60 * 60),
            delete_grace: limits::DELETE_GRACE,
            merge_slices: limits::MERGE_SLICES,
            merge_bytes: limits::MERGED_BYTES_TARGET,
            compact_interval: limits::COMPACT_INTERVAL,
            page_slices: limits::PAGE_SLICES,
            slices_max: limits::SLICES_MAX,
            inline_bytes: limits::INLINE_BYTES,
            prices: Prices::default(),
        }
    }
}

/// [`ClusterSettings`] with the settings of feature level 12.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[deprecated(note = "lacks the settings after version 0.3; use the entries as text")]
pub struct ExtendedSettings {
    /// The settings of earlier levels.
    pub base: ClusterSettings,
    /// `kafka.transaction.timeout.max.ms`: the longest timeout of a transaction (Kafka's `transaction.max.timeout.ms`). 1
    /// s to 366 days, default 1 hour.
    pub transaction_timeout_max: Duration,
    /// `kafka.transaction.ids.max`: maximum number of transactional ids; beyond it, new ones are rejected with 429.
    /// Default 1,000,000.
    pub transactional_ids_max: u64,
    /// `kafka.transaction.id.window.ms`: how long a transactional id is stored after its last transaction (Kafka's
    /// `transactional.id.expiration.ms`). 1 s to 366 days, default 7 days.
    pub transactional_id_window: Duration,
    /// `queue.commands.per.second`: number of receives and settlements of all queues in a second, beyond which receives
    /// are rejected with 429. Settlements always succeed, and receives that find nothing do not count. 1 to 1,000,000,
    /// default 10,000.
    pub queue_commands_per_second: u64,
    /// `queue.unfinished.max`: maximum number of messages of a queue that were delivered or read ahead and are not
    /// finished; beyond it, only these are delivered. 1 to 1,000,000, default 100,000.
    pub queue_unfinished_max: u64,
    /// `table.grace.ms`: how long the files of a table stay for running queries after they were replaced. 1 s to 366 days,
    /// default 1 hour.
    pub table_grace: Duration,
}

impl Default for ExtendedSettings {
    fn default() -> Self {
        Self {
            base: ClusterSettings::default(),
            transaction_timeout_max: Duration::from_secs(60 * 60),
            transactional_ids_max: 1_000_000,
            transactional_id_window: days(7),
            queue_commands_per_second: 10_000,
            queue_unfinished_max: 100_000,
            table_grace: Duration::from_secs(60 * 60),
        }
    }
}

impl Deref for ExtendedSettings {
    type Target = ClusterSettings;

    fn deref(&self) -> &ClusterSettings {
        &self.base
    }
}

/// An invalid cluster setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSetting {
    /// The setting does not exist.
    #[error("unknown cluster setting {0:?}, expected one of {known}", known = ClusterSettings::NAMES.join(", "))]
    Unknown(String),
    /// The value is not a number in the allowed range.
    #[error("invalid value {value:?} for {name}, expected a whole number from {min} to {max}")]
    OutOfRange {
        /// The name of the setting.
        name: &'static str,
        /// The given value.
        value: String,
        /// The minimum value.
        min: u64,
        /// The maximum value.
        max: u64,
    },
    /// Orphans would be deleted while they can still be committed.
    #[error(
        "orphan.age.ms ({orphan_age:?}) must be larger than commit.deadline.ms ({commit_deadline:?}): set both"
    )]
    OrphansTooYoung {
        /// The value of `orphan.age.ms`.
        orphan_age: Duration,
        /// The value of `commit.deadline.ms`.
        commit_deadline: Duration,
    },
}

/// In milliseconds.
const DAY: u64 = 24 * 60 * 60 * 1_000;
/// The largest value of `inline.bytes`: snapshots contain all inline segments.
const INLINE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// A thousand dollars.
const PRICE_MAX: u64 = 1_000_000_000_000;

/// Each row has the name of a setting, its field, the feature level that introduced it, and its range. Durations are in
/// milliseconds.
macro_rules! settings {
    ($($name:literal => $($field:ident).+, level $level:literal, $range:expr;)*) => {
        impl ClusterSettings {
            const LEVELS: &[(&str, u32)] = &[$(($name, $level),)* (Self::TOPIC_DURABILITY, 12)];

            /// The names of all settings, sorted.
            pub const NAMES: [&str; Self::LEVELS.len()] = [$($name,)* Self::TOPIC_DURABILITY];
        }

        impl ExtendedSettings {
            fn each_from(entries: &ConfigEntries) -> Result<Self, InvalidSetting> {
                let mut settings = Self::default();
                for (name, value) in entries {
                    match name.as_str() {
                        $($name => settings.$($field).+.set(number($name, value, $range)?),)*
                        ClusterSettings::TOPIC_DURABILITY => {}
                        name => return Err(InvalidSetting::Unknown(name.chars().take(100).collect())),
                    }
                }
                Ok(settings)
            }

            /// The settings of this struct with their effective values.
            pub fn to_entries(self) -> ConfigEntries {
                [$(($name.to_owned(), self.$($field).+.text())),*].into()
            }
        }
    };
}

// In order of their names.
settings! {
    "commit.deadline.ms" => base.commit_deadline, level 4, 1_000..=limits::COMMIT_DEADLINE.as_secs() * 1_000;
    "compact.interval.ms" => base.compact_interval, level 5, 1_000..=366 * DAY;
    "delete.grace.ms" => base.delete_grace, level 5, 1_000..=366 * DAY;
    "group.initial.delay.ms" => base.group_initial_delay, level 8, 0..=60_000;
    "group.offsets.retention.ms" => base.group_retention, level 2, 1_000..=3_660 * DAY;
    "idempotency.max" => base.idempotency_keys_max, level 2, 0..=100_000_000;
    "idempotency.window.ms" => base.idempotency_window, level 2, 1_000..=366 * DAY;
    "inline.bytes" => base.inline_bytes, level 10, 0..=INLINE_BYTES_MAX;
    "kafka.producer.partitions.max" => base.kafka_partitions_max, level 8, 0..=100_000_000;
    "kafka.producer.window.ms" => base.kafka_producer_window, level 8, 1_000..=366 * DAY;
    "kafka.transaction.id.window.ms" => transactional_id_window, level 12, 1_000..=366 * DAY;
    "kafka.transaction.ids.max" => transactional_ids_max, level 12, 0..=100_000_000;
    "kafka.transaction.timeout.max.ms" => transaction_timeout_max, level 12, 1_000..=366 * DAY;
    "merge.bytes" => base.merge_bytes, level 5, 256..=limits::MERGED_BYTES_TARGET;
    "merge.slices" => base.merge_slices, level 5, 2..=1_000;
    "orphan.age.ms" => base.orphan_age, level 4, 1_000..=366 * DAY;
    "orphan.scan.interval.ms" => base.orphan_scan_interval, level 4, 1_000..=366 * DAY;
    "page.slices" => base.page_slices, level 5, 2..=limits::PAGE_SLICES_MAX as u64;
    "price.delete.nanodollars" => base.prices.delete, level 6, 0..=PRICE_MAX;
    "price.get.nanodollars" => base.prices.get, level 6, 0..=PRICE_MAX;
    "price.gib.month.nanodollars" => base.prices.gib_month, level 6, 0..=PRICE_MAX;
    "price.head.nanodollars" => base.prices.head, level 6, 0..=PRICE_MAX;
    "price.list.nanodollars" => base.prices.list, level 6, 0..=PRICE_MAX;
    "price.put.nanodollars" => base.prices.put, level 6, 0..=PRICE_MAX;
    "producer.max" => base.producers_max, level 2, 0..=10_000_000;
    "producer.window.ms" => base.producer_window, level 2, 1_000..=366 * DAY;
    "queue.commands.per.second" => queue_commands_per_second, level 12, 1..=1_000_000;
    "queue.unfinished.max" => queue_unfinished_max, level 12, 1..=limits::UNFINISHED_MESSAGES_MAX;
    "slices.max" => base.slices_max, level 7, 1_000..=1_000_000_000;
    "table.grace.ms" => table_grace, level 12, 1_000..=366 * DAY;
}

impl ExtendedSettings {
    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// The first invalid entry, or a combination that is not allowed.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidSetting> {
        let settings = Self::each_from(entries)?;
        let ClusterSettings { orphan_age, commit_deadline, .. } = settings.base;
        if orphan_age <= commit_deadline {
            return Err(InvalidSetting::OrphansTooYoung { orphan_age, commit_deadline });
        }
        Ok(settings)
    }
}

impl ClusterSettings {
    /// The name of the setting that new topics get as their `append.durability`. It is not a field of this struct: see
    /// [`topic_durability`](Self::topic_durability).
    pub const TOPIC_DURABILITY: &str = "topic.default.append.durability";

    /// The feature level that introduced a setting; `None` if it does not exist.
    pub fn level_of(name: &str) -> Option<u32> {
        Self::LEVELS.iter().find(|(known, _)| *known == name).map(|(_, level)| *level)
    }

    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// The first invalid entry, or a combination that is not allowed.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidSetting> {
        ExtendedSettings::from_entries(entries).map(|settings| settings.base)
    }

    /// The settings of this struct with their effective values.
    pub fn to_entries(self) -> ConfigEntries {
        let mut entries = ExtendedSettings { base: self, ..ExtendedSettings::default() }.to_entries();
        entries.retain(|name, _| Self::level_of(name) < Some(12));
        entries
    }

    /// Validates each entry separately, for callers that do not know the other entries.
    ///
    /// # Errors
    /// The first invalid entry.
    pub fn check_each(entries: &ConfigEntries) -> Result<(), InvalidSetting> {
        ExtendedSettings::each_from(entries).map(drop)
    }

    /// The value of [`TOPIC_DURABILITY`](Self::TOPIC_DURABILITY): `bucket`, which is the default, or `quorum`.
    ///
    /// # Errors
    /// The entry has another value.
    pub fn topic_durability(entries: &ConfigEntries) -> Result<AppendDurability, InvalidConfig> {
        match entries.get(Self::TOPIC_DURABILITY).map(String::as_str) {
            None | Some("bucket") => Ok(AppendDurability::Bucket),
            Some("quorum") => Ok(AppendDurability::Quorum),
            Some(value) => Err(InvalidConfig::InvalidValue {
                name: Self::TOPIC_DURABILITY,
                expects: "bucket or quorum",
                value: value.chars().take(100).collect(),
            }),
        }
    }

    /// All settings with their defaults.
    pub fn default_entries() -> ConfigEntries {
        let mut entries = ExtendedSettings::default().to_entries();
        entries.insert(Self::TOPIC_DURABILITY.to_owned(), "bucket".to_owned());
        entries
    }
}

/// The type of a field.
trait Value {
    fn set(&mut self, number: u64);
    fn text(self) -> String;
}

impl Value for u64 {
    fn set(&mut self, number: u64) {
        *self = number;
    }

    fn text(self) -> String {
        self.to_string()
    }
}

impl Value for Duration {
    fn set(&mut self, millis: u64) {
        *self = Self::from_millis(millis);
    }

    fn text(self) -> String {
        self.as_millis().to_string()
    }
}

const fn days(days: u64) -> Duration {
    Duration::from_millis(days * DAY)
}

fn number(name: &'static str, value: &str, range: RangeInclusive<u64>) -> Result<u64, InvalidSetting> {
    let (min, max) = range.into_inner();
    let number = value.parse().ok().filter(|number| (min..=max).contains(number));
    number.ok_or_else(|| InvalidSetting::OutOfRange {
        name,
        value: value.chars().take(100).collect(),
        min,
        max,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip_and_invalid_ones_are_rejected() {
        let defaults = ClusterSettings::default();
        assert_eq!(ClusterSettings::from_entries(&defaults.to_entries()), Ok(defaults));
        assert!(ClusterSettings::default_entries().keys().map(String::as_str).eq(ClusterSettings::NAMES));
        let read = |name: &str, value: &str| {
            ClusterSettings::from_entries(&[(name.to_owned(), value.to_owned())].into())
        };
        assert_eq!(read("producer.max", "7").map(|settings| settings.producers_max), Ok(7));
        assert!(matches!(read("producer.size", "7"), Err(InvalidSetting::Unknown(_))));
        assert!(matches!(read("orphan.age.ms", "900000"), Err(InvalidSetting::OrphansTooYoung { .. })));
        assert_eq!(
            read("orphan.age.ms", "900001").map(|settings| settings.orphan_age.as_millis()),
            Ok(900_001)
        );
        assert!(matches!(read("commit.deadline.ms", "900001"), Err(InvalidSetting::OutOfRange { .. })));
        for wrong in ["", "-1", "999", "1e4", "99999999999999999999"] {
            assert!(
                matches!(read("producer.window.ms", wrong), Err(InvalidSetting::OutOfRange { .. })),
                "{wrong}"
            );
        }
    }
}
