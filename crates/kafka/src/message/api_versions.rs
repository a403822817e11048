//! ApiVersions: the first request on a connection.

use super::Response;
use crate::error_code::KafkaError;
use crate::schema::WriteField;
use crate::write::Writer;

/// The first version with features. librdkafka before 2.2 asks with version 3, and cannot skip tagged fields.
const FEATURES_VERSION: i16 = 4;

requests! {
    /// Asks for the supported APIs.
    #[derive(Default)]
    pub struct ApiVersionsRequest {
        /// The name of the client library, since version 3.
        pub client_software_name: String [3..],
        /// The version of the client library.
        pub client_software_version: String [3..],
    }
}

/// The supported APIs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiVersionsResponse {
    /// `UnsupportedVersion` if the version of the request is not supported. The response then has version 0.
    pub error: KafkaError,
    /// The APIs, in order of their keys.
    pub api_keys: Vec<ApiVersion>,
    /// The finalized features, since version 4.
    pub features: Vec<Feature>,
    /// The epoch of the features. Clients use the list of features with the highest epoch.
    pub features_epoch: i64,
}

/// A feature of the cluster, by Kafka's name for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    /// The level in use, which is also the highest supported one.
    pub level: i16,
}

responses! {
    /// The supported versions of an API.
    #[derive(Copy)]
    pub struct ApiVersion {
        pub api_key: i16,
        /// The first supported version.
        pub min_version: i16,
        /// The last supported version.
        pub max_version: i16,
    }
}

impl Response for ApiVersionsResponse {
    fn encode(&self, writer: &mut Writer) {
        writer.i16(self.error.code());
        self.api_keys.write_field(writer);
        writer.since(1, |writer| writer.i32(0));
    }

    fn encode_tags(&self, writer: &mut Writer) {
        if writer.version() < FEATURES_VERSION || self.features.is_empty() {
            return writer.no_tags();
        }
        let features = |writer: &mut Writer, lowest: fn(&Feature) -> i16| {
            writer.structs(&self.features, |writer, feature| {
                writer.string(feature.name);
                writer.i16(lowest(feature));
                writer.i16(feature.level);
            });
        };
        let supported = |writer: &mut Writer| features(writer, |_| 0);
        let epoch = |writer: &mut Writer| writer.i64(self.features_epoch);
        let finalized = |writer: &mut Writer| features(writer, |feature| feature.level);
        writer.tags(&[&supported, &epoch, &finalized]);
    }
}
