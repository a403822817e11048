//! The order of a decision: `admin`, then any deny, then any allow from a grant or an ACL.

use std::slice;
use std::sync::Arc;

use carnax_core::access::{self, Grant, Names};
use carnax_core::name::TopicPattern;

use super::row::{Acl, CLUSTER_NAME, Operation, Pattern, Permission, Resource, ResourceType, WILDCARD};
use super::rules::Rules;
use crate::audit::AUDIT_TOPIC;

/// Everything that applies to a caller.
#[derive(Debug, Clone, Default)]
pub struct Permissions {
    /// The grants of the caller's access token.
    pub grants: Vec<Grant>,
    /// The ACLs of the caller's user, its groups and `User:*`.
    pub rules: Vec<Arc<Rules>>,
}

/// What decides about an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision<'a> {
    Granted(&'a Grant),
    Allowed(&'a Acl),
    Denied(&'a Acl),
    NoMatch,
}

impl Decision<'_> {
    pub fn is_allowed(self) -> bool {
        matches!(self, Self::Granted(_) | Self::Allowed(_))
    }
}

impl Permissions {
    pub fn decide<'a>(&'a self, operation: Operation, resource: Resource<'a>) -> Decision<'a> {
        self.decide_by_name(operation, resource, resource == Resource::Topic(AUDIT_TOPIC))
    }

    /// With `needs_name`, prefixes and the wildcard allow nothing on a topic.
    pub fn decide_by_name<'a>(
        &'a self,
        operation: Operation,
        resource: Resource<'a>,
        needs_name: bool,
    ) -> Decision<'a> {
        if let Some(admin) = self.admin() {
            return admin;
        }
        // Kafka does not look at the topic in this case, so a deny on it has no effect.
        if let (Operation::Create, Resource::Topic(_)) = (operation, resource)
            && let allowed @ Decision::Allowed(_) = self.decide(operation, Resource::Cluster)
        {
            return allowed;
        }
        let mut decision = Decision::NoMatch;
        for acl in self.on(resource) {
            if acl.denies(operation) {
                return Decision::Denied(acl);
            }
            if !decision.is_allowed() && acl.allows(operation) && !(needs_name && acl.prefix().is_some()) {
                decision = Decision::Allowed(acl);
            }
        }
        let mut grants =
            self.grants.iter().filter(|grant| !needs_name || matches!(grant.topics, Some(Names::Name(_))));
        grants.find(|grant| grant_allows(grant, operation, resource)).map_or(decision, Decision::Granted)
    }

    /// Whether an ACL denies an operation. The absence of a permission does not count.
    pub fn denies(&self, operation: Operation, resource: Resource<'_>) -> bool {
        matches!(self.decide(operation, resource), Decision::Denied(_))
    }

    /// Whether one grant or ACL allows an operation on all topics that a pattern can match, and no deny could match.
    pub fn allows_pattern(&self, operation: Operation, pattern: &TopicPattern) -> bool {
        let text = pattern.as_str();
        let Some(wild) = text.find(['*', '?', '[']) else {
            return self.decide(operation, Resource::Topic(text)).is_allowed();
        };
        let start = &text[..wild];
        let covering = || self.on(Resource::Topic(start)).filter(|acl| acl.prefix().is_some());
        let is_granted = |grant: &Grant| {
            matches!(grant.topics, Some(Names::Prefix(_)))
                && grant_allows(grant, operation, Resource::Topic(start))
        };
        let is_allowed = covering().any(|acl| acl.allows(operation)) || self.grants.iter().any(is_granted);
        let within =
            self.rules.iter().filter(|rules| rules.has_denies()).flat_map(|rules| rules.topics_under(start));
        let mut denies = covering().chain(within).filter(|acl| acl.denies(operation));
        self.admin().is_some()
            || (is_allowed && !denies.any(|acl| acl.prefix().is_some() || pattern.matches(&acl.name)))
    }

    /// Whether an operation is allowed on a name or a prefix that no single deny covers.
    pub fn allows_some_topic(&self, operation: Operation) -> bool {
        let is_open = |name: &str, is_prefix: bool| {
            !self
                .on(Resource::Topic(name))
                .any(|acl| acl.denies(operation) && (!is_prefix || acl.prefix().is_some()))
        };
        let by_grant = |grant: &Grant| match &grant.topics {
            Some(names @ (Names::Name(name) | Names::Prefix(name))) => {
                grant_allows(grant, operation, Resource::Topic(name))
                    && is_open(name, matches!(names, Names::Prefix(_)))
            }
            None => false,
        };
        let by_acl = |acl: &Acl| {
            acl.allows(operation) && is_open(acl.prefix().unwrap_or(&acl.name), acl.prefix().is_some())
        };
        self.admin().is_some()
            || self.grants.iter().any(by_grant)
            || self.rules.iter().flat_map(|rules| rules.topics_under("")).any(by_acl)
    }

    fn admin(&self) -> Option<Decision<'_>> {
        let granted = self.grants.iter().find(|grant| grant.is_admin()).map(Decision::Granted);
        granted.or_else(|| self.rules.iter().find_map(|rules| rules.admin()).map(Decision::Allowed))
    }

    fn on<'a>(&'a self, resource: Resource<'a>) -> impl Iterator<Item = &'a Acl> {
        self.rules.iter().flat_map(move |rules| rules.on(resource))
    }
}

/// The operation of a grant that includes one of Kafka's; `None` if the type of resource does not have the latter.
pub fn granted_by(operation: Operation, resource_type: ResourceType) -> Option<access::Operation> {
    use Operation::{
        Admin, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
        IdempotentWrite, Read, Write,
    };
    use ResourceType::{Cluster, Group, Topic, TransactionalId};
    Some(match (resource_type, operation) {
        (Topic | Group | Cluster, Describe | DescribeConfigs) | (TransactionalId, Describe) => {
            access::Operation::Describe
        }
        (Topic, Read) => access::Operation::Read,
        (Topic, Write) => access::Operation::Write,
        (Topic, Create) => access::Operation::Create,
        (Topic | Cluster, Alter | AlterConfigs) | (Topic | Group, Delete) | (Group, AlterConfigs) => {
            access::Operation::Alter
        }
        (Group, Read) | (TransactionalId, Write) => access::Operation::Group,
        (Cluster, Admin | Create | ClusterAction | IdempotentWrite) => access::Operation::Admin,
        _ => return None,
    })
}

/// The ACLs for the operations that a grant names.
pub fn rows_of_grant(grant: &Grant, principal: &str) -> Vec<Acl> {
    let cluster = (grant.cluster || grant.is_admin()).then(|| Names::Name(CLUSTER_NAME.to_owned()));
    let resources = [
        (ResourceType::Topic, &grant.topics),
        (ResourceType::Group, &grant.groups),
        (ResourceType::TransactionalId, &grant.groups),
        (ResourceType::Cluster, &cluster),
    ];
    let operations = if grant.is_admin() { &[Operation::Admin] } else { Operation::ALL };
    let mut rows = Vec::new();
    for (resource_type, names) in resources {
        let (pattern, name) = match names {
            None => continue,
            Some(Names::Prefix(prefix)) if prefix.is_empty() => (Pattern::Literal, WILDCARD),
            Some(Names::Prefix(prefix)) => (Pattern::Prefixed, prefix.as_str()),
            Some(Names::Name(name)) => (Pattern::Literal, name.as_str()),
        };
        for &operation in operations {
            if granted_by(operation, resource_type).is_some_and(|needed| grant.operations.contains(&needed)) {
                let (principal, name) = (principal.to_owned(), name.to_owned());
                rows.push(Acl {
                    principal,
                    resource_type,
                    pattern,
                    name,
                    operation,
                    permission: Permission::Allow,
                });
            }
        }
    }
    rows
}

fn grant_allows(grant: &Grant, operation: Operation, resource: Resource<'_>) -> bool {
    let Some(needed) = granted_by(operation, resource.resource_type()) else { return false };
    let resource = match resource {
        Resource::Topic(name) => access::Resource::Topic(name),
        Resource::Group(name) | Resource::TransactionalId(name) => access::Resource::Group(name),
        Resource::Cluster => access::Resource::Cluster,
    };
    access::allows(slice::from_ref(grant), needed, resource)
}
