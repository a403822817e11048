//! Compares the keys of records and rows with those of an erasure.

use std::collections::BTreeSet;

use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::schemas::key_digest::Salt;
use carnax_frontend_base::metadata_client::schemas::{Resolved, Schemas};
use carnax_rpc::{EraseKeys, KeyFindings};
use carnax_schema::{Frame, SchemaId};
use carnax_table::{KeyValue, Undecodable, Unwrapper};

/// The key of a record or row.
#[derive(Debug, Clone, Copy)]
pub struct StoredKey<'a> {
    pub bytes: &'a [u8],
    /// The value of the header that names its schema; empty if that is null.
    pub header: Option<&'a [u8]>,
}

/// How a key relates to an erasure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Other,
    /// With the positions of the given keys that it matches.
    Erased(BTreeSet<u16>),
    /// It may be an erased key.
    Undecodable(Undecodable),
}

/// The keys of an erasure, and the schemas of those that are compared next.
#[derive(Debug)]
pub struct KeySearch<'a> {
    request: &'a EraseKeys,
    registry: &'a Schemas,
    resolved: Resolved,
    unwrapper: Unwrapper,
}

impl<'a> KeySearch<'a> {
    pub fn new(request: &'a EraseKeys, registry: &'a Schemas) -> Self {
        Self { request, registry, resolved: Resolved::default(), unwrapper: Unwrapper::default() }
    }

    /// The schema that must be [looked up](Self::look_up) for a key.
    pub fn needed_schema(&self, key: StoredKey<'_>) -> Option<SchemaId> {
        Some(key.frame().filter(|_| self.needs_schemas())?.id)
    }

    /// Replaces the known schemas.
    ///
    /// # Errors
    /// `no_quorum`.
    pub async fn look_up(&mut self, ids: &BTreeSet<SchemaId>) -> Result<(), Problem> {
        self.resolved = self.registry.resolve(ids).await?;
        Ok(())
    }

    pub fn judge(&mut self, key: StoredKey<'_>) -> Verdict {
        let EraseKeys { salt, digests, given, .. } = self.request;
        let value = match key.frame() {
            _ if given.as_ref().is_some_and(|given| !given.need_decoding) => Ok(None),
            Some(frame) => {
                KeyValue::of_frame(&frame, self.resolved.get(frame.id).map(|found| &found.schema)).map(Some)
            }
            None => Ok(KeyValue::of_plain(key.bytes, &self.unwrapper)),
        };
        let salt = Salt(*salt);
        let forms = value
            .iter()
            .flatten()
            .flat_map(|value| [&value.identity, &value.stored].into_iter().chain(&value.aliases));
        let own =
            forms.map(|json| salt.of_json(json)).chain([salt.of_stored(key.bytes, key.header.is_some())]);
        let indexes = own.flat_map(|digest| {
            digests.partition_point(|other| *other < digest)
                ..digests.partition_point(|other| *other <= digest)
        });
        let position = |index: usize| given.as_ref().and_then(|given| given.positions.get(index).copied());
        let positions: BTreeSet<_> = indexes.map(|index| position(index).unwrap_or(0)).collect();
        match value {
            _ if !positions.is_empty() => Verdict::Erased(positions),
            Err(reason) if self.needs_schemas() => Verdict::Undecodable(reason),
            _ => Verdict::Other,
        }
    }

    /// A stored request without `given` has the digests of each encoding instead.
    fn needs_schemas(&self) -> bool {
        self.request.given.as_ref().is_some_and(|given| given.need_decoding)
    }
}

impl<'a> StoredKey<'a> {
    fn frame(self) -> Option<Frame<'a>> {
        Frame::parse(self.bytes, self.header.filter(|header| !header.is_empty()))
    }
}

impl Verdict {
    /// Counts the record or row at an offset.
    pub fn add_to(&self, findings: &mut KeyFindings, partition: u32, offset: u64) {
        match self {
            Self::Other => {}
            Self::Erased(positions) => {
                positions.iter().for_each(|position| *findings.found.entry(*position).or_default() += 1);
            }
            Self::Undecodable(reason) => {
                findings.undecodable += 1;
                findings
                    .reason
                    .get_or_insert_with(|| format!("partition {partition}, offset {offset}: {reason}"));
            }
        }
    }
}
