//! Reads a version of a table as a query engine does, without the code that has written it.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use bytes::Bytes;
use carnax_metadata_node::standby::Bucket;
use carnax_object_store::GetRange;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The `status` of a manifest entry whose file has left the table.
const DELETED: i32 = 2;
/// The `content` of a data file. The other files have positions of deleted rows.
const DATA: i32 = 0;

#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) metadata: Value,
    /// The URLs of the data files.
    pub(crate) data_files: BTreeSet<String>,
    /// The numbers, texts and bytes of each row, by partition and offset.
    pub(crate) rows: Vec<Value>,
    /// The rows of the data files that delete files hide.
    pub(crate) hidden_rows: Vec<Value>,
}

#[derive(Debug, Deserialize)]
struct Manifest {
    manifest_path: String,
}

#[derive(Debug, Deserialize)]
struct Entry {
    status: i32,
    data_file: File,
}

#[derive(Debug, Deserialize)]
struct File {
    content: i32,
    file_path: String,
}

impl Version {
    /// Fails if any file is outside of the bucket.
    pub(crate) async fn read(bucket: &Bucket, metadata_location: &str) -> Result<Self> {
        let metadata: Value = serde_json::from_slice(&get(bucket, metadata_location).await?)?;

        let mut data_files = BTreeSet::new();
        let mut deletes = Vec::new();
        for file in current_files(bucket, &metadata).await? {
            if file.content == DATA {
                data_files.insert(file.file_path);
            } else {
                deletes.extend(read_parquet(bucket, &file.file_path).await?);
            }
        }

        let mut rows = Vec::new();
        let mut hidden_rows = Vec::new();
        for url in &data_files {
            for (position, row) in read_parquet(bucket, url).await?.into_iter().enumerate() {
                let is_deleted = deletes.contains(&json!({"file_path": url, "pos": position}));
                if is_deleted { hidden_rows.push(row) } else { rows.push(row) }
            }
        }
        rows.sort_by_key(|row| (row["_partition_id"].as_u64(), row["_offset"].as_u64()));
        Ok(Self { metadata, data_files, rows, hidden_rows })
    }
}

async fn current_files(bucket: &Bucket, metadata: &Value) -> Result<Vec<File>> {
    let snapshots = metadata["snapshots"].as_array().context("no snapshots")?;
    let current =
        snapshots.iter().find(|snapshot| snapshot["snapshot-id"] == metadata["current-snapshot-id"]);
    let list = current.and_then(|snapshot| snapshot["manifest-list"].as_str()).context("no manifest list")?;

    let mut files = Vec::new();
    for manifest in read_avro::<Manifest>(bucket, list).await? {
        let entries = read_avro::<Entry>(bucket, &manifest.manifest_path).await?;
        files
            .extend(entries.into_iter().filter(|entry| entry.status != DELETED).map(|entry| entry.data_file));
    }
    Ok(files)
}

async fn read_avro<T: DeserializeOwned>(bucket: &Bucket, url: &str) -> Result<Vec<T>> {
    let bytes = get(bucket, url).await?;
    let reader = apache_avro::Reader::new(&bytes[..])?;
    reader.map(|record| Ok(serde_json::from_value(record?.try_into()?)?)).collect()
}

async fn read_parquet(bucket: &Bucket, url: &str) -> Result<Vec<Value>> {
    let file = SerializedFileReader::new(get(bucket, url).await?)?;
    let mut rows = Vec::new();
    for row in file.get_row_iter(None)? {
        let row = row?;
        let columns = row.get_column_iter().filter_map(|(name, field)| Some((name, simple_value(field)?)));
        rows.push(columns.collect());
    }
    Ok(rows)
}

fn simple_value(field: &Field) -> Option<Value> {
    match field {
        Field::Int(number) => Some(json!(number)),
        Field::Long(number) => Some(json!(number)),
        Field::Str(text) => Some(json!(text)),
        Field::Bytes(bytes) => Some(json!(String::from_utf8_lossy(bytes.data()))),
        _ => None,
    }
}

async fn get(bucket: &Bucket, url: &str) -> Result<Bytes> {
    let prefix = format!("{}/", carnax_object_store::location(&bucket.url));
    let key = url.strip_prefix(&prefix).with_context(|| format!("{url} is outside of {prefix}"))?;
    Ok(bucket.store.get(key, GetRange::WholeUpTo(u64::MAX)).await?.0)
}
