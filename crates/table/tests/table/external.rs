//! Goal: other implementations of Parquet and Iceberg read what was written.
//!
//! Method: write tables and the expected values to a folder, which `readers.py` compares.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the readers are other processes")]

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use carnax_schema::{Type, Value};
use carnax_table::limits::COLUMN_DEPTH_MAX;
use carnax_table::{Change, Reason};
use serde_json::json;

use crate::bucket::{Bucket, CREATED_MS, STEP_MS, decoded, object, plain, struct_of};
use crate::random::Random;

#[test]
#[ignore = "needs python3 with pyarrow"]
fn pyarrow_reads_random_nested_values_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let cases = (0..100).map(|seed| {
        // One file has several batches and pages.
        let (kind, values) = Random::new(seed).rows(if seed == 0 { 25_000 } else { 30 });
        let mut bucket = Bucket::new();
        let path = bucket.append(&decoded(&kind, &values)).data_files().remove(0);
        let file = folder.path().join(format!("seed-{seed}.parquet"));
        save(&file, &bucket.files[&path]);
        json!({"file": file, "rows": Vec::from_iter(values.iter().map(comparable))})
    });
    run_readers("parquet", folder.path(), &cases.collect());
}

#[test]
#[ignore = "needs python3 with pyiceberg, pyarrow, duckdb and its extensions"]
fn pyiceberg_and_duckdb_read_each_kind_of_version_and_skip_files_by_bounds() {
    let folder = tempfile::tempdir().unwrap();
    let mut bucket = Bucket::at(&format!("file://{}", folder.path().display()));
    let mut cases = Vec::new();
    let mut expect = |bucket: &Bucket, filter: &str, offsets: &[u64], files: usize| {
        let file = folder.path().join(format!("metadata/{}-a.metadata.json", cases.len()));
        save(&file, &bucket.table.to_json());
        cases.push(json!({"file": file, "filter": filter, "offsets": offsets, "files": files}));
    };
    expect(bucket.append(&[]), "true", &[], 0);

    let values: Vec<_> =
        (0..9).map(|n| format!(r#"{{"n":{},"N":0,"x":{n}.5,"":1,"é b.c":[],"f{n}":true}}"#, n - 4)).collect();
    let log = plain(&values);
    for record in &log {
        bucket.append(&[*record]);
    }
    expect(&bucket, "n >= -1 and x < 5.0", &[3, 4], 2);
    expect(&bucket, "_timestamp > '1970-01-01T00:00:00.007+00:00'", &[8], 1);
    expect(&bucket, "_error is not null", &[], 0);
    let open = bucket.table.clone();
    for (log, files) in [(&log[..], 1), (&[], 2)] {
        bucket.table = open.clone();
        let merge = bucket.merge(log).unwrap();
        bucket.commit(&merge);
        expect(&bucket, "_offset < 2", &[0, 1], files);
    }
    bucket.commit(&Change::Expire { before_ms: CREATED_MS + 9 * STEP_MS });
    expect(&bucket, "true", &[7, 8], 2);
    let columns = bucket.table.columns().clone();
    let runs = vec![bucket.write(&columns, &log[5..6], Vec::new())];
    let removed = bucket.runs();
    bucket.commit(&Change::Replace { columns, removed, runs, reason: Reason::Export });
    expect(&bucket, "true", &[5], 1);

    bucket.restart();
    let narrow = ((Type::Int, Value::Int(-1)), (Type::Float, Value::Float(-1.5)), (5, -129), "old");
    let wide = ((Type::Long, Value::Long(1 << 40)), (Type::Double, Value::Double(0.1)), (30, 128), "new");
    for (offset, (i, f, (precision, unscaled), field)) in [narrow, wide].into_iter().enumerate() {
        let nested = Type::Map(Type::List(struct_of([(field, Type::Date)]).into()).into());
        let kind =
            struct_of([("i", i.0), ("f", f.0), ("d", Type::Decimal { precision, scale: 2 }), ("m", nested)]);
        let nested = Value::Map(vec![("k".into(), Value::List(vec![object([(field, Value::Date(1))])]))]);
        let value =
            object([("i", i.1), ("f", f.1), ("d", Value::Decimal { unscaled, scale: 2 }), ("m", nested)]);
        bucket.append(&decoded(&Arc::new(kind), &vec![value; 2])[offset..=offset]);
    }
    for (filter, offset) in [("i < 0", 0), ("i > 0", 1), ("f < 0.0", 0), ("d = -1.29", 0), ("d = 1.28", 1)] {
        expect(&bucket, filter, &[offset], 1);
    }

    let kind = Arc::new(Type::Double);
    bucket.restart().append(&decoded(&kind, &[1.0, f64::NAN, f64::NEG_INFINITY].map(Value::Double)));
    expect(&bucket, "value < 0.0", &[2], 1);
    let nest = |(kind, value), _| (Type::List(Box::new(kind)), Value::List(vec![value]));
    let (kind, value) = (0..COLUMN_DEPTH_MAX).fold((Type::Int, Value::Int(1)), nest);
    expect(bucket.append(&decoded(&Arc::new(kind), &[value])), "value is null", &[0], 1);

    bucket.files.iter().for_each(|(path, file)| save(&folder.path().join(path), file));
    run_readers("iceberg", folder.path(), &cases.into());
}

/// The same form as `comparable` in `readers.py`: each primitive with its Arrow type, and floats as their bits.
fn comparable(value: &Value) -> serde_json::Value {
    match value {
        Value::Null => json!(null),
        Value::Boolean(value) => json!(["bool", value]),
        Value::Int(value) => json!(["int32", value]),
        Value::Long(value) => json!(["int64", value]),
        Value::Float(value) => json!(["float", f64::from(*value).to_bits()]),
        Value::Double(value) => json!(["double", value.to_bits()]),
        Value::Decimal { unscaled, scale } => json!([scale, unscaled.to_string()]),
        Value::Date(days) => json!(["date32[day]", days]),
        Value::Time(_) => json!(["string", value]),
        Value::Timestamp { nanos, utc: true } => json!(["timestamp[us, tz=UTC]", nanos / 1_000]),
        Value::Timestamp { nanos, utc: false } => json!(["timestamp[us]", nanos / 1_000]),
        Value::String(text) => json!(["string", text]),
        Value::Bytes(bytes) => json!(["binary", bytes]),
        Value::Struct(fields) => {
            fields.iter().map(|(name, value)| (name.to_string(), comparable(value))).collect()
        }
        Value::List(items) => items.iter().map(comparable).collect(),
        Value::Map(entries) => entries.iter().map(|(key, value)| (key, comparable(value))).collect(),
        Value::Unsigned(_) | Value::ZonedTime(_) | Value::Json(_) => unreachable!("not generated"),
    }
}

fn save(path: &Path, content: &[u8]) {
    std::fs::create_dir_all(path.parent().expect("a folder")).expect("failed to create the folder");
    std::fs::write(path, content).expect("failed to write");
}

fn run_readers(format: &str, folder: &Path, cases: &serde_json::Value) {
    let file = folder.join("cases.json");
    save(&file, cases.to_string().as_bytes());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/table/readers.py");
    let run =
        Command::new("python3").args([script, format]).arg(file).output().expect("failed to start python3");
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
}
