//! Access control: tokens, and the grants that a token carries.
//!
//! A token has the form `carnax_<id>_<secret>`. The id is public and appears in lists and logs; of the secret, only a
//! SHA-256 hash is stored. Generated secrets are random enough that a slow hash adds no protection.
//!
//! Operations that are not granted are rejected. They follow Kafka's (KIP-11), plus `group` for the members of groups:
//!
//! | operation | on topics | on groups | on the cluster |
//! |---|---|---|---|
//! | `read` | fetch; commit a group's offsets | | |
//! | `write` | append; set fencing tokens | | |
//! | `create` | create | | |
//! | `alter` | change, trim, delete; wake-ups | change, purge and reset queues; delete | change settings |
//! | `describe` | list; read configuration and offsets | read members and offsets | status, settings, metrics, usage |
//! | `group` | | join, commit; declare queues, receive and settle | |
//! | `admin` | all operations on all resources, including tokens and nodes | | |
//!
//! Every other operation on a resource implies `describe`.

pub mod quota;
mod read_url;
pub mod scram;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use ulid::Ulid;

use crate::limits;
use crate::name::{TopicPattern, is_plain};

pub use crate::name::TokenId;
pub use read_url::{InvalidSignature, ReadSignature, ReadUrl};

/// The prefix of all tokens, known to tools that scan for leaked secrets.
const PREFIX: &str = "carnax_";

/// An operation that can be granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Fetch records.
    Read,
    /// Append records.
    Write,
    /// Create topics.
    Create,
    /// Change, trim and delete topics; change, purge, reset and delete queues; delete groups; change cluster settings.
    Alter,
    /// Read the existence and the properties of a resource.
    Describe,
    /// Join a group and commit its offsets; declare a queue, and receive and settle its messages.
    Group,
    /// All operations on all resources.
    Admin,
}

impl Operation {
    /// All operations.
    pub const ALL: [Self; 7] =
        [Self::Read, Self::Write, Self::Create, Self::Alter, Self::Describe, Self::Group, Self::Admin];

    /// The name in grants.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::Alter => "alter",
            Self::Describe => "describe",
            Self::Group => "group",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Operation {
    type Err = InvalidGrant;

    fn from_str(text: &str) -> Result<Self, InvalidGrant> {
        let known = Self::ALL.into_iter().find(|operation| operation.as_str() == text);
        known.ok_or_else(|| InvalidGrant::Unknown(text.chars().take(50).collect()))
    }
}

/// The resource that an operation accesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    /// A topic name; the topic need not exist.
    Topic(&'a str),
    /// A group name; the group need not exist.
    Group(&'a str),
    /// Nodes, settings, metrics and usage.
    Cluster,
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Group(name) => write!(f, "group {name}"),
            Self::Cluster => f.write_str("the cluster"),
        }
    }
}

/// A selection of topics or groups by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Names {
    /// The topic or group with this name.
    Name(String),
    /// All names with this prefix; the empty prefix matches all.
    Prefix(String),
}

impl Names {
    fn contains(&self, name: &str) -> bool {
        match self {
            Self::Name(only) => only == name,
            Self::Prefix(prefix) => name.starts_with(prefix.as_str()),
        }
    }

    fn text(&self) -> &str {
        match self {
            Self::Name(text) | Self::Prefix(text) => text,
        }
    }
}

/// Operations that are allowed on some topics, some groups, or the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// The allowed operations; at least one.
    pub operations: BTreeSet<Operation>,
    /// The topics to which the grant applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<Names>,
    /// The groups to which the grant applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Names>,
    /// Whether the grant applies to the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster: bool,
}

/// An invalid grant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidGrant {
    /// The operation does not exist.
    #[error("unknown operation {0:?}, expected read, write, create, alter, describe, group or admin")]
    Unknown(String),
    /// The grant has no operation.
    #[error("invalid grant: at least one operation is required")]
    NoOperation,
    /// The grant has no resource.
    #[error("invalid grant: topics, groups or the cluster are required")]
    NoResource,
    /// `admin` is combined with other operations or with resources.
    #[error("invalid grant: admin includes everything and cannot be combined with operations or resources")]
    AdminAlone,
    /// The operation does not apply to the resource.
    #[error("invalid grant: {operation} does not apply to {resource}")]
    Mismatch {
        /// The operation.
        operation: Operation,
        /// The resource.
        resource: &'static str,
    },
    /// The text does not have the syntax of a grant.
    #[error(
        "invalid grant {0:?}, expected OPERATION[,OPERATION…]:RESOURCE with topic/NAME, topic/PREFIX*, group/NAME, group/PREFIX* or cluster, or admin"
    )]
    Text(String),
    /// A name or prefix contains invalid characters or is too long.
    #[error(
        "invalid name in grant: expected at most {max} bytes, empty only as a prefix; for topics A-Z a-z 0-9 . _ : -, for groups any text without *, + and control characters"
    )]
    Name {
        /// Maximum length in bytes.
        max: usize,
    },
}

impl Grant {
    /// A grant of all operations on all resources.
    pub fn admin() -> Self {
        Self { operations: [Operation::Admin].into(), topics: None, groups: None, cluster: false }
    }

    /// Whether the grant includes all operations on all resources.
    pub fn is_admin(&self) -> bool {
        self.operations.contains(&Operation::Admin)
    }

    /// Validates the grant.
    ///
    /// # Errors
    /// See [`InvalidGrant`].
    pub fn check(&self) -> Result<(), InvalidGrant> {
        if self.operations.is_empty() {
            return Err(InvalidGrant::NoOperation);
        }
        let no_resource = self.topics.is_none() && self.groups.is_none() && !self.cluster;
        if self.is_admin() {
            let alone = self.operations.len() == 1 && no_resource;
            return if alone { Ok(()) } else { Err(InvalidGrant::AdminAlone) };
        }
        if no_resource {
            return Err(InvalidGrant::NoResource);
        }
        let resources = [
            (self.topics.is_some(), "topics", TOPIC_OPERATIONS),
            (self.groups.is_some(), "groups", GROUP_OPERATIONS),
            (self.cluster, "the cluster", CLUSTER_OPERATIONS),
        ];
        for (granted, resource, possible) in resources {
            let impossible = self.operations.iter().find(|operation| !possible.contains(operation));
            if let (true, Some(operation)) = (granted, impossible) {
                return Err(InvalidGrant::Mismatch { operation: *operation, resource });
            }
        }
        self.topics.iter().try_for_each(|names| check_names(names, is_plain))?;
        self.groups.iter().try_for_each(|names| check_names(names, is_group_text))
    }

    /// Whether the grant names groups in a way that feature level 12 introduced.
    pub fn has_free_group_names(&self) -> bool {
        self.groups.as_ref().is_some_and(|names| !is_plain(names.text()) && is_group_text(names.text()))
    }

    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        if self.is_admin() {
            return true;
        }
        let matches = match resource {
            Resource::Topic(name) => self.topics.as_ref().is_some_and(|names| names.contains(name)),
            Resource::Group(name) => self.groups.as_ref().is_some_and(|names| names.contains(name)),
            Resource::Cluster => self.cluster,
        };
        // Every other operation implies describe.
        matches && (operation == Operation::Describe || self.operations.contains(&operation))
    }
}

/// Format: `read,write:topic/orders*`, `group:group/billing`, `describe:cluster`, `admin`; several resources are joined
/// by `+`.
impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operations: Vec<_> = self.operations.iter().map(|operation| operation.as_str()).collect();
        f.write_str(&operations.join(","))?;
        let named = |kind: &str, names: &Names| match names {
            Names::Name(name) => format!("{kind}/{name}"),
            Names::Prefix(prefix) => format!("{kind}/{prefix}*"),
        };
        let topics = self.topics.iter().map(|names| named("topic", names));
        let groups = self.groups.iter().map(|names| named("group", names));
        let cluster = self.cluster.then(|| "cluster".to_owned());
        let resources: Vec<_> = topics.chain(groups).chain(cluster).collect();
        if resources.is_empty() { Ok(()) } else { write!(f, ":{}", resources.join("+")) }
    }
}

impl FromStr for Grant {
    type Err = InvalidGrant;

    /// Parses the output of `Display` and validates the grant.
    fn from_str(text: &str) -> Result<Self, InvalidGrant> {
        let invalid = || InvalidGrant::Text(text.chars().take(300).collect());
        let (operations, resources) = match text.split_once(':') {
            Some((operations, resources)) => (operations, Some(resources)),
            None => (text, None),
        };
        let operations = operations.split(',').map(str::parse).collect::<Result<_, _>>()?;
        let mut grant = Self { operations, topics: None, groups: None, cluster: false };
        for resource in resources.into_iter().flat_map(|resources| resources.split('+')) {
            let names = |text: &str| match text.strip_suffix('*') {
                Some(prefix) => Names::Prefix(prefix.to_owned()),
                None => Names::Name(text.to_owned()),
            };
            let is_new = match resource.split_once('/') {
                Some(("topic", name)) => grant.topics.replace(names(name)).is_none(),
                Some(("group", name)) => grant.groups.replace(names(name)).is_none(),
                None if resource == "cluster" => !std::mem::replace(&mut grant.cluster, true),
                _ => return Err(invalid()),
            };
            if !is_new {
                return Err(invalid());
            }
        }
        grant.check()?;
        Ok(grant)
    }
}

const TOPIC_OPERATIONS: &[Operation] =
    &[Operation::Read, Operation::Write, Operation::Create, Operation::Alter, Operation::Describe];
const GROUP_OPERATIONS: &[Operation] = &[Operation::Group, Operation::Alter, Operation::Describe];
const CLUSTER_OPERATIONS: &[Operation] = &[Operation::Alter, Operation::Describe];

/// The text form of a grant has its own meaning for `*` and `+`.
fn is_group_text(text: &str) -> bool {
    !text.chars().any(|c| c.is_control() || matches!(c, '*' | '+'))
}

fn check_names(names: &Names, is_allowed: fn(&str) -> bool) -> Result<(), InvalidGrant> {
    let max = limits::TOPIC_NAME_BYTES_MAX;
    let text = names.text();
    let named = matches!(names, Names::Prefix(_)) || !text.is_empty();
    let fits = named && text.len() <= max && is_allowed(text);
    if fits { Ok(()) } else { Err(InvalidGrant::Name { max }) }
}

/// Whether any grant allows an operation on a resource.
pub fn allows(grants: &[Grant], operation: Operation, resource: Resource<'_>) -> bool {
    grants.iter().any(|grant| grant.allows(operation, resource))
}

/// Whether a single grant allows an operation on every topic that the pattern can match.
pub fn allows_pattern(grants: &[Grant], operation: Operation, pattern: &TopicPattern) -> bool {
    let text = pattern.as_str();
    match text.find(['*', '?', '[']) {
        None => allows(grants, operation, Resource::Topic(text)),
        Some(wild) => grants.iter().any(|grant| {
            let within = |names: &Names| {
                matches!(names, Names::Prefix(prefix) if text[..wild].starts_with(prefix.as_str()))
            };
            grant.is_admin()
                || (grant.operations.contains(&operation) && grant.topics.as_ref().is_some_and(within))
        }),
    }
}

/// Whether any grant allows an operation on at least one topic.
pub fn allows_some_topic(grants: &[Grant], operation: Operation) -> bool {
    let allowed =
        |grant: &Grant| grant.topics.is_some() && grant.operations.contains(&operation) || grant.is_admin();
    grants.iter().any(allowed)
}

/// A token with its secret. `Debug` prints only the id.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    id: TokenId,
    secret: String,
}

/// An invalid token. The message does not contain the text, because it may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid token, expected carnax_<id>_<secret> with an id of 1 to {id} characters of a-z 0-9 and a secret of {min} to {max} letters and digits",
    id = limits::TOKEN_ID_BYTES_MAX,
    min = limits::TOKEN_SECRET_BYTES_MIN,
    max = limits::TOKEN_SECRET_BYTES_MAX
)]
pub struct InvalidToken;

impl Token {
    /// Creates a token from random numbers: 80 bits for the id, 256 for the secret.
    pub fn from_random(id: u128, secret: [u128; 2]) -> Self {
        let text = |number: u128| Ulid(number).to_string().to_ascii_lowercase();
        let id = text(id)[10..].parse().expect("base 32 digits are valid in an id");
        Self { id, secret: secret.map(text).concat() }
    }

    /// The public part.
    pub fn id(&self) -> &TokenId {
        &self.id
    }

    /// The hash of the secret.
    pub fn hash(&self) -> TokenHash {
        TokenHash(Sha256::digest(self.secret.as_bytes()).into())
    }

    /// The whole token, including the secret.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}_{}", self.id, self.secret)
    }
}

impl FromStr for Token {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let (id, secret) =
            text.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_')).ok_or(InvalidToken)?;
        let id = id.parse().map_err(|_| InvalidToken)?;
        let lengths = limits::TOKEN_SECRET_BYTES_MIN..=limits::TOKEN_SECRET_BYTES_MAX;
        let fits = lengths.contains(&secret.len()) && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if fits { Ok(Self { id, secret: secret.to_owned() }) } else { Err(InvalidToken) }
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The SHA-256 hash of a token's secret. `Debug` prints no content.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    /// Whether this is the hash of the token's secret; compares in constant time.
    pub fn is_of(&self, token: &Token) -> bool {
        self.0.ct_eq(&token.hash().0).into()
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenHash").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
