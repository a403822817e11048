/** The reasons that this version knows. */
export const REASONS = [
  'login_expired',
  'missing_permission',
  'dead_letter_permission',
  'topic_read_only',
  'audit_log_protected',
  'registry_follows_mirror',
  'foreign_message',
  'unknown_message',
  'deletion_protected',
  'config_follows_mirror',
  'idempotency_key_expired',
  'batch_too_large',
  'registry_full',
  'transaction_share_used_up',
  'key_required',
  'timestamp_too_new',
  'timestamp_too_old',
  'reference_deleted',
  'topic_share_used_up',
  'share_used_up',
  'limit_reached',
  'group_full',
  'queue_full',
  'quota_exceeded',
  'export_pending',
  'topic_follows_mirror',
  'group_at_source',
  'cluster_fenced',
] as const;

/** The cause of an error whose code has several. Newer servers may send any other text. */
export type Reason = (typeof REASONS)[number] | (string & {});
