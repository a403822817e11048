//! Limits that several parts share. The relations between them are checked at compile time.

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Length of a topic name in bytes (Kafka's limit).
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Partitions per topic.
pub const TOPIC_PARTITIONS_MAX: u32 = 10_000;
/// Topics per cluster.
pub const TOPICS_MAX: usize = 100_000;
/// Partitions per cluster.
pub const PARTITIONS_MAX: usize = 1_000_000;

/// Bytes of a record batch, compressed, including the header.
pub const BATCH_BYTES_MAX: usize = 8 * MIB;
/// Default of the topic configuration `max.message.bytes` (KIP-78's default plus overhead).
pub const BATCH_BYTES_DEFAULT: usize = MIB + 12;
/// Bytes of a record batch after decompression.
pub const BATCH_DECOMPRESSED_BYTES_MAX: usize = 64 * MIB;
/// Records per record batch.
pub const BATCH_RECORDS_MAX: u32 = 1_000_000;
/// Headers per record.
pub const RECORD_HEADERS_MAX: usize = 1_000;
/// Bytes of all record batches of an append after decompression.
pub const REQUEST_DECOMPRESSED_BYTES_MAX: usize = 1024 * MIB;
/// Bytes of a stored record that can be read. Versions before 0.3 stored compressed records of any size.
pub const STORED_RECORD_BYTES_MAX: usize = 128 * MIB;
/// Headers of a stored record that can be read. Versions before 0.3 stored any number.
pub const STORED_RECORD_HEADERS_MAX: usize = 500_000;

/// Bytes of an HTTP request body.
pub const REQUEST_BODY_BYTES_MAX: usize = 16 * MIB;
/// Bytes that a frontend reads and discards after it has rejected a request, so that the client can read the response.
pub const REJECTED_BODY_BYTES_MAX: usize = 64 * MIB;
/// Records per append request in JSON or NDJSON.
pub const REQUEST_RECORDS_MAX: usize = 100_000;
/// Bytes that a fetch can request. At least one whole batch is returned.
pub const FETCH_BYTES_MAX: u64 = 16 * MIB as u64;
/// Bytes returned by a fetch without `max_bytes`.
pub const FETCH_BYTES_DEFAULT: u64 = MIB as u64;
/// Records that a fetch can request.
pub const FETCH_RECORDS_MAX: u32 = 100_000;
/// Longest wait of a long poll.
pub const FETCH_WAIT_MAX: Duration = Duration::from_secs(30);
/// Partitions per fetch request.
pub const FETCH_PARTITIONS_MAX: usize = 1_000;
/// Slices per fetch plan.
pub const PLAN_SLICES_MAX: usize = 1_000;

/// Partitions per append unit.
pub const UNIT_PARTITIONS_MAX: usize = 1_000;
/// Units per segment.
pub const SEGMENT_UNITS_MAX: usize = 4_096;
/// Bytes of a segment object, including header and footer.
pub const SEGMENT_BYTES_MAX: u64 = 256 * MIB as u64;
/// Slices per segment.
pub const SEGMENT_SLICES_MAX: usize = 100_000;
/// Batches per segment.
pub const SEGMENT_BATCHES_MAX: usize = 1_000_000;
/// Segments per commit request.
pub const COMMIT_SEGMENTS_MAX: usize = 64;
/// Bytes that the units of one segment add to the commit command.
pub const SEGMENT_COMMIT_BYTES_MAX: usize = 1_536 * KIB;
/// Bytes that one unit adds to the commit command.
pub const UNIT_COMMIT_BYTES_MAX: usize = 256 * KIB;
/// Bytes that a frontend puts into one commit command, including inline segments. Other commands wait behind it, so it
/// is no more than the largest segment needs.
pub const COMMIT_BYTES_MAX: usize = SEGMENT_COMMIT_BYTES_MAX + INLINE_SEGMENT_BYTES_MAX;

/// Bytes of an object that the metadata nodes can store until it is moved to the object store (inline segment).
pub const INLINE_SEGMENT_BYTES_MAX: usize = 128 * KIB;
/// [`INLINE_SEGMENT_BYTES_MAX`] below feature level 12.
pub const INLINE_SEGMENT_BYTES_MAX_V0_2: usize = 16 * KIB;
/// Bytes that count for an inline segment besides its object, because of its entries in memory.
pub const INLINE_SEGMENT_OVERHEAD: u64 = 256;
/// Bytes of all inline segments; default of `inline.bytes`.
pub const INLINE_BYTES: u64 = 128 * MIB as u64;
/// [`INLINE_BYTES`] below feature level 12.
pub const INLINE_BYTES_V0_2: u64 = 16 * MIB as u64;
/// Bytes of inline segments at which they are moved to the object store, unless half of `inline.bytes` is less.
pub const INLINE_FLUSH_BYTES: u64 = 16 * MIB as u64;
/// Offsets that are assigned to inline segments before these are in the archive of the log. A restore skips as many in
/// each partition.
pub const INLINE_OFFSETS_MAX: u64 = 100_000;
/// Time for which the archive of the log may lack an inline segment before further ones are refused.
pub const INLINE_ARCHIVE_DELAY_MAX: Duration = Duration::from_secs(60);
/// Age at which inline segments are moved to the object store.
pub const INLINE_AGE_MAX: Duration = Duration::from_secs(60);
/// Bytes of inline segments per fetch plan. At least one slice is returned.
pub const PLAN_INLINE_BYTES_MAX: usize = MIB;

/// Bytes of a metadata RPC message.
pub const RPC_MESSAGE_BYTES_MAX: usize = 32 * MIB;
/// Partitions and topics that a commit feed can filter by; beyond it, the feed reports all commits.
pub const WATCHED_SUBJECTS_MAX: usize = 20_000;
/// Partitions and topics that one request can add to a commit feed, and that it can remove.
pub const WATCH_CHANGES_MAX: usize = 10_000;
/// Bytes of a Raft log entry.
pub const COMMAND_BYTES_MAX: usize = 20 * MIB;

/// Maximum age of a segment at its commit, by its ULID; upper limit and default of `commit.deadline.ms`.
pub const COMMIT_DEADLINE: Duration = Duration::from_secs(15 * 60);
/// How far record timestamps can be ahead of the append in new topics (`message.timestamp.after.max.ms`, as in Kafka
/// 4).
pub const TIMESTAMP_AFTER_MAX: Duration = Duration::from_secs(60 * 60);
/// How long records are kept after the end of a transaction that has delayed them, unless `retention.ms` is shorter.
pub const RETENTION_AFTER_APPEND: Duration = Duration::from_secs(5 * 60);
/// Bytes of a text in a topic configuration.
pub const TOPIC_CONFIG_TEXT_BYTES_MAX: usize = 256;
/// Changes of `message.timestamp.type` that are stored per topic, while older records exist.
pub const TIMESTAMP_TYPES_MAX: usize = 16;
/// How far the time of a ULID can be ahead of log time.
pub const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(60);
/// Age at which an unreferenced object becomes an orphan, by its ULID; default of `orphan.age.ms`.
pub const ORPHAN_AGE: Duration = Duration::from_secs(60 * 60);
/// Maximum delay between the creation of a ULID and the appearance of its object (for example in a suspended process)
/// for the object to be found as an orphan.
pub const ORPHAN_DELAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Objects per request for orphans.
pub const FIND_ORPHANS_MAX: usize = 1_000;
/// Time between the death of an object and its deletion, so that readers with an older plan can finish; default of
/// `delete.grace.ms`.
pub const DELETE_GRACE: Duration = Duration::from_secs(15 * 60);
/// Dead objects per response.
pub const FIND_DEAD_MAX: usize = 1_000;
/// Segments and slices per page of manifests.
pub const MANIFEST_ROWS_MAX: u32 = 20_000;
/// Target size of merged slices.
pub const MERGED_BYTES_TARGET: u64 = 128 * MIB as u64;
/// Slices of at least this size are not merged again.
pub const MERGED_BYTES_ENOUGH: u64 = MERGED_BYTES_TARGET / 8;
/// Number of slices that triggers a merge; default of `merge.slices`.
pub const MERGE_SLICES: u64 = 32;
/// Slices per partition in a merge plan.
pub const MERGE_PART_SLICES_MAX: usize = 1_024;
/// Slices per merge plan.
pub const MERGE_SLICES_MAX: usize = 20_000;
/// Partitions per merge plan, unless it is a round.
pub const MERGE_PARTS_MAX: usize = 1_000;
/// Parts of a merge round, and of any replacement from feature level 12 on. Workers write one unit for each part.
pub const MERGE_ROUND_PARTS_MAX: usize = 4_096;
/// Slices per key compaction plan.
pub const COMPACT_SLICES_MAX: usize = 50_000;
/// Distinct keys per key compaction round: bounds the map of key hashes to 64 MiB.
pub const COMPACT_KEYS_MAX: usize = 900_000;
/// New bytes after which a partition is compacted again without waiting for `compact.interval.ms`.
pub const COMPACT_BYTES_ENOUGH: u64 = 32 * MIB as u64;
/// Minimum time between two key compactions of a partition; default of `compact.interval.ms`.
pub const COMPACT_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Slices per manifest page.
pub const PAGE_SLICES_MAX: usize = 4_096;
/// Old slices that are moved into a manifest page; default of `page.slices`.
pub const PAGE_SLICES: u64 = 512;
/// Partitions whose log start one command can advance.
pub const RETAIN_PARTITIONS_MAX: usize = 10_000;
/// Slices that metadata nodes keep in memory (about 1 GB) before appends are rejected; default of `slices.max`.
pub const SLICES_MAX: u64 = 10_000_000;
/// Workers that can merge concurrently.
pub const MERGE_WORKERS_MAX: usize = 64;
/// Lease of a maintenance job without a report, in log time.
pub const JOB_LEASE: Duration = Duration::from_secs(60);
/// Time after which an idle session expires, in log time.
pub const SESSION_EXPIRY: Duration = Duration::from_secs(60 * 60);
/// Sessions per cluster.
pub const SESSIONS_MAX: usize = 100_000;

/// Length of a group name in bytes.
pub const GROUP_NAME_BYTES_MAX: usize = 249;
/// Length of a member id in bytes.
pub const MEMBER_ID_BYTES_MAX: usize = 128;
/// Length of a producer id in bytes; fits a queue ARN and a message group.
pub const PRODUCER_ID_BYTES_MAX: usize = 512;
/// Length of an idempotency key in bytes.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 256;
/// Length of a principal name in bytes.
pub const PRINCIPAL_BYTES_MAX: usize = 256;
/// Length of a fencing token in bytes.
pub const FENCING_TOKEN_BYTES_MAX: usize = 64;

/// Replies that are stored per producer. With more requests in flight, a retry can be answered without offsets.
pub const PRODUCER_REPLIES: usize = 8;
/// Conditions per append unit.
pub const UNIT_CONDITIONS_MAX: usize = 1_000;
/// Offsets per offset commit, plain or as part of an append unit.
pub const GROUP_COMMIT_OFFSETS_MAX: usize = 1_000;
/// Length in bytes of the client's metadata of a committed offset.
pub const OFFSET_METADATA_BYTES_MAX: usize = 4_096;
/// Slices in all stored replies to producers and idempotency keys of a cluster.
pub const REMEMBERED_SLICES_MAX: u64 = 4_000_000;

/// Groups per cluster.
pub const GROUPS_MAX: usize = 100_000;
/// Members per group.
pub const GROUP_MEMBERS_MAX: usize = 1_000;
/// Members of all groups.
pub const MEMBERS_MAX: usize = 100_000;
/// Topics and patterns per subscription.
pub const SUBSCRIPTION_TOPICS_MAX: usize = 1_000;
/// Topics and patterns per subscription of a Kafka client with `group.protocol=consumer`.
pub const KAFKA_SUBSCRIPTION_TOPICS_MAX: usize = 10_000;
/// Topics and patterns in the subscriptions of all members.
pub const SUBSCRIBED_TOPICS_MAX: u64 = 10_000_000;
/// Distinct patterns per group; each is matched against every topic.
pub const GROUP_PATTERNS_MAX: usize = 100;
/// Partitions that can be assigned in one group.
pub const GROUP_PARTITIONS_MAX: usize = 100_000;
/// Committed offsets of all groups.
pub const GROUP_OFFSETS_MAX: u64 = 10_000_000;
/// Shortest session timeout of a group member.
pub const MEMBER_SESSION_MIN: Duration = Duration::from_secs(1);
/// Default session timeout of a group member (Kafka's `session.timeout.ms`).
pub const MEMBER_SESSION_DEFAULT: Duration = Duration::from_secs(45);
/// Longest session timeout of a group member.
pub const MEMBER_SESSION_MAX: Duration = Duration::from_secs(30 * 60);
/// Longest heartbeat interval; shorter if a third of the session timeout is shorter.
pub const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// Bytes of the protocols of a classic group member: names and metadata. Before feature level 12, 256 KiB.
pub const CLASSIC_METADATA_BYTES_MAX: usize = 2 * MIB;
/// Bytes of the protocols of all members of a classic group, and of their assignments.
pub const CLASSIC_GROUP_BYTES_MAX: usize = 8 * MIB;
/// Bytes of protocols and assignments in all classic groups.
pub const CLASSIC_BYTES_MAX: u64 = 256 * MIB as u64;
/// Protocols of a classic group member.
pub const CLASSIC_PROTOCOLS_MAX: usize = 32;
/// Length in bytes of a protocol type or the name of a protocol of classic groups.
pub const CLASSIC_NAME_BYTES_MAX: usize = 249;
/// Longest time for which the metadata leader holds a call of a classic group member.
pub const CLASSIC_WAIT_MAX: Duration = Duration::from_secs(1);
/// Default time for which the first rebalance of a classic group waits for further members.
pub const CLASSIC_INITIAL_DELAY: Duration = Duration::from_millis(500);

/// Batches per Kafka producer and partition whose offsets are stored. Kafka clients have at most this many in flight.
pub const KAFKA_BATCHES: usize = 5;
/// Time between two announcements of a frontend that serves Kafka clients.
pub const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which a silent frontend is no longer reported to Kafka clients.
pub const ANNOUNCE_EXPIRY: Duration = Duration::from_secs(6);
/// Frontends that can announce themselves.
pub const FRONTENDS_MAX: usize = 10_000;

/// Length of a transactional id in bytes.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = 512;
/// Partitions and groups per transaction.
pub const TRANSACTION_PARTITIONS_MAX: usize = 10_000;
/// Partitions and groups of all open transactions.
pub const OPEN_PARTITIONS_MAX: usize = 1_000_000;
/// Pending group offsets per transaction.
pub const TRANSACTION_OFFSETS_MAX: usize = 10_000;
/// Pending group offsets of all open transactions.
pub const PENDING_OFFSETS_MAX: usize = 1_000_000;
/// Transactional ids per page of a list.
pub const TRANSACTIONS_PAGE_MAX: u32 = 1_000;
/// Overdue transactions that one command aborts.
pub const EXPIRE_TRANSACTIONS_MAX: usize = 100;
/// Time for which a new leader aborts no transaction, so that producers can commit after an outage.
pub const TRANSACTION_EXPIRY_DELAY: Duration = Duration::from_secs(30);
/// Time for which the sequence numbers of a transactional producer are stored after its last transaction.
pub const TRANSACTION_SEQUENCES_EXPIRY: Duration = Duration::from_secs(60 * 60);

/// Queues per cluster.
pub const QUEUES_MAX: usize = 10_000;
/// Topics per queue.
pub const QUEUE_TOPICS_MAX: usize = 100;
/// Queues per topic; an append updates each of them.
pub const TOPIC_QUEUES_MAX: usize = 100;
/// Partitions of one queue; a reset visits each of them.
pub const PARTITIONS_PER_QUEUE_MAX: u64 = 10_000;
/// Partitions of a topic multiplied by its queues; the deletion of the topic visits each of them.
pub const TOPIC_QUEUE_PARTITIONS_MAX: u64 = 20_000;
/// Partitions of all queues.
pub const QUEUE_PARTITIONS_MAX: u64 = 1_000_000;
/// Partitions that a receive, a release of leases or a reset of a queue can name.
pub const QUEUE_REQUEST_PARTITIONS_MAX: usize = 10_000;
/// Messages of all queues that were delivered or read ahead and are not finished; `queue.unfinished.max` limits those of
/// one queue.
pub const UNFINISHED_MESSAGES_MAX: u64 = 1_000_000;
/// Messages per receive, and acknowledged messages per append unit.
pub const RECEIVE_MESSAGES_MAX: u32 = 1_000;
/// Key hashes per receive.
pub const READ_AHEAD_MAX: usize = 1_000;
/// Settlements per request.
pub const SETTLEMENTS_MAX: usize = 10_000;
/// Messages in the settlements of one request.
pub const SETTLED_MESSAGES_MAX: u64 = 100_000;
/// Shortest lease of a message, in milliseconds.
pub const QUEUE_LEASE_MS_MIN: u32 = 1_000;
/// Default of `lease.ms`.
pub const QUEUE_LEASE_MS_DEFAULT: u32 = 30_000;
/// Longest lease of a message, in milliseconds.
pub const QUEUE_LEASE_MS_MAX: u32 = 12 * 60 * 60 * 1_000;
/// Longest delay of a released message, in milliseconds.
pub const QUEUE_DELAY_MS_MAX: u32 = 12 * 60 * 60 * 1_000;
/// Default of `deliveries.max`.
pub const QUEUE_DELIVERIES_DEFAULT: u32 = 5;
/// Largest value of `deliveries.max`.
pub const QUEUE_DELIVERIES_MAX: u32 = 1_000;
/// Milliseconds in which a worker copies dead messages before another one takes them.
pub const DEAD_LETTER_LEASE_MS: u32 = 30_000;

/// Tables per cluster, including dropped ones whose files are not deleted yet.
pub const TABLES_MAX: usize = 10_000;
/// Tables per page of a list.
pub const TABLES_PAGE_MAX: u32 = 1_000;
/// Stored bytes of unexported records that make an export due before `table.interval.ms`.
pub const TABLE_BACKLOG_BYTES: u64 = 128 * 1024 * 1024;

/// Length of the name of a subject in bytes.
pub const SUBJECT_NAME_BYTES_MAX: usize = 512;
/// Subjects per cluster.
pub const SUBJECTS_MAX: usize = 100_000;
/// Versions per subject, including those that are marked as deleted.
pub const SUBJECT_VERSIONS_MAX: usize = 10_000;
/// Versions of all subjects.
pub const SCHEMA_VERSIONS_MAX: usize = 100_000;
/// Bytes of all registered schemas.
pub const REGISTRY_BYTES_MAX: usize = 64 * MIB;
/// Highest schema id and version number. Clients use signed 32-bit integers.
pub const SCHEMA_NUMBER_MAX: u32 = i32::MAX.unsigned_abs();
/// Schema ids that are skipped after a restore, because the lost tail may have assigned them.
pub const SCHEMA_IDS_SKIPPED: u32 = 10_000;
/// Schemas that one schema refers to, directly or not.
pub const SCHEMA_REFERENCES_MAX: usize = 1_000;
/// Length of a chain of references between schemas.
pub const SCHEMA_REFERENCE_DEPTH_MAX: usize = 32;
/// Schemas or versions per query.
pub const SCHEMAS_PAGE_MAX: usize = 10_000;

/// Length of a wake-up name in bytes.
pub const WAKEUP_NAME_BYTES_MAX: usize = 64;
/// Length of a queue URL in bytes.
pub const WAKEUP_QUEUE_BYTES_MAX: usize = 512;
/// Wake-ups per topic.
pub const TOPIC_WAKEUPS_MAX: usize = 16;
/// Wake-ups per cluster.
pub const WAKEUPS_MAX: usize = 10_000;
/// Longest time over which commits are combined into one event.
pub const WAKEUP_WINDOW_MAX: Duration = Duration::from_secs(60);
/// Default time over which commits are combined into one event.
pub const WAKEUP_WINDOW_DEFAULT: Duration = Duration::from_millis(100);
/// Partitions per event; keeps it well below the size limit of queue messages.
pub const EVENT_PARTITIONS_MAX: usize = 1_000;

/// Length in bytes of the public part of an access token.
pub const TOKEN_ID_BYTES_MAX: usize = 32;
/// Minimum length of the secret of an access token, in bytes.
pub const TOKEN_SECRET_BYTES_MIN: usize = 32;
/// Maximum length of the secret of an access token, in bytes.
pub const TOKEN_SECRET_BYTES_MAX: usize = 128;
/// Length in bytes of the description of an access token.
pub const TOKEN_DESCRIPTION_BYTES_MAX: usize = 256;
/// Grants per access token.
pub const TOKEN_GRANTS_MAX: usize = 64;
/// Longest time from now for which a signed URL is accepted.
pub const READ_URL_EXPIRY_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Access tokens per cluster.
pub const TOKENS_MAX: usize = 10_000;
/// Tokens per page of a list.
pub const TOKENS_PAGE_MAX: u32 = 1_000;
/// Precision of the last use of a token.
pub const TOKEN_USE_GRAIN: Duration = Duration::from_secs(60 * 60);

/// Topics, and tokens, per usage report.
pub const USAGE_REPORT_ROWS_MAX: usize = 1_000;
/// Topics, and tokens, per page of a usage response.
pub const USAGE_PAGE_MAX: u32 = 1_000;
/// Processes whose last usage report is stored; beyond it, the least recent one is evicted.
pub const USAGE_REPORTERS_MAX: usize = 10_000;
/// Time for which the last report of a process is stored, in log time. Longer than any process retries a report.
pub const USAGE_REPORTER_EXPIRY: Duration = Duration::from_secs(60 * 60);
/// Time for which a process retries a usage report.
pub const USAGE_REPEAT_MAX: Duration = Duration::from_secs(30 * 60);

/// Metadata nodes per cluster, including learners.
pub const NODES_MAX: usize = 64;
/// Length in bytes of an address, and of the name of a frontend.
pub const ADDRESS_BYTES_MAX: usize = 512;

const _: () = {
    assert!(BATCH_BYTES_DEFAULT <= BATCH_BYTES_MAX);
    assert!(BATCH_BYTES_MAX <= REQUEST_BODY_BYTES_MAX);
    assert!(BATCH_BYTES_MAX as u64 <= FETCH_BYTES_MAX);
    assert!(BATCH_BYTES_MAX <= BATCH_DECOMPRESSED_BYTES_MAX);
    assert!(REQUEST_BODY_BYTES_MAX as u64 * 2 <= SEGMENT_BYTES_MAX);
    assert!(REQUEST_BODY_BYTES_MAX < REJECTED_BODY_BYTES_MAX);
    assert!(UNIT_COMMIT_BYTES_MAX <= SEGMENT_COMMIT_BYTES_MAX);
    assert!(COMMIT_BYTES_MAX * 2 <= COMMAND_BYTES_MAX);
    assert!(COMMAND_BYTES_MAX < RPC_MESSAGE_BYTES_MAX);
    // The plans of several partitions end after `FETCH_BYTES_MAX` of inline bytes.
    assert!((FETCH_BYTES_MAX + INLINE_SEGMENT_BYTES_MAX as u64) * 3 / 2 < RPC_MESSAGE_BYTES_MAX as u64);
    assert!(INLINE_SEGMENT_BYTES_MAX as u64 <= INLINE_BYTES);
    assert!(WATCH_CHANGES_MAX * 2 * 64 < RPC_MESSAGE_BYTES_MAX);
    assert!(UNIT_PARTITIONS_MAX <= SEGMENT_SLICES_MAX);
    assert!(MERGED_BYTES_TARGET < SEGMENT_BYTES_MAX);
    assert!(MERGE_PARTS_MAX <= MERGE_ROUND_PARTS_MAX && MERGE_ROUND_PARTS_MAX <= SEGMENT_UNITS_MAX);
    assert!(MERGE_PARTS_MAX <= SEGMENT_SLICES_MAX && MERGE_PART_SLICES_MAX <= MERGE_SLICES_MAX);
    assert!(COMMIT_DEADLINE.as_secs() < SESSION_EXPIRY.as_secs());
    assert!(COMMIT_DEADLINE.as_secs() + CLOCK_AHEAD_MAX.as_secs() < ORPHAN_AGE.as_secs());
    assert!(TOPIC_PARTITIONS_MAX as usize <= PARTITIONS_MAX);
    assert!(MEMBER_SESSION_MIN.as_secs() <= MEMBER_SESSION_DEFAULT.as_secs());
    assert!(MEMBER_SESSION_DEFAULT.as_secs() <= MEMBER_SESSION_MAX.as_secs());
    assert!(GROUP_MEMBERS_MAX <= MEMBERS_MAX);
    assert!(CLASSIC_METADATA_BYTES_MAX <= CLASSIC_GROUP_BYTES_MAX);
    assert!(CLASSIC_GROUP_BYTES_MAX * 2 < COMMAND_BYTES_MAX);
    assert!(CLASSIC_WAIT_MAX.as_millis() <= MEMBER_SESSION_MIN.as_millis());
    assert!(ANNOUNCE_INTERVAL.as_millis() * 3 <= ANNOUNCE_EXPIRY.as_millis());
    assert!(USAGE_REPEAT_MAX.as_secs() < USAGE_REPORTER_EXPIRY.as_secs());
};
