//! DescribeAcls: the grants of access tokens in Kafka's terms.

use std::collections::BTreeSet;

use carnax_core::access::{Grant, Names, Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_kafka::KafkaError;
use carnax_kafka::message::acls::{
    Acl, AclOperation, DescribeAclsRequest, DescribeAclsResponse, ResourcePattern, ResourceType, WILDCARD,
};
use carnax_rpc::ListTokens;

use super::authorized;
use super::describe_cluster::refused;
use crate::access::Caller;
use crate::kafka::server::KafkaServer;

/// Permissions per response.
const ACLS_MAX: usize = 50_000;
/// Kafka's name for the cluster as a resource.
const CLUSTER: &str = "kafka-cluster";

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    filter: &DescribeAclsRequest,
) -> DescribeAclsResponse {
    let failed =
        |error, message| DescribeAclsResponse { error, error_message: Some(message), acls: Vec::new() };
    if caller.token().is_none() {
        return failed(KafkaError::SecurityDisabled, "the cluster does not require access tokens".to_owned());
    }
    match matching(server, caller, filter).await {
        Ok(acls) => DescribeAclsResponse { error: KafkaError::None, error_message: None, acls },
        Err(problem) => failed(refused(server, "DescribeAcls", &problem), problem.detail),
    }
}

/// Only administrators may list tokens. The principal of a token is its id.
async fn matching(
    server: &KafkaServer,
    caller: &Caller,
    filter: &DescribeAclsRequest,
) -> Result<Vec<Acl>, Problem> {
    caller.check(Operation::Admin, Resource::Cluster)?;
    let mut found = BTreeSet::new();
    let mut after = None;
    let now = server.services.clock.wall();
    loop {
        let page = server.services.client.query(ListTokens { after, limit: limits::TOKENS_PAGE_MAX }).await?;
        for token in page.tokens.iter().filter(|token| token.expires.is_none_or(|expires| now < expires)) {
            let principal = format!("User:{}", token.id);
            let acls = token.grants.iter().flat_map(|grant| acls(grant, &principal));
            found.extend(acls.filter(|acl| filter.matches(acl)));
            if found.len() > ACLS_MAX {
                let detail = format!("too many matching ACLs: limit {ACLS_MAX}; use a filter");
                return Err(Problem::new(ErrorCode::TooLarge, detail));
            }
        }
        if !page.more {
            return Ok(found.into_iter().collect());
        }
        after = page.tokens.last().map(|token| token.id.clone());
    }
}

fn acls(grant: &Grant, principal: &str) -> Vec<Acl> {
    let all = Names::Prefix(String::new());
    let cluster = Names::Name(CLUSTER.to_owned());
    let of_admin = grant.is_admin().then_some(&all);
    let resources = [
        (ResourceType::Topic, Resource::Topic(""), grant.topics.as_ref().or(of_admin)),
        (ResourceType::Group, Resource::Group(""), grant.groups.as_ref().or(of_admin)),
        (ResourceType::Cluster, Resource::Cluster, (grant.cluster || grant.is_admin()).then_some(&cluster)),
    ];
    let mut acls = Vec::new();
    for (resource_type, kind, names) in resources {
        let (name, is_prefix) = match names {
            None => continue,
            Some(Names::Prefix(prefix)) if prefix.is_empty() => (WILDCARD, false),
            Some(Names::Prefix(prefix)) => (prefix.as_str(), true),
            Some(Names::Name(name)) => (name.as_str(), false),
        };
        let resource = ResourcePattern { resource_type, name: name.to_owned(), is_prefix };
        let acl = |operation| Acl { resource: resource.clone(), principal: principal.to_owned(), operation };
        if grant.is_admin() {
            acls.push(acl(AclOperation::All));
            continue;
        }
        let granted =
            authorized::required(kind).iter().filter(|(_, needed)| grant.operations.contains(needed));
        acls.extend(granted.map(|(operation, _)| acl(*operation)));
    }
    acls
}
