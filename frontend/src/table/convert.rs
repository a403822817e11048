//! The third step of an export: one pass over the records finds their columns, and a second one writes data files.

use std::ops::ControlFlow::{self, Break, Continue};

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_table::{Columns, Content, OffsetRange, Run, StoredRow, Survey, Totals};

use super::plan::Plan;
use super::read::{Damage, LogReader};
use super::upload::{DataFiles, internal};
use super::values::ValueSchemas;
use super::{IsLate, Tables};
use crate::fetch::newest::NewestOffsets;

/// Limits the time of an export whose small records become rows with many columns.
pub(super) const EXPORT_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// Records between two checks of the time.
const TIME_CHECK_RECORDS: u64 = 64;

/// Takes the record of a row, or breaks before it.
type VisitRow<'a> = dyn FnMut(&carnax_table::Record<'_>) -> Result<ControlFlow<()>, Problem> + Send + 'a;

pub(super) struct Converter<'a> {
    tables: &'a Tables,
    plan: &'a Plan,
    schemas: ValueSchemas<'a>,
    pub(super) selection: Selection,
    /// The first damaged batch at which a range has ended.
    pub(super) damage: Option<Damage>,
}

/// The records that become rows, unless they have expired.
pub(super) enum Selection {
    All,
    /// The current value of each key of a compacted partition.
    Newest(NewestOffsets),
    /// Those of existing rows, sorted. A record that can no longer be decoded is omitted.
    Rows(Vec<ExistingRow>),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ExistingRow {
    pub(super) partition: u32,
    pub(super) offset: u64,
    pub(super) has_error: bool,
}

impl Selection {
    /// Whether the key of a row has a newer record.
    pub(super) fn replaces(&self, row: &StoredRow) -> bool {
        matches!((self, &row.key), (Self::Newest(newest), Some(key)) if newest.is_superseded(Offset(row.offset), key))
    }

    /// For a selected record, whether it also becomes a row if it cannot be decoded.
    fn select(&self, partition: PartitionIndex, offset: Offset, record: &Record) -> Option<bool> {
        match self {
            Self::All => Some(true),
            Self::Newest(newest) => newest.is_live(offset, record).then_some(true),
            Self::Rows(rows) => {
                let found =
                    rows.binary_search_by_key(&(partition.0, offset.0), |row| (row.partition, row.offset));
                found.ok().map(|index| rows[index].has_error)
            }
        }
    }
}

impl<'a> Converter<'a> {
    pub(super) async fn new(tables: &'a Tables, plan: &'a Plan) -> Result<Self, Problem> {
        let schemas = ValueSchemas::new(&tables.schemas, plan).await?;
        Ok(Self { tables, plan, schemas, selection: Selection::All, damage: None })
    }

    /// Adds the columns of records, and returns their offsets. With `is_late`, it may end early, also at the size of a
    /// run.
    pub(super) async fn survey(
        &mut self,
        columns: &Columns,
        ranges: &[OffsetRange],
        is_late: Option<IsLate<'_>>,
    ) -> Result<(Columns, Vec<OffsetRange>), Problem> {
        let mut reader = LogReader::new(self.tables, self.plan, ranges);
        let mut survey = Survey::new(columns);
        let mut records: u64 = 0;
        self.rows(&mut reader, &mut |record| {
            records += 1;
            if let Some(is_late) = is_late
                && (survey.is_full() || records.is_multiple_of(TIME_CHECK_RECORDS) && is_late())
            {
                return Ok(Break(()));
            }
            survey.add(record);
            Ok(Continue(()))
        })
        .await?;
        Ok((survey.finish(), reader.take_ranges()))
    }

    /// Writes records until the reader is finished, or until the files have `bytes_max` before compression.
    pub(super) async fn write(
        &mut self,
        reader: &mut LogReader<'_>,
        bytes_max: u64,
        output: &mut DataFiles<'_, '_>,
    ) -> Result<(), Problem> {
        while !reader.is_finished()
            && output.runs.iter().map(Run::totals).sum::<Totals>().record_bytes < bytes_max
        {
            let writer = &mut output.writer;
            self.rows(reader, &mut |record| {
                if writer.is_full() {
                    Ok(Break(()))
                } else {
                    writer.add(record).map(Continue).map_err(internal)
                }
            })
            .await?;
            output.end_file(reader.take_ranges()).await?;
        }
        Ok(())
    }

    async fn rows(&mut self, reader: &mut LogReader<'_>, visit: &mut VisitRow<'_>) -> Result<(), Problem> {
        let expired_before_ms = self.plan.expired_before_ms();
        loop {
            let mut lacks_schema = false;
            let mut convert = |partition: PartitionIndex, offset: Offset, record: &Record| {
                let selected = self.selection.select(partition, offset, record);
                let Some(may_fail) = selected.filter(|_| record.timestamp.millis() >= expired_before_ms)
                else {
                    return Ok(Continue(()));
                };
                let headers: Vec<_> =
                    record.headers.iter().map(|header| (&header.key[..], header.value.as_deref())).collect();
                let visited = self.schemas.decode(record, |content| {
                    if !may_fail && matches!(content, Content::Error(_)) {
                        return Ok(Continue(()));
                    }
                    visit(&carnax_table::Record {
                        partition: partition.0,
                        offset: offset.0,
                        timestamp_ms: record.timestamp.millis(),
                        key: record.key.as_deref(),
                        headers: &headers,
                        value: record.value.as_deref(),
                        content,
                    })
                });
                lacks_schema = visited.is_none();
                visited.unwrap_or(Ok(Break(())))
            };
            reader.read(&mut convert).await?;
            if !lacks_schema {
                self.damage = self.damage.take().or_else(|| reader.damage.pop());
                return Ok(());
            }
            self.schemas.look_up(reader.clone()).await?;
        }
    }
}
