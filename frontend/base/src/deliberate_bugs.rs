//! Bugs that the checker of the simulation must detect. They can only be enabled with the feature `deliberate-bugs`.

use std::time::Duration;

use bytes::Bytes;
use carnax_rpc::DELIBERATE_BUGS;

/// The enabled bug; none by default.
#[derive(Debug, Clone, Copy, Default)]
pub struct DeliberateBugs {
    enabled: Option<DeliberateBug>,
    job_pause_max: Option<Duration>,
    source_damage: Option<fn(&mut Bytes)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliberateBug {
    /// A segment commit with an unknown outcome is reported as failed.
    TakeUnknownForFailure,
    /// Key compaction removes some records that are the newest of their keys.
    CompactionLosesNewest,
    /// Key compaction removes a tombstone although another partition has a value of its key.
    TombstonesIgnoreStrays,
    /// An offset commit is applied after its Kafka client has closed the connection, over a newer one.
    ApplyAbandonedCommit,
    /// The commit feed stays on a metadata node that is isolated from the others.
    FeedStaysOnIsolatedNode,
    /// Fetches are answered from the tails of the commit feed without a confirmation.
    TrustUnconfirmedTails,
    /// A frontend stays in the broker list although it cannot reach the object store or the metadata nodes.
    StayBrokerWhenCutOff,
    /// The load of a table is answered from an export that was planned before the load arrived.
    ShareOlderExport,
    /// The export of a compacted partition drops the rows whose records are no longer in the log.
    RebuildFromExpiredRecords,
    /// A forwarded write is acknowledged without asking whether its topic still follows.
    TrustForwardedWrites,
}

impl DeliberateBugs {
    /// Enables one bug.
    pub const fn only(bug: DeliberateBug) -> Self {
        Self { enabled: Some(bug), job_pause_max: None, source_damage: None }
    }

    /// Limits the pauses of maintenance workers, so that a short simulation has maintenance.
    pub const fn with_job_pause_max(self, max: Duration) -> Self {
        Self { job_pause_max: Some(max), ..self }
    }

    /// Passes each slice that a wide merge round has read through a function, which may damage it.
    pub const fn with_source_damage(self, damage: fn(&mut Bytes)) -> Self {
        Self { source_damage: Some(damage), ..self }
    }

    pub fn source_damage(self) -> Option<fn(&mut Bytes)> {
        self.source_damage.filter(|_| DELIBERATE_BUGS)
    }

    pub fn job_pause(self, pause: Duration) -> Duration {
        self.job_pause_max.filter(|_| DELIBERATE_BUGS).map_or(pause, |max| pause.min(max))
    }

    pub fn makes(self, bug: DeliberateBug) -> bool {
        DELIBERATE_BUGS && self.enabled == Some(bug)
    }
}
