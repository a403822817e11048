//! Iceberg's position deletes. Each delete file belongs to one data file, and leaves the table with it.
//!
//! Design: `docs/dev/design/keyed-tables.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::column::reader::get_typed_column_reader;
use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::failed_rows::FailedRows;
use super::index::{Copied, KeyKind, RowId};
use crate::change::Change;
use crate::error::Error;
use crate::failure::Failure;
use crate::iceberg::manifest::{self, Entry, Origin};
use crate::iceberg::relative_path;
use crate::reader::guarded;
use crate::run::{Contents, DataFile, Statistics, Totals};
use crate::table::Table;

const SCHEMA: &str =
    "message deletes { required binary file_path (STRING) = 2147483546; required int64 pos = 2147483545; }";
/// Readers find the data file by the bounds of this field.
const PATH_ID: i32 = 2_147_483_546;
const PATH_BATCH: usize = 1_024;
/// A new file absorbs those that are tiny, or at most this many times as large. So a data file has at most six.
const ABSORB_FACTOR: usize = 8;
const ABSORB_ROWS: usize = 256;
/// The origin of a file until it is committed.
const NEW: Origin = Origin { snapshot_id: 0, sequence: 0 };

/// The delete files of a version.
#[derive(Debug, Clone, Default)]
pub struct Deletes {
    location: String,
    /// By data file; the largest first.
    files: BTreeMap<String, Vec<Entry>>,
}

/// The sorted positions in each delete file of one data file.
#[derive(Debug, Default)]
pub struct Positions(Vec<Vec<i64>>);

/// Rows to delete from one data file.
#[derive(Debug)]
pub struct Deletion {
    /// The path of the data file.
    pub path: String,
    /// They may be deleted already.
    pub rows: Vec<RowId>,
    /// The time from which the deadline of the purge counts.
    pub since_ms: i64,
}

impl Deletes {
    /// Reads the [delete manifests](Table::delete_manifests) of a table.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if one is damaged.
    pub fn parse(table: &Table, manifests: &[Bytes]) -> Result<Self, Error> {
        let mut files = BTreeMap::<_, Vec<_>>::new();
        for manifest in manifests {
            for entry in manifest::decode(manifest)? {
                files.entry(entry.file.deleted_from()?.to_owned()).or_default().push(entry);
            }
        }
        let deletes = Self { location: table.location().to_owned(), files };
        if deletes.files.keys().map(|data| deletes.rows(data)).fold(0, u64::saturating_add)
            != table.deleted().rows
        {
            return Err(Error::invalid("delete manifests differ from the metadata"));
        }
        Ok(deletes)
    }

    /// The delete files of a data file: the path and the number of positions.
    pub fn files(&self, data: &str) -> Vec<(String, u64)> {
        self.of(data).map(|file| (file.path.clone(), file.contents.totals.rows)).collect()
    }

    /// The number of deleted rows in a data file.
    pub fn rows(&self, data: &str) -> u64 {
        self.of(data).map(|file| file.contents.totals).sum::<Totals>().rows
    }

    /// The earliest [time](Deletion::since_ms) of the deletions in a data file.
    pub fn since_ms(&self, data: &str) -> Option<i64> {
        self.of(data).filter_map(|file| file.contents.deleted_ms).min()
    }

    /// Deletes rows, and returns the new file with its path; `None` if all are among the `former` positions.
    ///
    /// # Errors
    ///
    /// [`Error::Parquet`] if the library fails.
    pub fn add(
        &mut self,
        deletion: Deletion,
        former: Positions,
        failed: &FailedRows,
        id: &str,
    ) -> Result<Option<(String, Bytes)>, Error> {
        let Deletion { path: data, mut rows, mut since_ms } = deletion;
        rows.retain(|row| !former.contains(*row));
        if rows.is_empty() {
            return Ok(None);
        }
        let url = format!("{}/{data}", self.location);
        let entries = self.files.entry(data).or_default();
        let mut errors = rows.iter().filter(|row| row.has_error()).count() as u64;
        let mut failures = failed.among(&rows);
        let mut positions: Vec<_> = rows.iter().map(|row| row.position().cast_signed()).collect();
        for absorbed in former.0.into_iter().rev() {
            if absorbed.len() > ABSORB_ROWS.max(ABSORB_FACTOR * positions.len()) {
                break;
            }
            let DataFile { contents, failures: earlier, .. } =
                entries.pop().expect("the positions are those of these files").file;
            failures.extend(earlier);
            errors += contents.totals.errors;
            since_ms = contents.deleted_ms.map_or(since_ms, |earlier| earlier.min(since_ms));
            positions.extend(absorbed);
        }
        positions.sort_unstable();

        let bytes = encode(&url, &positions)?;
        let (rows, file_bytes) = (positions.len() as u64, bytes.len() as u64);
        let totals = Totals { files: 1, rows, errors, file_bytes, record_bytes: 0 };
        let path = format!("data/{id}.parquet");
        let file = DataFile {
            path: path.clone(),
            contents: Contents { totals, deleted_ms: Some(since_ms), ..Contents::of([]) },
            statistics: bounds(url),
            failures: Failure::sum(&failures),
        };
        entries.push(Entry { origin: NEW, file });
        Ok(Some((path, bytes)))
    }

    /// The entries of a snapshot that removes some data files; `None` if they are those of its parent, and not
    /// `rewritten`.
    pub(crate) fn entries(&self, origin: Origin, removed: &[String], rewritten: bool) -> Option<Vec<Entry>> {
        let mut files = self.files.clone();
        let mut has_changed = rewritten;
        for data in removed {
            has_changed |= files.remove(data).is_some();
        }
        for entry in files.values_mut().flatten().filter(|entry| entry.origin == NEW) {
            entry.origin = origin;
            has_changed = true;
        }
        has_changed.then(|| files.into_values().flatten().collect())
    }

    fn of(&self, data: &str) -> impl Iterator<Item = &DataFile> {
        self.files.get(data).into_iter().flatten().map(|entry| &entry.file)
    }
}

impl Positions {
    /// Reads the next of the [delete files](Deletes::files), which has `rows` positions.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if it is damaged.
    pub fn read(&mut self, file: Bytes, rows: u64) -> Result<(), Error> {
        let mut positions = Vec::new();
        guarded(|| {
            let column = SerializedFileReader::new(file)?.get_row_group(0)?.get_column_reader(1)?;
            get_typed_column_reader::<Int64Type>(column).read_records(
                rows.try_into()?,
                None,
                None,
                &mut positions,
            )
        })?;
        if positions.len() as u64 != rows || !positions.is_sorted() {
            return Err(Error::invalid("delete file differs from the manifest"));
        }
        self.0.push(positions);
        Ok(())
    }

    /// Whether a row is deleted.
    pub fn contains(&self, row: RowId) -> bool {
        self.0.iter().any(|file| file.binary_search(&row.position().cast_signed()).is_ok())
    }
}

impl Change {
    /// The path of each new file, with its copied rows.
    pub fn copies(&self) -> Vec<(&str, &[Copied])> {
        self.runs().map(|(run, _)| (run.path(), &run.copied[..])).collect()
    }
}

impl Table {
    /// The paths of the manifests with the delete files of the current snapshot.
    pub fn delete_manifests(&self) -> Vec<String> {
        self.progress.deletes.iter().map(|manifest| manifest.path.clone()).collect()
    }

    /// The size of the current snapshot with its delete files, and without the deleted rows.
    pub fn visible_totals(&self) -> Totals {
        let Totals { rows, errors, .. } = self.totals().minus(self.deleted());
        Totals { rows, errors, ..self.totals().plus(self.deleted()) }
    }

    /// For a table with keys, the earliest time of a deletion; 0 if a data file still needs its key index.
    pub fn needs_purge_since_ms(&self, kind: KeyKind) -> Option<i64> {
        if self.progress.manifests.iter().any(|manifest| !manifest.contents.is_indexed_for(kind)) {
            return Some(0);
        }
        self.progress.deletes.iter().filter_map(|manifest| manifest.contents.deleted_ms).min()
    }

    /// The size of the delete files.
    pub(crate) fn deleted(&self) -> Totals {
        self.progress.deletes.iter().map(|manifest| manifest.contents.totals).sum()
    }
}

impl DataFile {
    /// Returns a delete file that refers to the same data file in another location, and updates its description.
    pub(crate) fn relocate_deletes(&mut self, location: &str, file: Bytes) -> Result<Bytes, Error> {
        let url = format!("{location}/{}", self.deleted_from()?);
        let mut positions = Positions::default();
        positions.read(file, self.contents.totals.rows)?;
        let bytes = encode(&url, &positions.0.concat())?;
        self.contents.totals.file_bytes = bytes.len() as u64;
        self.statistics = bounds(url);
        Ok(bytes)
    }

    /// The path of the data file that a delete file refers to.
    fn deleted_from(&self) -> Result<&str, Error> {
        let url = self.statistics.lower.first().and_then(|(_, url)| str::from_utf8(url).ok());
        relative_path(url.unwrap_or_default())
    }
}

fn bounds(url: String) -> Statistics {
    let bound = vec![(PATH_ID, url.into_bytes())];
    Statistics { lower: bound.clone(), upper: bound, ..Statistics::default() }
}

fn encode(url: &str, positions: &[i64]) -> Result<Bytes, Error> {
    let properties = WriterProperties::builder()
        .set_statistics_enabled(EnabledStatistics::None)
        .set_offset_index_disabled(true)
        .set_column_dictionary_enabled("pos".into(), false)
        .set_column_encoding("pos".into(), Encoding::DELTA_BINARY_PACKED);
    let mut file = SerializedFileWriter::new(
        Vec::new(),
        Arc::new(parse_message_type(SCHEMA)?),
        Arc::new(properties.build()),
    )?;
    let mut group = file.next_row_group()?;
    let mut column = group.next_column()?.expect("the schema has two columns");
    let urls = vec![ByteArray::from(url); PATH_BATCH.min(positions.len())];
    for batch in positions.chunks(PATH_BATCH) {
        column.typed::<ByteArrayType>().write_batch(&urls[..batch.len()], None, None)?;
    }
    column.close()?;
    let mut column = group.next_column()?.expect("the schema has two columns");
    column.typed::<Int64Type>().write_batch(positions, None, None)?;
    column.close()?;
    group.close()?;
    Ok(file.into_inner()?.into())
}
