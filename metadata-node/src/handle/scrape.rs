//! The metrics at the time of a scrape. A background task could not keep them current while it waits for a quorum.

use carnax_core::id::LogIndex;
use carnax_metadata_raft::RaftStatus;
use carnax_metadata_state::answer;
use prometheus::proto::MetricFamily;

use super::Handle;
use crate::metrics;

impl Handle {
    /// All metrics of this node. Needs no quorum.
    pub(crate) async fn scrape(&self) -> Vec<MetricFamily> {
        let status = self.raft().status();
        self.update_gauges(&status);
        let mut families = self.metrics().registry.gather();
        // A leader without a quorum may have a successor, and the lag would be counted twice.
        if status.leads_with_quorum() {
            families.extend(metrics::concerns::families(&self.concerns()));
            families.extend(self.group_lag().await);
            families.extend(self.queue_metrics().await);
            let handle = self.clone();
            families.extend(self.search(move |state| handle.mirror_metrics(state)).await);
            let now = self.log_time();
            families.extend(
                self.search(move |state| metrics::tables::families(answer::table_health(state, now))).await,
            );
        }
        families
    }

    fn update_gauges(&self, status: &RaftStatus) {
        let view = self.raft().state();
        let counts = answer::status(&view.state);
        let metrics = self.metrics();
        let index = |at: Option<LogIndex>| at.map_or(0, |at| at.0);
        metrics.leading.set(i64::from(status.leads_with_quorum()));
        metrics.upgrade_unfinished.set(i64::from(status.leads_with_quorum() && self.is_level_behind()));
        metrics.term.set(metrics::signed(status.leadership.term));
        metrics.applied.set(metrics::signed(view.applied.0));
        metrics.log_entries.set(metrics::signed(index(status.last_log).saturating_sub(index(status.purged))));
        metrics.disk.log.set(metrics::signed(self.raft().log_bytes()));
        metrics.unfinished_fsync_age.set(metrics::millis(status.oldest_fsync.unwrap_or_default()));
        metrics.state.topics.set(metrics::signed(counts.topics));
        metrics.state.partitions.set(metrics::signed(counts.partitions));
        metrics.state.slices.set(metrics::signed(counts.slices));
        metrics.state.slices_max.set(metrics::signed(counts.slices_max));
        metrics.state.pages.set(metrics::signed(counts.pages));
        metrics.state.segments.set(metrics::signed(counts.segments));
        metrics.state.inline_bytes.set(metrics::signed(counts.inline_bytes));
        metrics.state.inline_rate_max.set(metrics::signed(counts.inline_rate_max));
        metrics.state.inline_unarchived.set(metrics::signed(counts.inline_unarchived));
        metrics.jobs.dead_segments.set(metrics::signed(counts.dead_segments));
        let erasure = answer::pending_erasure(&view.state).filter(|_| status.leads_with_quorum());
        let objects = erasure.map(|due| self.log_time().since(due)).unwrap_or_default();
        for (place, overdue) in [("objects", objects), ("log", self.raft().erasing_for())] {
            metrics.jobs.erasure_overdue.with_label_values(&[place]).set(metrics::signed(overdue.as_secs()));
        }
        metrics.state.sessions.set(metrics::signed(counts.sessions));
        metrics.state.producers.set(metrics::signed(counts.producers));
        metrics.state.idempotency_keys.set(metrics::signed(counts.idempotency_keys));
        metrics.state.remembered_slices.set(metrics::signed(counts.remembered_slices));
        metrics.state.transactional_ids.set(metrics::signed(counts.transactional_ids));
        metrics.state.open_transactions.set(metrics::signed(counts.open_transactions));
        let oldest = counts.oldest_transaction.filter(|_| status.leads_with_quorum());
        let age = oldest.map_or(0, |opened| self.log_time().since(opened).as_secs());
        metrics.state.transaction_age.set(metrics::signed(age));
        metrics.state.groups.set(metrics::signed(counts.groups));
        metrics.state.group_members.set(metrics::signed(counts.group_members));
        metrics.session_tick_age.set(metrics::millis(self.sessions().tick_age().unwrap_or_default()));
    }
}
