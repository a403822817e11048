//! The encoding of Raft log entries.
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 1 | version = 1 |
//! | 1 | 4 | CRC32C of everything from byte 5 on, big-endian |
//! | 5 | … | the [`Entry`] as MessagePack with named fields |
//!
//! From level 14 on, segment commits with many Kafka batches are not among its `commands`, but in a further field
//! `columns`: each as its position among all commands and a [`CommitColumns`].
//!
//! A node stops at a version, feature level or command that it does not know: if one node skipped an entry that others
//! applied, their states would differ.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use carnax_core::checksum;
use carnax_core::limits;
use carnax_core::time::Timestamp;
use carnax_rpc::{CommitColumns, InvalidColumns};
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::feature_level::FeatureLevel;

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 5;

/// One Raft log entry: commands that the proposer grouped. Each is decided alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The level that a build must support to apply this entry.
    pub level: FeatureLevel,
    /// The leader's clock. Log time never decreases: an earlier time than the state's log time is ignored.
    pub log_time: Timestamp,
    /// In the order in which they are applied; may be empty.
    pub commands: Vec<Command>,
}

/// An entry as the log stores it.
#[derive(Serialize, Deserialize)]
struct StoredEntry<C> {
    level: FeatureLevel,
    log_time: Timestamp,
    commands: Vec<C>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    columns: Vec<(usize, CommitColumns)>,
}

/// Why bytes cannot be applied as an entry.
#[derive(Debug, thiserror::Error)]
pub enum EntryError {
    /// Shorter than the header.
    #[error("log entry truncated: {bytes} bytes")]
    Truncated {
        /// Length in bytes.
        bytes: usize,
    },
    /// Longer than the limit.
    #[error("log entry too large: {bytes} bytes, limit {}", limits::COMMAND_BYTES_MAX)]
    TooLarge {
        /// Length in bytes.
        bytes: usize,
    },
    /// Written by a newer build.
    #[error("unknown version {version} of log entry")]
    UnknownVersion {
        /// The version in the header.
        version: u8,
    },
    /// The content does not match the checksum.
    #[error("checksum mismatch in log entry")]
    Checksum,
    /// Written by a newer build.
    #[error(
        "log entry needs feature level {level}, and this build knows up to {max}: the cluster was upgraded, which cannot be undone; run the version of the other nodes"
    )]
    UnknownLevel {
        level: FeatureLevel,
        /// The highest level that this build supports.
        max: FeatureLevel,
    },
    /// The checksum is correct but the content cannot be decoded, for example because of an unknown command.
    #[error("log entry cannot be decoded")]
    Content(#[source] carnax_msgpack::Error),
    /// Written by a newer build. Without the field, the state would differ from that of other nodes.
    #[error("unknown field {path} in log entry: written by a newer version")]
    UnknownField {
        /// The name of the field.
        path: String,
    },
    /// The columns are invalid, out of order, or in an entry below level 14.
    #[error("invalid columns in log entry")]
    Columns(#[from] InvalidColumns),
    /// More bytes than the content.
    #[error("trailing bytes after log entry")]
    TrailingBytes,
}

impl Entry {
    /// Encodes the entry. The same entry always gives the same bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION, 0, 0, 0, 0];
        rmp_serde::encode::write_named(&mut bytes, &StoredEntry::of(self))
            .expect("commands have no map keys or types that fail");
        let checksum = checksum::crc32c(&bytes[HEADER_BYTES..]);
        bytes[1..HEADER_BYTES].copy_from_slice(&checksum.to_be_bytes());
        bytes
    }

    /// Decodes an entry of a level that this build supports.
    ///
    /// # Errors
    /// The node that has to apply these bytes must stop at any error.
    pub fn decode(bytes: &[u8]) -> Result<Self, EntryError> {
        Self::decode_up_to(bytes, FeatureLevel::CURRENT)
    }

    /// Decodes an entry as a build that supports levels up to `max`.
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    pub fn decode_up_to(bytes: &[u8], max: FeatureLevel) -> Result<Self, EntryError> {
        if bytes.len() > limits::COMMAND_BYTES_MAX {
            return Err(EntryError::TooLarge { bytes: bytes.len() });
        }
        let Some((header, content)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Err(EntryError::Truncated { bytes: bytes.len() });
        };
        let [version, checksum @ ..] = *header;
        if version != VERSION {
            return Err(EntryError::UnknownVersion { version });
        }
        if checksum::crc32c(content) != u32::from_be_bytes(checksum) {
            return Err(EntryError::Checksum);
        }
        let decoded = decode_known(content);
        let level = match &decoded {
            Ok(entry) => entry.level,
            // A higher level explains the error: such an entry may contain unknown commands.
            Err(_) => carnax_msgpack::decode::<LevelOnly>(content).map_err(EntryError::Content)?.level,
        };
        if level > max {
            return Err(EntryError::UnknownLevel { level, max });
        }
        let entry = decoded?;
        // The raise itself has the previous level, but this build could not apply the entries after it.
        let raised = entry.commands.iter().filter_map(|command| match command {
            Command::RaiseLevel { to } => Some(*to),
            _ => None,
        });
        match raised.max() {
            Some(level) if level > max => Err(EntryError::UnknownLevel { level, max }),
            _ => Ok(entry),
        }
    }
}

impl<'a> StoredEntry<&'a Command> {
    fn of(entry: &'a Entry) -> Self {
        let Entry { level, log_time, ref commands } = *entry;
        let mut stored = Self { level, log_time, commands: Vec::new(), columns: Vec::new() };
        for (position, command) in commands.iter().enumerate() {
            if level >= FeatureLevel::COMMIT_COLUMNS
                && let Command::CommitSegments(commit) = command
                && let Some(columns) = CommitColumns::of(commit)
            {
                stored.columns.push((position, columns));
            } else {
                stored.commands.push(command);
            }
        }
        stored
    }
}

impl StoredEntry<Command> {
    fn into_entry(self) -> Result<Entry, InvalidColumns> {
        let Self { level, log_time, commands, columns } = self;
        if columns.is_empty() {
            return Ok(Entry { level, log_time, commands });
        }
        let mut others = commands.into_iter();
        let mut commands = Vec::with_capacity(others.len() + columns.len());
        for (position, commit) in columns {
            commands.extend(others.by_ref().take(position.saturating_sub(commands.len())));
            if commands.len() != position || level < FeatureLevel::COMMIT_COLUMNS {
                return Err(InvalidColumns);
            }
            commands.push(Command::CommitSegments(commit.try_into()?));
        }
        commands.extend(others);
        Ok(Entry { level, log_time, commands })
    }
}

/// Decodes an entry and refuses unknown fields.
fn decode_known(content: &[u8]) -> Result<Entry, EntryError> {
    let mut decoder = carnax_msgpack::Decoder::new(content);
    let entry = StoredEntry::deserialize(&mut decoder).map_err(EntryError::Content)?;
    if let Some(name) = decoder.unknown_field() {
        return Err(EntryError::UnknownField { path: name.to_owned() });
    }
    if decoder.rest().is_empty() { Ok(entry.into_entry()?) } else { Err(EntryError::TrailingBytes) }
}

/// The part of an entry that tells whether the rest can be decoded.
#[derive(Deserialize)]
struct LevelOnly {
    level: FeatureLevel,
}
