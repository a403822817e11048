//! A table with its files, and the steps of an export.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use carnax_schema::{Type, Value};
use carnax_table::{
    Change, Columns, Commit, Content, Deletes, OffsetRange, Record, Run, Survey, Table, Writer, data_files,
    listed_manifests, listed_runs,
};
use parquet::file::reader::SerializedFileReader;
use parquet::record::Field;
use parquet::record::reader::RowIter;

pub(crate) const CREATED_MS: i64 = 1_700_000_000_000;
pub(crate) const GRACE_MS: i64 = 3_600_000;
/// The time between two commits.
pub(crate) const STEP_MS: i64 = 10_000;

pub(crate) struct Bucket {
    pub table: Table,
    pub files: BTreeMap<String, Bytes>,
    pub now_ms: i64,
}

impl Bucket {
    pub(crate) fn new() -> Self {
        Self::at("s3://bucket/tables/1")
    }

    pub(crate) fn at(location: &str) -> Self {
        Self { table: Table::new(location, 1, CREATED_MS), files: BTreeMap::new(), now_ms: CREATED_MS }
    }

    pub(crate) fn survey(&self, records: &[Record<'_>]) -> Columns {
        let mut survey = Survey::new(self.table.columns(), &[]);
        records.iter().for_each(|record| survey.add(record));
        survey.finish()
    }

    pub(crate) fn write(
        &mut self,
        columns: &Columns,
        records: &[Record<'_>],
        ranges: Vec<OffsetRange>,
    ) -> Run {
        let mut writer = Writer::new(columns).expect("valid columns");
        records.iter().for_each(|record| writer.add(record).expect("any record is a row"));
        let (run, file) = writer.finish(&self.files.len().to_string(), ranges).expect("a file");
        self.files.insert(run.path().to_owned(), file);
        run
    }

    pub(crate) fn append(&mut self, records: &[Record<'_>]) -> &mut Self {
        let columns = self.survey(records);
        let range = |of: &[Record<'_>]| OffsetRange {
            partition: of[0].partition,
            start: of[0].offset,
            end: of[of.len() - 1].offset + 1,
        };
        let ranges = records.chunk_by(|a, b| a.partition == b.partition).map(range).collect();
        let runs = vec![self.write(&columns, records, ranges)];
        self.commit(&Change::Append { columns, runs, skipped: 0 });
        self
    }

    pub(crate) fn restart(&mut self) -> &mut Self {
        self.table = self.table.restarted(self.table.location());
        self
    }

    /// Gives the table the value columns of a metadata file that a release has written.
    pub(crate) fn with_stored_columns(mut self, fields: &[serde_json::Value]) -> Self {
        let mut file: serde_json::Value = serde_json::from_slice(&self.table.to_json()).expect("JSON");
        file["schemas"][0]["fields"].as_array_mut().expect("a list").extend_from_slice(fields);
        self.table = Table::parse(file.to_string().as_bytes()).expect("valid columns");
        self
    }

    /// The next merge, with its run from `log`.
    pub(crate) fn merge(&mut self, log: &[Record<'_>]) -> Option<Change> {
        let merge = self.table.next_merge()?;
        let has = |range: &OffsetRange, record: &Record<'_>| {
            range.partition == record.partition && (range.start..range.end).contains(&record.offset)
        };
        let mut records = log.to_vec();
        records.retain(|record| merge.ranges.iter().any(|range| has(range, record)));
        let run = self.write(&self.table.columns().clone(), &records, merge.ranges.clone());
        Some(Change::Merge { runs: Some(vec![run]).filter(|runs| merge.matches(runs)), merge })
    }

    pub(crate) fn commit(&mut self, change: &Change) {
        self.now_ms += STEP_MS;
        let complete_at_ms = matches!(change, Change::Append { .. }).then_some(self.now_ms);
        let appended_ms = complete_at_ms.map(|now_ms| [now_ms - 4_000, now_ms - 2_000]);
        let commit = Commit { now_ms: self.now_ms, grace_ms: GRACE_MS, complete_at_ms, appended_ms };
        let read: Vec<_> =
            self.table.manifests_for(change).iter().map(|path| self.files[path].clone()).collect();
        let step = (self.now_ms - CREATED_MS) / STEP_MS;
        let mut ids = 0..;
        let mut new_id = || format!("{step}-{}", ids.next().expect("endless"));
        let version = self
            .table
            .apply(change, &Deletes::default(), &read, commit, &mut new_id)
            .expect("a valid change");
        self.files.extend(version.files);
        self.table = version.table;
    }

    /// The runs of the current snapshot.
    pub(crate) fn runs(&self) -> Vec<Run> {
        let manifests = self.table.manifests();
        manifests.iter().flat_map(|path| listed_runs(&self.files[path]).expect("a manifest")).collect()
    }

    /// The data files that a reader finds from the metadata file.
    pub(crate) fn data_files(&self) -> Vec<String> {
        let table = Table::parse(&self.table.to_json()).expect("valid metadata");
        assert_eq!(table, self.table);
        let manifests =
            listed_manifests(&self.files[&table.manifest_list().expect("a snapshot")]).expect("a list");
        assert_eq!(manifests, table.used_manifests());
        let files: Vec<_> =
            manifests.iter().flat_map(|path| data_files(&self.files[path]).expect("a manifest")).collect();
        assert_eq!(files.len() as u64, table.totals().files);
        files
    }

    /// The values of a column as text, in the order of the files.
    pub(crate) fn column(&self, name: &str) -> Vec<String> {
        let open =
            |path: String| SerializedFileReader::new(self.files[&path].clone()).expect("valid Parquet");
        let rows =
            self.data_files().into_iter().flat_map(|path| RowIter::from_file_into(Box::new(open(path))));
        let rows = rows.map(|row| row.expect("a row").into_columns());
        rows.map(|row| {
            match row.into_iter().find(|(column, _)| column == name).map_or(Field::Null, |(_, value)| value) {
                Field::Str(text) => text,
                Field::Bytes(bytes) => String::from_utf8_lossy(bytes.data()).into_owned(),
                Field::Double(number) => format!("{number:?}"),
                Field::Date(days) => days.to_string(),
                Field::TimestampMicros(micros) => micros.to_string(),
                other => other.to_string(),
            }
        })
        .collect()
    }

    /// The names and types of the value columns.
    pub(crate) fn types(&self) -> Vec<String> {
        let columns = self.table.columns().describe().into_iter().skip(Columns::default().describe().len());
        columns.map(|(name, kind)| format!("{name} {kind}")).collect()
    }
}

pub(crate) fn plain<T: AsRef<[u8]>>(values: &[T]) -> Vec<Record<'_>> {
    (0..).zip(values).map(|(offset, value)| record(offset, value.as_ref(), Content::Plain)).collect()
}

pub(crate) fn decoded<'a>(kind: &'a Arc<Type>, values: &'a [Value]) -> Vec<Record<'a>> {
    (0..)
        .zip(values)
        .map(|(offset, value)| record(offset, b"encoded", Content::Decoded { kind, value }))
        .collect()
}

pub(crate) fn record<'a>(offset: u64, value: &'a [u8], content: Content<'a>) -> Record<'a> {
    Record { offset, timestamp_ms: offset.cast_signed(), value: Some(value), content, ..Record::default() }
}

pub(crate) fn struct_of<N: Into<Arc<str>>>(fields: impl IntoIterator<Item = (N, Type)>) -> Type {
    Type::Struct(fields.into_iter().map(|(name, kind)| carnax_schema::Field::new(name, kind)).collect())
}

pub(crate) fn object<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Struct(fields.map(|(name, value)| (name.into(), value)).into())
}
