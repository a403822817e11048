//! The metrics of a metadata node. `docs/reference/metrics.md` describes them.

pub(crate) mod concerns;
pub(crate) mod group_lag;
pub(crate) mod mirrors;
pub(crate) mod queues;
pub(crate) mod standby;
pub(crate) mod tables;

use std::time::Duration;

use carnax_platform::metrics::Register;
use carnax_platform::process_metrics;
use carnax_platform::tls::{TlsMetricNames, TlsMetrics};
use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};

const TLS: TlsMetricNames = TlsMetricNames {
    expires: "carnax_metadata_tls_certificate_expires_timestamp_seconds",
    loaded: "carnax_metadata_tls_certificate_loaded_timestamp_seconds",
    failed: "carnax_metadata_tls_handshakes_failed_total",
};

carnax_platform::metrics! {
    /// The metrics of one node, in a separate registry because a process may contain several nodes.
    pub(crate) struct Metrics {
        registry: Registry();
        /// Time from a proposal to its reply.
        commit: Histogram("carnax_metadata_commit_seconds", seconds());
        /// Time until a linearizable read can be answered.
        read_index: Histogram("carnax_metadata_read_index_seconds", seconds());
        /// Calls that failed, by error code.
        refused: IntCounterVec("carnax_metadata_refused_total", ["code"]);
        /// Append units that were refused individually, by error code.
        units_refused: IntCounterVec("carnax_metadata_units_refused_total", ["code"]);
        /// 1 while this node leads.
        leading: IntGauge("carnax_metadata_leading");
        /// 1 while this node leads a cluster whose feature level is below that of its version.
        upgrade_unfinished: IntGauge("carnax_metadata_upgrade_unfinished");
        /// The Raft term.
        term: IntGauge("carnax_metadata_term");
        /// Index of the last applied Raft log entry.
        applied: IntGauge("carnax_metadata_applied_index");
        /// Raft log entries on this disk.
        log_entries: IntGauge("carnax_metadata_log_entries");
        /// Age of the oldest write to the Raft log that is not durable yet.
        unfinished_fsync_age: IntGauge("carnax_metadata_unfinished_fsync_age_milliseconds");
        /// Offset of this node's wall clock from the median of the voters, measured while leading.
        clock_offset: IntGauge("carnax_metadata_clock_offset_milliseconds");
        disk: DiskMetrics();
        state: StateGauges();
        /// Heartbeats of group members received by this leader, answered or refused.
        heartbeats: IntCounterVec("carnax_metadata_heartbeats_total", ["result"]);
        /// Group members removed by this leader because their sessions expired.
        members_expelled: IntCounter("carnax_metadata_members_expelled_total");
        /// Unused groups that were removed with their offsets to make room.
        groups_evicted: IntCounter("carnax_metadata_groups_evicted_total");
        /// Time since a quorum last confirmed the clock of group sessions; 0 without members.
        session_tick_age: IntGauge("carnax_metadata_session_tick_age_milliseconds");
        wakeups: WakeupMetrics();
        jobs: JobMetrics();
        backup: BackupMetrics();
        tls: TlsMetrics(TLS);
        /// Open connections to the RPC port.
        rpc_connections: IntGauge("carnax_metadata_rpc_connections");
        /// RPC connections that were closed because of the connection limit.
        rpc_connections_refused: IntCounter("carnax_metadata_rpc_connections_refused_total");
    }

    pub(crate) struct BackupMetrics {
        /// Time since this leader last wrote the backup; -1 if it never did.
        age: IntGauge("carnax_metadata_backup_age_seconds");
        /// Time for which log entries have waited to be archived; 0 if there are none.
        waiting: IntGauge("carnax_metadata_backup_waiting_seconds");
        /// Index of the last log entry that is known to be archived.
        archived: IntGauge("carnax_metadata_backup_archived_index");
        /// Bytes of the archive or of snapshots that this leader has written.
        bytes: IntCounterVec("carnax_metadata_backup_bytes_total", ["kind"]);
        /// Failed attempts of this leader to write the backup.
        failures: IntCounter("carnax_metadata_backup_failures_total");
    }

    pub(crate) struct DiskMetrics {
        /// Bytes of Raft log on this disk.
        log: IntGauge("carnax_metadata_log_bytes");
        /// Free space on the disk of the Raft log.
        free: IntGauge("carnax_metadata_disk_free_bytes");
        /// Size of the disk of the Raft log.
        size: IntGauge("carnax_metadata_disk_size_bytes");
        /// 1 while this node refuses writes because its disk is nearly full.
        full: IntGauge("carnax_metadata_disk_full");
    }

    pub(crate) struct WakeupMetrics {
        /// Attempts of this leader to notify a queue of commits, sent or failed.
        attempts: IntCounterVec("carnax_metadata_wakeups_total", ["result"]);
        /// Age of the oldest wake-up in progress; 0 if there is none.
        age: IntGauge("carnax_metadata_wakeup_age_seconds");
    }

    pub(crate) struct JobMetrics {
        /// Attempts of this leader to wake maintenance workers through a queue, sent or failed.
        announcements: IntCounterVec("carnax_metadata_job_announcements_total", ["result"]);
        /// Time since a maintenance job last succeeded; -1 if it never did. Measured while leading.
        age: IntGaugeVec("carnax_metadata_job_age_seconds", ["job"]);
        /// Time for which a maintenance job has been due; 0 if it is not. Measured while leading.
        due: IntGaugeVec("carnax_metadata_job_due_seconds", ["job"]);
        /// Dead objects to delete, or partitions to merge or compact. Measured while leading.
        backlog: IntGaugeVec("carnax_metadata_job_backlog", ["job"]);
        /// For how long a step of erasure has been due: in `objects` and `backup` while leading, and in the own `log`.
        erasure_overdue: IntGaugeVec("carnax_metadata_erasure_overdue_seconds", ["place"]);
        /// Time since retention was last applied; -1 if it never was. Measured while leading.
        retention_age: IntGauge("carnax_metadata_retention_age_seconds");
        /// Log start offsets that this leader has moved because of retention.
        retained: IntCounter("carnax_metadata_retained_total");
        /// Unreferenced segments that are not deleted yet.
        dead_segments: IntGauge("carnax_metadata_dead_segments");
        /// Attempts of this leader to move records to the object store, done or failed.
        flushes: IntCounterVec("carnax_metadata_flushes_total", ["result"]);
    }

    /// The size of the state.
    pub(crate) struct StateGauges {
        /// Topics in the state.
        topics: IntGauge("carnax_metadata_topics");
        /// Partitions in the state.
        partitions: IntGauge("carnax_metadata_partitions");
        /// Slices in the state.
        slices: IntGauge("carnax_metadata_slices");
        /// Number of slices above which appends are refused.
        slices_max: IntGauge("carnax_metadata_slices_max");
        /// Manifest pages, which contain old slices.
        pages: IntGauge("carnax_metadata_pages");
        /// Segments in the state.
        segments: IntGauge("carnax_metadata_segments");
        /// Bytes of records that are not in the object store yet.
        inline_bytes: IntGauge("carnax_metadata_inline_bytes");
        /// The effective value of `inline.bytes.per.second`.
        inline_rate_max: IntGauge("carnax_metadata_inline_bytes_per_second_max");
        /// Records that are neither in the object store nor in the archive of the log yet.
        inline_unarchived: IntGauge("carnax_metadata_inline_unarchived_records");
        /// Open sessions of frontends.
        sessions: IntGauge("carnax_metadata_sessions");
        /// Producers in the state.
        producers: IntGauge("carnax_metadata_producers");
        /// Idempotency keys in the state.
        idempotency_keys: IntGauge("carnax_metadata_idempotency_keys");
        /// Slices in stored responses for retries.
        remembered_slices: IntGauge("carnax_metadata_remembered_slices");
        /// Transactional ids in the state.
        transactional_ids: IntGauge("carnax_metadata_transactional_ids");
        /// Open transactions.
        open_transactions: IntGauge("carnax_metadata_open_transactions");
        /// Age of the oldest open transaction; 0 if there is none. Measured while leading.
        transaction_age: IntGauge("carnax_metadata_oldest_transaction_age_seconds");
        /// Consumer groups in the state.
        groups: IntGauge("carnax_metadata_groups");
        /// Members of all consumer groups.
        group_members: IntGauge("carnax_metadata_group_members");
    }
}

impl Metrics {
    /// # Panics
    /// If two metrics have the same name.
    pub(crate) fn new() -> Self {
        let registry = Registry::new();
        process_metrics::register(&registry);
        Self::register(&registry, "", ())
    }
}

fn seconds() -> Vec<f64> {
    prometheus::exponential_buckets(0.000_25, 2.0, 16).expect("buckets grow")
}

/// Converts a value for a gauge, which is signed.
pub(crate) fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Converts a duration for a gauge in milliseconds.
pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
