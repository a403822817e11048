//! Goal: the metadata tells readers the truth about the past, and keeps nothing of erased rows.

use carnax_table::{Change, Reason, listed_runs};

use crate::bucket::{Bucket, CREATED_MS, GRACE_MS, plain};

fn values(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

/// Each commit takes 10 s. The records of an export are 4 to 2 s older.
#[test]
fn a_snapshot_has_the_time_of_its_last_change_unless_a_running_query_needs_it() {
    let values = values(&[r#"{"x":1}"#; 3]);
    let (log, mut bucket) = (plain(&values), Bucket::new());
    bucket.append(&log[..1]).append(&log[1..2]).commit(&Change::Expire { before_ms: 0 });
    bucket.append(&log[2..]);
    let times = |query_start_ms: Option<i64>| -> Vec<_> {
        let metadata =
            bucket.table.for_readers(bucket.now_ms, GRACE_MS, query_start_ms.map(|ms| CREATED_MS + ms));
        let log = metadata["snapshot-log"].as_array().unwrap();
        assert_eq!(metadata["last-updated-ms"], log[3]["timestamp-ms"]);
        log.iter().map(|entry| entry["timestamp-ms"].as_i64().unwrap() - CREATED_MS).collect()
    };
    assert_eq!(times(None), [8_000, 18_000, 30_000, 38_000]);
    assert_eq!(times(Some(37_000)), [8_000, 18_000, 30_000, 37_000]);
    assert_eq!(times(Some(25_000)), [8_000, 18_000, 25_000, 31_001]);
}

#[test]
fn a_dropped_column_leaves_all_schemas_and_manifests_and_its_id_is_not_used_again() {
    let values = values(&[r#"{"x":1}"#, r#"{"x":2,"ada@example":1}"#, r#"{"y":3}"#]);
    let (log, mut bucket) = (plain(&values), Bucket::new());
    bucket.table = bucket.table.clone().with_column_sizes(true);
    bucket.append(&log[..1]).append(&log[1..2]);
    assert!(bucket.table.erasable_columns(&mut |_| false).is_empty());
    assert_eq!(bucket.table.erasable_columns(&mut |field| field == "ada@example").len(), 1);
    let runs = |bucket: &Bucket| -> Vec<_> {
        bucket.table.manifests().iter().flat_map(|path| listed_runs(&bucket.files[path]).unwrap()).collect()
    };
    let (columns, removed) = (bucket.table.columns().clone(), runs(&bucket).split_off(1));
    bucket.commit(&Change::Replace { columns, removed, runs: Vec::new(), reason: Reason::Erasure });

    let mut empty = bucket.table.erasable_columns(&mut |_| false);
    empty.retain(|id| runs(&bucket).iter().all(|run| run.fills(*id) == Some(false)));
    assert_eq!(empty.len(), 1);
    bucket.table = bucket.table.without_columns(&empty);
    let (columns, reason) = (bucket.table.columns().clone(), Reason::DroppedColumns);
    bucket.commit(&Change::Replace { columns, removed: Vec::new(), runs: Vec::new(), reason });
    let manifests = bucket.table.used_manifests().into_iter().map(|path| bucket.files[&path].to_vec());
    for file in manifests.chain([bucket.table.to_json()]) {
        assert!(!String::from_utf8_lossy(&file).contains("ada@"));
    }
    assert!(bucket.append(&log[2..]).table.erasable_columns(&mut |_| true).is_disjoint(&empty));
    assert_eq!(bucket.column("x"), ["1", "null"]);
}

#[test]
fn a_manifest_with_the_sizes_of_columns_can_be_read() {
    let runs = listed_runs(include_bytes!("../../golden/v2.manifest.avro")).unwrap();
    assert_eq!((runs.len(), runs[0].totals().rows, runs[0].fills(11)), (1, 1, Some(true)));
}
