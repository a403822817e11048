//! Reads the data files of a table, one column of one row group at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use carnax_core::http::dead_letter_header;
use carnax_schema::KEY_HEADER;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::DataType;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, SerializedFileReader};

use crate::columns::Column;
use crate::error::Error;
use crate::keyed::index::{KeyHash, KeyKind, RowId};
use crate::run::{Run, Totals};
use crate::scalar::{Levels, Scalar};

/// Rows of a column that are decoded together.
const BATCH_ROWS: usize = 1_024;

/// Takes a value or a null, with the index of its row in the row group.
pub(crate) type VisitCell<'a> = dyn FnMut(usize, Levels, Option<Scalar<'_>>) + 'a;

/// A data file whose rows a [`Writer`](crate::Writer) can copy.
pub struct Reader {
    file: SerializedFileReader<Bytes>,
    /// The position of each primitive column, by field id.
    leaves: BTreeMap<i32, usize>,
    /// The rows of each row group.
    groups: Vec<usize>,
    pub(crate) totals: Totals,
    pub(crate) path: String,
    /// By position; empty without an intact key index.
    pub(crate) keys: Vec<KeyHash>,
}

/// The columns by which stored rows are selected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredRow {
    /// `_partition_id`.
    pub partition: u32,
    /// `_offset`.
    pub offset: u64,
    /// `_timestamp`, or the latest possible time if it is null.
    pub timestamp_ms: i64,
    /// `_key`.
    pub key: Option<Box<[u8]>>,
    /// The value of the last header that names a schema for the key; empty if it is null.
    pub key_header: Option<Box<[u8]>>,
    /// For a dead letter: the topic of its original, and those of earlier letters that it is a copy of.
    pub origins: Vec<Box<[u8]>>,
    /// Whether `_error` is set.
    pub has_error: bool,
    /// The position in its file.
    pub position: u64,
    /// The position in its row group.
    pub(crate) index: usize,
}

impl StoredRow {
    /// Names it in its file.
    pub fn id(&self) -> RowId {
        RowId::new(self.position, self.has_error)
    }

    /// The hash for a compacted topic.
    pub fn key_hash(&self, kind: KeyKind) -> Option<KeyHash> {
        self.key.as_ref().map(|key| KeyHash::of(kind, self.partition, key))
    }
}

impl Reader {
    /// Opens the file of a run.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the file is damaged.
    pub fn open(run: &Run, bytes: Bytes) -> Result<Self, Error> {
        guarded(|| {
            let keys = run.key_index().and_then(|index| index.keys(&bytes)).unwrap_or_default();
            let file = SerializedFileReader::new(bytes)?;
            let columns = file.metadata().file_metadata().schema_descr().columns().iter().enumerate();
            let leaves = columns.map(|(index, leaf)| (leaf.get_basic_info().id(), index)).collect();
            let groups = file.metadata().row_groups().iter().map(|group| usize::try_from(group.num_rows()));
            let groups = groups.collect::<Result<Vec<_>, _>>()?;
            if groups.iter().map(|rows| *rows as u128).sum::<u128>() != u128::from(run.totals().rows) {
                return Err(wrong_row_count());
            }
            Ok(Self { file, leaves, groups, totals: run.totals(), path: run.path().to_owned(), keys })
        })
    }

    /// The number of row groups.
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// The rows of a row group, in the order of the file.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the file is damaged.
    pub fn rows(&self, group: usize) -> Result<Vec<StoredRow>, Error> {
        let first: usize = self.groups[..group].iter().sum();
        let empty = |index| StoredRow {
            index,
            position: (first + index) as u64,
            timestamp_ms: i64::MAX,
            ..StoredRow::default()
        };
        let mut rows: Vec<_> = (0..self.groups[group]).map(empty).collect();
        for id in [Column::PARTITION, Column::OFFSET, Column::TIMESTAMP, Column::KEY, Column::ERROR] {
            self.cells(group, id, &mut |index, _, value| {
                let (Some(row), Some(value)) = (rows.get_mut(index), value) else { return };
                match (id, value) {
                    (Column::PARTITION, Scalar::Integer(partition)) => {
                        row.partition = partition.try_into().unwrap_or(u32::MAX);
                    }
                    (Column::OFFSET, Scalar::Integer(offset)) => row.offset = offset.cast_unsigned(),
                    (Column::TIMESTAMP, Scalar::Integer(micros)) => row.timestamp_ms = micros / 1_000,
                    (Column::KEY, Scalar::Bytes(key)) => row.key = Some(key.into()),
                    _ => row.has_error = true,
                }
            })?;
        }
        self.read_headers(group, &mut rows)?;
        Ok(rows)
    }

    /// The ids of its primitive columns.
    pub fn column_ids(&self) -> BTreeSet<i32> {
        self.leaves.keys().copied().collect()
    }

    /// Those of some primitive columns that have a value in a row group.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the file is damaged.
    pub fn filled(&self, group: usize, columns: &BTreeSet<i32>) -> Result<BTreeSet<i32>, Error> {
        let mut filled = BTreeSet::new();
        for id in columns.iter().copied().filter(|id| self.has_leaf(*id)) {
            let mut has_value = false;
            self.cells(group, id, &mut |_, _, value| has_value |= value.is_some())?;
            filled.extend(has_value.then_some(id));
        }
        Ok(filled)
    }

    /// The columns of names and values have their cells in the same order.
    fn read_headers(&self, group: usize, rows: &mut [StoredRow]) -> Result<(), Error> {
        let mut wanted = Vec::new();
        self.cells(group, Column::HEADER_KEY, &mut |_, _, name| {
            let is_named = |header: &&str| name == Some(Scalar::Bytes(header.as_bytes()));
            wanted.push([KEY_HEADER, dead_letter_header::TOPIC].into_iter().find(is_named));
        })?;
        if wanted.iter().all(Option::is_none) {
            return Ok(());
        }

        let mut wanted = wanted.into_iter();
        self.cells(group, Column::HEADER_VALUE, &mut |index, _, value| {
            let Some((header, row)) = wanted.next().flatten().zip(rows.get_mut(index)) else { return };
            let value = if let Some(Scalar::Bytes(value)) = value { value.into() } else { Box::default() };
            if header == KEY_HEADER {
                row.key_header = Some(value);
            } else {
                row.origins.push(value);
            }
        })
    }

    pub(crate) fn has_leaf(&self, id: i32) -> bool {
        self.leaves.contains_key(&id)
    }

    pub(crate) fn group_rows(&self, group: usize) -> usize {
        self.groups[group]
    }

    /// The id of the first primitive column in or below `columns` that the file has.
    pub(crate) fn first_leaf(&self, columns: &[Column]) -> Option<i32> {
        columns.iter().find_map(|column| {
            let own = self.leaves.contains_key(&column.id).then_some(column.id);
            own.or_else(|| self.first_leaf(column.kind.children()))
        })
    }

    /// Visits a primitive column. Text is bytes, and a decimal of up to 18 digits is an integer.
    pub(crate) fn cells(&self, group: usize, id: i32, visit: &mut VisitCell<'_>) -> Result<(), Error> {
        let leaf = *self.leaves.get(&id).ok_or_else(|| Error::invalid(format!("no column with id {id}")))?;
        let present = self.file.metadata().file_metadata().schema_descr().columns()[leaf].max_def_level();
        let cells = Cells { present, rows: self.groups[group], visit };
        guarded(|| match self.file.get_row_group(group)?.get_column_reader(leaf)? {
            ColumnReader::BoolColumnReader(from) => {
                cells.read(from, |value| Scalar::Integer((*value).into()))
            }
            ColumnReader::Int32ColumnReader(from) => {
                cells.read(from, |value| Scalar::Integer((*value).into()))
            }
            ColumnReader::Int64ColumnReader(from) => cells.read(from, |value| Scalar::Integer(*value)),
            ColumnReader::FloatColumnReader(from) => cells.read(from, |value| Scalar::Real((*value).into())),
            ColumnReader::DoubleColumnReader(from) => cells.read(from, |value| Scalar::Real(*value)),
            ColumnReader::ByteArrayColumnReader(from) => {
                cells.read(from, |value| Scalar::Bytes(value.data()))
            }
            ColumnReader::FixedLenByteArrayColumnReader(from) => {
                cells.read(from, |value| decimal(value.data()))
            }
            ColumnReader::Int96ColumnReader(_) => {
                Err(ParquetError::General("column of type INT96".to_owned()))
            }
        })
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Reader").field("totals", &self.totals).finish_non_exhaustive()
    }
}

/// The visit of one column.
struct Cells<'a, 'b> {
    /// The definition level of a value.
    present: i16,
    rows: usize,
    visit: &'a mut VisitCell<'b>,
}

impl Cells<'_, '_> {
    fn read<T: DataType>(
        self,
        mut column: ColumnReaderImpl<T>,
        scalar: impl Fn(&T::T) -> Scalar<'_>,
    ) -> Result<(), ParquetError> {
        let mut rows: usize = 0;
        loop {
            let (mut definitions, mut repetitions, mut values) = (Vec::new(), Vec::new(), Vec::new());
            column.read_records(BATCH_ROWS, Some(&mut definitions), Some(&mut repetitions), &mut values)?;
            if definitions.is_empty() {
                return if rows == self.rows { Ok(()) } else { Err(wrong_row_count()) };
            }
            // A column outside of lists has no repetition levels.
            repetitions.resize(definitions.len(), 0);
            let mut values = values.iter();
            for (definition, repetition) in definitions.into_iter().zip(repetitions) {
                rows += usize::from(repetition == 0);
                let row = rows.checked_sub(1).filter(|row| *row < self.rows).ok_or_else(wrong_row_count)?;
                let value = if definition == self.present { values.next().map(&scalar) } else { None };
                (self.visit)(row, Levels { definition, repetition }, value);
            }
        }
    }
}

/// Reads a big-endian two's complement.
fn decimal(bytes: &[u8]) -> Scalar<'static> {
    let sign = -i128::from(bytes.first() >= Some(&0x80));
    Scalar::Decimal(bytes.iter().fold(sign, |number, byte| (number << 8) | i128::from(*byte)))
}

/// The Parquet library panics on some damaged files.
pub(crate) fn guarded<T>(read: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, Error> {
    let result = catch_unwind(AssertUnwindSafe(read)).map_err(|_| Error::invalid("malformed Parquet"))?;
    result.map_err(Error::invalid)
}

fn wrong_row_count() -> ParquetError {
    ParquetError::General("number of rows differs from the manifest".to_owned())
}
