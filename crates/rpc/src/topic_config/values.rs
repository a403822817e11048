//! The types of the values of topic entries.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use carnax_core::topic::TableMode;

/// Where the records of an append are stored when it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendDurability {
    /// In the object store.
    Bucket,
    /// On the disks of a majority of the metadata nodes if the append is small, otherwise in the object store.
    Quorum,
}

impl AppendDurability {
    /// Parses the value of `append.durability`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Bucket, Self::Quorum].into_iter().find(|known| known.as_str() == text)
    }

    /// The value of `append.durability`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Bucket => "bucket",
            Self::Quorum => "quorum",
        }
    }
}

/// A ratio from 0 to 1, in ten-thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ratio(pub(super) u32);

impl Ratio {
    pub(super) const ONE: u32 = 10_000;
    pub(super) const HALF: Self = Self(Self::ONE / 2);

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

/// How a topic is exported to its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableConfig {
    /// `table.mode`.
    pub mode: TableMode,
    /// `table.interval.ms`: how long records wait for an export if the table has no readers.
    pub interval: Duration,
    /// `table.reads`.
    pub reads: TableReads,
    /// `table.retention.ms`: files whose newest row was exported longer ago are dropped; `None` is unlimited (−1).
    pub retention: Option<Duration>,
}

impl Default for TableConfig {
    fn default() -> Self {
        let interval = Duration::from_secs(5 * 60);
        Self { mode: TableMode::Off, interval, reads: TableReads::Current, retention: None }
    }
}

/// What a reader of a table gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableReads {
    /// All acknowledged records; missing ones are exported first.
    Current,
    /// The result of the last export.
    Committed,
}

impl TableReads {
    /// The value of `table.reads`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Committed => "committed",
        }
    }
}

/// `table.partition`: the period of `_timestamp` that the rows of a new data file share.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TablePartitioning {
    #[default]
    None,
    Day,
    Hour,
}

impl TablePartitioning {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Day => "day",
            Self::Hour => "hour",
        }
    }
}
