//! Consumer groups of Kafka clients. The metadata nodes have the state, so that any frontend can serve any member.

pub(super) mod admin;
pub(super) mod consumer;
pub(super) mod consumer_describe;
pub(super) mod coordinator;
pub(super) mod last_commits;
mod member_id;
pub(super) mod membership;
pub(super) mod offered_members;
pub(super) mod offsets;
mod response_size;
mod topic_regex;

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_kafka::KafkaError;

use super::error;
use super::server::{KafkaServer, report};
use crate::access::Caller;

/// Checks the name of a group and a permission.
async fn check_group(
    server: &KafkaServer,
    caller: &Caller,
    operation: Operation,
    group: &str,
) -> Result<GroupName, KafkaError> {
    let name: GroupName = group.parse().map_err(|_| KafkaError::InvalidGroupId)?;
    if !caller.may(operation, Resource::Group(group)) {
        return Err(KafkaError::GroupAuthorizationFailed);
    }
    server.api.client.check_group_name(&name).await.map_err(|problem| {
        report(server, "group request", &problem);
        if problem.code == ErrorCode::FeatureLevelTooLow {
            KafkaError::InvalidGroupId
        } else {
            error::group(problem.code)
        }
    })?;
    Ok(name)
}
