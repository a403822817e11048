//! ACLs and users.

mod parts;

use carnax_core::access::Grant;
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use carnax_core::usage::Traffic;
use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Admin;
use crate::error::RequestError;
use crate::transport::{ApiRequest, percent_encoded};

pub use parts::{Operation, Principal, Resource};

/// More than all ACLs or users of a cluster take.
const LIST_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Allows or denies an operation.
///
/// The fields are the text of the API, because a cluster can have ACLs that this version has no types for.
///
/// ```
/// use carnax::admin::acl::{Acl, Operation, Principal, Resource};
///
/// let acl = Acl::allowing(Principal::Group("payments"), Operation::Read, Resource::Topic("pay.")).prefixed();
/// assert_eq!(acl.operation(), Some(Operation::Read));
/// ```
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Acl {
    /// `User:NAME`, `Group:NAME`, or `User:*` for every authenticated caller.
    pub principal: String,
    /// `topic`, `group`, `transactional_id` or `cluster`.
    pub resource_type: String,
    /// `literal` or `prefixed`.
    pub pattern: String,
    /// The literal `*` stands for all names. The cluster is `kafka-cluster`.
    pub name: String,
    /// One of Kafka's operations, such as `read` or `alter_configs`, or `admin` on the cluster.
    pub operation: String,
    /// `allow` or `deny`.
    pub permission: String,
}

impl Acl {
    /// Allows an operation on a resource.
    pub fn allowing(principal: Principal<'_>, operation: Operation, resource: Resource<'_>) -> Self {
        Self {
            principal: principal.to_string(),
            resource_type: resource.resource_type().to_owned(),
            pattern: "literal".to_owned(),
            name: resource.name().to_owned(),
            operation: operation.to_string(),
            permission: "allow".to_owned(),
        }
    }

    /// Denies an operation on a resource, which overrides every permission except `Admin`.
    pub fn denying(principal: Principal<'_>, operation: Operation, resource: Resource<'_>) -> Self {
        Self { permission: "deny".to_owned(), ..Self::allowing(principal, operation, resource) }
    }

    /// Makes the name a prefix.
    #[must_use]
    pub fn prefixed(self) -> Self {
        Self { pattern: "prefixed".to_owned(), ..self }
    }

    /// Returns the principal, unless this version does not know its type.
    pub fn principal(&self) -> Option<Principal<'_>> {
        Principal::from_text(&self.principal)
    }

    /// Returns the operation, unless this version does not know it.
    pub fn operation(&self) -> Option<Operation> {
        Operation::from_text(&self.operation)
    }

    /// Returns the resource, unless this version does not know its type. Its name can be a [prefix](Self::is_prefixed).
    pub fn resource(&self) -> Option<Resource<'_>> {
        Resource::from_text(&self.resource_type, &self.name)
    }

    /// Returns whether the name of the resource is a prefix.
    pub fn is_prefixed(&self) -> bool {
        self.pattern == "prefixed"
    }

    /// Returns whether it denies the operation.
    pub fn is_deny(&self) -> bool {
        self.permission == "deny"
    }
}

/// Why an operation is allowed or refused. If `acl` and `grant` are both absent, no rule matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessExplanation {
    /// The decision.
    pub allowed: bool,
    /// The deciding ACL.
    pub acl: Option<Acl>,
    /// The deciding grant of the access token.
    pub grant: Option<Grant>,
    /// The groups of the last login, whose ACLs were considered.
    pub groups: Vec<String>,
    /// The disabled principal that locks it out: itself, or one of these groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled: Option<String>,
}

/// A user that has a password or quotas, or has logged in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct User {
    /// The name, without the prefix `User:`.
    pub name: String,
    /// The SCRAM mechanisms for which it has a password.
    pub mechanisms: Vec<String>,
    /// The quotas, per second and frontend.
    pub quotas: Quotas,
    /// The time of the last use, with a precision of one hour.
    pub last_used: Option<Timestamp>,
    /// The user's groups at the last login.
    pub groups: Vec<String>,
    /// Its traffic in this month.
    pub this_month: Traffic,
    /// Its traffic in the last month.
    pub last_month: Traffic,
    /// Whether it is disabled, or a group of its last login.
    #[serde(default)]
    pub disabled: bool,
}

/// A principal that cannot log in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DisabledPrincipal {
    /// `User:NAME` or `Group:NAME`.
    pub principal: String,
    /// When it was disabled.
    pub since: Timestamp,
    /// The note of the administrator; may be empty.
    pub reason: String,
}

/// ACLs and users. All calls need `admin`, and all frontends apply a change within 10 seconds.
impl Admin {
    /// Lists the ACLs that name a principal, or all.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn acls(&self, principal: Option<&str>) -> Result<Vec<Acl>, RequestError> {
        #[derive(Deserialize)]
        struct List {
            acls: Vec<Acl>,
        }
        let query =
            principal.map_or_else(String::new, |name| format!("?principal={}", percent_encoded(name)));
        Ok(self.long_list::<List>(&format!("/v1/acls{query}")).await?.acls)
    }

    /// Adds ACLs, all or none. Those that exist are ignored.
    ///
    /// # Errors
    /// `invalid_value`, `too_large`; any other [`RequestError`].
    pub async fn add_acls(&self, acls: &[Acl]) -> Result<(), RequestError> {
        self.send(&ApiRequest::new(Method::POST, "/v1/acls").json(&json!({ "add": acls }))?, true)
            .await
            .map(drop)
    }

    /// Removes ACLs, all or none. Those that do not exist are ignored.
    ///
    /// # Errors
    /// As [`add_acls`](Self::add_acls).
    pub async fn remove_acls(&self, acls: &[Acl]) -> Result<(), RequestError> {
        self.send(&ApiRequest::new(Method::POST, "/v1/acls").json(&json!({ "remove": acls }))?, true)
            .await
            .map(drop)
    }

    /// Returns the ACL or grant that allows or denies an operation.
    ///
    /// # Errors
    /// `invalid_value`; any other [`RequestError`].
    pub async fn explain(
        &self,
        principal: Principal<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<AccessExplanation, RequestError> {
        let (principal, operation) = (principal.to_string(), operation.to_string());
        self.explain_access(&principal, &operation, resource.resource_type(), resource.name()).await
    }

    /// Like [`explain`](Self::explain), for text that a user has entered. The arguments are the fields of an [`Acl`].
    ///
    /// # Errors
    /// `invalid_value`; any other [`RequestError`].
    pub async fn explain_access(
        &self,
        principal: &str,
        operation: &str,
        resource_type: &str,
        name: &str,
    ) -> Result<AccessExplanation, RequestError> {
        let [principal, operation, kind, name] =
            [principal, operation, resource_type, name].map(percent_encoded);
        let path = format!(
            "/v1/acls/explain?principal={principal}&operation={operation}&resource_type={kind}&name={name}"
        );
        self.send(&ApiRequest::new(Method::GET, path), true).await?.json()
    }

    /// Lists users in order of their names.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn users(&self) -> Result<Vec<User>, RequestError> {
        #[derive(Deserialize)]
        struct List {
            users: Vec<User>,
        }
        Ok(self.long_list::<List>("/v1/users").await?.users)
    }

    /// Sets the password of a user, which need not exist.
    ///
    /// # Errors
    /// `invalid_value`; any other [`RequestError`].
    pub async fn set_user_password(&self, user: &str, password: &str) -> Result<(), RequestError> {
        self.send(&user_request(Method::PATCH, user).json(&json!({ "password": password }))?, true)
            .await
            .map(drop)
    }

    /// Replaces the quotas of a user, which need not exist.
    ///
    /// # Errors
    /// `invalid_value`; any other [`RequestError`].
    pub async fn set_user_quotas(&self, user: &str, quotas: Quotas) -> Result<(), RequestError> {
        self.send(&user_request(Method::PATCH, user).json(&json!({ "quotas": quotas }))?, true)
            .await
            .map(drop)
    }

    /// Deletes the password and the quotas of a user, if it has any. Its ACLs stay.
    ///
    /// # Errors
    /// `invalid_value`; any other [`RequestError`].
    pub async fn delete_user(&self, user: &str) -> Result<(), RequestError> {
        self.send(&user_request(Method::DELETE, user), true).await.map(drop)
    }

    /// Lists the disabled principals in order.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn disabled_principals(&self) -> Result<Vec<DisabledPrincipal>, RequestError> {
        #[derive(Deserialize)]
        struct List {
            principals: Vec<DisabledPrincipal>,
        }
        Ok(self.long_list::<List>("/v1/disabled-principals").await?.principals)
    }

    /// Locks a principal out and ends its sessions. It need not exist. Its credentials and permissions stay.
    ///
    /// # Errors
    /// `conflict` if no administrator might remain; `invalid_value`; any other [`RequestError`].
    pub async fn disable_principal(
        &self,
        principal: Principal<'_>,
        reason: &str,
    ) -> Result<(), RequestError> {
        let request = disabled_request(Method::PUT, principal).json(&json!({ "reason": reason }))?;
        self.send(&request, true).await.map(drop)
    }

    /// Lets a principal log in again, if it is disabled.
    ///
    /// # Errors
    /// `invalid_value`; any other [`RequestError`].
    pub async fn enable_principal(&self, principal: Principal<'_>) -> Result<(), RequestError> {
        self.send(&disabled_request(Method::DELETE, principal), true).await.map(drop)
    }

    async fn long_list<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        let request = ApiRequest { response_bytes_max: LIST_BYTES_MAX, ..ApiRequest::new(Method::GET, path) };
        self.send(&request, true).await?.json()
    }
}

fn disabled_request(method: Method, principal: Principal<'_>) -> ApiRequest {
    ApiRequest::new(method, format!("/v1/disabled-principals/{}", percent_encoded(&principal.to_string())))
}

fn user_request(method: Method, user: &str) -> ApiRequest {
    ApiRequest::new(method, format!("/v1/users/{}", percent_encoded(user)))
}
