//! Access control lists of Kafka's shape, and the decision that follows from them and the grants of a token.
//!
//! Design: `docs/dev/design/access.md`.

mod decide;
mod disabled;
mod row;
mod rules;
mod topic_filter;

use carnax_core::quota::Quotas;
use serde::{Deserialize, Serialize};

pub use self::decide::{Decision, Permissions, granted_by, rows_of_grant};
pub use self::disabled::{
    DISABLED_MAX, DISABLED_REASON_BYTES_MAX, Disabled, DisabledList, ListDisabled, SetDisabled,
};
pub use self::row::{
    ALL_USERS, Acl, AclFilter, CLUSTER_NAME, GROUP_PREFIX, InvalidAcl, Operation, Pattern, Permission,
    Resource, ResourceType, USER_PREFIX, WILDCARD, check_principal,
};
pub use self::rules::Rules;
pub use self::topic_filter::TopicFilter;
use crate::user::{Login, ScramCredential};

/// ACLs of a cluster.
pub const ACLS_MAX: usize = 100_000;
/// ACLs of a principal, which must fit into one message.
pub const PRINCIPAL_ACLS_MAX: usize = 20_000;
/// ACLs in a change or a page, as in Kafka.
pub const REQUEST_ACLS_MAX: usize = 10_000;
/// Filters in a request, each of which may be compared with all ACLs.
pub const ACL_FILTERS_MAX: usize = 1_000;

/// Removes and then adds ACLs, all or none. Idempotent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeAcls {
    pub add: Vec<Acl>,
    pub remove: Vec<Acl>,
}

/// The reply to a change of ACLs or users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RightsChanged {
    /// Grows with each change; 0 if there never was one.
    pub revision: u64,
}

/// Lists up to [`REQUEST_ACLS_MAX`] ACLs in order (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListAcls {
    pub filter: AclFilter,
    pub after: Option<Acl>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclPage {
    pub acls: Vec<Acl>,
    pub more: bool,
}

/// Returns what a frontend needs to know about principals (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindRights {
    pub principals: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RightsFound {
    pub revision: u64,
    /// For the first principals of the request: as many as fit into the message, and at least one.
    pub rights: Vec<Rights>,
}

/// What is stored about a principal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    pub acls: Vec<Acl>,
    /// Whether the name is the id of an access token.
    pub is_token: bool,
    pub credentials: Vec<ScramCredential>,
    pub quotas: Quotas,
    pub login: Option<Login>,
    #[serde(default)]
    pub is_disabled: bool,
}

calls! {
    made by Frontends:
    ChangeAcls => RightsChanged;
    ListAcls => AclPage;
    FindRights => RightsFound;
}
