//! Kafka's topic configuration for the disks and replicas of brokers, which has no meaning here.

use carnax_core::limits;

use self::IgnoredValues::{Boolean, Int, Long, Replicas, Text, Word};
use super::{InvalidConfig, invalid};

const LONG_MAX: &str = "9223372036854775807";
const CODECS: &[&str] = &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];

/// An entry of Kafka's topic configuration that is stored and returned, and has no effect. Tools set these entries and expect
/// to read them back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IgnoredEntry {
    /// Kafka's name.
    pub name: &'static str,
    /// Kafka's default.
    pub default: &'static str,
    /// The values that Kafka allows.
    pub values: IgnoredValues,
}

/// The values of an [`IgnoredEntry`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IgnoredValues {
    /// `true` or `false`, in any case.
    Boolean,
    /// A 32-bit number between these values.
    Int(i32, i32),
    /// A 64-bit number of at least this value.
    Long(i64),
    /// One of these words.
    Word(&'static [&'static str]),
    /// Any short text.
    Text,
    /// `*`, or a short list such as `0:1,2:3`.
    Replicas,
}

impl IgnoredEntry {
    /// The entries of Kafka 3 and 4, in order of names.
    pub const ALL: [Self; 24] = [
        Self::new("compression.gzip.level", "-1", Int(-1, 9)),
        Self::new("compression.lz4.level", "9", Int(1, 17)),
        Self::new("compression.type", "producer", Word(CODECS)),
        Self::new("compression.zstd.level", "3", Int(-131_072, 22)),
        Self::new("file.delete.delay.ms", "60000", Long(0)),
        Self::new("flush.messages", LONG_MAX, Long(1)),
        Self::new("flush.ms", LONG_MAX, Long(0)),
        Self::new("follower.replication.throttled.replicas", "", Replicas),
        Self::new("index.interval.bytes", "4096", Int(0, i32::MAX)),
        Self::new("leader.replication.throttled.replicas", "", Replicas),
        Self::new("local.retention.bytes", "-2", Long(-2)),
        Self::new("local.retention.ms", "-2", Long(-2)),
        Self::new("message.downconversion.enable", "true", Boolean),
        Self::new("message.format.version", "3.0-IV1", Text),
        Self::new("min.insync.replicas", "1", Int(1, i32::MAX)),
        Self::new("preallocate", "false", Boolean),
        Self::new("remote.log.copy.disable", "false", Boolean),
        Self::new("remote.log.delete.on.disable", "false", Boolean),
        Self::new("remote.storage.enable", "false", Boolean),
        Self::new("segment.bytes", "1073741824", Int(14, i32::MAX)),
        Self::new("segment.index.bytes", "10485760", Int(4, i32::MAX)),
        Self::new("segment.jitter.ms", "0", Long(0)),
        Self::new("segment.ms", "604800000", Long(1)),
        Self::new("unclean.leader.election.enable", "false", Boolean),
    ];

    /// The entry with a name; `None` if the name has an effect or is unknown.
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|entry| entry.name == name)
    }

    const fn new(name: &'static str, default: &'static str, values: IgnoredValues) -> Self {
        Self { name, default, values }
    }

    /// Checks a value and returns it as Kafka describes it.
    pub(super) fn parse(self, value: &str) -> Result<String, InvalidConfig> {
        let number = |min: i64, max: i64| {
            let number = value.parse::<i64>().ok().filter(|number| (min..=max).contains(number));
            (number.map(|number| number.to_string()), "a number in the range that Kafka allows")
        };
        let is_short = value.len() <= limits::TOPIC_CONFIG_TEXT_BYTES_MAX;
        let (parsed, expects) = match self.values {
            Boolean => {
                let word = ["true", "false"].into_iter().find(|word| word.eq_ignore_ascii_case(value));
                (word.map(str::to_owned), "true or false")
            }
            // The only gap in a range.
            Int(..) if self.name == "compression.gzip.level" && value.parse::<i64>() == Ok(0) => {
                (None, "-1, or 1 to 9")
            }
            Int(min, max) => number(min.into(), max.into()),
            Long(min) => number(min, i64::MAX),
            Word(words) => (words.contains(&value).then(|| value.to_owned()), "a word that Kafka allows"),
            Text => (is_short.then(|| value.to_owned()), "at most 256 bytes"),
            Replicas => {
                let list = is_short.then_some(value).and_then(parse_replicas);
                (list, "* or a list of PARTITION:BROKER, at most 256 bytes")
            }
        };
        parsed.ok_or_else(|| invalid(self.name, expects, value))
    }
}

fn parse_replicas(value: &str) -> Option<String> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_replica = |word: &&str| {
        word.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
    };
    let words: Vec<&str> = value.split(',').map(str::trim).filter(|word| !word.is_empty()).collect();
    (words == ["*"] || words.iter().all(is_replica)).then(|| words.join(","))
}
