//! Counts the outcomes of units, for metrics and usage.

use carnax_frontend_base::metrics::Metrics;
use carnax_frontend_base::quota::usage::Usage;
use carnax_rpc::{UnitCommit, UnitOutcome};

use super::acknowledge::UnitAck;

/// Counts the records of the accepted units of clients.
pub(super) fn count_usage(usage: &Usage, units: &[UnitCommit], acks: &[UnitAck], outcomes: &[UnitOutcome]) {
    for ((unit, ack), outcome) in units.iter().zip(acks).zip(outcomes) {
        if unit.audit || !matches!(outcome, UnitOutcome::Accepted { .. }) {
            continue;
        }
        for slice in &unit.slices {
            usage.count_appended(slice.topic, slice.records.into(), slice.bytes.length);
        }
        for (token, records, bytes) in ack.by_token(&unit.slices) {
            usage.count_appended_with_token(token, records, bytes);
        }
    }
}

pub(super) fn count_outcome(outcome: &UnitOutcome, ack: &UnitAck, metrics: &Metrics) {
    match outcome {
        UnitOutcome::Accepted { .. } => metrics.appended_units.inc(),
        UnitOutcome::Duplicate { .. } => {
            let by = if ack.producer.is_some() { "producer" } else { "key" };
            metrics.duplicates.with_label_values(&[by]).inc();
        }
        UnitOutcome::Refused(problem) => {
            metrics.units_refused.with_label_values(&[problem.code.as_str()]).inc();
        }
    }
}
