//! Writes the units of a closed segment into one object.

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::segment::SegmentWriter;
use carnax_object_store::Payload;
use carnax_rpc::UnitCommit;

use super::accumulate::UnitContent;

/// An object to upload, with the commits of its units.
#[derive(Debug, Clone)]
pub(crate) struct SealedObject {
    pub(crate) payload: Payload,
    /// In the order in which the state machine decides them.
    pub(crate) units: Vec<UnitCommit>,
}

/// Writes units into one object, in order.
///
/// # Errors
/// `unavailable` if the units exceed the limits of a segment, which the accumulator should prevent.
pub(crate) fn seal(units: Vec<UnitContent>) -> Result<SealedObject, Problem> {
    let mut writer = SegmentWriter::new();
    let mut commits = Vec::with_capacity(units.len());
    for unit in units {
        let (commit, parts) = unit.finish();
        writer.push_unit(parts).map_err(|full| {
            // An internal error, not an error of the client: each request was checked, and so was the open segment.
            tracing::error!(%full, "closed segment exceeds its limits");
            Problem::new(ErrorCode::Unavailable, format!("segment too large: {full}"))
        })?;
        commits.push(commit);
    }
    let sealed = writer.seal();
    let chunks: Vec<Bytes> = sealed.chunks;
    let units = sealed.units.into_iter().zip(commits);
    let units = units.map(|(slices, commit)| UnitCommit { slices, ..commit }).collect();
    Ok(SealedObject { payload: Payload::with_checksum(chunks, sealed.crc32c), units })
}
