//! A table of change events or plain JSON, with the rewrites that a frontend would run.

use carnax_schema::Decoded;
use carnax_table::{
    Cast, Change, Columns, Content, PartitionedWriter, Partitioning, Pin, Reader, Reason, Record, Rewrite,
    Source, Survey, Unwrapper, Writer,
};
use serde_json::{Value, json};

use crate::bucket::{Bucket, record};

pub(crate) struct Database {
    pub bucket: Bucket,
    pub pins: Vec<Pin>,
}

impl Database {
    pub(crate) fn new() -> Self {
        Self { bucket: Bucket::new(), pins: Vec::new() }
    }

    /// Exports values, after the rewrite that they need.
    pub(crate) fn export<T: AsRef<[u8]>>(&mut self, values: &[T]) -> &mut Self {
        with_records(values, |records| {
            let mut columns = self.survey(records);
            while let Some(table) = self.bucket.table.rewriting_for(&columns) {
                self.bucket.table = table;
                self.finish_rewrite();
                columns = self.survey(records);
            }
            let runs = vec![self.bucket.write(&columns, records, Vec::new())];
            self.bucket.commit(&Change::Append { columns, runs, skipped: 0 });
        });
        self
    }

    pub(crate) fn pin(&mut self, column: &str, kind: &str) -> &mut Self {
        self.pins = Vec::from_iter(Pin::new(column, kind, None));
        self
    }

    pub(crate) fn rewrite(&mut self) -> &mut Self {
        self.bucket.table = self.bucket.table.rewriting_on_request(&self.survey(&[]), false);
        self.finish_rewrite();
        self
    }

    pub(crate) fn column(&self, name: &str) -> Vec<String> {
        self.bucket.column(name)
    }

    /// Whether each row has its original in `_value`.
    pub(crate) fn kept(&self) -> Vec<bool> {
        self.column("_value").iter().map(|value| value != "null").collect()
    }

    pub(crate) fn failed(&self) -> Value {
        json!(self.bucket.table.failed_values())
    }

    pub(crate) fn survey(&self, records: &[Record<'_>]) -> Columns {
        let mut survey = Survey::new(self.bucket.table.columns(), &self.pins);
        records.iter().for_each(|record| survey.add(record));
        survey.finish()
    }

    pub(crate) fn finish_rewrite(&mut self) {
        let table = self.bucket.table.clone();
        let rewrite: &Rewrite = table.rewrite().expect("it has started");
        let cast = Cast::new(&table, rewrite);
        let removed = self.bucket.runs();
        let mut writer = PartitionedWriter::new(&cast.columns, Partitioning::None);
        for run in &removed {
            let file = Reader::open(run, self.bucket.files[run.path()].clone()).expect("a valid file");
            let (rows, strays) = (file.rows(0).expect("rows"), file.strays(0, &cast).expect("strays"));
            let mut repairs = Writer::new(&cast.columns).expect("valid columns");
            with_records(&Vec::from_iter(strays.iter().map(|stray| &stray.value)), |records| {
                records.iter().for_each(|record| repairs.add(record).expect("a row"));
            });
            let (run, bytes) = repairs.finish("", Vec::new()).expect("a file");
            let repairs = Reader::open(&run, bytes).expect("a valid file");
            let repairs = (!strays.is_empty()).then_some((&strays[..], &repairs));
            let source = Source::new(&file, 0).cast(&cast, &rows, repairs).expect("a valid file");
            if !source.lossy_columns.is_empty() {
                self.bucket.table = table.without_rewrite(&source.lossy_columns);
                return;
            }
            writer.copy(&source, &rows).expect("a valid file");
        }
        let name = self.bucket.files.len().to_string();
        let (runs, files): (Vec<_>, Vec<_>) =
            writer.finish(&mut || name.clone(), &[]).expect("files").into_iter().unzip();
        self.bucket.files.extend(runs.iter().map(|run| run.path().to_owned()).zip(files));
        self.bucket.table = table.rewritten(rewrite, &runs);
        self.bucket.commit(&Change::Replace {
            columns: cast.columns,
            removed,
            runs,
            reason: Reason::Compaction,
        });
    }
}

/// Debezium's insert of a row with the column `x`, for each value.
pub(crate) fn inserts(schema: &Value, values: &[Value]) -> Vec<String> {
    let mut column = schema.clone();
    column["field"] = "x".into();
    let after = json!({"field": "after", "type": "struct", "fields": [column]});
    let schema = json!({"type": "struct", "fields": [after, {"field": "op", "type": "string"}]});
    let insert = |value| json!({"schema": schema, "payload": {"op": "c", "after": {"x": value}}}).to_string();
    values.iter().map(insert).collect()
}

/// The schema of PostgreSQL's `numeric` with `decimal.handling.mode=string`.
pub(crate) fn numeric() -> Value {
    json!({"type": "string", "parameters": {"__debezium.source.column.type": "NUMERIC", "__debezium.source.column.length": "0"}})
}

/// Values with a schema are change events.
pub(crate) fn with_records<T: AsRef<[u8]>>(values: &[T], visit: impl FnOnce(&[Record<'_>])) {
    let unwrapper = Unwrapper::default();
    let mut row = |value: &T| {
        let envelope = unwrapper.payload(value.as_ref())?.expect("a valid payload");
        Some(unwrapper.change_event(envelope).row)
    };
    let rows: Vec<Option<Decoded>> = values.iter().map(&mut row).collect();
    let records = (0..).zip(values).zip(&rows).map(|((offset, value), row)| {
        let content = row
            .as_ref()
            .map_or(Content::Plain, |row| Content::Decoded { kind: &row.kind, value: &row.value });
        record(offset, value.as_ref(), content)
    });
    visit(&Vec::from_iter(records));
}
