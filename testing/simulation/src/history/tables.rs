//! What the readers of tables received, and the events that were written for them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Value;
use super::pipeline::{Log, Position, Record};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TableHistory {
    pub(crate) appends: Vec<EventAppend>,
    pub(crate) loads: Vec<Load>,
    /// All files that were ever stored, by key.
    pub(crate) files: BTreeMap<String, TableFile>,
}

/// An atomic append of one event to each partition. It is sent once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EventAppend {
    pub(crate) events: Vec<Event>,
    pub(crate) sent: Duration,
    pub(crate) ended: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) log: Log,
    pub(crate) key: u8,
    /// None for a tombstone.
    pub(crate) value: Option<Value>,
    /// Known if the append was acknowledged.
    pub(crate) offset: Option<u64>,
}

/// A table as the catalog or a metadata node returned it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) topic: &'static str,
    pub(crate) is_compacted: bool,
    /// Whether it must have all records that were readable at its start.
    pub(crate) is_current: bool,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
    /// The keys of all files that a query reads, starting with the metadata file.
    pub(crate) files: Vec<String>,
    pub(crate) rows: Vec<(Position, Record)>,
    /// The contents of its delete files.
    pub(crate) deletes: Vec<(String, usize)>,
}

/// The contents of a file. Other files are named by their keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TableFile {
    Metadata {
        /// The manifest list, and the manifests without current rows.
        others: Vec<String>,
        /// The manifests of delete files come first.
        manifests: Vec<String>,
    },
    Manifest(Vec<String>),
    Data(Vec<Row>),
    /// Data files with positions in them.
    Deletes(Vec<(String, usize)>),
    /// A manifest list or a damaged file, with the reason why it is none of the others.
    Other(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) partition: u32,
    pub(crate) offset: u64,
    pub(crate) record: Record,
}
