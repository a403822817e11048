//! The metrics of the follower of a standby.

use carnax_platform::metrics::Register;
use carnax_platform::process_metrics;
use prometheus::{IntCounter, IntGauge, Registry};

carnax_platform::metrics! {
    pub(crate) struct Metrics {
        registry: Registry();
        /// Time since the standby last had everything that the primary had acknowledged.
        age: IntGauge("carnax_standby_age_seconds");
        /// Time for which the primary's backup has been ahead of the standby.
        lag: IntGauge("carnax_standby_lag_seconds");
        /// 1 if the standby has a state that can be promoted.
        complete: IntGauge("carnax_standby_complete");
        /// Objects that the standby's state needs, and that neither bucket has intact.
        missing_objects: IntGauge("carnax_standby_missing_objects");
        /// Objects that were copied again, because the standby lacked them or had them damaged.
        repaired_objects: IntCounter("carnax_standby_repaired_objects_total");
        /// Bytes of copied objects.
        copied_bytes: IntCounter("carnax_standby_copied_bytes_total");
        /// Copied objects.
        copied_objects: IntCounter("carnax_standby_copied_objects_total");
        /// Objects that were deleted after the primary had deleted them.
        deleted_objects: IntCounter("carnax_standby_deleted_objects_total");
        /// Copies that started from a snapshot of the primary, including the first one.
        catch_ups: IntCounter("carnax_standby_catch_ups_total");
        /// Failed attempts to copy or to delete.
        failures: IntCounter("carnax_standby_failures_total");
    }
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let metrics = Self::register(&Registry::new(), "", ());
        process_metrics::register(&metrics.registry);
        metrics
    }

    pub(crate) fn count_copy(&self, bytes: u64) {
        self.copied_objects.inc();
        self.copied_bytes.inc_by(bytes);
    }
}
