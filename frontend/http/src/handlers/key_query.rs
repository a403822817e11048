//! The query of a request for one key, which a signature can authorize.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use carnax_core::access::{ReadSignature, ReadUrl};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::SignedRead;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use http::Uri;
use serde::Deserialize;

use crate::parameters;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeyQuery {
    key: Option<String>,
    key_base64: Option<String>,
    pub(crate) partition: Option<u32>,
    topic_id: Option<String>,
    pub(crate) offset: Option<u64>,
    pub(crate) at: Option<String>,
    pub(crate) max_bytes: Option<u64>,
    pub(crate) max_records: Option<u32>,
    pub(crate) wait_ms: Option<u64>,
    pub(crate) follow: Option<String>,
    #[serde(default)]
    pub(crate) encoding: RecordEncoding,
    /// Accepted without effect, because programs for version 0.7 may send it.
    #[serde(default, rename = "search")]
    _search: bool,
    expires: Option<i64>,
    signature: Option<String>,
}

#[derive(Debug, Deserialize)]
struct AnyQuery {
    key: Option<String>,
    key_base64: Option<String>,
}

impl KeyQuery {
    /// Parses the query of a URI, if it names a key.
    ///
    /// # Errors
    /// `invalid_value`, naming the parameter.
    pub(crate) fn of(uri: &Uri) -> Result<Option<Self>, Problem> {
        let AnyQuery { key, key_base64 } = parameters::query(uri)?;
        if key.is_none() && key_base64.is_none() { Ok(None) } else { parameters::query(uri).map(Some) }
    }

    pub(crate) fn key(&self) -> Result<Bytes, Problem> {
        match (&self.key, &self.key_base64) {
            (Some(key), None) => Ok(Bytes::from(key.clone())),
            (None, Some(base64)) => STANDARD.decode(base64).map(Bytes::from).map_err(|error| {
                Problem::new(ErrorCode::Malformed, format!("invalid base64 in key_base64: {error}"))
            }),
            _ => Err(parameters::invalid("key and key_base64 cannot be combined")),
        }
    }

    /// The topic id that the client expects, if any. Browsers cannot send it as a header of an event stream.
    pub(crate) fn topic_id(&self) -> Result<Option<TopicId>, Problem> {
        let parse =
            |text: &str| text.parse::<TopicId>().map_err(|error| parameters::invalid(&error.to_string()));
        self.topic_id.as_deref().map(parse).transpose()
    }

    /// The permission in the query, if it has a signature.
    ///
    /// # Errors
    /// `unauthenticated` if the signature has no valid form; `invalid_value` if a signed parameter is missing.
    pub(crate) fn signed(&self, topic: TopicName) -> Result<Option<SignedRead>, Problem> {
        let Some(signature) = &self.signature else { return Ok(None) };
        let signature = signature
            .parse::<ReadSignature>()
            .map_err(|error| Problem::new(ErrorCode::Unauthenticated, error))?;
        let (Some(topic_id), Some(partition), Some(offset), Some(expires)) =
            (self.topic_id()?, self.partition, self.offset, self.expires)
        else {
            let detail = "a signed URL needs topic_id, partition, offset and expires";
            return Err(parameters::invalid(detail));
        };
        let url = ReadUrl {
            topic,
            topic_id,
            partition: PartitionIndex(partition),
            offset: Offset(offset),
            expires: Timestamp::from_millis(expires),
            key: self.key()?.into(),
        };
        Ok(Some(SignedRead { url, signature }))
    }
}
