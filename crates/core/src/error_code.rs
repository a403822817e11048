//! Stable error codes. Each defines the HTTP status, whether the request can be retried, and whether it may have had an
//! effect.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Whether a failed request may have had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SideEffects {
    /// The request had no effect and will have none.
    None,
    /// The request may have had an effect, or may still have one.
    Possible,
}

macro_rules! error_codes {
    ($($(#[$meta:meta])* $name:ident = $word:literal, $status:literal, $retryable:literal, $effects:ident;)*) => {
        /// A stable error code. Later versions add codes, which a problem document has as text.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
        pub enum ErrorCode {
            $($(#[$meta])* #[serde(rename = $word)] $name,)*
        }

        impl ErrorCode {
            /// All codes, in the order of their declaration.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The code in problem documents.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $word,)* }
            }

            /// The HTTP status of a problem with this code.
            pub const fn status(self) -> u16 {
                match self { $(Self::$name => $status,)* }
            }

            /// Whether the same request can succeed later.
            pub const fn retryable(self) -> bool {
                match self { $(Self::$name => $retryable,)* }
            }

            /// Whether the failed request may have had an effect.
            pub const fn side_effects(self) -> SideEffects {
                match self { $(Self::$name => SideEffects::$effects,)* }
            }
        }
    };
}

error_codes! {
    /// The request cannot be parsed: invalid JSON, base64 or record batch.
    Malformed = "malformed", 400, false, None;
    /// The checksum of a record batch does not match its bytes.
    CorruptBatch = "corrupt_batch", 400, false, None;
    /// The token is missing, unknown, expired or revoked.
    Unauthenticated = "unauthenticated", 401, false, None;
    /// The caller lacks a permission, or the resource allows this operation to no caller.
    Forbidden = "forbidden", 403, false, None;
    /// A newer epoch of the producer or member exists.
    Fenced = "fenced", 403, false, None;
    /// A newer process has the instance id of the group member.
    InstanceFenced = "instance_fenced", 403, false, None;
    /// The API has no such path.
    RouteNotFound = "route_not_found", 404, false, None;
    /// The topic does not exist.
    TopicNotFound = "topic_not_found", 404, false, None;
    /// The topic has no such partition.
    PartitionNotFound = "partition_not_found", 404, false, None;
    /// The metadata node does not exist.
    NodeNotFound = "node_not_found", 404, false, None;
    /// The group does not exist.
    GroupNotFound = "group_not_found", 404, false, None;
    /// The queue does not exist.
    QueueNotFound = "queue_not_found", 404, false, None;
    /// The topic has no table.
    TableNotFound = "table_not_found", 404, false, None;
    /// The topic has no such wake-up, or it was changed concurrently.
    WakeupNotFound = "wakeup_not_found", 404, false, None;
    /// The access token does not exist.
    TokenNotFound = "token_not_found", 404, false, None;
    /// The transactional id is unknown, or has another producer id.
    TransactionNotFound = "transaction_not_found", 404, false, None;
    /// The group has no such member: it left, or its session expired. Join again.
    UnknownMember = "unknown_member", 404, false, None;
    /// The path does not support this method.
    MethodNotAllowed = "method_not_allowed", 405, false, None;
    /// The request body was not received in time.
    RequestTimeout = "request_timeout", 408, true, None;
    /// The topic exists with another configuration or partition count.
    TopicExists = "topic_exists", 409, false, None;
    /// The topic id belongs to a deleted topic; another topic has the name now.
    TopicRecreated = "topic_recreated", 409, false, None;
    /// The partition count used for routing is no longer current, or a key has moved or has records in another partition.
    StaleRouting = "stale_routing", 409, true, None;
    /// The sequence does not follow the last one.
    SequenceGap = "sequence_gap", 409, false, None;
    /// The producer is not known (or no longer known) and does not start at sequence 0.
    UnknownProducer = "unknown_producer", 409, false, None;
    /// The partition is assigned to another member of the group, or to none.
    NotOwner = "not_owner", 409, false, None;
    /// The group is rebalancing: join again.
    Rebalancing = "rebalancing", 409, false, None;
    /// The group has members.
    GroupNotEmpty = "group_not_empty", 409, false, None;
    /// No transaction is open, or it does not include the partition or group.
    InvalidTransactionState = "invalid_transaction_state", 409, false, None;
    /// The lease of the message or maintenance job has ended, or another worker has taken it.
    LeaseLost = "lease_lost", 409, false, None;
    /// The feature level of the cluster is too low for this operation; upgrade the cluster.
    FeatureLevelTooLow = "feature_level_too_low", 409, false, None;
    /// The current state of the cluster does not allow the change.
    Conflict = "conflict", 409, false, None;
    /// The offset is below the log start.
    OffsetBelowLogStart = "offset_below_log_start", 410, false, None;
    /// A condition of the append does not hold.
    ConditionFailed = "condition_failed", 412, false, None;
    /// A body, batch or unit exceeds its limit.
    TooLarge = "too_large", 413, false, None;
    /// The transaction has too many partitions or offsets.
    TransactionTooLarge = "transaction_too_large", 413, false, None;
    /// The route does not support this content type.
    UnsupportedMediaType = "unsupported_media_type", 415, false, None;
    /// The offset is above the high watermark.
    OffsetAboveHighWatermark = "offset_above_high_watermark", 416, false, None;
    /// A value is well-formed but not allowed.
    InvalidValue = "invalid_value", 422, false, None;
    /// The idempotency key or sequence was used before with another body.
    BodyMismatch = "body_mismatch", 422, false, None;
    /// A quota or a limit on concurrent work is reached; retry later.
    TooManyRequests = "too_many_requests", 429, true, None;
    /// The request headers exceed their limit.
    HeadersTooLarge = "headers_too_large", 431, false, None;
    /// A stored batch is corrupt; other batches can still be read.
    DamagedBatch = "damaged_batch", 500, false, None;
    /// An internal error.
    Internal = "internal", 500, false, Possible;
    /// The server cannot process the request at the moment.
    Unavailable = "unavailable", 503, true, None;
    /// No majority of the metadata nodes is reachable.
    NoQuorum = "no_quorum", 503, true, None;
    /// The server is shutting down and accepts no new requests.
    Draining = "draining", 503, true, None;
    /// The object store fails or throttles requests.
    ObjectStoreUnavailable = "object_store_unavailable", 503, true, None;
    /// The time of the segment is too far from log time; the frontend uploads it again under a new id.
    StaleSegment = "stale_segment", 503, true, None;
    /// The metadata nodes cannot store the segment themselves; the frontend uploads it.
    UploadRequired = "upload_required", 503, true, None;
    /// The frontend's session is not known, or no longer known.
    SessionExpired = "session_expired", 503, true, None;
    /// The commit number is neither the last nor the next one of the session.
    StaleCommitNumber = "stale_commit_number", 503, false, Possible;
    /// The cluster was restored under a newer incarnation.
    StaleIncarnation = "stale_incarnation", 503, true, None;
    /// This metadata node is not the leader; the details may name the leader.
    NotLeader = "not_leader", 503, true, None;
    /// The change was sent but not answered; it may have been applied.
    OutcomeUnknown = "outcome_unknown", 504, true, Possible;
    /// The disk of the metadata leader is nearly full, and no other node has taken over.
    DiskFull = "disk_full", 503, true, None;
    /// The clocks of the metadata nodes and the object store do not agree on the time.
    ClockUncertain = "clock_uncertain", 503, true, None;
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_only_an_unknown_outcome_is_retryable_with_side_effects() {
        for (position, code) in ErrorCode::ALL.iter().enumerate() {
            assert!(
                !ErrorCode::ALL[..position].iter().any(|other| other.as_str() == code.as_str()),
                "{code} is not unique"
            );
            assert!((400..600).contains(&code.status()), "{code}");
            if code.retryable() && code.side_effects() == SideEffects::Possible {
                assert_eq!(*code, ErrorCode::OutcomeUnknown);
            }
        }
    }
}
