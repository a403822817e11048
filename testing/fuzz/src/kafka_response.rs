//! A response of the source of a mirror: the key and the version of its request in one byte each, then the bytes after its
//! correlation id.

use bytes::Bytes;
use carnax_kafka::client::{Call, cluster, decode, groups, records};
use carnax_kafka::message::sasl::SaslAuthenticateRequest;

pub(crate) fn fuzz(data: &[u8]) {
    let [key, version, body @ ..] = data else { return };
    let decoders = [
        decode_as::<cluster::ListVersions>,
        decode_as::<cluster::SaslHandshake>,
        decode_as::<SaslAuthenticateRequest>,
        decode_as::<cluster::DescribeTopics>,
        decode_as::<cluster::DescribeConfigs>,
        decode_as::<cluster::AlterConfigs>,
        decode_as::<cluster::AclFilter>,
        decode_as::<cluster::CreateAcls>,
        decode_as::<cluster::DeleteAcls>,
        decode_as::<groups::FindCoordinator>,
        decode_as::<groups::ListGroups>,
        decode_as::<groups::DescribeGroups>,
        decode_as::<groups::FetchOffsets>,
        decode_as::<groups::CommitOffsets>,
        decode_as::<groups::FetchShareOffsets>,
        decode_as::<records::ListOffsets>,
        decode_as::<records::FindEpochEnds>,
        decode_as::<records::Produce>,
        decode_as::<records::Fetch>,
    ];
    for decoder in decoders {
        decoder((*key).into(), (*version).into(), body);
    }
}

fn decode_as<C: Call>(key: i16, version: i16, body: &[u8]) {
    if key == C::API.key() && (C::FIRST_VERSION..=C::LAST_VERSION).contains(&version) {
        let _ = decode::<C>(Bytes::copy_from_slice(body), version);
    }
}
