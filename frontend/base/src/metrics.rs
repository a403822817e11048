//! The metrics of a frontend.

use std::time::Duration;

use carnax_core::usage::StoreRequests;
use carnax_object_store::HedgeCounts;
use carnax_platform::metrics::Register;
use carnax_platform::process_metrics;
use carnax_platform::tls::{TlsMetricNames, TlsMetrics};
use prometheus::{
    Encoder, Histogram, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry, TextEncoder,
};

/// Histogram buckets from 0.5 ms to 30 s.
const SECONDS: [f64; 15] =
    [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0];

const TLS: TlsMetricNames = TlsMetricNames {
    expires: "carnax_frontend_tls_certificate_expires_timestamp_seconds",
    loaded: "carnax_frontend_tls_certificate_loaded_timestamp_seconds",
    failed: "carnax_frontend_tls_handshakes_failed_total",
};

carnax_platform::metrics! {
    /// The metrics of one frontend, in their own registry.
    pub struct Metrics {
        registry: Registry();
        /// Time from accepting an append to its acknowledgement
        acknowledge_seconds: Histogram("carnax_frontend_acknowledge_seconds", SECONDS.to_vec());
        /// Wait of an append for the PUT budget; less with append.durability=quorum, larger batches or more
        /// --puts-per-second (13 USD a month each on S3)
        put_budget_wait_seconds: Histogram("carnax_frontend_put_budget_wait_seconds", SECONDS.to_vec());
        /// Segments that were uploaded without waiting for the shared PUT budget, because a writer was blocked
        blocked_uploads: IntCounter("carnax_frontend_blocked_uploads_total");
        /// Segment upload time, with retries
        upload_seconds: Histogram("carnax_frontend_upload_seconds", SECONDS.to_vec());
        /// Segment commit time, with retries
        commit_seconds: Histogram("carnax_frontend_commit_seconds", SECONDS.to_vec());
        /// Time of a fetch, without waiting for new records
        fetch_seconds: Histogram("carnax_frontend_fetch_seconds", SECONDS.to_vec());
        /// Bytes of committed segments
        appended_bytes: IntCounter("carnax_frontend_appended_bytes_total");
        /// Accepted append units
        appended_units: IntCounter("carnax_frontend_appended_units_total");
        /// Appends recognized as retries
        duplicates: IntCounterVec("carnax_frontend_duplicates_total", ["by"]);
        /// Rejected append units
        units_refused: IntCounterVec("carnax_frontend_units_refused_total", ["code"]);
        /// Out-of-order requests that waited for their producer's preceding request
        sequence_holds: IntCounter("carnax_frontend_sequence_holds_total");
        /// Object store requests sent again because they were slow
        hedged_requests: IntCounterVec("carnax_frontend_hedged_requests_total", ["operation"]);
        /// Hedged requests whose second copy was faster
        hedged_requests_won: IntCounterVec("carnax_frontend_hedged_requests_won_total", ["operation"]);
        /// Committed segments
        segments: IntCounter("carnax_frontend_segments_total");
        inline: InlineMetrics();
        /// Requests to the object store, with retries
        store_requests: IntCounterVec("carnax_frontend_store_requests_total", ["operation"]);
        /// Bytes of record batches read for fetches
        fetched_bytes: IntCounter("carnax_frontend_fetched_bytes_total");
        /// Partitions in queries for fetch plans
        planned_partitions: IntCounter("carnax_frontend_planned_partitions_total");
        /// Requests to a metadata node to confirm that the commit feed is current
        feed_confirmations: IntCounter("carnax_frontend_feed_confirmations_total");
        /// Ranges found in the read cache
        cache_hits: IntCounter("carnax_frontend_cache_hits_total");
        /// Ranges read from the object store
        cache_misses: IntCounter("carnax_frontend_cache_misses_total");
        /// Bytes in the read cache
        cache_bytes: IntGauge("carnax_frontend_cache_bytes");
        /// Open connections
        connections: IntGauge("carnax_frontend_connections");
        health: HealthMetrics();
        /// Requests answered with an error
        problems: IntCounterVec("carnax_frontend_problems_total", ["code"]);
        access: AccessMetrics();
        kafka: KafkaMetrics();
        /// Sessions closed because the outcome of a segment commit was unknown
        sessions_abandoned: IntCounter("carnax_frontend_sessions_abandoned_total");
        maintenance: MaintenanceMetrics();
        polling: PollingMetrics();
        queues: QueueMetrics();
        tables: TableMetrics();
        tls: TlsMetrics(TLS);
    }

    /// Segments that are sent to the metadata nodes instead of the object store.
    pub struct InlineMetrics {
        /// Bytes of committed segments that were sent to the metadata nodes instead of the object store
        bytes: IntCounter("carnax_frontend_inline_bytes_total");
        /// Segments that the metadata nodes did not store, so that they were uploaded
        refused: IntCounter("carnax_frontend_inline_refused_total");
    }

    pub struct HealthMetrics {
        /// 1 while this frontend reaches no metadata leader
        leader_unreachable: IntGauge("carnax_frontend_metadata_leader_unreachable");
        /// 1 while the object store does not answer this frontend, or denies its uploads or reads
        store_unreachable: IntGauge("carnax_frontend_object_store_unreachable");
    }

    pub struct AccessMetrics {
        /// Authentications by outcome
        authentications: IntCounterVec("carnax_frontend_authentications_total", ["outcome"]);
        /// Audit events that were lost because the buffer was full
        audit_dropped: IntCounter("carnax_frontend_audit_dropped_total");
        /// Failed appends to the audit log
        audit_failures: IntCounter("carnax_frontend_audit_failures_total");
        /// Failed reloads of the identity `file`, and failed refreshes of the `keys` of its providers
        identity_failures: IntCounterVec("carnax_frontend_identity_failures_total", ["of"]);
        /// Queries for access tokens
        token_lookups: IntCounter("carnax_frontend_token_lookups_total");
        /// Requests rejected because a quota of a token or a topic was exceeded
        quota_refusals: IntCounterVec("carnax_frontend_quota_refusals_total", ["of", "direction", "measure"]);
        /// Requests in progress, including streams
        requests: IntGauge("carnax_frontend_requests");
    }

    pub struct KafkaMetrics {
        /// Open connections of Kafka clients
        connections: IntGauge("carnax_frontend_kafka_connections");
        /// Requests of Kafka clients
        requests: IntCounterVec("carnax_frontend_kafka_requests_total", ["api"]);
    }

    pub struct PollingMetrics {
        /// Messages of polled queues: done (committed, duplicate or dead-lettered) or given_back
        messages: IntCounterVec("carnax_frontend_polled_messages_total", ["queue", "result"]);
        /// Unix time of the last successful poll of a queue
        received: IntGaugeVec("carnax_frontend_poll_success_timestamp_seconds", ["queue"]);
    }

    pub struct QueueMetrics {
        /// Messages of queues that were leased and read for workers
        received: IntCounter("carnax_frontend_queue_received_messages_total");
        /// Leased messages that were given back undelivered, because the response was full or the client had gone
        returned: IntCounter("carnax_frontend_queue_returned_messages_total");
        /// Receipts with the result lease_lost; a longer lease.ms or renewals avoid repeated work
        leases_lost: IntCounter("carnax_frontend_queue_lost_leases_total");
        /// Records appended to dead-letter topics
        dead_letters: IntCounter("carnax_frontend_dead_letters_total");
        /// Dead letters without the content of their message, which was too large or damaged
        dead_letters_omitted: IntCounter("carnax_frontend_dead_letters_omitted_total");
    }

    pub struct TableMetrics {
        /// Committed exports of tables
        exports: IntCounter("carnax_frontend_table_exports_total");
        /// Rows that exports have written; rebuilds and compacted topics write a row again
        rows: IntCounter("carnax_frontend_table_rows_total");
        /// Exported rows whose value did not fit the columns, so that they have an _error
        error_rows: IntCounter("carnax_frontend_table_error_rows_total");
        /// Records that exports have decoded, including repetitions
        decoded_records: IntCounter("carnax_frontend_table_decoded_records_total");
        /// Committed merges of small table files
        merges: IntCounter("carnax_frontend_table_merges_total");
        /// Table commits that were refused because another one came first
        conflicts: IntCounter("carnax_frontend_table_conflicts_total");
        /// Bytes of uploaded table files
        written_bytes: IntCounter("carnax_frontend_table_written_bytes_total");
        /// Table files deleted by sweeps
        deleted_files: IntCounter("carnax_frontend_table_deleted_files_total");
        /// Time until the catalog has the version for a reader, including its export
        load_seconds: Histogram("carnax_frontend_table_load_seconds", SECONDS.to_vec());
    }

    pub struct MaintenanceMetrics {
        /// Deleted objects that were uploaded but never committed
        orphans_deleted: IntCounter("carnax_frontend_orphans_deleted_total");
        /// Bytes of deleted objects that were never committed
        orphan_bytes_deleted: IntCounter("carnax_frontend_orphan_bytes_deleted_total");
        /// Deleted objects without live slices
        dead_deleted: IntCounter("carnax_frontend_dead_objects_deleted_total");
        /// Bytes of deleted objects without live slices
        dead_bytes_deleted: IntCounter("carnax_frontend_dead_bytes_deleted_total");
        /// Objects written by merges
        merges: IntCounter("carnax_frontend_merges_total");
        /// Slices replaced by merges
        merged_slices: IntCounter("carnax_frontend_merged_slices_total");
        /// Bytes written by merges
        merged_bytes: IntCounter("carnax_frontend_merged_bytes_total");
        /// Merge results discarded because the slices had changed
        merges_lost: IntCounter("carnax_frontend_merges_lost_total");
        /// Attempts to merge that were postponed because appends saturated the frontend
        merges_postponed: IntCounter("carnax_frontend_merges_postponed_total");
        /// Completed rounds of key compaction
        compactions: IntCounter("carnax_frontend_compactions_total");
        /// Bytes written by key compaction
        compacted_bytes: IntCounter("carnax_frontend_compacted_bytes_total");
        /// Records removed by key compaction
        compacted_records: IntCounter("carnax_frontend_compacted_records_total");
        /// Rounds of key compaction discarded because the slices had changed
        compactions_lost: IntCounter("carnax_frontend_compactions_lost_total");
        /// Manifest pages written
        pages: IntCounter("carnax_frontend_pages_total");
        /// Failed maintenance jobs
        failures: IntCounter("carnax_frontend_maintenance_failures_total");
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    pub fn new() -> Self {
        let registry = Registry::new();
        process_metrics::register(&registry);
        Self::register(&registry, "", ())
    }

    /// Counts the time of an acknowledged append, and the part of it for the PUT budget.
    pub fn observe_append(&self, time: Duration, budget_wait: Duration) {
        self.acknowledge_seconds.observe(time.as_secs_f64());
        self.put_budget_wait_seconds.observe(budget_wait.as_secs_f64());
    }

    pub(crate) fn count_store_requests(&self, requests: StoreRequests, hedges: &HedgeCounts) {
        for (counter, counts) in [
            (&self.store_requests, requests),
            (&self.hedged_requests, hedges.sent),
            (&self.hedged_requests_won, hedges.won),
        ] {
            let StoreRequests { put, get, head, list, delete } = counts;
            for (operation, count) in
                [("put", put), ("get", get), ("head", head), ("list", list), ("delete", delete)]
            {
                counter.with_label_values(&[operation]).inc_by(count);
            }
        }
    }

    /// All metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        let mut text = Vec::new();
        if let Err(error) = TextEncoder::new().encode(&self.registry.gather(), &mut text) {
            tracing::warn!(%error, "failed to render metrics");
        }
        String::from_utf8(text).unwrap_or_default()
    }
}
