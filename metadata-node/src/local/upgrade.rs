//! Decides when an upgrade finishes by itself: after a wait in which all nodes were new, and no old frontend has called one.
//! Pure: time is passed as an argument.
//!
//! Design: `docs/dev/design/feature-levels.md`.

#[cfg(test)]
mod tests;

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use carnax_metadata_state::FeatureLevel;
use carnax_platform::quantity::describe_duration;
use carnax_rpc::concern::{Concern, Kind};
use carnax_rpc::{Call, Callers};
use serde::{Deserialize, Serialize};

/// A count that no leader has confirmed for this long is dropped, because old servers may have run unnoticed.
const COUNT_AGE_MAX: Duration = Duration::from_secs(60);

/// The wait of one node. The leader counts it, and the others keep its count for the case that they are elected.
#[derive(Debug)]
pub(crate) struct UpgradeWait {
    length: Duration,
    count: Option<Count>,
    /// The result of the last review, while this node leads.
    phase: Option<Phase>,
}

/// All servers had been new for `waited` when the monotonic clock showed `at`.
#[derive(Debug, Clone, Copy)]
struct Count {
    waited: Duration,
    at: Duration,
}

/// What the leader knows about the servers of the cluster.
#[derive(Debug, Default)]
pub(crate) struct Servers {
    /// One sentence for each node that does not support the new level.
    pub(crate) old_nodes: Vec<String>,
    /// One sentence for each node that does not answer.
    pub(crate) silent_nodes: Vec<String>,
    /// The last call of an old frontend to any node.
    pub(crate) old_call: Option<OldCall>,
    /// Whether a standby may exist that has not reported the new level.
    pub(crate) has_old_standby: bool,
    pub(crate) is_fenced: bool,
}

/// A call of a frontend that the new level would refuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OldCall {
    pub(crate) age: Duration,
    /// `None` if a node has relayed the call.
    pub(crate) machine: Option<IpAddr>,
}

/// The progress of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Nodes prevent it, for these reasons.
    Nodes(Vec<String>),
    /// The wait runs. It may have begun with an old call.
    Waiting {
        remaining: Duration,
        since_call: Option<OldCall>,
    },
    Fenced,
    Standby,
    /// The level can be raised.
    Due,
}

/// The leader tells a node for how long it has waited. Only nodes that support the new level are called.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ShareUpgradeWait {
    /// `None` if the wait has not begun.
    pub(crate) waited: Option<Duration>,
}

/// The reply to [`ShareUpgradeWait`].
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct WaitShared {
    /// The last call of an old frontend to this node. A function that only reads may never call the leader.
    pub(crate) old_call: Option<OldCall>,
}

impl Call for ShareUpgradeWait {
    const NAME: &'static str = "ShareUpgradeWait";
    const CALLERS: Callers = Callers::Nodes;
    type Reply = WaitShared;
}

impl UpgradeWait {
    pub(crate) fn new(length: Duration) -> Self {
        Self { length, count: None, phase: None }
    }

    /// For how long all servers have been new; `None` if that is not known.
    pub(crate) fn waited(&self, now: Duration) -> Option<Duration> {
        let Count { waited, at } = self.count?;
        let age = now.saturating_sub(at);
        (age <= COUNT_AGE_MAX).then(|| waited.saturating_add(age))
    }

    /// Adopts the count of the leader.
    pub(crate) fn follow(&mut self, waited: Option<Duration>, now: Duration) {
        self.count = waited.map(|waited| Count { waited, at: now });
        self.phase = None;
    }

    /// Continues the count as the leader.
    pub(crate) fn review(&mut self, servers: Servers, now: Duration) -> Phase {
        // A node that was new and is silent only delays the end: restarts for other reasons must not prevent it forever.
        let beginning = servers.silent_nodes.is_empty().then_some(Duration::ZERO);
        let waited = self.waited(now).or(beginning).filter(|_| servers.old_nodes.is_empty());
        let waited = waited.map(|waited| servers.old_call.map_or(waited, |call| call.age.min(waited)));
        self.count = waited.map(|waited| Count { waited, at: now });

        let phase = match waited {
            None => Phase::Nodes([servers.old_nodes, servers.silent_nodes].concat()),
            Some(waited) if waited < self.length => Phase::Waiting {
                remaining: self.length - waited,
                since_call: servers.old_call.filter(|call| call.age < self.length),
            },
            Some(_) if !servers.silent_nodes.is_empty() => Phase::Nodes(servers.silent_nodes),
            Some(_) if servers.is_fenced => Phase::Fenced,
            Some(_) if servers.has_old_standby => Phase::Standby,
            Some(_) => Phase::Due,
        };
        self.phase = Some(phase.clone());
        phase
    }

    pub(crate) fn phase(&self) -> Option<&Phase> {
        self.phase.as_ref()
    }
}

impl Phase {
    /// The concern about a standby. The other phases are part of each upgrade, were chosen, or have their own concerns.
    pub(crate) fn concern(&self) -> Option<Concern> {
        if *self != Self::Standby {
            return None;
        }

        let problem = format!(
            "upgrade to feature level {} unfinished: backup.heartbeat.ms is set, and no standby has reported that it supports \
             that level",
            FeatureLevel::CURRENT
        );
        let remedy = "run its follower with the new version and --report; if it is upgraded, or there is no standby, run \
            `carnax cluster upgrade`";
        Some(Concern::new(Kind::Upgrade, problem, remedy))
    }

    /// Whether an operator would learn nothing from `other` but the passing of time.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Waiting { since_call: one, .. }, Self::Waiting { since_call: other, .. }) => {
                one.is_some() == other.is_some()
            }
            _ => self == other,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(concern) = self.concern() {
            return f.write_str(&concern.sentence(true, true));
        }

        write!(f, "upgrade to feature level {} unfinished: ", FeatureLevel::CURRENT)?;
        match self {
            Self::Nodes(reasons) => f.write_str(&reasons.join("; ")),
            Self::Waiting { remaining, since_call } => {
                if let Some(OldCall { age, machine }) = since_call {
                    let machine = machine.map_or_else(String::new, |machine| format!(" on {machine}"));
                    let age = describe_duration(*age);
                    write!(f, "an old frontend{machine} has called {age} ago; unless one calls again, ")?;
                }
                write!(
                    f,
                    "the level rises in {}, which ends the way back to the previous version; `carnax cluster upgrade` raises \
                     it now, and --feature-level-max on a node holds it",
                    describe_duration(*remaining)
                )
            }
            Self::Fenced => f.write_str("the cluster is fenced"),
            Self::Standby | Self::Due => f.write_str("the level is being raised"),
        }
    }
}
