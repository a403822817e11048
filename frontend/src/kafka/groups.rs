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

use std::collections::BTreeSet;

use carnax_core::access::{Operation, Resource};
use carnax_core::name::GroupName;
use carnax_kafka::KafkaError;

use crate::access::Caller;

/// Checks the name of a group and a permission.
fn check_group(caller: &Caller, operation: Operation, group: &str) -> Result<GroupName, KafkaError> {
    let name: GroupName = group.parse().map_err(|_| KafkaError::InvalidGroupId)?;
    match caller.may(operation, Resource::Group(group)) {
        true => Ok(name),
        false => Err(KafkaError::GroupAuthorizationFailed),
    }
}

/// Each name once, in the order of the request.
fn distinct(mut names: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}
