//! The level from which each rule applies, up to the [floor](FeatureLevel::FLOOR).
//!
//! Only stored entries and snapshots can be below these levels, so only the code that replays them may name one. Other crates
//! cannot, and the tidy test checks the queries and the hints.

use super::FeatureLevel;

impl FeatureLevel {
    /// Introduced producers, idempotency keys, conditions and group offsets of append units.
    pub(crate) const GUARANTEES: Self = Self(2);
    /// Introduced the arrival time of requests with an idempotency key.
    pub(crate) const ARRIVALS: Self = Self(7);
    /// Records keep the timestamp type that was configured when they were appended, and no record counts as newer than
    /// its append.
    pub(crate) const TIMES: Self = Self(7);
    /// Limits the slices in memory.
    pub(crate) const SLICE_LIMIT: Self = Self(7);
    /// Allows several workers to merge at the same time.
    pub(crate) const PARALLEL_MERGES: Self = Self(7);
    /// Introduced idempotent producers and classic groups of Kafka clients.
    pub(crate) const KAFKA: Self = Self(8);
    /// Introduced Kafka's consumer protocol for groups, and one counter for all epochs of a group.
    pub(crate) const CONSUMER_PROTOCOL: Self = Self(9);
    /// Introduced the check of the first batch of a Kafka producer in a topic that is newer than the producer.
    pub(crate) const FIRST_BATCHES: Self = Self(11);
    /// Manifest pages keep the largest timestamp of their records, even if it is ahead of the append, so that lookups find
    /// it.
    pub(crate) const PAGE_TIMESTAMPS: Self = Self(11);
    /// Introduced inline segments.
    pub(crate) const INLINE: Self = Self(10);
    /// Introduced maintenance jobs.
    pub(crate) const JOBS: Self = Self(4);

    /// The cluster has a default for `append.durability`.
    pub(crate) const DEFAULT_DURABILITY: Self = Self::V0_3;
    /// A merged object can have several parts of one partition, and more parts.
    pub(crate) const MERGE_ROUNDS: Self = Self::V0_3;
    /// Inline segments are larger, and so is the default of `inline.bytes`.
    pub(crate) const LARGE_INLINE: Self = Self::V0_3;
    /// Records with old timestamps stay for a while after their append.
    pub(crate) const RETENTION_STAY: Self = Self::V0_3;
    /// Any text can be the name of a group.
    pub(crate) const ANY_GROUP_NAME: Self = Self::V0_3;
    /// Topic patterns can have character classes.
    pub(crate) const PATTERN_CLASSES: Self = Self::V0_3;
    /// Groups follow Kafka's rules for protocol types, subscriptions, metadata sizes and offsets.
    pub(crate) const KAFKA_GROUP_RULES: Self = Self::V0_3;
    /// Topic entries accept all of Kafka's values, and a removed timestamp limit returns to the default.
    pub(crate) const KAFKA_CONFIG_VALUES: Self = Self::V0_3;
    /// Unused Kafka producers make room for new ones.
    pub(crate) const PRODUCER_EVICTION: Self = Self::V0_3;

    /// The audit log.
    pub(crate) const AUDIT: Self = Self::V0_4;
    /// Deleted records leave all objects and table files within a deadline.
    pub(crate) const ERASURE: Self = Self::V0_4;
    /// An entry does a bounded amount of work, and later entries continue it.
    pub(crate) const BOUNDED_ENTRIES: Self = Self::V0_4;
    /// One token or queue cannot fill a limit of the cluster.
    pub(crate) const LIMIT_SHARES: Self = Self::V0_4;
    /// A rewrite can omit the records below the log start.
    pub(crate) const CUT_REPLACEMENTS: Self = Self::V0_4;
    /// A deleted topic is kept for a period.
    pub(crate) const UNDELETE: Self = Self::V0_4;
    /// A transaction keeps the partitions of a deleted topic until it ends.
    pub(crate) const TRANSACTIONS_OUTLIVE_TOPICS: Self = Self::V0_4;
    /// Records that an open transaction has hidden stay for a while after its end.
    pub(crate) const STAY_AFTER_TRANSACTION: Self = Self::V0_4;
    /// An append unit has its transaction, settlement, token, delivery times and audit mark itself, without a wrapper.
    pub(crate) const UNIT_EXTENSIONS: Self = Self::V0_4;
    /// Mirrors of other clusters.
    pub(crate) const MIRRORS: Self = Self::V0_4;
    /// Tables with `table.mode=cdc`.
    pub(crate) const CHANGE_DATA_CAPTURE: Self = Self::V0_4;
    /// Queues have backoff, postponement, errors and the settings for them.
    pub(crate) const QUEUE_RETRIES: Self = Self::V0_4;
    /// The ids of Kafka producers have a prefix that depends on the cluster.
    pub(crate) const RANDOM_PRODUCER_IDS: Self = Self::V0_4;
    /// Each new topic of a queue is checked against its rights and limits, also if only a member subscribes to it.
    pub(crate) const QUEUE_TOPIC_CHECKS: Self = Self::V0_4;
    /// Queues know the offsets without a record.
    pub(crate) const QUEUE_HOLES: Self = Self::V0_4;
    /// Retention waits for the unfinished messages of queues.
    pub(crate) const QUEUES_HOLD_RECORDS: Self = Self::V0_4;
    /// A queue keeps its dead messages, with their keys.
    pub(crate) const DEAD_MESSAGES: Self = Self::V0_4;

    /// An entry of a lower level follows the rules of the cluster's level.
    pub(crate) const RULES_OF_CLUSTER: Self = Self::V0_5;
    /// The message groups of SQS FIFO queues have their own rules for duplicates, order and expiry.
    pub(crate) const MESSAGE_GROUPS: Self = Self::V0_5;
    /// New schema ids avoid those of mirrored records.
    pub(crate) const MIRROR_SCHEMA_IDS: Self = Self::V0_5;
    /// A mirror can start at given offsets and take groups over, skips deleted records while it catches up, and treats a replaced
    /// source as diverged in a promotion.
    pub(crate) const MIRROR_POSITIONS: Self = Self::V0_5;
    /// A queue keeps its progress in a topic that is deleted or removed from it.
    pub(crate) const QUEUES_KEEP_PROGRESS: Self = Self::V0_5;
    /// Stored refusals have a reason.
    pub(crate) const STORED_REASONS: Self = Self::V0_5;
    /// Wake-ups and dead letters depend on the rights of the token that has set them.
    pub(crate) const SETTER_RIGHTS: Self = Self::V0_5;
    /// `cleanup.policy` can be empty.
    pub(crate) const EMPTY_CLEANUP_POLICY: Self = Self::V0_5;
    /// Entries store segment commits in columns.
    pub(crate) const COMMIT_COLUMNS: Self = Self::V0_5;
    /// Rewrites and manifest pages keep the append time.
    pub(crate) const REWRITES_KEEP_APPEND_TIME: Self = Self::V0_5;
    /// More workers can merge at the same time.
    pub(crate) const WIDE_ROUNDS: Self = Self::V0_5;
    /// An idempotency key can have a deadline, which the refusal at the limit of keys takes into account.
    pub(crate) const KEY_DEADLINES: Self = Self::V0_5;
    /// A queue remembers how each job has ended, and a cancelled job does not hold its record.
    pub(crate) const JOB_ENDINGS: Self = Self::V0_5;
    /// A queue can be purged, by a reset to the ends of its topics.
    pub(crate) const QUEUE_PURGE: Self = Self::V0_5;
    /// New messages, retries and scheduled jobs take turns.
    pub(crate) const QUEUE_TURNS: Self = Self::V0_5;

    /// The sequences of Kafka producers survive a restore, and follow the name of a topic through deletions.
    pub(crate) const SEQUENCES_FOLLOW_NAMES: Self = Self::V0_6;
    /// A temporary producer expires after the lifetime in its id, and its old epochs are refused afterwards.
    pub(crate) const TEMPORARY_PRODUCERS: Self = Self::V0_6;
    /// Several workers can compact keys at the same time.
    pub(crate) const PARALLEL_COMPACTION: Self = Self::V0_6;
    /// Urgent jobs have a reserve in the limit of unfinished messages, and do not wait for an overdue schedule.
    pub(crate) const PRIORITY_RESERVE: Self = Self::V0_6;
    /// A queue without an order promotes an overdue block in ranges, without reading its times.
    pub(crate) const OVERDUE_RANGES: Self = Self::V0_6;
    /// A job keeps its id through a dead letter and a redrive, and its once key follows its fate.
    pub(crate) const JOB_IDENTITY: Self = Self::V0_6;
    /// A claim of dead letters passes the gap of a restore, instead of counting its offsets as unfinished messages.
    pub(crate) const CLAIMS_PASS_GAPS: Self = Self::V0_6;
    /// A unit can name the queue that must read it, and a queue keeps its default topic when others are added.
    pub(crate) const ENQUEUE: Self = Self::V0_6;

    /// A Kafka batch names its unacknowledged predecessor, and is a duplicate only if its content matches.
    pub(crate) const BATCH_LINKS: Self = Self::V0_7;
    /// A once key also follows its job to an earlier time.
    pub(crate) const KEYS_MOVE_EARLIER: Self = Self::V0_7;
    /// A queue knows where its dead letters begin, and the commands that change it discard them or keep them all.
    pub(crate) const QUEUES_OWN_LETTERS: Self = Self::V0_7;
    /// The once keys of all jobs that a command gives up leave room, in the following entries if they are many.
    pub(crate) const KEYS_LEAVE_ROOM: Self = Self::V0_7;
    /// A once key can end when its job starts.
    pub(crate) const KEYS_UNTIL_START: Self = Self::V0_7;
    /// A Kafka client without a member can commit offsets while a transaction has offsets of its group.
    pub(crate) const COMMITS_BESIDE_TRANSACTIONS: Self = Self::V0_7;
    /// The rate of inline segments is limited, and usage counts their bytes.
    pub(crate) const INLINE_RATE: Self = Self::V0_7;
    /// The refusal of a producer beyond `producer.max` or `kafka.producer.partitions.max` names the setting.
    pub(crate) const PRODUCER_LIMIT_NAMED: Self = Self::V0_7;
    /// Large holes keep their exact bounds, mirrors report those that they copy, and the reply to a changed wake-up counts none.
    pub(crate) const LARGE_HOLES: Self = Self::V0_7;
    /// All kinds of jobs take the turns of their partition, which has a share of the unfinished messages. A full queue waits.
    pub(crate) const PARTITION_TURNS: Self = Self::V0_7;
    /// Partitions know which of their records may be outside the partition of their key.
    pub(crate) const KEY_PLACEMENT: Self = Self::V0_7;
    /// An erasure of keys ends with a search for orphans of any age, and a further sweep of its table.
    pub(crate) const LAST_ORPHAN_SEARCH: Self = Self::V0_7;
    /// A reset also forgets the deaths in a removed topic that it adds again.
    pub(crate) const RESET_FORGETS_RESUMED_DEATHS: Self = Self::V0_7;
}
