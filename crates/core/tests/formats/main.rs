//! Format tests: golden files of every version, and property tests.
//!
//! Golden files never change. A test writes a missing golden file and then fails, so that the file is reviewed and
//! committed.
#![expect(clippy::disallowed_methods, reason = "golden files are read and written")]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod batches;
mod documents;
mod golden;
mod pages;
mod segments;

use std::fs;
use std::path::Path;

use bytes::Bytes;
use carnax_core::record::{Batch, BatchBuilder, Compression, Header, NewRecord};
use carnax_core::time::Timestamp;

/// Reads a golden file. If it is missing, writes `current`, unless that is empty (for files of other programs).
fn golden(name: &str, current: &[u8]) -> Bytes {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden").join(name);
    if !path.exists() && !current.is_empty() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, current).unwrap();
        panic!("created missing golden file {name}: review and commit it");
    }
    fs::read(&path).unwrap().into()
}

/// A record with owned fields, for property tests.
#[derive(Debug, Clone, PartialEq)]
struct OwnedRecord {
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

fn encode(records: &[OwnedRecord], compression: Compression) -> Batch {
    let mut builder = BatchBuilder::new(1 << 20);
    for record in records {
        let headers: Vec<Header> = record
            .headers
            .iter()
            .map(|(key, value)| Header { key: key.clone().into(), value: value.clone().map(Bytes::from) })
            .collect();
        let record = NewRecord {
            timestamp: Timestamp::from_millis(record.timestamp),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        builder.push(&record).unwrap();
    }
    Batch::parse_next(&mut builder.build(compression)).unwrap().unwrap()
}

fn decode(batch: &Batch) -> Vec<OwnedRecord> {
    let records = batch.records().unwrap().map(|record| {
        let record = record.unwrap();
        let headers = record.headers.iter();
        let headers =
            headers.map(|header| (header.key.to_vec(), header.value.as_ref().map(|value| value.to_vec())));
        OwnedRecord {
            timestamp: record.timestamp.millis(),
            key: record.key.as_ref().map(|key| key.to_vec()),
            value: record.value.as_ref().map(|value| value.to_vec()),
            headers: headers.collect(),
        }
    });
    records.collect()
}

/// Three records: one with repeated header keys, a tombstone, and an earlier one with an empty value.
fn sample_records() -> Vec<OwnedRecord> {
    let header = |value: Option<&str>| (b"h".to_vec(), value.map(|value| value.as_bytes().to_vec()));
    let record = |timestamp, key: Option<&str>, value: Option<&str>, headers| OwnedRecord {
        timestamp,
        key: key.map(|key| key.as_bytes().to_vec()),
        value: value.map(|value| value.as_bytes().to_vec()),
        headers,
    };
    let text = "a value that repeats itself ".repeat(20);
    vec![
        record(
            1_700_000_000_000,
            Some("UA"),
            Some(&text),
            vec![header(Some("1")), header(None), header(Some("1"))],
        ),
        record(1_700_000_000_500, Some("UA"), None, vec![]),
        record(1_699_999_999_000, None, Some(""), vec![]),
    ]
}
