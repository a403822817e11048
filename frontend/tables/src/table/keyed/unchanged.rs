//! Gets the values that updates have left out. It reads each data file that has one, in full.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::slice::from_ref;

use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::compute;
use carnax_table::{Changes, Columns, Donor, Inherited, Reader, RecordId, StoredRow, Writer};

use super::lookup::Found;
use crate::table::convert::{Converter, Selection};
use crate::table::copy::RowReader;
use crate::table::files::{TableFiles, damaged};
use crate::table::plan::Plan;
use crate::table::read::LogReader;
use crate::table::upload::internal;

const BYTES_MAX: usize = 64 * 1024 * 1024;

pub(super) struct Unchanged<'a> {
    columns: &'a Columns,
    /// For each donor, the record that inherits from it, and the fields.
    heirs: BTreeMap<Donor, (RecordId, Vec<&'a str>)>,
    pub(super) values: BTreeMap<RecordId, Vec<Inherited>>,
    bytes: usize,
}

impl<'a> Unchanged<'a> {
    pub(super) fn new(changes: &'a Changes, columns: &'a Columns) -> Self {
        let mut heirs = BTreeMap::new();
        for (heir, field, donor) in changes.incomplete() {
            heirs.entry(donor).or_insert((heir, Vec::new())).1.push(field);
        }
        Self { columns, heirs, values: BTreeMap::new(), bytes: 0 }
    }

    /// Whether the export must take fewer updates.
    pub(super) fn is_full(&self) -> bool {
        self.bytes > BYTES_MAX && self.values.len() > 1
    }

    pub(super) async fn read_rows(
        &mut self,
        files: &TableFiles,
        plan: &Plan,
        found: &[Found<'_>],
    ) -> Result<(), Problem> {
        for Found { run, rows } in found {
            if !rows.iter().any(|(_, key)| self.heirs.contains_key(&Donor::Row(*key))) {
                continue;
            }
            let donor = |row: &StoredRow| {
                rows.binary_search_by_key(&row.id(), |(id, _)| *id)
                    .ok()
                    .map(|index| Donor::Row(rows[index].1))
            };
            let mut reader = RowReader::new(files, plan, from_ref(run));
            while !self.is_full()
                && let Some(group) = reader.next_group().await?
            {
                compute(|| self.take(group.file, group.index, &group.rows, donor))
                    .map_err(|error| damaged(group.key, error))?;
            }
        }
        Ok(())
    }

    /// Converts replaced records to files that are never stored.
    pub(super) async fn read_records(
        &mut self,
        records: Vec<RecordId>,
        converter: &mut Converter<'_>,
        mut reader: LogReader<'_>,
    ) -> Result<(), Problem> {
        if records.is_empty() {
            return Ok(());
        }
        converter.selection = Selection::Records(records);
        while !reader.is_finished() && !self.is_full() {
            let mut writer = Writer::new(self.columns).map_err(internal)?;
            let mut add = |record: &carnax_table::Record<'_>| {
                if writer.is_full() {
                    Ok(Break(()))
                } else {
                    writer.add(record).map(Continue).map_err(internal)
                }
            };
            converter.rows(&mut reader, &mut add).await?;
            compute(|| self.take_all(writer)).map_err(internal)?;
        }
        Ok(())
    }

    fn take_all(&mut self, writer: Writer) -> Result<(), carnax_table::Error> {
        let (run, bytes) = writer.finish("donors", Vec::new())?;
        let file = Reader::open(&run, bytes)?;
        for group in 0..file.groups() {
            if !self.is_full() {
                self.take(&file, group, &file.rows(group)?, |row| {
                    Some(Donor::Record((row.partition, row.offset)))
                })?;
            }
        }
        Ok(())
    }

    fn take(
        &mut self,
        file: &Reader,
        group: usize,
        rows: &[StoredRow],
        donor: impl Fn(&StoredRow) -> Option<Donor>,
    ) -> Result<(), carnax_table::Error> {
        let mut by_field = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for row in rows {
            let Some((heir, fields)) = donor(row).and_then(|donor| self.heirs.get(&donor)) else { continue };
            for field in fields {
                by_field.entry(*field).or_default().extend([(row, *heir)]);
            }
        }
        for (field, (donors, heirs)) in by_field {
            for (index, value) in Inherited::read(file, group, &donors, self.columns, field)? {
                self.bytes += value.bytes();
                self.values.entry(heirs[index]).or_default().push(value);
            }
        }
        Ok(())
    }
}
