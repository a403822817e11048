//! The third step of an export: one pass over the records finds their columns, and a second one writes data files.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::{Header, Record};
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_log::fetch::newest::NewestOffsets;
use carnax_table::{
    Columns, Content, Inherited, LateRows, OffsetRange, Reader, RecordId, Run, StoredRow, Stray, Survey,
    Totals, Writer,
};

use super::plan::Plan;
use super::read::{Damage, LogReader};
use super::upload::{DataFiles, internal};
use super::values::ValueSchemas;
use super::{IsLate, Tables};

/// Limits the time of an export whose small records become rows with many columns.
pub(super) const EXPORT_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// Records between two checks of the time.
pub(super) const TIME_CHECK_RECORDS: u64 = 64;
const NO_TIMESTAMP: Timestamp = Timestamp::from_millis(-1);

/// Takes the record of a row, or breaks before it.
type VisitRow<'a> = dyn FnMut(&carnax_table::Record<'_>) -> Result<ControlFlow<()>, Problem> + Send + 'a;

pub(super) struct Converter<'a> {
    tables: &'a Tables,
    plan: &'a Plan,
    schemas: ValueSchemas<'a>,
    pub(super) selection: Selection,
    /// The first damaged batch at which a range has ended.
    pub(super) damage: Option<Damage>,
    /// The values that records have left out.
    pub(super) inherited: BTreeMap<RecordId, Vec<Inherited>>,
    /// Those among the surveyed records.
    pub(super) late_rows: LateRows,
}

/// The records that become rows, unless they have expired.
pub(super) enum Selection {
    All,
    /// All records, including expired ones, which still replace rows.
    Events,
    /// Sorted.
    Records(Vec<RecordId>),
    /// The current value of each key of a compacted partition.
    Newest(NewestOffsets),
}

impl Selection {
    /// Whether the key of a row has a newer record.
    pub(super) fn replaces(&self, row: &StoredRow) -> bool {
        matches!((self, &row.key), (Self::Newest(newest), Some(key)) if newest.is_superseded(Offset(row.offset), key))
    }

    fn selects(&self, partition: PartitionIndex, offset: Offset, record: &Record) -> bool {
        match self {
            Self::All | Self::Events => true,
            Self::Records(records) => records.binary_search(&(partition.0, offset.0)).is_ok(),
            Self::Newest(newest) => newest.is_live(offset, record),
        }
    }
}

impl<'a> Converter<'a> {
    pub(super) async fn new(tables: &'a Tables, plan: &'a Plan) -> Result<Self, Problem> {
        let table = tables.metadata(plan, plan.table.version).await?;
        let schemas = ValueSchemas::new(&tables.schemas, plan, table.columns()).await?;
        Ok(Self {
            tables,
            plan,
            schemas,
            selection: Selection::All,
            damage: None,
            inherited: BTreeMap::new(),
            late_rows: LateRows::new(&table, plan.partitioning),
        })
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
        let mut survey = Survey::new(columns, self.plan.rules());
        let mut late_rows = self.late_rows.clone();
        let mut records: u64 = 0;
        self.rows(&mut reader, &mut |record| {
            records += 1;
            if let Some(is_late) = is_late
                && (survey.is_full() || records.is_multiple_of(TIME_CHECK_RECORDS) && is_late())
            {
                return Ok(Break(()));
            }
            survey.add(record);
            late_rows.add(record);
            Ok(Continue(()))
        })
        .await?;
        self.late_rows = late_rows;
        Ok((survey.finish(), reader.take_ranges()))
    }

    /// Returns a file with a row for each stray, in which only the value columns and `_error` have a meaning.
    pub(super) async fn convert_strays(
        &mut self,
        strays: &[Stray],
        columns: &Columns,
    ) -> Result<Reader, Problem> {
        let header = |(name, id): (&str, _)| Header { key: name.to_owned().into(), value: Some(id) };
        let records = Vec::from_iter(strays.iter().map(|stray| Record {
            offset_delta: 0,
            timestamp: Timestamp::EPOCH,
            key: stray.key.clone(),
            value: Some(stray.value.clone()),
            headers: stray.schema_headers.iter().cloned().map(header).collect(),
        }));
        self.schemas.look_up_all(&records).await?;
        let convert = || {
            let mut writer = Writer::new(columns)?;
            for (stray, record) in strays.iter().zip(&records) {
                if stray.is_record {
                    self.schemas.decode(record, |row| writer.add(&row)).expect("its schema was looked up")?;
                } else {
                    let value = Some(&*stray.value);
                    writer.add(&carnax_table::Record {
                        value,
                        content: Content::Plain,
                        ..Default::default()
                    })?;
                }
            }
            let (run, file) = writer.finish("", Vec::new())?;
            Reader::open(&run, file)
        };
        compute(convert).map_err(internal)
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

    pub(super) async fn rows(
        &mut self,
        reader: &mut LogReader<'_>,
        visit: &mut VisitRow<'_>,
    ) -> Result<(), Problem> {
        let expired_before_ms =
            if let Selection::Events = self.selection { i64::MIN } else { self.plan.expired_before_ms() };
        loop {
            let mut lacks_schema = false;
            let mut convert = |partition: PartitionIndex, offset: Offset, record: &Record| {
                // Retention and partitions need a time, so a record without one gets that of its export.
                let timestamp =
                    if record.timestamp == NO_TIMESTAMP { self.plan.log_time } else { record.timestamp };
                if !self.selection.selects(partition, offset, record)
                    || timestamp.millis() < expired_before_ms
                {
                    return Ok(Continue(()));
                }
                let headers: Vec<_> =
                    record.headers.iter().map(|header| (&header.key[..], header.value.as_deref())).collect();
                let visited = self.schemas.decode(record, |row| {
                    visit(&carnax_table::Record {
                        partition: partition.0,
                        offset: offset.0,
                        timestamp_ms: timestamp.millis(),
                        headers: &headers,
                        inherited: self.inherited.get(&(partition.0, offset.0)).map_or(&[], Vec::as_slice),
                        ..row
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
