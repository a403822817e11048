//! The export of a table without keys. Its columns depend on all its records, but the first ones usually show them.
//!
//! ```text
//! survey a sample ─▶ write all records with its columns, and survey the rest ─▶ commit
//!                       │ a record has changed the columns
//!                       └─▶ drop the files, finish the survey, and write again
//! ```
//!
//! The records of the sample stay decoded, so a small export takes the second way without decoding them again.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};

use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_table::{Change, Columns, LateRows, OffsetRange, Record, Survey, Table};

use super::commit::Progress;
use super::convert::{Converter, EXPORT_BYTES_MAX, TIME_CHECK_RECORDS};
use super::plan::Plan;
use super::read::LogReader;
use super::upload::{DataFiles, Upload, internal};
use super::{IsLate, Tables};

/// The sample ends when its decoded records and their encodings have this size.
const SAMPLE_BYTES: usize = 8 * 1024 * 1024;

/// Finds the columns, the partitioning and the end of an export.
struct ExportSurvey<'a> {
    survey: Survey,
    late_rows: LateRows,
    is_late: IsLate<'a>,
    /// For each partition, the offset after the sample, whose records are read twice.
    sample_ends: BTreeMap<u32, Offset>,
    records: u64,
    has_ended: bool,
}

impl Tables {
    /// Writes new rows; `None` if the table needs a rewrite first.
    pub(super) async fn append(
        &self,
        plan: &Plan,
        table: &Table,
        converter: &mut Converter<'_>,
        upload: &mut Upload<'_>,
        is_late: IsLate<'_>,
    ) -> Result<Option<(Change, Progress)>, Problem> {
        let backlog = plan.backlog();
        let mut survey = ExportSurvey {
            survey: Survey::new(table.columns(), &plan.pins),
            late_rows: LateRows::new(table, plan.partitioning),
            is_late,
            sample_ends: BTreeMap::new(),
            records: 0,
            has_ended: false,
        };
        let mut reader = LogReader::new(self, plan, &backlog);
        survey.take_sample(converter, &mut reader).await?;

        let columns = survey.columns();
        if !survey.is_finished(&reader) && !columns.needs_rewrite(table.columns()) {
            reader = LogReader::new(self, plan, &backlog);
            // The new reader finds it again, if it gets that far.
            converter.damage = None;
            let mut output = DataFiles::new(plan, &columns, upload);
            if Box::pin(survey.write(&columns, converter, &mut reader, &mut output)).await? {
                let is_widened = self.widen(plan, &columns).await?;
                return Ok((!is_widened).then(|| appended(columns, output, &reader)));
            }
            upload.discard();
        }

        if !survey.is_finished(&reader) {
            converter.rows(&mut reader, &mut |record| Ok(survey.add(record))).await?;
        }
        let columns = survey.columns();
        if self.widen(plan, &columns).await? {
            return Ok(None);
        }

        let surveyed = backlog
            .iter()
            .zip(reader.positions())
            .map(|(range, (_, end))| OffsetRange { end: end.0, ..*range });
        let surveyed = Vec::from_iter(surveyed.filter(|range| range.start < range.end));
        reader = LogReader::new(self, plan, &surveyed);
        let mut output = DataFiles::partitioned(plan, &columns, upload, survey.late_rows.partitioning());
        converter.write(&mut reader, EXPORT_BYTES_MAX, &mut output).await?;
        Ok(Some(appended(columns, output, &reader)))
    }
}

impl ExportSurvey<'_> {
    async fn take_sample(
        &mut self,
        converter: &mut Converter<'_>,
        reader: &mut LogReader<'_>,
    ) -> Result<(), Problem> {
        let mut bytes = 0;
        let mut add = |record: &Record<'_>| {
            if bytes >= SAMPLE_BYTES {
                return Ok(Break(()));
            }
            bytes += record.decoded_bytes + record.bytes();
            Ok(self.add(record))
        };
        converter.keep_rows(reader, &mut add).await?;
        self.sample_ends = reader.positions().collect();
        Ok(())
    }

    /// Surveys and writes the records. Returns false if they need other files.
    async fn write(
        &mut self,
        columns: &Columns,
        converter: &mut Converter<'_>,
        reader: &mut LogReader<'_>,
        output: &mut DataFiles<'_, '_>,
    ) -> Result<bool, Problem> {
        let mut rows: u64 = 0;
        while !self.is_finished(reader) && output.record_bytes() < EXPORT_BYTES_MAX {
            let writer = &mut output.writer;
            let mut add = |record: &Record<'_>| {
                // These few checks at most double the rows that are written in vain.
                let is_in_vain = rows.is_power_of_two() && self.columns() != *columns;
                if is_in_vain || writer.is_full() || self.add(record).is_break() {
                    return Ok(Break(()));
                }
                rows += 1;
                writer.add(record).map(Continue).map_err(internal)
            };
            converter.rows(reader, &mut add).await?;

            if self.columns() != *columns || self.late_rows.partitioning() != output.plan.partitioning {
                return Ok(false);
            }
            output.end_file(reader.take_ranges()).await?;
        }
        Ok(true)
    }

    /// Breaks at the size of a run, or when the time is over.
    fn add(&mut self, record: &Record<'_>) -> ControlFlow<()> {
        if self.sample_ends.get(&record.partition).is_some_and(|end| record.offset < end.0) {
            return Continue(());
        }
        self.records += 1;
        if self.survey.is_full() || self.records.is_multiple_of(TIME_CHECK_RECORDS) && (self.is_late)() {
            self.has_ended = true;
            return Break(());
        }

        self.survey.add(record);
        self.late_rows.add(record);
        Continue(())
    }

    fn is_finished(&self, reader: &LogReader<'_>) -> bool {
        self.has_ended || reader.is_finished()
    }

    /// The columns for the records so far.
    fn columns(&self) -> Columns {
        self.survey.clone().finish()
    }
}

fn appended(columns: Columns, output: DataFiles<'_, '_>, reader: &LogReader<'_>) -> (Change, Progress) {
    let mut progress = Progress::resumed(output.plan);
    progress.advance(reader);
    (Change::Append { runs: output.runs, columns, skipped: 0 }, progress)
}
