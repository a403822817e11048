//! The health of mirrors. The leader exports it, so the lag also grows while no worker runs.

use carnax_core::time::Timestamp;
use carnax_platform::metrics::Register;
use carnax_rpc::mirror::{Fence, MirrorStatus, TopicStatus};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Registry};

use super::signed;

/// Maximum number of stopped partitions with their own series, in each mirror.
const SERIES_MAX: usize = 100;

carnax_platform::metrics! {
    pub(crate) struct MirrorMetrics {
        /// Time for which records of the source may be missing, in the slowest topic. Measured while leading.
        lag: IntGaugeVec("carnax_metadata_mirror_lag_seconds", ["mirror"]);
        /// Offsets of the source that are not copied yet. Measured while leading.
        backlog: IntGaugeVec("carnax_metadata_mirror_backlog_records", ["mirror"]);
        /// Offsets that the source has beyond the ends at the promotion. Measured while leading.
        surplus: IntGaugeVec("carnax_metadata_mirror_surplus_records", ["mirror"]);
        /// Problems that `carnax mirror status` lists. Measured while leading.
        problems: IntGaugeVec("carnax_metadata_mirror_problems", ["mirror"]);
        /// 1 for a partition that waits for an operator; at most 100 for each mirror. Measured while leading.
        stopped: IntGaugeVec("carnax_metadata_mirror_stopped", ["mirror", "topic", "partition"]);
    }
}

pub(crate) fn families(
    mirrors: impl Iterator<Item = (MirrorStatus, Vec<TopicStatus>)>,
    now: Timestamp,
) -> Vec<MetricFamily> {
    let registry = Registry::new();
    let metrics = MirrorMetrics::register(&registry, "", ());
    for (status, mut topics) in mirrors {
        let name = status.mirror.name.as_str();
        topics.retain(|topic| topic.stored.fence != Fence::Obsolete);
        let uncopied = |is_promoted| {
            let topics = topics.iter().filter(|topic| topic.stored.phase.is_promoted() == is_promoted);
            topics.map(TopicStatus::uncopied).fold(0, u64::saturating_add)
        };
        let set = |gauge: &IntGaugeVec, value: u64| gauge.with_label_values(&[name]).set(signed(value));
        set(&metrics.lag, topics.iter().map(|topic| topic.lag_seconds(now)).max().unwrap_or(0));
        set(&metrics.backlog, uncopied(false));
        set(&metrics.surplus, uncopied(true));
        set(&metrics.problems, status.problems.len() as u64);
        let stopped = topics
            .iter()
            .flat_map(|topic| topic.stops().map(|(index, _)| (topic.stored.name.as_str(), index)));
        for (topic, index) in stopped.take(SERIES_MAX) {
            metrics.stopped.with_label_values(&[name, topic, &index.to_string()]).set(1);
        }
    }
    registry.gather()
}
