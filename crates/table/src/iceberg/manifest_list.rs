//! A manifest list: the manifests of a snapshot.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::avro::{Decoder, encode_file};
use super::manifest::Origin;
use super::relative_path;
use crate::error::Error;
use crate::failure::Failure;
use crate::run::{Contents, OffsetRange};

/// The header entry with the number of manifests. Its name has the version of the list's layout.
const COUNT_KEY: &str = "carnax.manifests.v1";
/// The numbers that follow the path in a record.
const NUMBERS: usize = 12;

/// A manifest of the current snapshot. The metadata file repeats these, so an append reads no other file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub path: String,
    pub bytes: u64,
    pub origin: Origin,
    pub sequence_min: i64,
    pub added_files: u64,
    pub added_rows: u64,
    pub contents: Contents,
    /// The open runs of one commit have a manifest of their own.
    pub open: Option<OpenRun>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<Failure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenRun {
    /// How often its records were merged.
    pub level: u8,
    pub ranges: Vec<OffsetRange>,
}

/// Returns the paths of the manifests in a manifest list.
///
/// # Errors
///
/// [`Error::Invalid`] if the list is truncated or has another layout.
pub fn listed_manifests(list: &[u8]) -> Result<Vec<String>, Error> {
    let (file, count) = Decoder::open(list, COUNT_KEY)?;
    let paths = file.records(|input| {
        let path = relative_path(input.text()?)?.to_owned();
        for _ in 0..NUMBERS {
            input.long()?;
        }
        let _partitions = input.some()?.array(|input| {
            let (_has_null, _has_nan) = (input.long()?, input.some()?.long()?);
            Ok((input.some()?.bytes()?, input.some()?.bytes()?))
        })?;
        Ok(path)
    })?;
    if count.parse() != Ok(paths.len()) {
        return Err(Error::invalid("manifest list differs from its header"));
    }
    Ok(paths)
}

/// `removals` have the files that the snapshot deletes.
pub(crate) fn encode(location: &str, origin: Origin, live: &[Manifest], removals: &[Manifest]) -> Bytes {
    let removals = removals.iter().map(|manifest| (manifest, true));
    let manifests: Vec<_> = live.iter().map(|manifest| (manifest, false)).chain(removals).collect();
    let header = [
        ("avro.schema", include_str!("manifest_list.avsc")),
        ("snapshot-id", &origin.snapshot_id.to_string()),
        ("sequence-number", &origin.sequence.to_string()),
        (COUNT_KEY, &manifests.len().to_string()),
    ];
    encode_file(&header, &manifests, |out, &(manifest, is_removal)| {
        let totals = manifest.contents.totals;
        out.bytes(format!("{location}/{}", manifest.path))
            .count(manifest.bytes)
            .long(manifest.contents.partitioning().spec_id().into())
            .long(manifest.contents.content());
        out.long(manifest.origin.sequence).long(manifest.sequence_min).long(manifest.origin.snapshot_id);
        for (added, all) in [(manifest.added_files, totals.files), (manifest.added_rows, totals.rows)] {
            let (existing, deleted) = if is_removal { (0, all) } else { (all.saturating_sub(added), 0) };
            out.count(added).count(existing).count(deleted);
        }
        out.some().array(manifest.contents.periods.as_slice(), |out, periods| {
            // Neither null nor NaN: false is a zero byte.
            out.long(0).some().long(0);
            out.some().bytes(periods.first.to_le_bytes()).some().bytes(periods.last.to_le_bytes());
        });
    })
}
