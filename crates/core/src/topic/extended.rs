//! The entries of a topic configuration that were added after version 0.2.

use std::ops::Deref;
use std::time::Duration;

use super::table::{TABLE_MODE, TableConfig, TableMode, TableReads};
use super::{
    ConfigEntries, IgnoredEntry, InvalidConfig, MAX_COMPACTION_LAG, TIMESTAMP_BEFORE_MAX, TopicConfig,
    invalid, parse_number, parse_or_unlimited,
};

const TABLE_INTERVAL: &str = "table.interval.ms";
const TABLE_READS: &str = "table.reads";
const TABLE_RETENTION: &str = "table.retention.ms";
const SCHEMA_VALIDATION: &str = "value.schema.validation";

pub(super) const NAMES: [&str; 7] = [
    MAX_COMPACTION_LAG,
    TIMESTAMP_BEFORE_MAX,
    TABLE_INTERVAL,
    TABLE_MODE,
    TABLE_READS,
    TABLE_RETENTION,
    SCHEMA_VALIDATION,
];

/// A [`TopicConfig`] with all further entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
#[deprecated(note = "lacks the entries after version 0.3; use the entries as text")]
pub struct ExtendedTopicConfig {
    /// The entries of version 0.2.
    pub base: TopicConfig,
    /// `message.timestamp.before.max.ms`: how far a record timestamp can be behind the append; `None` is unlimited
    /// (−1).
    pub timestamp_before_max: Option<Duration>,
    /// `max.compaction.lag.ms`: age of a new record that triggers a key compaction; `None` is unlimited (−1).
    pub max_compaction_lag: Option<Duration>,
    /// The entries of the topic's table.
    pub table: TableConfig,
    /// `value.schema.validation`.
    pub schema_validation: SchemaValidation,
    /// The [ignored entries](IgnoredEntry) that were set.
    pub ignored: ConfigEntries,
}

/// How appended values are checked against the subject `<topic>-value` of the schema registry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SchemaValidation {
    /// Not at all.
    #[default]
    Off,
    /// The schema id of a value belongs to the subject.
    Id,
    /// The value also matches its schema.
    Full,
}

impl SchemaValidation {
    /// The value of `value.schema.validation`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Id => "id",
            Self::Full => "full",
        }
    }
}

impl ExtendedTopicConfig {
    /// Applies entries to the defaults.
    ///
    /// # Errors
    /// An unknown name or an invalid value.
    pub fn from_entries(entries: &ConfigEntries) -> Result<Self, InvalidConfig> {
        let mut config = Self::default();
        for (name, value) in entries {
            config.set(name, value)?;
        }
        if let Some(max) = config.max_compaction_lag.filter(|max| *max < config.min_compaction_lag) {
            let value = max.as_millis().to_string();
            return Err(invalid(MAX_COMPACTION_LAG, "at least min.compaction.lag.ms", &value));
        }
        Ok(config)
    }

    /// Applies entries that a cluster has stored to the defaults. Names and values of a later version are skipped.
    pub fn from_known_entries(entries: &ConfigEntries) -> Self {
        let mut config = Self::default();
        for (name, value) in entries {
            let _unknown = config.set(name, value);
        }
        Self { base: TopicConfig::from_known_entries(entries), ..config }
    }

    /// All entries that have an effect, including defaults, and the ignored entries that were set.
    pub fn to_entries(&self) -> ConfigEntries {
        let mut entries = self.base.to_entries();
        let millis = |limit: Option<Duration>| {
            limit.map_or_else(|| "-1".to_owned(), |limit| limit.as_millis().to_string())
        };
        let further = [
            (MAX_COMPACTION_LAG, millis(self.max_compaction_lag)),
            (TIMESTAMP_BEFORE_MAX, millis(self.timestamp_before_max)),
            (TABLE_INTERVAL, millis(Some(self.table.interval))),
            (TABLE_MODE, self.table.mode.as_str().to_owned()),
            (TABLE_READS, self.table.reads.as_str().to_owned()),
            (TABLE_RETENTION, millis(self.table.retention)),
            (SCHEMA_VALIDATION, self.schema_validation.as_str().to_owned()),
        ];
        entries.extend(further.map(|(name, value)| (name.to_owned(), value)));
        entries.extend(self.ignored.clone());
        entries
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), InvalidConfig> {
        match name {
            MAX_COMPACTION_LAG => self.max_compaction_lag = parse_max_lag(value)?,
            TIMESTAMP_BEFORE_MAX => {
                self.timestamp_before_max =
                    parse_or_unlimited(TIMESTAMP_BEFORE_MAX, value)?.map(Duration::from_millis);
            }
            TABLE_INTERVAL => {
                let millis = parse_number(value).filter(|millis| (1_000..=86_400_000).contains(millis));
                let millis =
                    millis.ok_or_else(|| invalid(TABLE_INTERVAL, "1000 to 86400000 milliseconds", value))?;
                self.table.interval = Duration::from_millis(millis);
            }
            TABLE_MODE => {
                self.table.mode = match value {
                    "off" => TableMode::Off,
                    "raw" => TableMode::Raw,
                    "columns" => TableMode::Columns,
                    _ => return Err(invalid(TABLE_MODE, "off, raw or columns", value)),
                };
            }
            TABLE_READS => {
                self.table.reads = match value {
                    "current" => TableReads::Current,
                    "committed" => TableReads::Committed,
                    _ => return Err(invalid(TABLE_READS, "current or committed", value)),
                };
            }
            TABLE_RETENTION => {
                self.table.retention = parse_or_unlimited(TABLE_RETENTION, value)?.map(Duration::from_millis);
            }
            SCHEMA_VALIDATION => {
                self.schema_validation = match value {
                    "off" => SchemaValidation::Off,
                    "id" => SchemaValidation::Id,
                    "full" => SchemaValidation::Full,
                    _ => return Err(invalid(SCHEMA_VALIDATION, "off, id or full", value)),
                };
            }
            _ => {
                let Some(entry) = IgnoredEntry::find(name) else { return self.base.set(name, value) };
                self.ignored.insert(name.to_owned(), entry.parse(value)?);
            }
        }
        Ok(())
    }
}

impl Deref for ExtendedTopicConfig {
    type Target = TopicConfig;

    fn deref(&self) -> &TopicConfig {
        &self.base
    }
}

fn parse_max_lag(value: &str) -> Result<Option<Duration>, InvalidConfig> {
    match parse_or_unlimited(MAX_COMPACTION_LAG, value) {
        Ok(Some(0)) | Err(_) => {
            Err(invalid(MAX_COMPACTION_LAG, "a number of at least 1, or -1 for no limit", value))
        }
        Ok(millis) => Ok(millis.map(Duration::from_millis)),
    }
}
