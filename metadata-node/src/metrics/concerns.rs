//! The concerns of the cluster by kind. Only the leader exports them, so that each series exists once.

use carnax_platform::metrics::Register;
use carnax_rpc::concern::{Concern, Kind};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Registry};

use super::signed;

carnax_platform::metrics! {
    pub(crate) struct ConcernMetrics {
        /// Concerns that `carnax cluster status` lists. Measured while leading.
        concerns: IntGaugeVec("carnax_metadata_concerns", ["kind"]);
    }
}

pub(crate) fn families(concerns: &[Concern]) -> Vec<MetricFamily> {
    let registry = Registry::new();
    let metrics = ConcernMetrics::register(&registry, "", ());
    for kind in Kind::ALL.iter().map(|kind| kind.as_str()) {
        let count = concerns.iter().filter(|concern| concern.kind == kind).count();
        metrics.concerns.with_label_values(&[kind]).set(signed(count as u64));
    }
    registry.gather()
}
