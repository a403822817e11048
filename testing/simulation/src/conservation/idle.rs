//! Idle periods, downtimes and restores. All clocks skip the time in which nothing would happen.

use std::time::Duration;

use anyhow::ensure;
use carnax_core::time::Timestamp;
use carnax_metadata_node::Restored;
use serde_json::Value as Json;
use tokio::time::sleep;

use super::api::{self, Deadline};
use super::cluster::backup_settings;
use super::model::{DAY, EVENTS, PROFILES};
use super::user::User;
use crate::http::Call;
use crate::scenario::FRONTENDS;
use crate::world;

/// Each is just beyond a default: the pause of compaction, the grace periods, tombstones, retention, and its wait for jobs.
const IDLE_HOURS: [u64; 10] = [0, 2, 7, 25, 25, 25, 72, 169, 169, 337];
/// The time for retention and one job of each worker.
const MAINTENANCE: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl User {
    pub(super) async fn idle(&mut self) -> anyhow::Result<()> {
        let hours = Duration::from_hours(self.random.pick(&IDLE_HOURS));
        let minutes = self.random.between(Duration::from_mins(16), Duration::from_mins(50));
        self.idle_for(hours + minutes).await
    }

    /// Lets time pass while the servers run or are stopped, and then lets maintenance work.
    pub(super) async fn idle_for(&mut self, duration: Duration) -> anyhow::Result<()> {
        if self.random.chance(300) {
            self.cluster.stop().await;
            self.skip(duration);
            self.cluster.start().await;
            self.count("downtimes");
        } else {
            self.skip(duration);
        }

        self.await_log_time().await?;
        sleep(MAINTENANCE).await;
        Ok(())
    }

    /// Loses all metadata disks, either with a complete backup or just after one further operation.
    pub(super) async fn lose_disks_and_restore(&mut self) -> anyhow::Result<()> {
        sleep(Duration::from_millis(backup_settings().backup_interval_ms) + Duration::from_secs(1)).await;
        if self.plan.has_erasures && self.random.chance(400) {
            self.erase_key().await?;
        } else if let Some(topic) = [EVENTS, PROFILES].into_iter().find(|topic| self.model.has_topic(topic)) {
            for _ in 0..self.random.below(3) {
                self.append_values(topic).await?;
            }
        }

        self.cluster.stop().await;
        let restored = self.cluster.restore().await?;
        tracing::info!(%restored, "restored");
        self.forget_lost_records(&restored)?;
        self.model.is_restored = true;
        self.count("restores");

        self.cluster.start().await;
        self.await_log_time().await
    }

    /// Waits until the frontend serves, and log time has followed the clocks.
    pub(super) async fn await_log_time(&self) -> anyhow::Result<()> {
        let wanted = world::wall().saturating_sub(Duration::from_mins(1));
        let call = Call::get("/v1/cluster/maintenance".to_owned());
        let deadline = Deadline::new();
        loop {
            let response = call.send::<Json>(FRONTENDS[0], PROBE_TIMEOUT).await;
            if let Ok(response) = &response
                && Timestamp::from_millis(api::number(response, "log_time")?) >= wanted
            {
                return Ok(());
            }
            deadline.pause(|| format!("log time is not {wanted:?}: {response:?}")).await?;
        }
    }

    fn skip(&self, duration: Duration) {
        tracing::info!(?duration, "skipping time");
        world::skip(duration);
        (0..duration.as_secs() / DAY.as_secs()).for_each(|_| self.count("days"));
    }

    /// A restore may lose only the records after the end of the backup, and its report must name their offsets.
    fn forget_lost_records(&mut self, restored: &Restored) -> anyhow::Result<()> {
        for gap in &restored.skipped {
            let Some(topic) = self.model.topics.get_mut(gap.topic.as_str()) else { continue };
            let lost: Vec<_> = topic
                .records
                .extract_if(.., |record| record.partition == gap.partition && record.offset >= gap.from.0)
                .collect();

            for record in lost {
                ensure!(
                    record.acknowledged >= restored.last_archived_log_time && record.offset < gap.to.0,
                    "record lost: the restore of {} lacks {record:?}: {restored}",
                    gap.topic
                );
                self.count("records lost in a restore");
            }
        }
        Ok(())
    }
}
