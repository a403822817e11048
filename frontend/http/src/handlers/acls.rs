//! `/v1/acls`: access control lists.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use carnax_core::access::Grant;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::{Caller, Standing};
use carnax_frontend_services::Services;
use carnax_rpc::acl::{
    self, Acl, AclFilter, CLUSTER_NAME, ChangeAcls, Decision, Operation, Pattern, Permission, Resource,
    ResourceType,
};
use http::{HeaderMap, StatusCode, Uri};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::backup::{BackupHeader, backup_header};
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

/// Allows or denies an operation.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AclDocument {
    /// `User:NAME`, `Group:NAME`, or `User:*` for every authenticated caller.
    principal: String,
    /// `topic`, `group`, `transactional_id` or `cluster`.
    #[schema(value_type = String)]
    resource_type: ResourceType,
    /// `literal` or `prefixed`.
    #[schema(value_type = String)]
    pattern: Pattern,
    /// The literal `*` stands for all names. The cluster is `kafka-cluster`.
    name: String,
    /// One of Kafka's operations, such as `read` or `alter_configs`, or `admin` on the cluster.
    #[schema(value_type = String)]
    operation: Operation,
    /// `allow` or `deny`.
    #[schema(value_type = String)]
    permission: Permission,
}

/// A list of ACLs.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AclsResponse {
    /// Sorted by principal and resource.
    acls: Vec<AclDocument>,
}

/// A change of ACLs.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ChangeAclsRequest {
    /// The ACLs to add. Existing ones are ignored.
    #[serde(default)]
    add: Vec<AclDocument>,
    /// The ACLs to remove, before any are added. Missing ones are ignored.
    #[serde(default)]
    remove: Vec<AclDocument>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExplainQuery {
    principal: String,
    operation: Operation,
    resource_type: ResourceType,
    name: Option<String>,
}

/// Why an operation is allowed or refused. If `acl` and `grant` are both absent, no rule matches.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ExplanationResponse {
    /// The decision.
    allowed: bool,
    /// The deciding ACL.
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<AclDocument>,
    /// The deciding grant of the access token.
    #[serde(skip_serializing_if = "Option::is_none")]
    grant: Option<Grant>,
    /// The groups of the last login, whose ACLs were considered.
    groups: Vec<String>,
    /// The disabled principal that locks it out: itself, or one of these groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    disabled: Option<String>,
}

/// Lists the ACLs that match all given filters.
#[utoipa::path(
    get, path = "/v1/acls", operation_id = "list_acls", tag = "access",
    params(("principal" = Option<String>, Query, description = "A principal, such as User:billing"),
        ("resource_type" = Option<String>, Query, description = "A resource type, such as topic"),
        ("pattern" = Option<String>, Query, description = "literal or prefixed"),
        ("name" = Option<String>, Query, description = "The name or prefix in the ACL"),
        ("applies_to" = Option<String>, Query, description = "The name of a resource; returns the ACLs that match it exactly or by prefix"),
        ("operation" = Option<String>, Query, description = "An operation, such as read"),
        ("permission" = Option<String>, Query, description = "allow or deny")),
    responses((status = 200, description = "The ACLs", body = AclsResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    uri: Uri,
) -> Result<Json<AclsResponse>, Failure> {
    let filter: AclFilter = parameters::query(&uri)?;
    let acls = services.client.acls(&filter).await?;
    Ok(Json(AclsResponse { acls: acls.into_iter().map(AclDocument::from).collect() }))
}

/// Removes and adds ACLs atomically.
///
/// All frontends apply the change within ten seconds. The request can be repeated.
#[utoipa::path(
    post, path = "/v1/acls", operation_id = "change_acls", tag = "access", request_body = ChangeAclsRequest,
    responses((status = 204, description = "The ACLs were changed"))
)]
pub(crate) async fn change(
    State(services): State<Arc<Services>>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<(BackupHeader, StatusCode), Failure> {
    let ChangeAclsRequest { add, remove } = read_document(&services, body, &headers).await?;
    let [add, remove] = [add, remove].map(|acls| acls.into_iter().map(Acl::from).collect());
    let backup = services.access.change_acls(&caller, ChangeAcls { add, remove }).await?;
    Ok((backup_header(backup), StatusCode::NO_CONTENT))
}

/// Returns the ACL or grant that allows or denies an operation.
#[utoipa::path(
    get, path = "/v1/acls/explain", operation_id = "explain_access", tag = "access",
    params(("principal" = String, Query, description = "A principal, such as User:billing"),
        ("operation" = String, Query, description = "An operation, such as read"),
        ("resource_type" = String, Query, description = "topic, group, transactional_id or cluster"),
        ("name" = Option<String>, Query, description = "The name of the resource, except for the cluster")),
    responses((status = 200, description = "The decision", body = ExplanationResponse))
)]
pub(crate) async fn explain(
    State(services): State<Arc<Services>>,
    uri: Uri,
) -> Result<Json<ExplanationResponse>, Failure> {
    let query: ExplainQuery = parameters::query(&uri)?;
    acl::check_principal(&query.principal).map_err(|error| parameters::invalid(&error.to_string()))?;
    let resource = query.resource()?;
    let Standing { permissions, groups, disabled } = services.access.permissions_of(&query.principal).await?;
    let decision =
        if disabled.is_some() { Decision::NoMatch } else { permissions.decide(query.operation, resource) };
    let (acl, grant) = match decision {
        Decision::Allowed(acl) | Decision::Denied(acl) => (Some(acl.clone().into()), None),
        Decision::Granted(grant) => (None, Some(grant.clone())),
        Decision::NoMatch => (None, None),
    };
    Ok(Json(ExplanationResponse { allowed: decision.is_allowed(), acl, grant, groups, disabled }))
}

impl ExplainQuery {
    fn resource(&self) -> Result<Resource<'_>, Problem> {
        match (self.resource_type, self.name.as_deref()) {
            _ if self.operation == Operation::All => {
                Err(parameters::invalid("invalid operation: expected a single one"))
            }
            (ResourceType::Topic, Some(name)) => Ok(Resource::Topic(name)),
            (ResourceType::Group, Some(name)) => Ok(Resource::Group(name)),
            (ResourceType::TransactionalId, Some(name)) => Ok(Resource::TransactionalId(name)),
            (ResourceType::Cluster, None | Some(CLUSTER_NAME)) => Ok(Resource::Cluster),
            _ => Err(parameters::invalid(
                "invalid resource: expected the cluster, or a topic, group or transactional id with a name",
            )),
        }
    }
}

impl From<Acl> for AclDocument {
    fn from(Acl { principal, resource_type, pattern, name, operation, permission }: Acl) -> Self {
        Self { principal, resource_type, pattern, name, operation, permission }
    }
}

impl From<AclDocument> for Acl {
    fn from(document: AclDocument) -> Self {
        let AclDocument { principal, resource_type, pattern, name, operation, permission } = document;
        Self { principal, resource_type, pattern, name, operation, permission }
    }
}
