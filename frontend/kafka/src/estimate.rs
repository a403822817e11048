//! Estimates the memory of a request before it is handled.

use carnax_core::limits::TRANSACTIONAL_ID_BYTES_MAX;
use carnax_kafka::message::group_offsets::OffsetFetchRequest;
use carnax_kafka::message::metadata::MetadataRequest;
use carnax_kafka::message::produce::ProduceRequest;
use carnax_kafka::message::share::records::{ShareAcknowledgeRequest, ShareFetchRequest};
use carnax_kafka::message::{self, Message};
use carnax_kafka::{ApiKey, DecodeError, DecodedSize, Reader};

use super::handlers::fetch::messages;
use super::handlers::groups::share::acknowledge::settlement_count;
use super::handlers::topics::CONFIGURATIONS_MAX;

const KIB: usize = 1024;
/// The estimate for a response whose size the request does not show, such as a list of all topics.
const LISTING_BYTES: usize = 32 * KIB * KIB;
/// A string is decoded, used as a key, and repeated in the response and in its error message.
const TEXT_COPIES: usize = 6;
/// Each partition of an append has its transactional id in the sealed segment, the commit, its attempt and its encoding.
const ID_COPIES: usize = 4;

/// The memory that a request and its response need.
///
/// # Errors
/// The request cannot be decoded.
pub(crate) fn estimate(api: ApiKey, body: &Reader) -> Result<usize, DecodeError> {
    let DecodedSize { elements, text_bytes } = message::measure(api, body.clone())?;
    let described = (elements * 8 * KIB).min(LISTING_BYTES);
    let from_cluster = match api {
        ApiKey::DescribeAcls
        | ApiKey::DeleteAcls
        | ApiKey::DescribeUserScramCredentials
        | ApiKey::DescribeLogDirs
        | ApiKey::DescribeProducers
        | ApiKey::ListConfigResources
        | ApiKey::DescribeTopicPartitions
        | ApiKey::DescribeTransactions
        | ApiKey::ListTransactions
        | ApiKey::ListGroups
        | ApiKey::DescribeGroups
        | ApiKey::ShareGroupDescribe
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::ConsumerGroupDescribe => LISTING_BYTES,
        ApiKey::Metadata if MetadataRequest::decode(body.clone())?.topics.is_none() => LISTING_BYTES,
        ApiKey::OffsetFetch
            if OffsetFetchRequest::decode(body.clone())?
                .groups
                .iter()
                .any(|group| group.topics.is_none()) =>
        {
            LISTING_BYTES
        }
        ApiKey::Metadata | ApiKey::OffsetFetch => described,
        ApiKey::Fetch if messages::format(body.version()).is_some() => {
            messages::RESPONSE_BYTES_MAX.unsigned_abs() as usize
        }
        ApiKey::ShareFetch => settlement_count(&ShareFetchRequest::decode(body.clone())?.topics) * KIB,
        ApiKey::ShareAcknowledge => {
            settlement_count(&ShareAcknowledgeRequest::decode(body.clone())?.topics) * KIB
        }
        ApiKey::CreateTopics | ApiKey::DescribeConfigs => elements.min(CONFIGURATIONS_MAX) * 11 * KIB,
        // Its reply waits in the connection, even if it has no partitions.
        ApiKey::Produce => {
            let id_bytes = ProduceRequest::transactional_id_bytes(body.clone());
            KIB + elements * id_bytes.min(TRANSACTIONAL_ID_BYTES_MAX) * ID_COPIES
        }
        _ => 0,
    };
    Ok(elements * KIB + text_bytes * TEXT_COPIES + from_cluster)
}
