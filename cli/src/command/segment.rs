//! `carnax segment`: the contents of segment objects, and their checksums.

use std::fs;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use carnax_core::checksum;
use carnax_core::limits;
use carnax_core::record::Batch;
use carnax_core::segment::{BatchEntry, Footer, SliceEntry};
use carnax_core::time::{Timestamp, Utc};
use carnax_object_store::{GetRange, ObjectStoreUrl};
use clap::{Args, Subcommand};
use serde::Serialize;

use crate::object_store::S3Options;
use crate::output::{Output, table};
use crate::words::counted;

#[derive(Debug, Subcommand)]
pub(crate) enum Segment {
    /// Print the slices and batches of a segment object, and verify all checksums
    #[command(
        after_help = "Example: carnax segment inspect 1/segments/2f/01HF7YAT00000000000000001A --object-store s3://bucket"
    )]
    Inspect(Inspect),
}

#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Key of the object in the object store, or path of a file
    #[arg(value_name = "KEY|FILE")]
    object: String,
    /// Read the object from this object store, s3://bucket/prefix, gs://…, az://… or file:///dir [default: read a local file]
    #[arg(long, env = "CARNAX_OBJECT_STORE", value_name = "URL")]
    object_store: Option<ObjectStoreUrl>,
    #[command(flatten)]
    s3: S3Options,
}

#[derive(Debug, Serialize)]
struct Report {
    object: String,
    bytes: usize,
    slices: Vec<SliceReport>,
    /// Damage of the whole object, or the number of damaged batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

#[derive(Debug, Serialize)]
struct SliceReport {
    topic_id: String,
    partition: u32,
    position: u64,
    length: u64,
    crc32c: String,
    verified: bool,
    batches: Vec<BatchReport>,
}

#[derive(Debug, Serialize)]
struct BatchReport {
    position: u64,
    length: u32,
    offset_count: u32,
    max_timestamp: i64,
    encoded_by_frontend: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    compression: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    crc32c: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

impl Segment {
    pub(crate) async fn run(self, out: &mut Output) -> anyhow::Result<()> {
        let Self::Inspect(inspect) = self;
        let object = inspect.read().await?;
        let report = examine(&inspect.object, &object);
        out.document(&report, description)?;
        out.flush()?;
        match report.problem {
            None => Ok(()),
            Some(problem) => bail!("{}: {problem}", inspect.object),
        }
    }
}

impl Inspect {
    async fn read(&self) -> anyhow::Result<Bytes> {
        let Some(url) = &self.object_store else {
            let bytes = fs::read(&self.object);
            return Ok(bytes.with_context(|| format!("cannot read file {}", self.object))?.into());
        };
        let store = self.s3.open(url).await?;
        let (bytes, _) = store.get(&self.object, GetRange::WholeUpTo(limits::SEGMENT_BYTES_MAX)).await?;
        Ok(bytes)
    }
}

fn examine(name: &str, object: &Bytes) -> Report {
    let footer = Footer::parse(object, object.len() as u64);
    let slices: Vec<_> = match &footer {
        Ok(footer) => footer.slices().iter().map(|slice| examine_slice(object, footer, slice)).collect(),
        Err(_) => Vec::new(),
    };
    let damaged =
        slices.iter().flat_map(|slice| &slice.batches).filter(|batch| batch.problem.is_some()).count();
    let problem = if let Err(error) = footer {
        Some(error.to_string())
    } else if let Err(error) = Footer::verify_object(object) {
        Some(error.to_string())
    } else {
        (damaged > 0).then(|| counted(damaged, "damaged batch"))
    };
    Report { object: name.to_owned(), bytes: object.len(), slices, problem }
}

fn examine_slice(object: &Bytes, footer: &Footer, slice: &SliceEntry) -> SliceReport {
    let bytes = byte_range(object, slice.bytes.start, slice.bytes.length);
    SliceReport {
        topic_id: slice.on.topic.to_string(),
        partition: slice.on.partition.0,
        position: slice.bytes.start,
        length: slice.bytes.length,
        crc32c: format!("{:08x}", slice.crc32c),
        verified: bytes.is_some_and(|bytes| checksum::crc32c(&bytes) == slice.crc32c),
        batches: footer.batches_of(slice).iter().map(|batch| examine_batch(object, batch)).collect(),
    }
}

fn examine_batch(object: &Bytes, entry: &BatchEntry) -> BatchReport {
    let mut report = BatchReport {
        position: entry.position,
        length: entry.length,
        offset_count: entry.offset_count,
        max_timestamp: entry.max_timestamp.millis(),
        encoded_by_frontend: entry.encoded_by_frontend,
        compression: None,
        crc32c: None,
        problem: None,
    };
    match parse_batch(object, entry) {
        Ok(batch) => {
            report.compression = batch.compression().ok().map(|compression| compression.as_str());
            report.crc32c = Some(format!("{:08x}", batch.header().crc));
            let matches_footer =
                batch.offset_count() == entry.offset_count && batch.max_timestamp() == entry.max_timestamp;
            report.problem = match batch.verify_stored() {
                Err(error) => Some(error.to_string()),
                Ok(()) if !matches_footer => Some("footer and batch differ".to_owned()),
                Ok(()) => None,
            };
        }
        Err(error) => report.problem = Some(error.to_string()),
    }
    report
}

fn parse_batch(object: &Bytes, entry: &BatchEntry) -> anyhow::Result<Batch> {
    let mut bytes =
        byte_range(object, entry.position, entry.length.into()).context("beyond the end of the object")?;
    let batch = Batch::parse_next(&mut bytes)?.context("empty batch")?;
    ensure!(bytes.is_empty(), "shorter than the footer states");
    Ok(batch)
}

fn byte_range(object: &Bytes, start: u64, length: u64) -> Option<Bytes> {
    let start = usize::try_from(start).ok()?;
    let end = start.checked_add(usize::try_from(length).ok()?)?;
    (end <= object.len()).then(|| object.slice(start..end))
}

fn description(report: &Report) -> String {
    let mut text =
        format!("{}: {} bytes, {}\n", report.object, report.bytes, counted(report.slices.len(), "slice"));
    for slice in &report.slices {
        let SliceReport { topic_id, partition, position, length, crc32c, .. } = slice;
        let state = if slice.verified { "ok" } else { "WRONG" };
        text.push_str(&format!(
            "\ntopic {topic_id} partition {partition}: {length} bytes at {position}, CRC32C {crc32c} {state}\n"
        ));
        let rows = slice.batches.iter().map(|batch| {
            vec![
                batch.position.to_string(),
                batch.length.to_string(),
                batch.offset_count.to_string(),
                format!("{:.3}", Utc(Timestamp::from_millis(batch.max_timestamp))),
                batch.compression.unwrap_or("?").to_owned(),
                batch.crc32c.clone().unwrap_or_default(),
                if batch.encoded_by_frontend { "frontend" } else { "client" }.to_owned(),
                batch.problem.clone().unwrap_or_else(|| "ok".to_owned()),
            ]
        });
        let heading =
            ["position", "bytes", "offsets", "max timestamp", "codec", "CRC32C", "encoded by", "state"];
        text.push_str(&table(&heading, rows));
    }
    text
}
