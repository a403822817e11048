//! The digests of the keys in a request.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::schemas::key_digest::Salt;
use carnax_frontend_base::metadata_client::schemas::{Registered, Resolved};
use carnax_rpc::{ERASURE_DIGESTS_MAX, GivenKeys};
use carnax_schema::{Format, Frame, Schema};
use carnax_table::{KeyValue, Unwrapper};

use crate::parameters::invalid;

/// The keys of a request, and what is needed to read them.
pub(super) struct Keys<'a> {
    pub(super) texts: &'a [String],
    pub(super) bytes: &'a [Vec<u8>],
    /// The versions of the topic's key subject.
    pub(super) versions: &'a [Registered],
    /// The schemas that `bytes` name.
    pub(super) named: &'a Resolved,
}

impl Keys<'_> {
    /// A text that fits no version of the subject is refused, because it is probably misspelled.
    pub(super) fn digests(&self, salt: Salt) -> Result<(Arc<[u128]>, GivenKeys), Problem> {
        let keys_max = ERASURE_DIGESTS_MAX / (2 + 4 * self.versions.len());
        if !self.texts.is_empty() && self.texts.len() + self.bytes.len() > keys_max {
            let versions = self.versions.len();
            return Err(invalid(&format!(
                "too many keys for {versions} versions of their schema: limit {keys_max}"
            )));
        }
        let mut digests = BTreeSet::new();
        let mut need_decoding = !self.texts.is_empty();
        for (position, text) in (0_u16..).zip(self.texts) {
            let mut own = vec![salt.of_stored(text.as_bytes(), false)];
            own.extend(KeyValue::readings(text).iter().map(|json| salt.of_json(json)));
            for (version, encoded) in self.encodings(text, position)? {
                let value = Frame::parse(&encoded, None)
                    .and_then(|frame| KeyValue::of_frame(&frame, Some(&version.schema)).ok());
                own.extend(value.map(|value| salt.of_json(&value.identity)));
            }
            digests.extend(own.into_iter().map(|digest| (digest, position)));
        }
        for (position, key) in (0_u16..).skip(self.texts.len()).zip(self.bytes) {
            let mut own = vec![salt.of_stored(key, false), salt.of_stored(key, true)];
            if let Some(KeyValue { identity, .. }) = self.value_of(key) {
                // A table also takes the text `17` for the number 17.
                own.extend([salt.of_json(&identity), salt.of_stored(identity.as_bytes(), false)]);
                need_decoding = true;
            }
            digests.extend(own.into_iter().map(|digest| (digest, position)));
        }
        let positions = digests.iter().map(|(_, position)| *position).collect();
        let given = GivenKeys { positions, need_decoding };
        Ok((digests.into_iter().map(|(digest, _)| digest).collect(), given))
    }

    /// A string needs no quotes.
    fn encodings(&self, text: &str, position: u16) -> Result<Vec<(&Registered, Vec<u8>)>, Problem> {
        let (mut encodings, mut refusal) = (Vec::new(), None);
        for version in self.versions {
            let encode = |json: &str| version.schema.encode(version.id, json.as_bytes());
            match encode(text)
                .or_else(|error| encode(&serde_json::Value::from(text).to_string()).map_err(|_| error))
            {
                Ok(encoded) => encodings.push((version, encoded)),
                Err(error) => refusal = Some(error),
            }
        }
        match refusal.filter(|_| encodings.is_empty()) {
            Some(reason) => Err(invalid(&format!(
                "key {} matches no schema of the topic's keys: {reason}; give its JSON, or its bytes in base64",
                position + 1
            ))),
            None => Ok(encodings),
        }
    }

    fn value_of(&self, key: &[u8]) -> Option<KeyValue> {
        let Some(frame) = Frame::parse(key, None) else {
            return KeyValue::of_plain(key, &Unwrapper::default());
        };
        let schema = self.named.get(frame.id).map(|found| &found.schema);
        // Binary numbers can seem to have a schema id, and different ones to have the same value.
        let is_meant = |schema: &&Schema| !self.versions.is_empty() || is_written_by(schema, &frame);
        KeyValue::of_frame(&frame, schema.filter(is_meant)).ok()
    }
}

/// Whether a serializer would write the value of a key with the same bytes.
fn is_written_by(schema: &Schema, frame: &Frame<'_>) -> bool {
    let encoded = schema.to_json(frame).and_then(|json| schema.encode(0, json.as_bytes()));
    let again = encoded.as_ref().ok().and_then(|encoded| Frame::parse(encoded, None));
    again.is_some_and(|again| schema.format() == Format::Json || again.body() == frame.body())
}
