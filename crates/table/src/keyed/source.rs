//! What change data capture remembers about its source, to refuse the events that could make rows wrong.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::event::Event;
use super::info::Action;
use crate::json;
use crate::limits::{SOURCE_SHAPES_MAX, SOURCE_TABLES_MAX};
use crate::record::Operation;

/// The fields of a key that are compared, and the characters of their names. Databases allow fewer.
const KEY_FIELDS_MAX: usize = 64;
const KEY_NAME_CHARS_MAX: usize = 256;
const NULL: &str = "null";
/// The key of a source table that has none.
const NO_KEY: (&str, &str) = ("no", "key");

/// The key and the order of the events of one source table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CdcSource {
    /// The name and the JSON type of each field of the keys, sorted; empty before the first key.
    key: Vec<(String, String)>,
    /// The latest time of an insert or update in each partition.
    times_us: BTreeMap<u32, i64>,
    /// The partition and the time of the last truncate.
    truncate: Option<(u32, i64)>,
    /// The latest time in any envelope of the topic; set only for the first source table.
    pub(super) latest_us: Option<i64>,
}

/// Why an event cannot be applied, and the remedy unless that is a repair.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("change without a key; give the source table a primary key, or set message.key.columns")]
    NoKey,
    #[error("key changed")]
    KeyChanged { expected: String, actual: String },
    #[error("truncate arrived after later changes in partition {0}; rebuild the table")]
    LateTruncate(u32),
    #[error("unknown order of a truncate and a change in partition {0} at the same time")]
    SameTime(u32),
    #[error("change not understood: {0}; send Debezium's events, or use table.mode=columns")]
    NotUnderstood(&'static str),
    #[error(
        "too many source tables: limit {SOURCE_TABLES_MAX}, with {SOURCE_SHAPES_MAX} lists of columns; route them to \
         several topics"
    )]
    TooManySources,
    #[error(
        "new column has the former name of a renamed one, for which table.types has an entry; give that entry the new name \
         or remove it, which needs no repair"
    )]
    PinnedName(String),
}

impl Refusal {
    /// What its message omits, because only readers of the topic may see names from its records.
    pub fn particulars(&self) -> Option<String> {
        match self {
            Self::KeyChanged { expected, actual } => {
                Some(format!("expected ({expected}), actual ({actual})"))
            }
            Self::PinnedName(field) => Some(format!("column {field:?}")),
            _ => None,
        }
    }
}

impl CdcSource {
    /// Notes an event. Returns false if a truncate in another partition has overtaken it.
    pub(super) fn admit(&mut self, event: &Event) -> Result<bool, Refusal> {
        let Event { id: (partition, _), time_us, operation, .. } = *event;
        match self.truncate.filter(|(other, _)| *other != partition) {
            Some((_, truncated_us)) if time_us < truncated_us && operation != Operation::Delete => {
                return Ok(false);
            }
            Some((_, truncated_us)) if time_us == truncated_us && operation == Operation::Upsert => {
                return Err(Refusal::SameTime(partition));
            }
            _ => {}
        }
        match operation {
            Operation::Unknown(reason) => return Err(Refusal::NotUnderstood(reason)),
            Operation::Ignore | Operation::Outdated => {}
            Operation::Delete => self.check_key(event)?,
            Operation::Upsert => {
                self.check_key(event)?;
                let latest = self.times_us.entry(partition).or_insert(time_us);
                *latest = time_us.max(*latest);
            }
            Operation::Truncate => {
                match self.times_us.iter().find(|(other, latest)| **other != partition && **latest >= time_us)
                {
                    Some((other, latest)) if *latest == time_us => return Err(Refusal::SameTime(*other)),
                    Some((other, _)) => return Err(Refusal::LateTruncate(*other)),
                    None => *self = Self { truncate: Some((partition, time_us)), ..Self::default() },
                }
            }
        }
        Ok(true)
    }

    /// Lets the next event set the fields of the key.
    pub(super) fn forget_key(&mut self) {
        self.key.clear();
    }

    pub(super) fn is_keyless(&self) -> bool {
        self.matches(&[NO_KEY])
    }

    pub(super) fn is_key_field(&self, field: &str) -> bool {
        self.key.iter().any(|(name, _)| json::string(name).is_some_and(|name| name == field))
    }

    pub(super) fn has_key_of(&self, event: &Event) -> bool {
        event.key.as_ref().is_some_and(|key| self.matches(&key_fields(key)))
    }

    fn matches(&self, actual: &[(&str, &str)]) -> bool {
        self.key.len() == actual.len()
            && self.key.iter().zip(actual).all(|((name, kind), (other_name, other_kind))| {
                name == other_name && (kind == other_kind || kind == NULL || *other_kind == NULL)
            })
    }

    /// A key with other fields or types would not find the row that it replaces. A new row needs none.
    fn check_key(&mut self, event: &Event) -> Result<(), Refusal> {
        let actual = match (&event.key, event.facts.map(|facts| facts.action)) {
            (Some(key), _) => key_fields(key),
            (None, Some(Action::Insert | Action::Read(_))) => vec![NO_KEY],
            (None, _) => return Err(Refusal::NoKey),
        };
        if self.key.is_empty() {
            self.key = actual.iter().map(|(name, _)| ((*name).to_owned(), NULL.to_owned())).collect();
        }
        if !self.matches(&actual) {
            return Err(Refusal::KeyChanged { expected: describe(&self.key), actual: describe(&actual) });
        }
        for ((_, kind), (_, actual)) in self.key.iter_mut().zip(actual).filter(|((_, kind), _)| kind == NULL)
        {
            actual.clone_into(kind);
        }
        Ok(())
    }
}

fn key_fields(identity: &[u8]) -> Vec<(&str, &str)> {
    let mut fields = json::fields(identity).unwrap_or_default();
    fields.sort_unstable();
    fields.truncate(KEY_FIELDS_MAX);
    for (name, value) in &mut fields {
        *name = name.char_indices().nth(KEY_NAME_CHARS_MAX).map_or(*name, |(end, _)| &name[..end]);
        *value = match value.as_bytes().first() {
            Some(b'n') => NULL,
            Some(b'"') => "string",
            Some(b't' | b'f') => "boolean",
            Some(b'{' | b'[') => "nested",
            _ => "number",
        };
    }
    if fields.is_empty() { vec![("key", "without fields")] } else { fields }
}

fn describe(fields: &[(impl AsRef<str>, impl AsRef<str>)]) -> String {
    let fields = fields.iter().map(|(name, kind)| format!("{} {}", name.as_ref(), kind.as_ref()));
    fields.collect::<Vec<_>>().join(", ")
}
