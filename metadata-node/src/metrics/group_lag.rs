//! The lag of consumer groups. Only the leader exports it, so that each series exists once, and computes it for each
//! scrape, so that no series remains for deleted groups and topics.

use carnax_metadata_state::answer::{LargestLags, PartitionLag};
use carnax_platform::metrics::Register;
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, IntGaugeVec, Registry};

use super::signed;

/// Maximum number of partitions with their own series.
pub(crate) const SERIES_MAX: usize = 10_000;

carnax_platform::metrics! {
    pub(crate) struct LagMetrics {
        /// Upper bound of the records that a consumer group has not read yet. Measured while leading.
        records: IntGaugeVec("carnax_metadata_group_lag_records", ["group", "topic", "partition"]);
        /// Partitions without a series for their lag, because there are too many. Measured while leading.
        omitted: IntGauge("carnax_metadata_group_lag_omitted");
    }
}

pub(crate) fn families(lags: &LargestLags) -> Vec<MetricFamily> {
    let registry = Registry::new();
    let LagMetrics { records, omitted } = LagMetrics::register(&registry, "", ());
    for PartitionLag { group, topic, partition, records: lag } in &lags.partitions {
        let labels = [group.as_str(), topic.as_str(), &partition.to_string()];
        records.with_label_values(&labels).set(signed(*lag));
    }
    omitted.set(signed(lags.omitted));
    registry.gather()
}
