//! DescribeAcls, CreateAcls and DeleteAcls. Like Kafka's `super.users`, ACLs for `admin` are not visible here.

pub(crate) mod users;

use std::collections::BTreeSet;

use carnax_core::access::Grant;
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::KafkaError;
use carnax_kafka::message::acls::{
    ANY, AclBinding, AclResult, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, MATCH,
};
use carnax_rpc::acl::{
    self, ACL_FILTERS_MAX, ACLS_MAX, Acl, AclFilter, ChangeAcls, Operation, Pattern, Permission,
    REQUEST_ACLS_MAX, Resource, ResourceType, USER_PREFIX, WILDCARD,
};
use carnax_rpc::{FindToken, ListTokens, TokenDescription};

use super::describe_cluster;
use crate::server::KafkaServer;

/// An error with its message.
type Refusal = (KafkaError, String);

/// Lists ACLs. Administrators also get [the grants of tokens](of_tokens), because only they may list tokens.
pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    request: &DescribeAclsRequest,
) -> DescribeAclsResponse {
    let refused = |problem| refused(server, "DescribeAcls", problem);
    let found = async {
        if caller.is_anonymous() || !caller.may_by_acl(Operation::Describe, Resource::Cluster) {
            check_admin(server, caller, "DescribeAcls")?;
        }
        let Some(filter) = filter(request)? else { return Ok(Vec::new()) };
        let mut acls = BTreeSet::from_iter(stored(server, &filter).await.map_err(refused)?);
        if caller.may(Operation::Admin, Resource::Cluster) {
            acls.extend(of_tokens(server, &filter).await.map_err(refused)?);
        }
        Ok(acls.into_iter().collect())
    };
    DescribeAclsResponse(result(found.await))
}

pub(crate) async fn create(
    server: &KafkaServer,
    caller: &Caller,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let permitted = check_admin(server, caller, "CreateAcls");
    let rows: Vec<_> =
        request.creations.into_iter().map(|binding| permitted.clone().and_then(|()| row(binding))).collect();
    let command = ChangeAcls { add: rows.iter().flatten().cloned().collect(), remove: Vec::new() };
    let changed =
        change(server, caller, command).await.map_err(|problem| refused(server, "CreateAcls", problem));
    CreateAclsResponse(
        rows.into_iter().map(|row| result(row.and(changed.clone()).map(|()| Vec::new()))).collect(),
    )
}

/// Finds the ACLs first, so that the command names them and can be repeated.
pub(crate) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    request: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let refused = |problem| refused(server, "DeleteAcls", problem);
    let deleted = async {
        check_admin(server, caller, "DeleteAcls")?;
        if request.filters.len() > ACL_FILTERS_MAX {
            return Err(invalid(&format!(
                "too many filters: {}, limit {ACL_FILTERS_MAX}",
                request.filters.len()
            )));
        }
        let mut command = ChangeAcls::default();
        let mut results = Vec::new();
        for wanted in &request.filters {
            let found = match filter(wanted) {
                Ok(Some(filter)) => Ok(stored(server, &filter).await.map_err(refused)?),
                other => other.map(|_| Vec::new()),
            };
            command.remove.extend(found.iter().flatten().cloned());
            if command.remove.len() > REQUEST_ACLS_MAX {
                return Err(invalid(&format!("too many matching ACLs: limit {REQUEST_ACLS_MAX}")));
            }
            results.push(result(found));
        }
        change(server, caller, command).await.map_err(refused)?;
        Ok(results)
    };
    DeleteAclsResponse(
        deleted.await.unwrap_or_else(|refusal| vec![result(Err(refusal)); request.filters.len()]),
    )
}

async fn change(server: &KafkaServer, caller: &Caller, command: ChangeAcls) -> Result<(), Problem> {
    if command == ChangeAcls::default() {
        return Ok(());
    }
    let change = Change::new("acl.change", "cluster").with(&command);
    server
        .services
        .change(caller, change, server.services.access.change_acls(caller, command))
        .await
        .map(drop)
}

fn check_admin(server: &KafkaServer, caller: &Caller, api: &'static str) -> Result<(), Refusal> {
    if caller.is_anonymous() {
        return Err((KafkaError::SecurityDisabled, "the cluster does not require access tokens".to_owned()));
    }
    caller.check(Operation::Admin, Resource::Cluster).map_err(|problem| refused(server, api, problem))
}

async fn stored(server: &KafkaServer, filter: &AclFilter) -> Result<Vec<Acl>, Problem> {
    let mut acls = server.services.client.acls(filter).await?;
    acls.retain(|acl| acl.operation != Operation::Admin);
    Ok(acls)
}

/// DeleteAcls cannot remove grants, so tools would see them as drift. Once a cluster uses ACLs or users, a filter must
/// name the token.
async fn of_tokens(server: &KafkaServer, filter: &AclFilter) -> Result<Vec<Acl>, Problem> {
    let now = server.services.clock.wall();
    let of_token = |token: &TokenDescription| -> Vec<Acl> {
        let principal = format!("{USER_PREFIX}{}", token.id);
        let valid = token.grants.iter().filter(|_| token.expires.is_none_or(|expires| now < expires));
        let acls = valid.flat_map(|grant| of_grant(grant, &principal));
        acls.filter(|acl| acl.resource_type != ResourceType::TransactionalId && filter.matches(acl)).collect()
    };
    let id =
        filter.principal.as_ref().and_then(|principal| principal.strip_prefix(USER_PREFIX)?.parse().ok());
    let named = server.services.client.query(FindToken::new(id)).await?;
    if filter.principal.is_some() || named.revision.is_some() {
        return Ok(named.token.map_or_else(Vec::new, |token| of_token(&token.description)));
    }
    let mut found = Vec::new();
    let mut after = None;
    loop {
        let page = server.services.client.query(ListTokens { after, limit: limits::TOKENS_PAGE_MAX }).await?;
        for token in &page.tokens {
            found.extend(of_token(token));
            if found.len() > ACLS_MAX {
                let detail = format!("too many matching ACLs: limit {ACLS_MAX}; use a filter");
                return Err(Problem::new(ErrorCode::TooLarge, detail));
            }
        }
        if !page.more {
            return Ok(found);
        }
        after = page.tokens.last().map(|token| token.id.clone());
    }
}

fn of_grant(grant: &Grant, principal: &str) -> Vec<Acl> {
    if !grant.is_admin() {
        return acl::rows_of_grant(grant, principal);
    }
    let all_on = |resource: Resource<'_>| Acl {
        principal: principal.to_owned(),
        resource_type: resource.resource_type(),
        pattern: Pattern::Literal,
        name: resource.name().to_owned(),
        operation: Operation::All,
        permission: Permission::Allow,
    };
    [Resource::Topic(WILDCARD), Resource::Group(WILDCARD), Resource::Cluster].map(all_on).into()
}

fn row(binding: AclBinding) -> Result<Acl, Refusal> {
    if binding.host != WILDCARD {
        return Err(invalid("unsupported host: expected *, because ACLs apply to all hosts"));
    }
    let acl = Acl {
        principal: binding.principal,
        resource_type: known("resource type", binding.resource_type, ResourceType::from_code)?,
        pattern: known("pattern type", binding.pattern_type, Pattern::from_code)?,
        name: binding.name,
        operation: known("operation", binding.operation, Operation::from_code)?,
        permission: known("permission type", binding.permission_type, Permission::from_code)?,
    };
    acl.check().map_err(|error| invalid(&error.to_string()))?;
    Ok(acl)
}

/// `None` if no ACL can match.
fn filter(request: &DescribeAclsRequest) -> Result<Option<AclFilter>, Refusal> {
    let is_match = request.pattern_type == MATCH;
    let filter = AclFilter {
        principal: request.principal.clone(),
        resource_type: wanted("resource type", request.resource_type, ResourceType::from_code)?,
        pattern: wanted(
            "pattern type",
            if is_match { ANY } else { request.pattern_type },
            Pattern::from_code,
        )?,
        name: request.name.clone().filter(|_| !is_match),
        applies_to: request.name.clone().filter(|_| is_match),
        operation: wanted("operation", request.operation, Operation::from_code)?,
        permission: wanted("permission type", request.permission_type, Permission::from_code)?,
    };
    Ok(request.host.as_deref().is_none_or(|host| host == WILDCARD).then_some(filter))
}

fn wanted<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<Option<T>, Refusal> {
    (code != ANY).then(|| known(field, code, from_code)).transpose()
}

fn known<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, Refusal> {
    from_code(code).ok_or_else(|| invalid(&format!("invalid {field} {code}")))
}

fn result(outcome: Result<Vec<Acl>, Refusal>) -> AclResult {
    let binding = |acl: Acl| AclBinding {
        resource_type: acl.resource_type as i8,
        name: acl.name,
        pattern_type: acl.pattern as i8,
        principal: acl.principal,
        host: WILDCARD.to_owned(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    };
    match outcome {
        Ok(acls) => AclResult {
            error: KafkaError::None,
            error_message: None,
            acls: acls.into_iter().map(binding).collect(),
        },
        Err((error, message)) => AclResult { error, error_message: Some(message), acls: Vec::new() },
    }
}

fn invalid(message: &str) -> Refusal {
    (KafkaError::InvalidRequest, message.to_owned())
}

fn refused(server: &KafkaServer, api: &'static str, problem: Problem) -> Refusal {
    let error = match (describe_cluster::refused(server, api, &problem), problem.code) {
        (_, ErrorCode::TooLarge) => KafkaError::PolicyViolation,
        (_, ErrorCode::Unauthenticated) => KafkaError::ClusterAuthorizationFailed,
        (error, _) => error,
    };
    (error, problem.detail)
}
