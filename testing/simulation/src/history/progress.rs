//! What clients observe during faults that never end.

use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ProgressHistory {
    /// The longest time that each activity of the seed may go without a success.
    pub(crate) limits: BTreeMap<Activity, Duration>,
    /// The number of terms that may begin during the faults.
    pub(crate) terms_max: u64,
    pub(crate) faults_start: Option<Duration>,
    pub(crate) observed_until: Duration,
    /// In ascending order.
    pub(crate) successes: BTreeMap<Activity, Vec<Duration>>,
    /// When the healthy nodes first reported each term, and each leader.
    pub(crate) terms: Vec<Term>,
    pub(crate) leases: Vec<GrantedLease>,
    /// The operator's commands and observations, with their times.
    pub(crate) commands: Vec<String>,
    /// Responses to the operator that were late or untrue, and frontends that have not recovered from a restart.
    pub(crate) failures: Vec<String>,
}

/// Work that must continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    Append,
    Read,
    /// A message is delivered after the acknowledgement of the previous one.
    Lease,
    /// A message is delivered again.
    LeaseExpiry,
    Retention,
    Backup,
    /// A merge or a flush replaces slices.
    Merge,
    ObjectDeletion,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Term {
    pub(crate) number: u64,
    pub(crate) leader: Option<String>,
    pub(crate) seen: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GrantedLease {
    pub(crate) offset: u64,
    pub(crate) requested: Duration,
    pub(crate) received: Duration,
}

impl ProgressHistory {
    /// Zero if there is none.
    pub(crate) fn last_success(&self, activity: Activity) -> Duration {
        self.successes.get(&activity).and_then(|times| times.last()).copied().unwrap_or_default()
    }
}
