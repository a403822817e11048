//! The cluster settings. `docs/reference/cluster-settings.md` explains each of them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use carnax_core::limits;
use carnax_core::topic::ConfigEntries;
use carnax_core::usage::Prices;
use serde::{Deserialize, Serialize};

use crate::{AppendDurability, InvalidConfig};

/// In milliseconds.
const DAY: u64 = 24 * 60 * 60 * 1_000;
/// The largest value of `inline.bytes`: snapshots contain all inline segments.
const INLINE_BYTES_MAX: u64 = 256 * 1024 * 1024;
const NAME_BYTES_MAX: usize = 64;
/// The value of a setting that the cluster chooses.
const AUTO: &str = "auto";
/// A thousand dollars.
const PRICE_MAX: u64 = 1_000_000_000_000;
/// The feature level that introduced the prices of the object store.
const PRICES_LEVEL: u32 = 6;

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

/// Returns the setting `cluster.name` from the state of the called node; needs no quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeName {}

/// The reply to [`DescribeName`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenName {
    pub name: Option<String>,
}

calls! {
    made by Frontends:
    AlterSettings => SettingsDescription;
    DescribeSettings => SettingsDescription;
    DescribeName => ChosenName;
}

/// An invalid cluster setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSetting {
    /// The setting does not exist.
    #[error("unknown cluster setting {0:?}, expected one of {known}", known = Vec::from_iter(ClusterSettings::default_entries().into_keys()).join(", "))]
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

/// A row has the name of a setting, its field and default, the feature level that introduced it, and its range. The
/// ranges of durations are in milliseconds.
macro_rules! settings {
    ($($(#[$doc:meta])* $name:literal => $field:ident: $type:ty = $default:expr, level $level:literal, $range:expr;)*) => {
        /// The effective cluster settings. All times are log time.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub struct ClusterSettings {
            $(#[doc = concat!("`", $name, "`.")] $(#[$doc])* pub $field: $type,)*
            /// `price.*`.
            pub prices: Prices,
        }

        impl Default for ClusterSettings {
            fn default() -> Self {
                Self { $($field: $default,)* prices: Prices::default() }
            }
        }

        impl ClusterSettings {
            /// The feature level that introduced a setting; `None` if it does not exist.
            pub fn level_of(name: &str) -> Option<u32> {
                match name {
                    $($name => Some($level),)*
                    Self::TOPIC_DURABILITY => Some(12),
                    Self::NAME => Some(16),
                    _ => prices_by_name(&mut Prices::default()).any(|(known, _)| known == name).then_some(PRICES_LEVEL),
                }
            }

            /// The settings of this struct with their effective values.
            pub fn to_entries(mut self) -> ConfigEntries {
                let mut entries = ConfigEntries::from([$(($name.to_owned(), self.$field.text())),*]);
                entries.extend(prices_by_name(&mut self.prices).map(|(name, price)| (name.to_owned(), price.text())));
                entries
            }

            fn each_from(entries: &ConfigEntries) -> Result<Self, InvalidSetting> {
                let mut settings = Self::default();
                for (name, value) in entries {
                    match name.as_str() {
                        $($name => settings.$field = Value::parse($name, value, $range)?,)*
                        Self::NAME | Self::TOPIC_DURABILITY => {}
                        _ => set_price(&mut settings.prices, name, value)?,
                    }
                }
                Ok(settings)
            }
        }
    };
}

settings! {
    "audit.enabled" => audit_enabled: u64 = 1, level 13, 0..=1;
    "audit.retention.ms" => audit_retention: Duration = hours(90 * 24), level 13, 7 * DAY..=3_660 * DAY;
    "backup.heartbeat.ms" => backup_heartbeat: Duration = Duration::ZERO, level 14, 0..=DAY / 24;
    "commit.deadline.ms" => commit_deadline: Duration = limits::COMMIT_DEADLINE, level 4, 1_000..=limits::COMMIT_DEADLINE.as_secs() * 1_000;
    "compact.interval.ms" => compact_interval: Duration = limits::COMPACT_INTERVAL, level 5, 1_000..=366 * DAY;
    "delete.grace.ms" => delete_grace: Duration = limits::DELETE_GRACE, level 5, 1_000..=366 * DAY;
    "delete.late.by.ms" => delete_late_by: Duration = Duration::from_mins(15), level 17, 0..=i64::MAX.unsigned_abs();
    /// A log time, or 0.
    "delete.late.until.ms" => delete_late_until: u64 = 0, level 17, 0..=i64::MAX.unsigned_abs();
    /// A log time, or 0.
    "delete.paused.at.ms" => delete_paused_at: u64 = 0, level 15, 0..=i64::MAX.unsigned_abs();
    /// A log time, or 0.
    "delete.paused.until.ms" => delete_paused_until: u64 = 0, level 15, 0..=i64::MAX.unsigned_abs();
    "erase.delay.ms" => erase_delay: Duration = hours(24), level 13, 1_000..=366 * DAY;
    "group.initial.delay.ms" => group_initial_delay: Duration = limits::CLASSIC_INITIAL_DELAY, level 8, 0..=60_000;
    "group.offsets.retention.ms" => group_retention: Duration = hours(7 * 24), level 2, 1_000..=3_660 * DAY;
    "health.overdue.ms" => health_overdue: Duration = Duration::from_secs(10 * 60), level 14, 1_000..=DAY;
    "idempotency.max" => idempotency_keys_max: u64 = 1_000_000, level 2, 0..=100_000_000;
    "idempotency.once.max" => once_keys_max: u64 = 1_000_000, level 14, 0..=100_000_000;
    "idempotency.window.ms" => idempotency_window: Duration = hours(1), level 2, 1_000..=366 * DAY;
    "inline.bytes" => inline_bytes: u64 = limits::INLINE_BYTES, level 10, 0..=INLINE_BYTES_MAX;
    /// By default, it follows the size of the leader's machine.
    "inline.bytes.per.second" => inline_bytes_per_second: Option<u64> = None, level 16, 0..=INLINE_BYTES_MAX;
    "kafka.producer.partitions.max" => kafka_partitions_max: u64 = 1_000_000, level 8, 0..=100_000_000;
    "kafka.producer.window.ms" => kafka_producer_window: Duration = hours(24), level 8, 1_000..=366 * DAY;
    "kafka.transaction.id.window.ms" => transactional_id_window: Duration = hours(7 * 24), level 12, 1_000..=366 * DAY;
    "kafka.transaction.ids.max" => transactional_ids_max: u64 = 1_000_000, level 12, 0..=100_000_000;
    "kafka.transaction.ranges.max" => transaction_ranges_max: u64 = 100_000, level 13, 1..=100_000_000;
    "kafka.transaction.timeout.max.ms" => transaction_timeout_max: Duration = hours(1), level 12, 1_000..=366 * DAY;
    "merge.bytes" => merge_bytes: u64 = limits::MERGED_BYTES_TARGET, level 5, 256..=limits::MERGED_BYTES_TARGET;
    "merge.slices" => merge_slices: u64 = limits::MERGE_SLICES, level 5, 2..=1_000;
    "orphan.age.ms" => orphan_age: Duration = limits::ORPHAN_AGE, level 4, 1_000..=366 * DAY;
    "orphan.scan.interval.ms" => orphan_scan_interval: Duration = hours(6), level 4, 1_000..=366 * DAY;
    "page.slices" => page_slices: u64 = limits::PAGE_SLICES, level 5, 2..=limits::PAGE_SLICES_MAX as u64;
    /// One GB from one zone to another, on AWS.
    "price.zone.gb.nanodollars" => zone_gb_price: u64 = 20_000_000, level 16, 0..=PRICE_MAX;
    "producer.max" => producers_max: u64 = 100_000, level 2, 0..=10_000_000;
    "producer.window.ms" => producer_window: Duration = hours(7 * 24), level 2, 1_000..=366 * DAY;
    "queue.commands.per.second" => queue_commands_per_second: u64 = 10_000, level 12, 1..=1_000_000;
    "queue.unfinished.max" => queue_unfinished_max: u64 = 100_000, level 12, 1..=limits::UNFINISHED_MESSAGES_MAX;
    "slices.max" => slices_max: u64 = limits::SLICES_MAX, level 7, 1_000..=1_000_000_000;
    "table.grace.ms" => table_grace: Duration = hours(1), level 12, 1_000..=366 * DAY;
    "topic.undelete.ms" => undelete_period: Duration = hours(24), level 13, 0..=366 * DAY;
}

impl ClusterSettings {
    /// The setting that new topics get as their `append.durability`; see [`topic_durability`](Self::topic_durability).
    pub const TOPIC_DURABILITY: &str = "topic.default.append.durability";
    /// The setting that names the cluster for people; see [`name`](Self::name).
    pub const NAME: &str = "cluster.name";

    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// The first invalid entry, or a combination that is not allowed.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidSetting> {
        let settings = Self::each_from(entries)?;
        let Self { orphan_age, commit_deadline, .. } = settings;
        if orphan_age <= commit_deadline {
            return Err(InvalidSetting::OrphansTooYoung { orphan_age, commit_deadline });
        }
        Ok(settings)
    }

    /// Validates each entry separately, for callers that do not know the other entries.
    ///
    /// # Errors
    /// A message about the first invalid entry.
    pub fn check_each(entries: &ConfigEntries) -> Result<(), String> {
        Self::topic_durability(entries).map_err(|error| error.to_string())?;
        Self::name(entries).map_err(|error| error.to_string())?;
        Self::each_from(entries).map(drop).map_err(|error| error.to_string())
    }

    /// The value of [`TOPIC_DURABILITY`](Self::TOPIC_DURABILITY).
    ///
    /// # Errors
    /// The entry is neither `bucket` nor `quorum`.
    pub fn topic_durability(entries: &ConfigEntries) -> Result<AppendDurability, InvalidConfig> {
        let Some(value) = entries.get(Self::TOPIC_DURABILITY) else { return Ok(AppendDurability::Bucket) };
        AppendDurability::parse(value).ok_or_else(|| InvalidConfig::InvalidValue {
            name: Self::TOPIC_DURABILITY,
            expects: "bucket or quorum",
            value: value.chars().take(100).collect(),
        })
    }

    /// The value of [`NAME`](Self::NAME), unless it is empty.
    ///
    /// # Errors
    /// The entry is too long, or has other characters than those of a topic name.
    pub fn name(entries: &ConfigEntries) -> Result<Option<&str>, InvalidConfig> {
        let Some(name) = entries.get(Self::NAME).filter(|name| !name.is_empty()) else { return Ok(None) };
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.len() > NAME_BYTES_MAX || !name.bytes().all(is_allowed) {
            let expects = "up to 64 letters, digits, dots, hyphens and underscores";
            let value = name.chars().take(100).collect();
            return Err(InvalidConfig::InvalidValue { name: Self::NAME, expects, value });
        }
        Ok(Some(name))
    }

    /// All settings with their defaults.
    pub fn default_entries() -> ConfigEntries {
        let mut entries = Self::default().to_entries();
        entries.insert(Self::TOPIC_DURABILITY.to_owned(), AppendDurability::Bucket.as_str().to_owned());
        entries.insert(Self::NAME.to_owned(), String::new());
        entries
    }
}

fn prices_by_name(prices: &mut Prices) -> impl Iterator<Item = (&'static str, &mut u64)> {
    [
        ("price.delete.nanodollars", &mut prices.delete),
        ("price.get.nanodollars", &mut prices.get),
        ("price.gib.month.nanodollars", &mut prices.gib_month),
        ("price.head.nanodollars", &mut prices.head),
        ("price.list.nanodollars", &mut prices.list),
        ("price.put.nanodollars", &mut prices.put),
    ]
    .into_iter()
}

fn set_price(prices: &mut Prices, name: &str, value: &str) -> Result<(), InvalidSetting> {
    let unknown = || InvalidSetting::Unknown(name.chars().take(100).collect());
    let (name, price) = prices_by_name(prices).find(|(known, _)| *known == name).ok_or_else(unknown)?;
    *price = u64::parse(name, value, 0..=PRICE_MAX)?;
    Ok(())
}

/// The type of a field.
trait Value: Sized {
    fn parse(name: &'static str, text: &str, range: RangeInclusive<u64>) -> Result<Self, InvalidSetting>;
    fn text(self) -> String;
}

impl Value for u64 {
    fn parse(name: &'static str, text: &str, range: RangeInclusive<u64>) -> Result<Self, InvalidSetting> {
        let (min, max) = range.into_inner();
        let number = text.parse().ok().filter(|number| (min..=max).contains(number));
        number.ok_or_else(|| InvalidSetting::OutOfRange {
            name,
            value: text.chars().take(100).collect(),
            min,
            max,
        })
    }

    fn text(self) -> String {
        self.to_string()
    }
}

impl Value for Option<u64> {
    fn parse(name: &'static str, text: &str, range: RangeInclusive<u64>) -> Result<Self, InvalidSetting> {
        (text != AUTO).then(|| u64::parse(name, text, range)).transpose()
    }

    fn text(self) -> String {
        self.map_or_else(|| AUTO.to_owned(), u64::text)
    }
}

impl Value for Duration {
    fn parse(name: &'static str, text: &str, range: RangeInclusive<u64>) -> Result<Self, InvalidSetting> {
        u64::parse(name, text, range).map(Self::from_millis)
    }

    fn text(self) -> String {
        self.as_millis().to_string()
    }
}

const fn hours(hours: u64) -> Duration {
    Duration::from_secs(hours * 60 * 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip_and_invalid_ones_are_rejected() {
        let defaults = ClusterSettings::default();
        assert_eq!(ClusterSettings::from_entries(&defaults.to_entries()), Ok(defaults));
        assert!(
            ClusterSettings::default_entries().keys().all(|name| ClusterSettings::level_of(name).is_some())
        );
        let read = |name: &str, value: &str| {
            ClusterSettings::from_entries(&[(name.to_owned(), value.to_owned())].into())
        };
        assert_eq!(read("producer.max", "7").map(|settings| settings.producers_max), Ok(7));
        assert_eq!(read("price.put.nanodollars", "7").map(|settings| settings.prices.put), Ok(7));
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
