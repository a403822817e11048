//! Consumer groups of Kafka clients. The metadata nodes have the state, so that any frontend can serve any member.
//!
//! Design: `docs/dev/design/kafka-groups.md`.

pub(crate) mod admin;
pub(crate) mod consumer;
pub(crate) mod consumer_describe;
pub(crate) mod coordinator;
mod described;
pub(crate) mod last_commits;
mod member_id;
pub(crate) mod membership;
pub(crate) mod offered_members;
pub(crate) mod offsets;
pub(crate) mod pattern_filter;
pub(super) mod response_size;
pub(crate) mod share;
pub(super) mod topic_regex;

use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::problem::{Problem, Reason};
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DescribeGroup, GroupDescription, GroupSummary, ListGroups};

use crate::error;
use crate::server::{KafkaServer, report};

/// Checks a permission and the name of a group.
pub(super) fn check_group(
    caller: &Caller,
    operation: Operation,
    group: &str,
) -> Result<GroupName, KafkaError> {
    possible_group(caller, operation, group)?.ok_or(KafkaError::InvalidGroupId)
}

/// Checks a permission. Returns none if no group can have the name.
fn possible_group(
    caller: &Caller,
    operation: Operation,
    group: &str,
) -> Result<Option<GroupName>, KafkaError> {
    if caller.check(operation, Resource::Group(group)).is_err() {
        return Err(KafkaError::GroupAuthorizationFailed);
    }
    Ok(group.parse().ok())
}

/// The description of a group, if it exists.
async fn description(
    server: &KafkaServer,
    group: &GroupName,
) -> Result<Option<GroupDescription>, KafkaError> {
    match server.services.client.query(DescribeGroup { group: group.clone() }).await {
        Ok(description) => Ok(Some(description)),
        Err(problem) if problem.code == ErrorCode::GroupNotFound => Ok(None),
        Err(problem) => Err(failure(server, "group request", &problem)),
    }
}

/// The summary of a group, if it exists. Unlike a description, it does not grow with the members.
async fn summary(server: &KafkaServer, group: &GroupName) -> Result<Option<GroupSummary>, KafkaError> {
    let query = ListGroups { prefix: group.to_string(), after: None, limit: 1, topic: None };
    let page = server
        .services
        .client
        .query(query)
        .await
        .map_err(|problem| failure(server, "group request", &problem))?;
    Ok(page.groups.into_iter().find(|found| found.group == *group))
}

/// Reports a problem and returns its error.
fn failure(server: &KafkaServer, api: &str, problem: &Problem) -> KafkaError {
    report(server, api, problem);
    match problem.reason() {
        Some(Reason::GroupAtSource) => KafkaError::CoordinatorLoadInProgress,
        Some(Reason::GroupFull) => KafkaError::GroupMaxSizeReached,
        _ => error::group(problem.code),
    }
}
