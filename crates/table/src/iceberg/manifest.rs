//! A manifest: data files with their counts and bounds.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::avro::{Decoder, encode_file};
use super::relative_path;
use crate::error::Error;
use crate::run::{Contents, DataFile, Run, Statistics};

/// The header entry with the [`Contents`] of each file. Its name has the version of the manifest's layout.
const CONTENTS_KEY: &str = "carnax.files.v1";
const STATUS_EXISTING: i64 = 0;
const STATUS_ADDED: i64 = 1;
pub(super) const CONTENT_DATA: i64 = 0;

/// The snapshot that added a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub snapshot_id: i64,
    pub sequence: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub origin: Origin,
    pub file: DataFile,
}

/// Returns the paths of the data files in a manifest.
///
/// # Errors
///
/// [`Error::Invalid`] if the manifest is truncated or has another layout.
pub fn data_files(manifest: &[u8]) -> Result<Vec<String>, Error> {
    Ok(decode(manifest)?.into_iter().map(|entry| entry.file.path).collect())
}

/// Returns the runs in a manifest, without the offsets that they were made from.
///
/// # Errors
///
/// As [`data_files`].
pub fn listed_runs(manifest: &[u8]) -> Result<Vec<Run>, Error> {
    Ok(decode(manifest)?.into_iter().map(|entry| Run { file: entry.file, ranges: Vec::new() }).collect())
}

pub(crate) fn encode(location: &str, origin: Origin, schema: &serde_json::Value, entries: &[Entry]) -> Bytes {
    let contents: Vec<_> = entries.iter().map(|entry| entry.file.contents).collect();
    let header = [
        ("avro.schema", include_str!("manifest.avsc")),
        ("schema", &schema.to_string()),
        ("schema-id", &schema["schema-id"].to_string()),
        ("partition-spec", "[]"),
        ("partition-spec-id", "0"),
        ("content", "data"),
        (CONTENTS_KEY, &serde_json::to_string(&contents).expect("numbers are valid JSON")),
    ];
    encode_file(&header, entries, |out, entry| {
        let Origin { snapshot_id, sequence } = entry.origin;
        let DataFile { path, contents, statistics } = &entry.file;
        out.long(if entry.origin == origin { STATUS_ADDED } else { STATUS_EXISTING });
        out.some().long(snapshot_id).some().long(sequence).some().long(sequence);
        out.long(CONTENT_DATA).bytes(format!("{location}/{path}")).bytes("PARQUET");
        out.count(contents.totals.rows).count(contents.totals.file_bytes);
        for counts in [&statistics.values, &statistics.nulls] {
            out.some().array(counts, |out, (id, count)| {
                out.long((*id).into()).count(*count);
            });
        }
        for bounds in [&statistics.lower, &statistics.upper] {
            out.some().array(bounds, |out, (id, bound)| {
                out.long((*id).into()).bytes(bound);
            });
        }
    })
}

pub(crate) fn decode(manifest: &[u8]) -> Result<Vec<Entry>, Error> {
    let mismatch = || Error::invalid("manifest differs from its header");
    let (file, contents) = Decoder::open(manifest, CONTENTS_KEY)?;
    let mut contents = serde_json::from_str::<Vec<Contents>>(contents).map_err(Error::invalid)?.into_iter();
    let entries = file.records(|input| {
        let contents = contents.next().ok_or_else(mismatch)?;
        let _status = input.long()?;
        let origin = Origin { snapshot_id: input.some()?.long()?, sequence: input.some()?.long()? };
        let (_file_sequence, _content) = (input.some()?.long()?, input.long()?);
        let path = relative_path(input.text()?)?.to_owned();
        let _format = input.text()?;
        if (input.number()?, input.number()?) != (contents.totals.rows, contents.totals.file_bytes) {
            return Err(mismatch());
        }
        let mut counts = || input.some()?.array(|input| Ok((input.number()?, input.number()?)));
        let (values, nulls) = (counts()?, counts()?);
        let mut bounds = || input.some()?.array(|input| Ok((input.number()?, input.bytes()?.to_vec())));
        let statistics = Statistics { values, nulls, lower: bounds()?, upper: bounds()? };
        Ok(Entry { origin, file: DataFile { path, contents, statistics } })
    })?;
    contents.next().map_or(Ok(entries), |_| Err(mismatch()))
}
