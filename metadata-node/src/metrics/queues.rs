//! The messages of queues. Only the leader exports them, so that each series exists once, and counts them for each
//! scrape, so that no series remains for deleted queues.

use std::cmp::Reverse;

use carnax_platform::metrics::Register;
use carnax_rpc::{QUEUE_UNFINISHED_MAX, QueueDescription};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec, Registry};

use super::signed;

/// Maximum number of queues with their own series.
const SERIES_MAX: usize = 1_000;

carnax_platform::metrics! {
    pub(crate) struct QueueMetrics {
        /// Messages that wait for a worker. Measured while leading.
        backlog: IntGaugeVec("carnax_metadata_queue_backlog_messages", ["queue"]);
        /// Messages whose delivery time has not come. Measured while leading.
        scheduled: IntGaugeVec("carnax_metadata_queue_scheduled_messages", ["queue"]);
        /// How long records have been kept beyond `retention.ms` because their partitions have scheduled messages. Measured while leading.
        overdue: IntGaugeVec("carnax_metadata_queue_retention_overdue_seconds", ["queue"]);
        /// Messages that workers have leased. Measured while leading.
        leased: IntGaugeVec("carnax_metadata_queue_leased_messages", ["queue"]);
        /// Dead messages that are not in the dead-letter topic yet. Measured while leading.
        dead: IntGaugeVec("carnax_metadata_queue_dead_messages", ["queue"]);
        /// Age of the oldest unfinished message. Measured while leading.
        age: IntGaugeVec("carnax_metadata_queue_oldest_message_age_seconds", ["queue"]);
        /// Dead messages that were copied to the dead-letter topic. Measured while leading.
        dead_letters: IntCounterVec("carnax_metadata_queue_dead_letters_total", ["queue"]);
        /// Dead messages that were not copied to a dead-letter topic. Measured while leading.
        dropped: IntCounterVec("carnax_metadata_queue_dropped_messages_total", ["queue"]);
        /// Unfinished messages that retention or a trim removed. Measured while leading.
        expired: IntCounterVec("carnax_metadata_queue_expired_messages_total", ["queue"]);
        /// Dead messages without a dead letter that can be sent back. Measured while leading.
        kept: IntGaugeVec("carnax_metadata_queue_kept_messages", ["queue"]);
        /// Kept messages and dead letters that were removed before a redrive. Measured while leading.
        forgotten: IntCounterVec("carnax_metadata_queue_forgotten_messages_total", ["queue"]);
        /// Upper bound for the messages that key compaction or an erasure removed. Measured while leading.
        skipped: IntCounterVec("carnax_metadata_queue_skipped_messages_total", ["queue"]);
        /// 1 if the queue is paused. Measured while leading.
        paused: IntGaugeVec("carnax_metadata_queue_paused", ["queue"]);
        /// 1 if a limit on its rate or concurrency holds back messages. Measured while leading.
        limited: IntGaugeVec("carnax_metadata_queue_limited", ["queue"]);
        /// Queues without series, because there are too many. Measured while leading.
        omitted: IntGauge("carnax_metadata_queues_omitted");
    }
}

/// The series of the queues with the oldest messages.
pub(crate) fn families(mut queues: Vec<QueueDescription>) -> Vec<MetricFamily> {
    let registry = Registry::new();
    let metrics = QueueMetrics::register(&registry, "", ());
    queues.sort_by_key(|queue| Reverse(queue.counts.oldest_age_ms));
    for QueueDescription {
        queue,
        counts,
        kept,
        forgotten,
        skipped,
        paused,
        limited_by,
        scheduled,
        retention_overdue_ms,
        ..
    } in queues.iter().take(SERIES_MAX)
    {
        let labels = [queue.as_str()];
        metrics.backlog.with_label_values(&labels).set(signed(counts.backlog));
        metrics.scheduled.with_label_values(&labels).set(signed(*scheduled));
        metrics.overdue.with_label_values(&labels).set(signed(retention_overdue_ms / 1_000));
        metrics.leased.with_label_values(&labels).set(signed(counts.leased));
        metrics.dead.with_label_values(&labels).set(signed(counts.dead));
        metrics.age.with_label_values(&labels).set(signed(counts.oldest_age_ms / 1_000));
        metrics.dead_letters.with_label_values(&labels).inc_by(counts.totals.dead_lettered);
        metrics.dropped.with_label_values(&labels).inc_by(counts.totals.dropped);
        metrics.expired.with_label_values(&labels).inc_by(counts.totals.expired);
        metrics.kept.with_label_values(&labels).set(signed(*kept));
        metrics.forgotten.with_label_values(&labels).inc_by(*forgotten);
        metrics.skipped.with_label_values(&labels).inc_by(*skipped);
        metrics.paused.with_label_values(&labels).set(i64::from(*paused));
        let is_limited = limited_by.as_ref().is_some_and(|limit| limit != QUEUE_UNFINISHED_MAX);
        metrics.limited.with_label_values(&labels).set(i64::from(is_limited));
    }
    metrics.omitted.set(signed(queues.len().saturating_sub(SERIES_MAX) as u64));
    registry.gather()
}

#[cfg(test)]
mod tests {
    use carnax_rpc::QueueCounts;

    use super::*;

    #[test]
    fn the_queues_with_the_newest_messages_are_omitted() {
        let queue = |age: u64| {
            let counts = QueueCounts { oldest_age_ms: age * 1_000, ..QueueCounts::default() };
            let queue = serde_json::json!({
                "queue": format!("q{age}"), "version": 1, "topics": [], "start": "latest", "config": {}, "counts": counts, "member_count": 0
            });
            serde_json::from_value(queue).unwrap()
        };
        let families = families((0..1_002).map(queue).collect());
        let text = prometheus::TextEncoder::new().encode_to_string(&families).unwrap();
        assert!(text.contains("_queues_omitted 2\n"), "{text}");
        assert!(text.contains("_oldest_message_age_seconds{queue=\"q2\"} 2\n"));
        assert!(!text.contains("\"q1\""));
    }
}
