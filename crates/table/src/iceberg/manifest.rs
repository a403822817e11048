//! A manifest: data files with their counts and bounds.

use bytes::Bytes;
use carnax_schema::AvroWriter;
use serde::{Deserialize, Serialize};

use super::avro::{Decoder, encode_file};
use super::relative_path;
use crate::error::Error;
use crate::failure::Failure;
use crate::period::Partitioning;
use crate::run::{Contents, DataFile, Run, Statistics};

/// The header entry with the [`Contents`] of each file. Its name has the version of the manifest's layout.
const CONTENTS_KEY: &str = "carnax.files.v1";
/// The layout that also has [`SIZE_FIELDS`].
const CONTENTS_WITH_SIZES_KEY: &str = "carnax.files.v2";
/// They follow the bounds.
const SIZE_FIELDS: &str = include_str!("manifest_sizes.avsc");
/// The end of the fields of a data file in the first layout.
const END_OF_FIELDS: &str = "\n  ]}}";
const STATUS_EXISTING: i64 = 0;
const STATUS_ADDED: i64 = 1;
const STATUS_DELETED: i64 = 2;

/// The fields of a data file in a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// That of versions 0.3 and 0.4. It is only written to move such a manifest, which must always give the same bytes.
    WithoutSizes,
    WithSizes,
}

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

/// What the header has about a file.
#[derive(Serialize, Deserialize)]
struct Listed {
    #[serde(flatten)]
    contents: Contents,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    failures: Vec<Failure>,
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
    Ok(decode(manifest)?
        .into_iter()
        .map(|entry| Run { sequence: entry.origin.sequence, ..Run::new(entry.file) })
        .collect())
}

/// The entries have the same partitioning. If `are_removed`, the snapshot `origin` deletes their files.
pub(crate) fn encode(
    location: &str,
    origin: Origin,
    schema: &serde_json::Value,
    entries: &[Entry],
    are_removed: bool,
    layout: Layout,
) -> Bytes {
    let has_sizes = layout == Layout::WithSizes;
    let contents: Vec<_> = entries.iter().map(|entry| entry.file.contents).collect();
    let partitioning = contents.first().map_or(Partitioning::None, Contents::partitioning);
    // The only empty list is that of the partition's fields.
    let avro = include_str!("manifest.avsc").replace("[]", &partitioning.avro_fields().to_string());
    let listed =
        |Entry { file, .. }: &Entry| Listed { contents: file.contents, failures: file.failures.clone() };
    let listed: Vec<_> = entries.iter().map(listed).collect();
    let (key, avro) = if has_sizes {
        let fields = SIZE_FIELDS.trim().trim_matches(['[', ']']);
        (CONTENTS_WITH_SIZES_KEY, avro.replace(END_OF_FIELDS, &format!(",{fields}{END_OF_FIELDS}")))
    } else {
        (CONTENTS_KEY, avro)
    };
    let header = [
        ("avro.schema", &*avro),
        ("schema", &schema.to_string()),
        ("schema-id", &schema["schema-id"].to_string()),
        ("partition-spec", &partitioning.spec_fields().to_string()),
        ("partition-spec-id", &partitioning.spec_id().to_string()),
        ("content", if contents.iter().any(|file| file.deleted_ms.is_some()) { "deletes" } else { "data" }),
        (key, &serde_json::to_string(&listed).expect("numbers are valid JSON")),
    ];
    encode_file(&header, entries, |out, entry| {
        let Origin { snapshot_id, sequence } = entry.origin;
        let DataFile { path, contents, statistics, .. } = &entry.file;
        let (status, snapshot_id) = match (are_removed, entry.origin == origin) {
            (true, _) => (STATUS_DELETED, origin.snapshot_id),
            (false, true) => (STATUS_ADDED, snapshot_id),
            (false, false) => (STATUS_EXISTING, snapshot_id),
        };
        // A bound may be a value of an erased row.
        let statistics = if are_removed { &Statistics::default() } else { statistics };
        out.long(status).some().long(snapshot_id).some().long(sequence).some().long(sequence);
        out.long(contents.content()).bytes(format!("{location}/{path}")).bytes("PARQUET");
        if let Some(periods) = contents.periods {
            out.some().long(periods.first.into());
        }
        out.count(contents.totals.rows).count(contents.totals.file_bytes);
        write_counts(out, [&statistics.values, &statistics.nulls]);
        for bounds in [&statistics.lower, &statistics.upper] {
            out.some().array(bounds, |out, (id, bound)| {
                out.long((*id).into()).bytes(bound);
            });
        }
        if has_sizes {
            write_counts(out, [&statistics.sizes, &statistics.nans]);
        }
    })
}

fn write_counts(out: &mut AvroWriter, maps: [&[(i32, u64)]; 2]) {
    for counts in maps {
        out.some().array(counts, |out, (id, count)| {
            out.long((*id).into()).count(*count);
        });
    }
}

fn read_counts(input: &mut Decoder<'_>) -> Result<[Vec<(i32, u64)>; 2], Error> {
    let mut counts = || input.some()?.array(|input| Ok((input.number()?, input.number()?)));
    Ok([counts()?, counts()?])
}

/// The arguments `schema` and `layout` with which a manifest was [encoded](encode).
pub(crate) fn format_of(manifest: &[u8]) -> Result<(serde_json::Value, Layout), Error> {
    let (_, schema) = Decoder::open(manifest, "schema")?;
    let has_sizes = Decoder::open(manifest, CONTENTS_WITH_SIZES_KEY).is_ok();
    let layout = if has_sizes { Layout::WithSizes } else { Layout::WithoutSizes };
    Ok((serde_json::from_str(schema).map_err(Error::invalid)?, layout))
}

/// Omits deleted files.
pub(crate) fn decode(manifest: &[u8]) -> Result<Vec<Entry>, Error> {
    let mismatch = || Error::invalid("manifest differs from its header");
    let with_sizes = Decoder::open(manifest, CONTENTS_WITH_SIZES_KEY);
    let has_sizes = with_sizes.is_ok();
    let (file, contents) = with_sizes.or_else(|_| Decoder::open(manifest, CONTENTS_KEY))?;
    let mut contents = serde_json::from_str::<Vec<Listed>>(contents).map_err(Error::invalid)?.into_iter();
    let entries = file.records(|input| {
        let Listed { contents, failures } = contents.next().ok_or_else(mismatch)?;
        let status = input.long()?;
        let origin = Origin { snapshot_id: input.some()?.long()?, sequence: input.some()?.long()? };
        let (_file_sequence, _content) = (input.some()?.long()?, input.long()?);
        let path = relative_path(input.text()?)?.to_owned();
        let _format = input.text()?;
        if contents.periods.is_some() {
            input.some()?.long()?;
        }
        if (input.number()?, input.number()?) != (contents.totals.rows, contents.totals.file_bytes) {
            return Err(mismatch());
        }
        let [values, nulls] = read_counts(input)?;
        let mut bounds = || input.some()?.array(|input| Ok((input.number()?, input.bytes()?.to_vec())));
        let (lower, upper) = (bounds()?, bounds()?);
        let [sizes, nans] = if has_sizes { read_counts(input)? } else { Default::default() };
        let statistics = Statistics { values, nulls, sizes, nans, lower, upper };
        Ok((status != STATUS_DELETED)
            .then_some(Entry { origin, file: DataFile { path, contents, statistics, failures } }))
    })?;
    contents.next().map_or(Ok(entries.into_iter().flatten().collect()), |_| Err(mismatch()))
}
