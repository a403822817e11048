//! The leader's part in a standby. Once per `backup.heartbeat.ms`, it follows the fence that the bucket requests, completes
//! the archive, and writes a heartbeat. Without that, a standby could not tell an idle cluster from a dead one.
//!
//! Design: `docs/dev/design/standby.md`.

use std::time::Duration;

use bytes::Bytes;
use carnax_core::cluster_document::FORMAT_VERSION;
use carnax_core::id::{ClusterId, LogIndex};
use carnax_core::object_key::INCARNATION;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::restore::copy::heartbeat_period;
use carnax_metadata_state::{Command, FeatureLevel, Fence};
use carnax_object_store::ObjectStoreError;
use carnax_platform::log_repeated;
use carnax_rpc::standby::{FENCE, HEARTBEAT, STANDBY_REPORT, StandbyReport};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Backup, Progress, Vault, WriteError};
use crate::handle::Handle;
use crate::startup::bootstrap::read_document;
use crate::startup::bucket_identity::{BucketId, BucketIdentity};

/// The time between two reads of the standby's report, unless `health.overdue.ms` is short.
const REPORT_PERIOD: Duration = Duration::from_secs(30);
/// The period of a fenced cluster without `backup.heartbeat.ms`, which must still notice a cancellation.
const FENCED_PERIOD: Duration = Duration::from_secs(10);

/// [`HEARTBEAT`]: the backup has the entries up to `index`, and with them all that was acknowledged before `time`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    pub(crate) format_version: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) index: LogIndex,
    pub(crate) time: Timestamp,
    pub(crate) period_ms: u64,
}

/// [`FENCE`], which only the commands of a standby write. Its deletion changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FenceRequest {
    pub(crate) format_version: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) fence: Fence,
    /// The location of the standby that asks.
    pub(crate) standby: String,
    /// Its id, which also distinguishes buckets of one name at two endpoints. None up to version 0.5.
    pub(crate) standby_id: Option<BucketId>,
    /// Whether that standby was given up, although it may have been promoted. Such a request opens no fence, and allows a restore.
    #[serde(default)]
    pub(crate) is_forced: bool,
    /// Random, so that each write changes the version of the document. None up to version 0.6.
    pub(crate) nonce: Option<String>,
}

impl FenceRequest {
    /// Proposes the fence, unless the state has it or a later one.
    pub(crate) async fn follow(&self, handle: &Handle) -> Result<(), Problem> {
        let Self { fence, ref standby, is_forced, .. } = *self;
        if fence.number <= handle.raft().state().state.fence().number {
            return Ok(());
        }

        // The cluster would assign the offsets of the promoted standby again.
        if is_forced && !fence.is_closed && handle.latest_state().await?.state.fence().is_closed {
            return Ok(());
        }

        handle.propose(Command::SetFence { fence }).await?;
        tracing::warn!(standby, is_closed = fence.is_closed, "fence changed");
        Ok(())
    }
}

/// [`STANDBY_REPORT`], which a follower writes on request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReportDocument {
    pub(crate) format_version: u32,
    /// The cluster that it follows.
    pub(crate) cluster: ClusterId,
    /// The highest feature level that the follower supports. None up to version 0.7.
    pub(crate) level_max: Option<FeatureLevel>,
    #[serde(flatten)]
    pub(crate) report: StandbyReport,
}

impl Backup {
    /// The period, if this node leads and a heartbeat is due.
    pub(super) fn due_heartbeat(&self) -> Option<Duration> {
        self.progress.filter(|_| self.retry_at <= Instant::now())?;
        let state = &self.handle.raft().state().state;
        let period = heartbeat_period(state).or(state.fence().is_closed.then_some(FENCED_PERIOD))?;
        self.last_heartbeat.is_none_or(|last| last.elapsed() >= period).then_some(period)
    }

    /// Fails only if the archive does: the backup must not depend on the documents of a standby.
    pub(super) async fn write_with_heartbeat(
        &mut self,
        progress: Progress,
        period: Duration,
    ) -> Result<(), WriteError> {
        self.last_heartbeat = Some(Instant::now());
        let heartbeat = self.prepare_heartbeat(period).await;
        self.write(progress).await?;
        let written = match heartbeat {
            Ok(heartbeat) => self.put_heartbeat(heartbeat).await.map_err(anyhow::Error::from),
            Err(error) => Err(error.into()),
        };
        if let Err(error) = written {
            self.handle.metrics().backup.failures.inc();
            log_repeated!(warn, error = format!("{error:#}"), "failed to write heartbeat, retrying");
        }
        self.read_report().await;
        Ok(())
    }

    /// After a failure, the last report stays, and grows old.
    async fn read_report(&mut self) {
        let period = REPORT_PERIOD.min(self.handle.overdue_after() / 4);
        if self.last_report.is_some_and(|last| last.elapsed() < period) {
            return;
        }
        self.last_report = Some(Instant::now());
        let Vault { store, cluster, .. } = &self.vault;
        let reading = async {
            match read_document::<ReportDocument>(&**store, STANDBY_REPORT).await? {
                // A follower that has stopped at a restore still counts.
                Some(found) if found.cluster != *cluster => {
                    let identity = read_document::<BucketIdentity>(&**store, INCARNATION).await;
                    identity
                        .map(|identity| identity.filter(|own| own.continues(found.cluster)).map(|_| found))
                }
                own => Ok(own),
            }
        };
        match reading.await {
            Ok(own) => self.handle.findings().note_standby(own.map(|own| (own.report, own.level_max))),
            Err(error) => log_repeated!(warn, %error, "failed to read the report of the standby, retrying"),
        }
    }

    /// A leader that cannot read the fence writes no heartbeat, so that the alert comes before a promotion needs it.
    async fn prepare_heartbeat(&self, period: Duration) -> Result<Heartbeat, WriteError> {
        let cluster = self.vault.cluster;
        let request: Option<FenceRequest> = read_document(&*self.vault.store, FENCE).await?;
        if let Some(request) = request.filter(|request| request.cluster == cluster) {
            request.follow(&self.handle).await.map_err(WriteError::Unconfirmed)?;
        }
        let time = self.handle.log_time();
        // A deposed leader lacks entries that its successor has acknowledged.
        self.handle.latest_state().await.map_err(WriteError::Unconfirmed)?;
        let index = self.handle.raft().watch_archivable().borrow().worth;
        let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
        Ok(Heartbeat { format_version: FORMAT_VERSION, cluster, index, time, period_ms })
    }

    async fn put_heartbeat(&self, heartbeat: Heartbeat) -> Result<(), ObjectStoreError> {
        let store = &self.vault.store;
        let replaced = match store.head(HEARTBEAT).await {
            Err(ObjectStoreError::NotFound { .. }) => None,
            found => Some(found?.version),
        };
        let bytes = Bytes::from(serde_json::to_vec(&heartbeat).expect("the document is plain data"));
        store.compare_and_swap(HEARTBEAT, replaced, bytes).await.map(drop)
    }
}
