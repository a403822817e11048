//! One version of a table, as its metadata file describes it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::columns::{Columns, Stage};
use crate::error::Error;
use crate::iceberg::manifest_list::Manifest;
use crate::iceberg::metadata::{Metadata, Schema, Snapshot};
use crate::iceberg::relative_path;
use crate::limits::WIDEN_RECORD_BYTES_MAX;
use crate::merge::Merge;
use crate::run::Totals;

/// The table property with the [`Progress`]. Its name has the version of the format.
const PROGRESS_KEY: &str = "carnax.export.v1";

/// One version of a table.
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    pub(crate) metadata: Metadata,
    pub(crate) progress: Progress,
}

/// What the next export needs, beyond Iceberg's own fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub created_ms: i64,
    /// The plan time of the last export that reached the stable offsets.
    pub complete_at_ms: Option<i64>,
    pub skipped: u64,
    pub manifests: Vec<Manifest>,
}

impl Table {
    /// Returns a table without snapshots in the folder with the URL `location`, for a topic created at `created_ms`.
    pub fn new(location: &str, uuid: u128, created_ms: i64) -> Self {
        let digits = format!("{uuid:032x}");
        let metadata = Metadata {
            table_uuid: [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-"),
            location: location.trim_end_matches('/').to_owned(),
            last_sequence_number: 0,
            last_updated_ms: created_ms,
            schemas: vec![Schema { schema_id: 0, fields: Columns::default() }],
            snapshots: Vec::new(),
            properties: BTreeMap::new(),
        };
        Self { metadata, progress: Progress { created_ms, ..Progress::default() } }
    }

    /// Returns the start of a rebuild: this table without rows and snapshots, and with [widened](Columns::widened) columns.
    pub fn restarted(&self, location: &str) -> Self {
        let mut table = Self::new(location, 0, self.progress.created_ms);
        table.metadata.table_uuid.clone_from(&self.metadata.table_uuid);
        table.metadata.last_sequence_number = self.metadata.last_sequence_number;
        table.metadata.schemas = vec![self.metadata.schema().clone()];
        table.metadata.set_columns(Columns { stage: Stage::Restarted, ..self.columns().widened() });
        table
    }

    /// Reads a metadata file.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the file is damaged or has a later format.
    pub fn parse(file: &[u8]) -> Result<Self, Error> {
        let mut metadata: Metadata = serde_json::from_slice(file).map_err(Error::invalid)?;
        let progress = metadata.properties.remove(PROGRESS_KEY);
        let progress = progress.ok_or_else(|| Error::invalid(format!("metadata without {PROGRESS_KEY}")))?;
        metadata.schemas.last().ok_or_else(|| Error::invalid("metadata without a schema"))?;
        for snapshot in &metadata.snapshots {
            relative_path(&snapshot.manifest_list)?;
        }
        Ok(Self { metadata, progress: serde_json::from_str(&progress).map_err(Error::invalid)? })
    }

    /// Returns the metadata file.
    pub fn to_json(&self) -> Vec<u8> {
        let mut file = self.metadata.to_json();
        file["properties"][PROGRESS_KEY] =
            serde_json::to_string(&self.progress).expect("it has no maps").into();
        file.to_string().into_bytes()
    }

    /// Returns the metadata for the catalog, without the snapshots whose files may be deleted.
    pub fn for_readers(&self, now_ms: i64, grace_ms: i64) -> serde_json::Value {
        let mut metadata = self.metadata.clone();
        metadata.drop_snapshots(now_ms.saturating_sub(grace_ms));
        metadata.to_json()
    }

    /// The URL of the table's folder, without a final slash.
    pub fn location(&self) -> &str {
        &self.metadata.location
    }

    /// The current columns.
    pub fn columns(&self) -> &Columns {
        &self.metadata.schema().fields
    }

    /// The size of the current snapshot.
    pub fn totals(&self) -> Totals {
        self.progress.manifests.iter().map(|manifest| manifest.contents.totals).sum()
    }

    /// The number of offsets that were damaged, or left the log before they were exported.
    pub fn skipped(&self) -> u64 {
        self.progress.skipped
    }

    /// Returns this table with more [skipped](Self::skipped) offsets.
    pub fn with_skipped(mut self, offsets: u64) -> Self {
        self.progress.skipped = self.skipped().saturating_add(offsets);
        self
    }

    /// The time of the last commit, if there was one.
    pub fn committed_ms(&self) -> Option<i64> {
        self.metadata.snapshots.last().map(Snapshot::committed_ms)
    }

    /// The path of the current snapshot's manifest list.
    pub fn manifest_list(&self) -> Option<String> {
        relative_path(&self.metadata.snapshots.last()?.manifest_list).ok().map(str::to_owned)
    }

    /// The paths of the current snapshot's manifests.
    pub fn manifests(&self) -> Vec<String> {
        self.progress.manifests.iter().map(|manifest| manifest.path.clone()).collect()
    }

    /// Whether the result of a survey has a new type conflict, and the table is small enough to be rebuilt for it.
    pub fn should_widen(&self, surveyed: &Columns) -> bool {
        self.totals().record_bytes < WIDEN_RECORD_BYTES_MAX
            && surveyed.conflicts() > self.columns().conflicts()
    }

    /// The open runs that should become one, if any.
    pub fn next_merge(&self) -> Option<Merge> {
        Merge::plan(&self.progress.manifests)
    }

    /// The first time at which a file is older than the retention. A negative retention keeps all files.
    pub fn next_expiry(&self, retention_ms: i64) -> Option<i64> {
        let oldest =
            self.progress.manifests.iter().map(|manifest| manifest.contents.retained_from_ms).min()?;
        (retention_ms >= 0).then(|| oldest.saturating_add(retention_ms).saturating_add(1))
    }
}
