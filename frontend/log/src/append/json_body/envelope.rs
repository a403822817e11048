//! The JSON object around the records of an append.

use std::fmt;

use carnax_core::http::{AppendCondition, AppendGroupOffsets};
use carnax_core::json_record::JsonRecord;
use carnax_core::limits;
use carnax_core::problem::Problem;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::{located, malformed, too_many_records};

/// The fields of a body.
#[derive(Debug)]
pub struct Envelope<T> {
    pub records: Vec<T>,
    pub conditions: Vec<AppendCondition>,
    pub group: Option<AppendGroupOffsets>,
    /// Receipts of queue messages.
    pub ack: Vec<String>,
}

/// Parses an object with some of the fields of [`Envelope`], and converts each record with `decode`.
///
/// # Errors
/// `malformed` with the position, `too_large` above the limit of records, and the first error of `decode`.
pub(super) fn parse<T>(
    body: &[u8],
    fields: &'static [&'static str],
    decode: impl Fn(JsonRecord<'_>) -> Result<T, Problem>,
) -> Result<Envelope<T>, Problem> {
    let mut json = serde_json::Deserializer::from_slice(body);
    let parsed = json.deserialize_map(EnvelopeVisitor { fields, records: RecordsVisitor(&decode) });
    let parsed = parsed.and_then(|parsed| json.end().map(|()| parsed));
    parsed.map_err(|error| malformed(format_args!("invalid request body: {error}")))?
}

struct EnvelopeVisitor<'a, T> {
    fields: &'static [&'static str],
    records: RecordsVisitor<'a, T>,
}

impl<'de, T> Visitor<'de> for EnvelopeVisitor<'_, T> {
    type Value = Result<Envelope<T>, Problem>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (mut records, mut conditions, mut group, mut ack) = (None, None, None, None);
        while let Some(name) = map.next_key::<String>()? {
            let field = self.fields.iter().copied().find(|field| *field == name);
            match field.ok_or_else(|| A::Error::unknown_field(&name, self.fields))? {
                "records" if records.is_none() => records = Some(map.next_value_seed(&self.records)?),
                "conditions" if conditions.is_none() => conditions = Some(map.next_value()?),
                "group" if group.is_none() => group = Some(map.next_value()?),
                "ack" if ack.is_none() => ack = Some(map.next_value::<Receipts>()?.0),
                field => return Err(A::Error::duplicate_field(field)),
            }
        }
        let records = records.ok_or_else(|| A::Error::missing_field("records"))?;
        let (conditions, group) = (conditions.unwrap_or_default(), group.flatten());
        Ok(records.map(|records| Envelope { records, conditions, group, ack: ack.unwrap_or_default() }))
    }
}

/// Has at most one receipt beyond the limit, because a short one takes many times its text in memory.
struct Receipts(Vec<String>);

impl<'de> Deserialize<'de> for Receipts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Receipts {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of receipts")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(receipt) = items.next_element()? {
            if self.0.len() <= limits::RECEIVE_MESSAGES_MAX as usize {
                self.0.push(receipt);
            }
        }
        Ok(self)
    }
}

struct RecordsVisitor<'a, T>(&'a dyn Fn(JsonRecord<'_>) -> Result<T, Problem>);

impl<'de, T> DeserializeSeed<'de> for &RecordsVisitor<'_, T> {
    type Value = Result<Vec<T>, Problem>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de, T> Visitor<'de> for &RecordsVisitor<'_, T> {
    type Value = Result<Vec<T>, Problem>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of records")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut records = Vec::new();
        let problem = loop {
            let Some(record) = items.next_element::<JsonRecord<'de>>()? else { return Ok(Ok(records)) };
            if records.len() == limits::REQUEST_RECORDS_MAX {
                break too_many_records();
            }
            match (self.0)(record) {
                Ok(record) => records.push(record),
                Err(problem) => break located("record", records.len(), problem),
            }
        };
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Err(problem))
    }
}
