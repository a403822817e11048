//! The table of reasons, which tell errors with the same code apart.
//!
//! A row is `Name = "word", Code, "sentence";`. The code decides the HTTP status and whether a retry can succeed. The
//! sentence describes a problem that has no detail of its own, with facts in place of the names in braces. A row has no
//! sentence if its problems are described where they occur, or by a list of their facts.
//!
//! Design: `docs/dev/design/errors.md`.

use std::fmt;

use super::Facts;
use crate::error_code::ErrorCode;

macro_rules! reasons {
    (@sentence) => { None };
    (@sentence $sentence:literal) => { Some($sentence) };
    ($(#[doc = $meaning:literal] $name:ident = $word:literal, $code:ident $(, $sentence:literal)?;)*) => {
        /// The cause of an error whose [`ErrorCode`] has several. Later versions add reasons.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $(#[doc = $meaning] $name,)*
        }

        impl Reason {
            /// All reasons of this version.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The value of `reason` in problem documents.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $word,)* }
            }

            /// The code of all errors with this reason.
            pub const fn code(self) -> ErrorCode {
                match self { $(Self::$name => ErrorCode::$code,)* }
            }

            /// A sentence that explains the reason. Its wording may change.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$name => $meaning.trim(),)* }
            }

            const fn template(self) -> Option<&'static str> {
                match self { $(Self::$name => reasons!(@sentence $($sentence)?),)* }
            }
        }
    };
}

reasons! {
    /// The login of the user has expired.
    LoginExpired = "login_expired", Unauthenticated;
    /// The grants or ACLs of the caller do not allow the operation.
    MissingPermission = "missing_permission", Forbidden;
    /// A request without credentials comes from a web page of another origin.
    OriginNotAllowed = "origin_not_allowed", Forbidden;
    /// A request without credentials names a host that the server does not know.
    HostNotAllowed = "host_not_allowed", Forbidden;
    /// The server would not enforce the token, user, ACL or lock-out that the request changes.
    AccessNotEnforced = "access_not_enforced", Forbidden;
    /// A token lacks a permission to connect a topic to the dead-letter topic of its queue.
    DeadLetterPermission = "dead_letter_permission", Forbidden,
        "forbidden: topic {topic}, expected {expected}; name the topic in `carnax queue alter`, with a token that may \
         read it and write the dead-letter topic";
    /// The topic is read-only for all callers.
    TopicReadOnly = "topic_read_only", Forbidden,
        "topic {topic} is read-only (read.only): it may have moved to another cluster";
    /// The topic is the audit log, which only frontends write.
    AuditLogProtected = "audit_log_protected", Forbidden,
        "topic __audit is the audit log: only frontends write it, and only its table can be changed";
    /// The schema registry is a copy of the registry at the source of a mirror.
    RegistryFollowsMirror = "registry_follows_mirror", Forbidden,
        "the registry follows mirror {expected}: register schemas at its source until the promotion";
    /// A message id belongs to another cluster, or to a topic that the queue does not have.
    ForeignMessage = "foreign_message", TopicNotFound,
        "message {actual} is not from a topic of the queue: its topic was deleted or removed, or belongs to another \
         queue or cluster";
    /// The queue that an append names does not exist, or does not read one of its topics.
    TopicNotInQueue = "topic_not_in_queue", TopicNotFound,
        "queue {expected} does not exist, or does not read topic {topic}: no worker would get the job";
    /// No record has ever had the position in a message id.
    UnknownMessage = "unknown_message", InvalidValue, "unknown message {actual}: no record has had this position";
    /// The topic is protected from deletion.
    DeletionProtected = "deletion_protected", Conflict,
        "topic {topic} is protected from deletion: set deletion.protection=false first";
    /// The change would make a mirrored topic differ from its source.
    ConfigFollowsMirror = "config_follows_mirror", Conflict,
        "topic {topic} follows a mirror: change its partitions and timestamp type at the source";
    /// The change of a queue would take dead letters from their jobs.
    DeadJobs = "dead_jobs", Conflict,
        "the change would discard dead jobs whose letters are in topic {topic}, up to {actual}: redrive or discard them first, \
         or confirm a change of settings with discard_dead=true (`carnax queue alter --discard-dead`)";
    /// More partitions would break the order of the unfinished jobs of a queue with `order=key`.
    OrderedJobs = "ordered_jobs", Conflict,
        "topic {topic} cannot get more partitions: queue {expected} has order=key and up to {actual} unfinished or dead jobs, \
         which later jobs of their keys would overtake; stop the producers, let the workers finish, and redrive or discard \
         dead jobs, or give up all jobs with `carnax queue purge {expected}`";
    /// A queue with `order=key` would run jobs from before its topic got more partitions.
    KeysMoved = "keys_moved", Conflict,
        "order=key cannot be kept: topic {topic} has jobs from before it got more partitions, which moved their keys; start \
         the queue at latest, or finish or purge these jobs with order=none first";
    /// The queue records which dead letters of another queue were sent back.
    RedriveQueue = "redrive_queue", Conflict,
        "this queue records the redrives of queue {expected}, whose finished jobs would be dead again: purge, reset or delete \
         {expected} instead";
    /// The deadline in the idempotency key of the request has passed.
    IdempotencyKeyExpired = "idempotency_key_expired", Conflict,
        "idempotency key expired: its deadline is {expected}, the time of the cluster {actual}; an earlier attempt may have \
         been stored; if there was none, check the clock of the client";
    /// The cluster does not know the temporary producer, and its epoch is older than its lifetime.
    ProducerExpired = "producer_expired", UnknownProducer,
        "temporary producer expired: the deadline of its epoch is {expected}, the time of the cluster {actual}; an earlier \
         attempt may have been stored; continue with a new epoch";
    /// A record or batch exceeds `max.message.bytes` of the topic.
    BatchTooLarge = "batch_too_large", TooLarge;
    /// The schema registry has reached one of its limits.
    RegistryFull = "registry_full", TooLarge, "schema registry full: limit {limit} {expected words}";
    /// The transaction has used up its share of a limit of the cluster.
    TransactionShareUsedUp = "transaction_share_used_up", TransactionTooLarge,
        "transaction too large: its share of {actual words} is used up, limit {limit}; abort it, and commit more often";
    /// A record for a compacted topic has no key.
    KeyRequired = "key_required", InvalidValue;
    /// A timestamp is further in the future than `message.timestamp.after.max.ms` allows.
    TimestampTooNew = "timestamp_too_new", InvalidValue;
    /// A timestamp is further in the past than `message.timestamp.before.max.ms` allows.
    TimestampTooOld = "timestamp_too_old", InvalidValue;
    /// A schema refers to a deleted version.
    ReferenceDeleted = "reference_deleted", InvalidValue, "reference \"{actual}\" names a deleted version";
    /// The caller has used up its share of the topics or partitions of the cluster.
    TopicShareUsedUp = "topic_share_used_up", InvalidValue,
        "share of {actual words} used up: limit {limit} in the cluster, part of which is kept for other clients; \
         deleted topics count until they are purged";
    /// The caller or topic has used up its share of a limit of the cluster.
    ShareUsedUp = "share_used_up", TooManyRequests,
        "share of {actual words} used up: limit {limit} in the cluster, part of which is kept for other clients";
    /// A limit of the cluster is reached.
    LimitReached = "limit_reached", TooManyRequests;
    /// The group or queue has the maximum number of members.
    GroupFull = "group_full", TooManyRequests;
    /// The queue has too many unfinished messages.
    QueueFull = "queue_full", TooManyRequests;
    /// A quota of the caller or topic is exceeded.
    QuotaExceeded = "quota_exceeded", TooManyRequests;
    /// The records to delete are not exported to the table of the topic yet.
    ExportPending = "export_pending", TooManyRequests;
    /// The topic accepts only the records of its mirror until it is promoted.
    TopicFollowsMirror = "topic_follows_mirror", Unavailable,
        "topic {topic} follows a mirror: append at its source, or run `carnax mirror promote`";
    /// The group or queue is active at the source of a mirror.
    GroupAtSource = "group_at_source", Unavailable,
        "the group is active at the source of a mirror: see `carnax mirror status {expected}`";
    /// The cluster refuses reads and writes, because its standby takes over.
    ClusterFenced = "cluster_fenced", Unavailable,
        "the cluster is fenced, because its standby takes over: use the promoted cluster";
    /// A record is not in the partition of its key, which the topic requires.
    KeyMisplaced = "key_misplaced", InvalidValue;
    /// The topic keeps each key in one partition, so it cannot get more partitions.
    PlacementEnforced = "placement_enforced", Conflict,
        "topic {topic} cannot get more partitions, because they would move its keys (key.placement.enforced): copy its \
         records to a larger topic, or set key.placement.enforced=false first";
    /// The key has a value outside of its partition.
    KeyElsewhere = "key_elsewhere", Conflict;
    /// Other partitions may have the key, and are too large to search in one request.
    KeyMayBeElsewhere = "key_may_be_elsewhere", Conflict;
    /// Another partition may have the key in records that wait behind an open transaction.
    KeyBehindTransaction = "key_behind_transaction", Unavailable;
}

impl Reason {
    /// Returns the reason with this name, or `None` if this version does not know it.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.as_str() == name)
    }

    /// Whether the same request can succeed later.
    pub const fn retryable(self) -> bool {
        self.code().retryable()
    }

    pub(super) fn sentence(self, facts: &Facts) -> Option<String> {
        let expected = facts.expected.as_deref().unwrap_or_default();
        let actual = facts.actual.as_deref().unwrap_or_default();
        let sentence = self
            .template()?
            .replace("{topic}", facts.topic.as_deref().unwrap_or_default())
            .replace("{limit}", &facts.limit.unwrap_or_default().to_string())
            .replace("{expected words}", &expected.replace('_', " "))
            .replace("{actual words}", &actual.replace('_', " "))
            .replace("{expected}", expected)
            .replace("{actual}", actual);
        Some(sentence)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
