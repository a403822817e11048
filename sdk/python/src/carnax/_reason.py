"""The reasons that tell errors with the same code apart."""

from enum import StrEnum


class Reason(StrEnum):
    """The cause of an error whose code has several. Each member equals its text, and later versions add members."""

    LOGIN_EXPIRED = "login_expired"
    MISSING_PERMISSION = "missing_permission"
    ORIGIN_NOT_ALLOWED = "origin_not_allowed"
    HOST_NOT_ALLOWED = "host_not_allowed"
    ACCESS_NOT_ENFORCED = "access_not_enforced"
    DEAD_LETTER_PERMISSION = "dead_letter_permission"
    TOPIC_READ_ONLY = "topic_read_only"
    AUDIT_LOG_PROTECTED = "audit_log_protected"
    REGISTRY_FOLLOWS_MIRROR = "registry_follows_mirror"
    FOREIGN_MESSAGE = "foreign_message"
    TOPIC_NOT_IN_QUEUE = "topic_not_in_queue"
    UNKNOWN_MESSAGE = "unknown_message"
    DELETION_PROTECTED = "deletion_protected"
    CONFIG_FOLLOWS_MIRROR = "config_follows_mirror"
    DEAD_JOBS = "dead_jobs"
    ORDERED_JOBS = "ordered_jobs"
    KEYS_MOVED = "keys_moved"
    REDRIVE_QUEUE = "redrive_queue"
    IDEMPOTENCY_KEY_EXPIRED = "idempotency_key_expired"
    PRODUCER_EXPIRED = "producer_expired"
    BATCH_TOO_LARGE = "batch_too_large"
    REGISTRY_FULL = "registry_full"
    TRANSACTION_SHARE_USED_UP = "transaction_share_used_up"
    KEY_REQUIRED = "key_required"
    TIMESTAMP_TOO_NEW = "timestamp_too_new"
    TIMESTAMP_TOO_OLD = "timestamp_too_old"
    REFERENCE_DELETED = "reference_deleted"
    TOPIC_SHARE_USED_UP = "topic_share_used_up"
    SHARE_USED_UP = "share_used_up"
    LIMIT_REACHED = "limit_reached"
    GROUP_FULL = "group_full"
    QUEUE_FULL = "queue_full"
    QUOTA_EXCEEDED = "quota_exceeded"
    EXPORT_PENDING = "export_pending"
    TOPIC_FOLLOWS_MIRROR = "topic_follows_mirror"
    GROUP_AT_SOURCE = "group_at_source"
    CLUSTER_FENCED = "cluster_fenced"
    KEY_MISPLACED = "key_misplaced"
    PLACEMENT_ENFORCED = "placement_enforced"
    KEY_ELSEWHERE = "key_elsewhere"
    KEY_MAY_BE_ELSEWHERE = "key_may_be_elsewhere"
    KEY_BEHIND_TRANSACTION = "key_behind_transaction"


def parse_reason(value: object) -> Reason | str | None:
    """Converts the field of a problem document. An unknown reason stays text."""
    if not isinstance(value, str):
        return None
    try:
        return Reason(value)
    except ValueError:
        return value
