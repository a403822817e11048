//! Who makes a request, and the checks of its permissions.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::access::{Grant, TokenId};
use carnax_core::error_code::ErrorCode;
use carnax_core::limits::PRINCIPAL_BYTES_MAX;
use carnax_core::name::TopicPattern;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_rpc::AUDIT_TOPIC;
use carnax_rpc::acl::{
    self, ALL_USERS, Acl, Decision, GROUP_PREFIX, Operation, Permissions, Resource, TopicFilter, USER_PREFIX,
};
use carnax_rpc::user::{self, LOGIN_GROUPS_MAX, ScramCredential};

use super::claimed::{claimed_by, take_claimed};
use super::credentials::Credentials;
use super::evidence::Evidence;
use super::token_cache::CACHE_TTL;
use super::unauthenticated;
use crate::audit::{Event, Witness};
use crate::iam::{self, IamCaller};

/// The result of a login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// `User:NAME`. The name of an access token is its id.
    pub name: String,
    /// Each `Group:NAME`, sorted.
    pub groups: Vec<String>,
    /// Groups of the login whose names belong to another provider. Only their denies apply.
    pub foreign_groups: Vec<String>,
    /// The source of the identity: `token`, `signed-url`, `password`, `iam`, or a provider of the identity file.
    pub provider: String,
    pub expires: Option<Timestamp>,
    account: TokenId,
}

/// The sender of a request, with its permissions when it was authenticated.
#[derive(Clone)]
pub struct Caller {
    pub(super) identity: Identity,
    pub(super) witness: Option<Witness>,
    pub(super) iam: Option<IamCaller>,
}

#[derive(Clone)]
pub(super) enum Identity {
    /// No login is required, and everything is allowed.
    Anonymous,
    Known(Arc<Known>),
}

pub(super) struct Known {
    pub(super) principal: Arc<Principal>,
    pub(super) proof: Proof,
    pub(super) permissions: Permissions,
}

/// What must remain valid for a login to last.
#[derive(Clone)]
pub(super) enum Proof {
    Token(Credentials),
    /// The user still has this password.
    Password(Arc<ScramCredential>),
    /// A provider of the identity file accepts this.
    Provider(Arc<Evidence>),
    /// AWS has authenticated the request.
    Iam,
}

impl Principal {
    /// A user that is not an access token. The names are without `User:` and `Group:`.
    ///
    /// # Errors
    /// `unauthenticated` if a name is invalid or reserved, or there are too many groups.
    pub(crate) fn new(
        user: &str,
        groups: impl IntoIterator<Item = String>,
        provider: &str,
        expires: Option<Timestamp>,
    ) -> Result<Self, Problem> {
        let name = format!("{USER_PREFIX}{user}");
        let mut groups: Vec<_> = groups.into_iter().map(|group| format!("{GROUP_PREFIX}{group}")).collect();
        groups.sort_unstable();
        groups.dedup();
        if groups.len() > LOGIN_GROUPS_MAX {
            return Err(unauthenticated(&format!(
                "too many groups: {}, limit {LOGIN_GROUPS_MAX}",
                groups.len()
            )));
        }
        if name == ALL_USERS || groups.iter().chain([&name]).any(|name| acl::check_principal(name).is_err()) {
            return Err(unauthenticated(&format!(
                "invalid name of the user or a group: empty, *, with control characters, or longer than \
                 {PRINCIPAL_BYTES_MAX} bytes as a principal"
            )));
        }
        if iam::is_reserved(&name) {
            return Err(unauthenticated(&format!(
                "{name} is reserved for an IAM caller: give the identity provider a prefix"
            )));
        }
        Ok(Self {
            account: user::account(&name),
            name,
            groups,
            foreign_groups: Vec::new(),
            provider: provider.to_owned(),
            expires,
        })
    }

    pub(super) fn of_iam(caller: &IamCaller) -> Self {
        let (name, provider) = (caller.principal().to_owned(), iam::PROVIDER.to_owned());
        Self {
            account: user::account(&name),
            name,
            groups: Vec::new(),
            foreign_groups: Vec::new(),
            provider,
            expires: None,
        }
    }

    pub(super) fn of_token(credentials: &Credentials, expires: Option<Timestamp>) -> Self {
        let account = credentials.token().clone();
        let provider =
            if matches!(credentials, Credentials::Url(_)) { "signed-url" } else { "token" }.to_owned();
        Self {
            name: format!("{USER_PREFIX}{account}"),
            groups: Vec::new(),
            foreign_groups: Vec::new(),
            provider,
            expires,
            account,
        }
    }

    pub(super) fn account(&self) -> &TokenId {
        &self.account
    }
}

impl Caller {
    pub(super) fn new(identity: Identity) -> Self {
        Self { identity, witness: None, iam: None }
    }

    pub(super) fn of(principal: Arc<Principal>, proof: Proof, permissions: Permissions) -> Self {
        Self::new(Identity::Known(Arc::new(Known { principal, proof, permissions })))
    }

    pub fn witnessed_by(self, witness: Witness) -> Self {
        Self { witness: Some(witness), ..self }
    }

    pub fn witness(&self) -> Option<&Witness> {
        self.witness.as_ref()
    }

    /// Counts an action in the audit log.
    pub fn note(&self, action: &'static str, resource: Resource<'_>, refusal: Option<&str>) {
        let Some(witness) = &self.witness else { return };
        let resource = match resource {
            Resource::Topic(name) => ("topic", name),
            Resource::Group(name) => ("group", name),
            Resource::TransactionalId(name) => ("transaction", name),
            Resource::Cluster => ("cluster", ""),
        };
        witness.observe(Event { action, resource, refusal });
    }

    /// Records the end of its session. Without a witness, that is left to the receiver of the refusal.
    pub(super) fn ended_by(&self, mut refusal: Problem) -> Problem {
        take_claimed(&mut refusal);
        self.note("login", Resource::Cluster, Some(&refusal.detail));
        match self.principal().filter(|_| self.witness.is_none()) {
            Some(principal) => claimed_by(&principal.name, refusal),
            None => refusal,
        }
    }

    pub fn is_anonymous(&self) -> bool {
        matches!(self.identity, Identity::Anonymous)
    }

    /// Whether a request must be authenticated again before it continues, this long after it was admitted.
    ///
    /// An anonymous one always must, because the creation of the first token waits only for the cache, not for requests.
    pub fn needs_recheck(&self, elapsed: Duration) -> bool {
        self.is_anonymous() || elapsed >= CACHE_TTL
    }

    /// `None` if the caller is anonymous.
    pub fn principal(&self) -> Option<&Principal> {
        self.known().map(|known| &*known.principal)
    }

    /// The IAM caller of a request without other credentials, also if it counts as anonymous.
    pub fn iam(&self) -> Option<&IamCaller> {
        self.iam.as_ref()
    }

    /// The owner of the caller's quotas, usage, shares and idempotency keys: the id of its token, or the
    /// [account](user::account) of its user. `None` if the caller is anonymous.
    pub fn account(&self) -> Option<&TokenId> {
        self.principal().map(Principal::account)
    }

    pub fn grants(&self) -> &[Grant] {
        self.known().map_or(&[], |known| &known.permissions.grants)
    }

    /// The ACLs of the user, its groups and `User:*`.
    pub fn acls(&self) -> impl Iterator<Item = &Acl> {
        self.known().into_iter().flat_map(|known| &known.permissions.rules).flat_map(|rules| rules.iter())
    }

    /// Whether an operation is allowed. For filtering a response; a refusal needs [`check`](Self::check).
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.has(|permissions| {
            let is_log = self.is_audit_log(resource);
            !(is_log && operation == Operation::Write)
                && permissions.decide_by_name(operation, resource, is_log).is_allowed()
        })
    }

    /// Whether an operation is allowed on every topic.
    pub fn may_on_all_topics(&self, operation: Operation) -> bool {
        self.has(|permissions| {
            acl::WILDCARD.parse().is_ok_and(|all| permissions.allows_pattern(operation, &all))
        })
    }

    /// Whether an ACL allows an operation. Kafka lets some ACLs on the cluster stand for more than a grant ever did.
    pub fn may_by_acl(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.has(|permissions| {
            let acls = Permissions { grants: Vec::new(), rules: permissions.rules.clone() };
            acls.decide(operation, resource).is_allowed()
        })
    }

    /// Checks that an operation is allowed.
    ///
    /// # Errors
    /// `forbidden`, whether or not the resource exists.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Problem> {
        self.conclude(self.may(operation, resource), operation, resource, &resource)
    }

    /// Checks that no ACL denies an operation, for a request that another permission allows, but that would get past the deny.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_not_denied(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Problem> {
        match self.has(|permissions| !permissions.denies(operation, resource)) {
            true => Ok(()),
            false => self.conclude(false, operation, resource, &resource),
        }
    }

    /// Which matches of some patterns the caller gets; `None` for all.
    pub fn topic_filter(&self, patterns: &[TopicPattern]) -> Option<TopicFilter> {
        TopicFilter::of(&self.known()?.permissions, patterns)
    }

    /// Checks that an operation is allowed on all topics that a pattern can match.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_pattern(&self, operation: Operation, pattern: &TopicPattern) -> Result<(), Problem> {
        let is_allowed = self.has(|permissions| permissions.allows_pattern(operation, pattern));
        let resource = Resource::Topic(pattern.as_str());
        self.conclude(is_allowed, operation, resource, &format_args!("every topic that matches {pattern}"))
    }

    /// Checks that an operation is allowed on at least one topic.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_some_topic(&self, operation: Operation) -> Result<(), Problem> {
        if self.has(|permissions| permissions.allows_some_topic(operation)) {
            return Ok(());
        }
        self.conclude(false, operation, Resource::Topic(acl::WILDCARD), &"any topic")
    }

    /// Every check ends here.
    fn conclude(
        &self,
        is_allowed: bool,
        operation: Operation,
        resource: Resource<'_>,
        shown: &dyn fmt::Display,
    ) -> Result<(), Problem> {
        let Some(Known { principal, proof, permissions }) = self.known().filter(|_| !is_allowed) else {
            if matches!((operation, resource), (Operation::Read | Operation::Write, Resource::Topic(_))) {
                self.note(operation.as_str(), resource, None);
            }
            return Ok(());
        };
        if operation == Operation::Write && self.is_audit_log(resource) {
            let problem = Problem::because(Reason::AuditLogProtected).described();
            self.note(operation.as_str(), resource, Some(&problem.detail));
            return Err(problem);
        }
        let name = &principal.name;
        let remedy = format!("an administrator can run: {}", granting_command(name, operation, resource));
        let detail = match (
            permissions.decide(operation, resource),
            proof,
            acl::granted_by(operation, resource.resource_type()),
        ) {
            (Decision::Denied(acl), ..) => format!("{name} may not {operation} {shown}: ACL `{acl}`"),
            (Decision::NoMatch, Proof::Token(_), Some(grant)) => {
                format!("access token {} does not allow {grant} on {shown}; {remedy}", principal.account)
            }
            _ => format!("the ACLs of {name} do not allow {operation} on {shown}; {remedy}"),
        };
        self.note(operation.as_str(), resource, Some(&detail));
        Err(Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::MissingPermission))
    }

    fn is_audit_log(&self, resource: Resource<'_>) -> bool {
        matches!(resource, Resource::Topic(AUDIT_TOPIC))
            && !self.witness().is_some_and(|witness| witness.is_name_ordinary)
    }

    fn has(&self, is_allowed: impl FnOnce(&Permissions) -> bool) -> bool {
        match &self.identity {
            Identity::Anonymous => true,
            Identity::Known(known) => is_allowed(&known.permissions),
        }
    }

    pub(super) fn known(&self) -> Option<&Known> {
        match &self.identity {
            Identity::Anonymous => None,
            Identity::Known(known) => Some(known),
        }
    }
}

/// The shell command that allows an operation. A pattern becomes its prefix; `NAME` is left for the reader to choose.
fn granting_command(principal: &str, operation: Operation, resource: Resource<'_>) -> String {
    let resource = match resource {
        Resource::Topic(pattern) => match pattern.split_once(['*', '?', '[']) {
            None => format!("topic/{pattern}"),
            Some(("", _)) => "topic/NAME".to_owned(),
            Some((prefix, _)) => format!("topic/{prefix}*"),
        },
        Resource::Group(name) => format!("group/{name}"),
        Resource::TransactionalId(name) => format!("transactional-id/{name}"),
        Resource::Cluster => "cluster".to_owned(),
    };
    let [principal, resource] = [principal, &resource].map(|word| word.replace('\'', r"'\''"));
    format!("carnax acl add '{principal}' --operation {operation} --resource '{resource}'")
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Caller").field(&self.principal().map(|principal| &principal.name)).finish()
    }
}
