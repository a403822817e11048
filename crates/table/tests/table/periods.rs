//! Goal: scattered times cause a bounded number of files, and the manifests of partitions and deleted files can be read.

use carnax_table::limits::{PERIODS_MAX, UNPARTITIONED_RECORD_BYTES_MAX};
use carnax_table::{
    Change, Columns, LateRows, PartitionedWriter, Partitioning, Reason, Record, data_files, listed_manifests,
};

use crate::bucket::Bucket;

const HOUR_MS: i64 = 3_600_000;

/// Returns the rows of each new file.
fn export(bucket: &mut Bucket, times: impl IntoIterator<Item = i64>) -> Vec<u64> {
    let columns = Columns::default();
    let mut writer = PartitionedWriter::new(&columns, Partitioning::Hour);
    for timestamp_ms in times {
        assert!(!writer.is_full());
        writer.add(&Record { timestamp_ms, ..Record::default() }).expect("a row");
    }
    let mut ids = 0..;
    let files = writer.finish(&mut || ids.next().expect("endless").to_string(), &[]).expect("files");
    let runs: Vec<_> = files.into_iter().map(|(run, _)| run).collect();
    let rows = runs.iter().map(|run| run.totals().rows).collect();
    bucket.table = bucket.table.clone().with_partitioning(Partitioning::Hour);
    bucket.commit(&Change::Append { columns, runs, skipped: 0 });
    rows
}

#[test]
fn hours_beyond_the_limit_share_a_file() {
    let mut bucket = Bucket::new();
    let rows = export(&mut bucket, (0..).take(PERIODS_MAX + 50).map(|hour| hour * HOUR_MS));
    assert_eq!(rows, [vec![50], vec![1; PERIODS_MAX]].concat());
    assert_eq!((bucket.data_files().len(), bucket.table.next_merge()), (PERIODS_MAX + 1, None));
}

#[test]
fn only_a_small_export_with_several_late_hours_is_unpartitioned() {
    let mut bucket = Bucket::new();
    let partitioning = |bucket: &Bucket, hours: &[i64], bytes: u64| {
        let value = vec![0; usize::try_from(bytes).unwrap()];
        let mut late = LateRows::new(&bucket.table, Partitioning::Hour);
        for hour in hours {
            late.add(&Record { timestamp_ms: hour * HOUR_MS, value: Some(&value), ..Record::default() });
        }
        late.partitioning()
    };
    assert_eq!(partitioning(&bucket, &[3, 2, 1, 0], 1), Partitioning::Hour, "the table is empty");
    export(&mut bucket, [0, 10 * HOUR_MS]);
    assert_eq!(partitioning(&bucket, &[8, 9, 9, 10, 11, 12, 13], 1), Partitioning::Hour);
    assert_eq!(partitioning(&bucket, &[7, 8, 9], 1), Partitioning::None);
    assert_eq!(partitioning(&bucket, &[7, 8, 9], UNPARTITIONED_RECORD_BYTES_MAX / 2), Partitioning::Hour);
}

#[test]
fn a_merge_partitions_late_rows_when_they_are_many() {
    let large = usize::try_from(UNPARTITIONED_RECORD_BYTES_MAX).unwrap();
    for (bytes, expected) in [(1, Partitioning::None), (large, Partitioning::Hour)] {
        let mut bucket = Bucket::new();
        for hour in 0..7 {
            export(&mut bucket, [hour * HOUR_MS]);
        }
        let columns = Columns::default();
        let mut writer = PartitionedWriter::new(&columns, Partitioning::None);
        writer.add(&Record { value: Some(&vec![b'a'; bytes]), ..Record::default() }).unwrap();
        let (run, _) = writer.finish(&mut || "late".to_owned(), &[]).unwrap().remove(0);
        bucket.commit(&Change::Append { columns, runs: vec![run], skipped: 0 });
        assert_eq!(bucket.table.next_merge().unwrap().partitioning(Partitioning::Hour), expected);
    }
}

#[test]
fn only_the_snapshot_that_deletes_a_file_lists_it() {
    let mut bucket = Bucket::new();
    assert_eq!(export(&mut bucket, [-1, 0, HOUR_MS - 1, i64::MAX]), [1, 1, 2]);
    let mut removed = bucket.runs();
    removed.retain(|run| run.path() == "data/1.parquet");
    let removal =
        Change::Replace { columns: Columns::default(), removed, runs: Vec::new(), reason: Reason::Export };
    for (change, is_listed) in [(removal, true), (Change::Expire { before_ms: 0 }, false)] {
        bucket.commit(&change);
        let paths = listed_manifests(&bucket.files[&bucket.table.manifest_list().unwrap()]).unwrap();
        assert_eq!(paths, bucket.table.used_manifests());
        let mut manifests = paths.iter().map(|path| &bucket.files[path]);
        let live: Vec<_> = manifests.clone().flat_map(|file| data_files(file).unwrap()).collect();
        assert_eq!(live, ["data/0.parquet", "data/2.parquet"]);
        assert_eq!(manifests.any(|file| String::from_utf8_lossy(file).contains("data/1.parquet")), is_listed);
    }
}
