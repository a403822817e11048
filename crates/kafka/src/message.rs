//! The messages, one file per API.
//!
//! Requests contain only the fields that a broker needs; the others are read and dropped. Responses omit fields that
//! always have their default. Field names are those of Kafka's message definitions.

mod admin;
pub mod api_versions;
pub mod cluster;
pub mod configs;
pub mod consumer_group;
pub mod coordinator;
pub mod fetch;
pub mod group_admin;
pub mod group_offsets;
pub mod leader_epoch;
pub mod list_offsets;
pub mod membership;
pub mod metadata;
pub mod partitions;
pub mod produce;
pub mod producer_id;
pub mod replicas;
pub mod sasl;
pub mod share;
pub mod topic_partitions;
pub mod topics;
pub mod transaction;

pub use admin::{absent, acls, config_resources, partition_state, quorum, users};

use crate::api::ApiKey;
use crate::read::{DecodeError, DecodedSize, Reader};
pub use crate::schema::{Message, Response};

/// The first version of Produce and Fetch that has the ids of topics in place of their names.
pub const TOPIC_IDS_VERSION: i16 = 13;
/// No information about authorized operations.
const OPERATIONS_UNKNOWN: i32 = i32::MIN;

/// Whether a reader gets the records of open transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Level 0, which is also the default in versions without this field.
    #[default]
    ReadUncommitted,
    /// Level 1. Unknown levels are read as this one.
    ReadCommitted,
}

impl Message for IsolationLevel {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(if reader.i8()? == 0 { Self::ReadUncommitted } else { Self::ReadCommitted })
    }
}

/// A response to Produce or Fetch that tells the client how long it should wait because of a quota.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Throttled<R> {
    pub response: R,
    pub throttle_time_ms: i32,
}

/// Decodes the body of a request and drops it, for tests of the decoders.
///
/// # Errors
/// Any [`DecodeError`].
pub fn check(api: ApiKey, body: Reader) -> Result<(), DecodeError> {
    measure(api, body).map(drop)
}

/// Decodes the body of a request only to learn its size, so that memory can be reserved before it is kept.
///
/// # Errors
/// Any [`DecodeError`].
pub fn measure(api: ApiKey, mut body: Reader) -> Result<DecodedSize, DecodeError> {
    fn decode<M: Message>(mut body: Reader) -> Result<DecodedSize, DecodeError> {
        M::read(&mut body)?;
        body.skip_tags()?;
        Ok(body.size())
    }
    let decode = match api {
        ApiKey::Produce => decode::<produce::ProduceRequest>,
        ApiKey::Fetch => decode::<fetch::FetchRequest>,
        ApiKey::ListOffsets => decode::<list_offsets::ListOffsetsRequest>,
        ApiKey::Metadata => decode::<metadata::MetadataRequest>,
        ApiKey::OffsetCommit => decode::<group_offsets::OffsetCommitRequest>,
        ApiKey::OffsetFetch => decode::<group_offsets::OffsetFetchRequest>,
        ApiKey::FindCoordinator => decode::<coordinator::FindCoordinatorRequest>,
        ApiKey::JoinGroup => decode::<membership::JoinGroupRequest>,
        ApiKey::Heartbeat => decode::<membership::HeartbeatRequest>,
        ApiKey::LeaveGroup => decode::<membership::LeaveGroupRequest>,
        ApiKey::SyncGroup => decode::<membership::SyncGroupRequest>,
        ApiKey::DescribeGroups => decode::<group_admin::DescribeGroupsRequest>,
        ApiKey::ListGroups => decode::<group_admin::ListGroupsRequest>,
        ApiKey::SaslHandshake => decode::<sasl::SaslHandshakeRequest>,
        ApiKey::ApiVersions => decode::<api_versions::ApiVersionsRequest>,
        ApiKey::CreateTopics => decode::<topics::CreateTopicsRequest>,
        ApiKey::DeleteTopics => decode::<topics::DeleteTopicsRequest>,
        ApiKey::DeleteRecords => decode::<partitions::DeleteRecordsRequest>,
        ApiKey::InitProducerId => decode::<producer_id::InitProducerIdRequest>,
        ApiKey::OffsetForLeaderEpoch => decode::<leader_epoch::OffsetForLeaderEpochRequest>,
        ApiKey::DescribeConfigs => decode::<configs::DescribeConfigsRequest>,
        ApiKey::AlterConfigs => decode::<configs::AlterConfigsRequest>,
        ApiKey::SaslAuthenticate => decode::<sasl::SaslAuthenticateRequest>,
        ApiKey::CreatePartitions => decode::<partitions::CreatePartitionsRequest>,
        ApiKey::DeleteGroups => decode::<group_admin::DeleteGroupsRequest>,
        ApiKey::IncrementalAlterConfigs => decode::<configs::IncrementalAlterConfigsRequest>,
        ApiKey::OffsetDelete => decode::<group_offsets::OffsetDeleteRequest>,
        ApiKey::ConsumerGroupHeartbeat => decode::<consumer_group::ConsumerGroupHeartbeatRequest>,
        ApiKey::ConsumerGroupDescribe => decode::<consumer_group::ConsumerGroupDescribeRequest>,
        ApiKey::ShareGroupHeartbeat => decode::<share::group::ShareGroupHeartbeatRequest>,
        ApiKey::ShareGroupDescribe => decode::<share::group::ShareGroupDescribeRequest>,
        ApiKey::ShareFetch => decode::<share::records::ShareFetchRequest>,
        ApiKey::ShareAcknowledge => decode::<share::records::ShareAcknowledgeRequest>,
        ApiKey::DescribeShareGroupOffsets => decode::<share::offsets::DescribeShareGroupOffsetsRequest>,
        ApiKey::AlterShareGroupOffsets => decode::<share::offsets::AlterShareGroupOffsetsRequest>,
        ApiKey::DeleteShareGroupOffsets => decode::<share::offsets::DeleteShareGroupOffsetsRequest>,
        ApiKey::DescribeAcls => decode::<acls::DescribeAclsRequest>,
        ApiKey::DescribeLogDirs => decode::<cluster::DescribeLogDirsRequest>,
        ApiKey::ListPartitionReassignments => decode::<cluster::ListPartitionReassignmentsRequest>,
        ApiKey::DescribeClientQuotas => decode::<cluster::DescribeClientQuotasRequest>,
        ApiKey::DescribeCluster => decode::<cluster::DescribeClusterRequest>,
        ApiKey::DescribeTopicPartitions => decode::<topic_partitions::DescribeTopicPartitionsRequest>,
        ApiKey::ElectLeaders => decode::<partition_state::ElectLeadersRequest>,
        ApiKey::DescribeProducers => decode::<partition_state::DescribeProducersRequest>,
        ApiKey::DescribeQuorum => decode::<quorum::DescribeQuorumRequest>,
        ApiKey::ListConfigResources => decode::<config_resources::ListConfigResourcesRequest>,
        ApiKey::AddPartitionsToTxn => decode::<transaction::AddPartitionsToTxnRequest>,
        ApiKey::AddOffsetsToTxn => decode::<transaction::AddOffsetsToTxnRequest>,
        ApiKey::EndTxn => decode::<transaction::EndTxnRequest>,
        ApiKey::TxnOffsetCommit => decode::<transaction::TxnOffsetCommitRequest>,
        ApiKey::DescribeTransactions => decode::<transaction::DescribeTransactionsRequest>,
        ApiKey::ListTransactions => decode::<transaction::ListTransactionsRequest>,
        ApiKey::CreateAcls => decode::<acls::CreateAclsRequest>,
        ApiKey::DeleteAcls => decode::<acls::DeleteAclsRequest>,
        ApiKey::DescribeUserScramCredentials => decode::<users::DescribeUsersRequest>,
        ApiKey::AlterUserScramCredentials => decode::<users::AlterUsersRequest>,
        ApiKey::AlterReplicaLogDirs
        | ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken
        | ApiKey::AlterPartitionReassignments
        | ApiKey::AlterClientQuotas
        | ApiKey::UpdateFeatures
        | ApiKey::UnregisterBroker
        | ApiKey::AddRaftVoter
        | ApiKey::RemoveRaftVoter => {
            absent::AbsentRequest::read(api, &mut body)?;
            return Ok(body.size());
        }
    };
    decode(body)
}
