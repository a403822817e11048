//! The third step of an export: one pass over the records finds their columns, and a second one writes data files.

use std::fmt::Display;
use std::ops::ControlFlow::{self, Break, Continue};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_table::{Columns, OffsetRange, Run, Survey, Totals, Writer};

use super::plan::Plan;
use super::read::LogReader;
use super::upload::Upload;
use super::values::ValueSchemas;
use super::{IsLate, Tables};
use crate::cpu_bound::compute;
use crate::fetch::Fetch;
use crate::fetch::newest::NewestOffsets;

/// Records between two checks of the time.
const TIME_CHECK_RECORDS: u64 = 64;

/// Takes the record of a row, or breaks before it.
type VisitRow<'a> = dyn FnMut(&carnax_table::Record<'_>) -> Result<ControlFlow<()>, Problem> + Send + 'a;

pub(super) struct Converter<'a> {
    fetch: &'a Fetch,
    plan: &'a Plan,
    schemas: ValueSchemas<'a>,
    /// In a compacted partition: selects the records that become rows.
    pub(super) newest: Option<NewestOffsets>,
}

impl<'a> Converter<'a> {
    pub(super) async fn new(tables: &'a Tables, plan: &'a Plan) -> Result<Self, Problem> {
        let schemas = ValueSchemas::new(&tables.fetch.schemas, plan).await?;
        Ok(Self { fetch: &tables.fetch, plan, schemas, newest: None })
    }

    /// Adds the columns of records, and returns their offsets. With `is_late`, it may end early, also at the size of a
    /// run.
    pub(super) async fn survey(
        &mut self,
        columns: &Columns,
        ranges: &[OffsetRange],
        is_late: Option<IsLate<'_>>,
    ) -> Result<(Columns, Vec<OffsetRange>), Problem> {
        let mut reader = LogReader::new(self.fetch, self.plan, ranges);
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

    /// Writes data files until the reader is finished, or until they have `bytes_max` before compression.
    pub(super) async fn write(
        &mut self,
        columns: &Columns,
        reader: &mut LogReader<'_>,
        bytes_max: u64,
        upload: &mut Upload<'_>,
    ) -> Result<Vec<Run>, Problem> {
        let mut runs = Vec::new();
        while !reader.is_finished() && runs.iter().map(Run::totals).sum::<Totals>().record_bytes < bytes_max {
            runs.extend(self.write_run(columns, reader, Writer::is_full, upload).await?);
        }
        Ok(runs)
    }

    /// Writes the next records into one data file; `None` if there are none.
    pub(super) async fn write_run(
        &mut self,
        columns: &Columns,
        reader: &mut LogReader<'_>,
        is_full: fn(&Writer) -> bool,
        upload: &mut Upload<'_>,
    ) -> Result<Option<Run>, Problem> {
        upload.make_room().await?;
        let mut writer = Writer::new(columns).map_err(internal)?;
        self.rows(reader, &mut |record| {
            if is_full(&writer) { Ok(Break(())) } else { writer.add(record).map(Continue).map_err(internal) }
        })
        .await?;
        let id = upload.new_id(self.plan).to_string();
        let (run, bytes) = compute(|| writer.finish(&id, reader.take_ranges())).map_err(internal)?;
        if run.totals().rows == 0 {
            return Ok(None);
        }
        upload.add(self.plan, run.path(), bytes);
        Ok(Some(run))
    }

    async fn rows(&mut self, reader: &mut LogReader<'_>, visit: &mut VisitRow<'_>) -> Result<(), Problem> {
        loop {
            let mut lacks_schema = false;
            let mut convert = |partition: PartitionIndex, offset: Offset, record: &Record| {
                if self.newest.as_ref().is_some_and(|newest| !newest.is_live(offset, record)) {
                    return Ok(Continue(()));
                }
                let headers: Vec<_> =
                    record.headers.iter().map(|header| (&header.key[..], header.value.as_deref())).collect();
                let visited = self.schemas.decode(record, |content| {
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
                return Ok(());
            }
            self.schemas.look_up(reader.clone()).await?;
        }
    }
}

pub(super) fn internal(error: impl Display) -> Problem {
    Problem::new(ErrorCode::Internal, format!("failed to write table file: {error}"))
}
