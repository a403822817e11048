//! The parameter `encoding` of appends and reads.

use carnax_core::json_record::Encoding;
use serde::Deserialize;

/// How keys, values and headers are represented in JSON.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, utoipa::ToSchema)]
#[schema(as = Encoding)]
#[serde(rename_all = "snake_case")]
pub enum RecordEncoding {
    #[default]
    Text,
    Base64,
    Json,
    /// As `Json`, and registered schemas convert the values.
    Schema,
    /// As `Schema`, with `decode_keys`.
    #[serde(skip)]
    SchemaAndKeys,
}

impl RecordEncoding {
    /// The encoding of everything that no schema converts.
    pub fn base(self) -> Encoding {
        match self {
            Self::Text => Encoding::Text,
            Self::Base64 => Encoding::Base64,
            Self::Json | Self::Schema | Self::SchemaAndKeys => Encoding::Json,
        }
    }

    /// The name in query parameters.
    pub fn as_str(self) -> &'static str {
        if self == Self::Schema { "schema" } else { self.base().as_str() }
    }
}
