//! The feature level from which a frontend may use each feature. Code compares levels with these names, and with a release only
//! where the version of a program matters.
//!
//! Design: `docs/dev/design/feature-levels.md`.

/// Idempotent producers and classic groups of Kafka clients.
pub const PRODUCERS_AND_GROUPS: u32 = 8;
/// Kafka groups whose assignments the metadata nodes compute.
pub const CONSUMER_PROTOCOL: u32 = 9;

/// The level of version 0.3.
pub const V0_3: u32 = 12;
/// Queues and share groups.
pub const QUEUES: u32 = V0_3;
/// The schema registry.
pub const SCHEMA_REGISTRY: u32 = V0_3;
/// Kafka transactions.
pub const TRANSACTIONS: u32 = V0_3;
/// Larger inline segments, and a larger default of `inline.bytes`.
pub const LARGE_INLINE: u32 = V0_3;
/// Any text as the name of a group or the id of a member.
pub const ANY_GROUP_NAME: u32 = V0_3;
/// Character classes in topic patterns.
pub const PATTERN_CLASSES: u32 = V0_3;

/// The level of version 0.4.
pub const V0_4: u32 = 13;
/// Users and ACLs.
pub const ACLS: u32 = V0_4;
/// The audit log.
pub const AUDIT: u32 = V0_4;
/// Mirrors of other clusters.
pub const MIRRORS: u32 = V0_4;
/// Backoff, postponement and errors of messages, and the settings for them.
pub const QUEUE_RETRIES: u32 = V0_4;
/// Pausing a queue, and listing and redriving its messages.
pub const QUEUE_OPERATION: u32 = V0_4;
/// Delivery times of records.
pub const SCHEDULING: u32 = V0_4;
/// Deleted topics are kept for a period.
pub const UNDELETE: u32 = V0_4;
/// Erasure of keys, and its deadline.
pub const ERASURE: u32 = V0_4;
/// Rewrites of tables, and the formats that version 0.3 cannot read, such as those of compacted tables.
pub const TABLE_REWRITES: u32 = V0_4;

/// The level of version 0.5.
pub const V0_5: u32 = 14;
/// Disabled principals.
pub const DISABLED_PRINCIPALS: u32 = V0_5;
/// Declaring, purging and resetting a queue over HTTP.
pub const QUEUE_MANAGEMENT: u32 = V0_5;
/// Ids of single messages.
pub const MESSAGE_IDS: u32 = V0_5;
/// An erasure compares decoded keys.
pub const DECODED_ERASURE: u32 = V0_5;
/// A member's patterns match only the topics that it may read.
pub const PATTERN_FILTERS: u32 = V0_5;
/// A mirror can take a group over from its source.
pub const MIRROR_TAKES_GROUPS: u32 = V0_5;
/// Tables store their doubts and stops, and can be repaired.
pub const TABLE_CONDITION: u32 = V0_5;
/// The manifests of tables have the sizes of columns.
pub const TABLE_COLUMN_SIZES: u32 = V0_5;
/// Tables remove the wrappers of values.
pub const TABLE_UNWRAPPING: u32 = V0_5;

/// The level of version 0.6.
pub const V0_6: u32 = 15;
/// The repair of a table can be undone.
pub const REPAIR_UNDO: u32 = V0_6;
/// A rewrite of a table can store the values that its owner has confirmed for new columns.
pub const CONFIRMED_COLUMNS: u32 = V0_6;
/// The metadata file of a table is right without the catalog: it has a UUID in its name, exact times and no swept snapshots.
pub const STANDALONE_METADATA: u32 = V0_6;
/// A job keeps its id and its once key through death and redrive, and a key can end with its job.
pub const JOB_IDENTITY: u32 = V0_6;
/// An append can name the queue that must read it, and a queue keeps its default topic.
pub const ENQUEUE: u32 = V0_6;

/// The level of version 0.7.
pub const V0_7: u32 = 16;
/// Waits for a frontend do not count against the timeout of a transaction.
pub const TRANSACTION_WAITS: u32 = V0_7;
/// The metadata nodes limit the rate of inline segments, and count their bytes.
pub const INLINE_RATE: u32 = V0_7;
/// A table follows the migrations that were declared, and its owner can accept confused keys. Version 0.6 would forget both.
pub const TABLE_DECLARATIONS: u32 = V0_7;
/// A mirror reports the large holes that it copies.
pub const COPIED_HOLES: u32 = V0_7;
/// The metadata file of a table forbids engines to delete its files.
pub const PROTECTED_TABLES: u32 = V0_7;
/// A table keeps some snapshots from before its newest ones. An erasure by version 0.6 could miss their rows.
pub const SPARSE_HISTORY: u32 = V0_7;
/// A purge, reset or deletion of a queue also discards its dead letters, and other changes keep them.
pub const QUEUES_OWN_LETTERS: u32 = V0_7;
/// A once key can end when its job starts.
pub const KEYS_UNTIL_START: u32 = V0_7;
/// Limits on the rate and the concurrency of a queue.
pub const QUEUE_LIMITS: u32 = V0_7;
/// The metadata nodes know which records may be outside the partition of their key.
pub const KEY_PLACEMENT: u32 = V0_7;
/// The metadata nodes store a Kafka batch only directly after its unacknowledged predecessor.
pub const BATCH_LINKS: u32 = V0_7;

/// The level of version 0.8.
pub const V0_8: u32 = 17;
