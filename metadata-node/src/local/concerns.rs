//! The concerns of the cluster: which pending work is overdue, and what an operator is told about it.
//!
//! ```text
//!  state, followers, frontends ─▶ pending work ─▶ watch ─▶ wording ─▶ list ─▶ status, doctor, console, metrics
//! ```
//!
//! All of it is pure: time is passed as an argument.
//!
//! Design: `docs/dev/design/concerns.md`.

mod clocks;
mod frontends;
mod links;
mod requests;
mod store;
#[cfg(test)]
mod tests;
mod watch;
mod wording;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{LogIndex, NodeId, TopicId};
use carnax_core::limits;
use carnax_core::name::WakeupName;
use carnax_core::time::Timestamp;
use carnax_metadata_raft::UnreadableSnapshot;
use carnax_metadata_state::FeatureLevel;
use carnax_metadata_state::answer::{Expendable, Pending, Work};
use carnax_rpc::concern::{Concern, Kind, NodeHealth, ReportAuditDelay};
use carnax_rpc::mirror::{Fence, MirrorStatus, TopicStatus};
use carnax_rpc::standby::{STANDBY_REPORT, StandbyReport};
use carnax_rpc::{ClusterStatus, NodeStatus};

pub(crate) use self::clocks::{of_clock, of_dispute, of_log_time, of_missing_witness};
pub(crate) use self::frontends::FrontendConcerns;
pub(crate) use self::links::Links;
pub(crate) use self::requests::RecentRequests;
pub(crate) use self::store::store_concern;
pub(crate) use self::watch::Watch;
pub(crate) use self::wording::overdue;

/// A frontend that cannot store its audit records reports this at each attempt.
const AUDIT_REPORT_EXPIRY: Duration = Duration::from_secs(60);

/// What the tasks of the leader and frontends have found.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The result of the last check, with its term.
    pub(crate) checked: (u64, Vec<Concern>),
    /// The wake-ups of queues whose last event was not accepted.
    pub(crate) failing_wakeups: Vec<(TopicId, WakeupName)>,
    /// The wake-ups whose last event about commits was not accepted.
    pub(crate) failing_announcements: BTreeSet<(TopicId, WakeupName)>,
    /// The last report of a follower that this leader has read.
    pub(crate) standby: Option<StandbyReport>,
    /// The highest feature level that the follower of that report supports, if it has named one.
    pub(crate) standby_level_max: Option<FeatureLevel>,
    /// Why this node could not read the clock of the object store at its last attempt.
    pub(crate) witness_failure: Option<String>,
    /// Why the last probe of the object store has failed.
    pub(crate) store_failure: Option<String>,
    /// That the bucket has no identity, and this node cannot write it again.
    pub(crate) lost_identity: Option<Concern>,
    /// That lifecycle rules delete or archive objects, according to the last check of this node.
    pub(crate) harmful_rules: Option<Concern>,
    /// Why the store has failed the last check of this leader.
    pub(crate) contract_failure: Option<String>,
    /// Why the last write to the backup has failed, if it has a named cause.
    pub(crate) backup_failure: Option<String>,
    /// What may be deleted while that cause is a full store.
    pub(crate) expendable: Arc<Expendable>,
    pub(crate) of_frontends: FrontendConcerns,
    pub(crate) requests: RecentRequests,
    /// By frontend: when it has last reported, and since when its records wait.
    audit_delays: BTreeMap<String, (Timestamp, Timestamp)>,
}

/// Why the last snapshot could not be read back.
#[derive(Debug, Default)]
pub(crate) struct SnapshotFailures {
    pub(crate) on_disk: Option<UnreadableSnapshot>,
    pub(crate) in_backup: Option<UnreadableSnapshot>,
}

impl Findings {
    pub(crate) fn note_standby(&mut self, report: Option<(StandbyReport, Option<FeatureLevel>)>) {
        self.standby_level_max = report.as_ref().and_then(|(_, level_max)| *level_max);
        self.standby = report.map(|(report, _)| report);
    }

    /// Beyond the limit of frontends, further ones are ignored.
    pub(crate) fn note_audit_delay(
        &mut self,
        ReportAuditDelay { frontend, delay_ms }: ReportAuditDelay,
        now: Timestamp,
    ) {
        let frontend: String = frontend.chars().take(limits::ADDRESS_BYTES_MAX).collect();
        self.audit_delays
            .retain(|name, (reported, _)| *name != frontend && now.since(*reported) < AUDIT_REPORT_EXPIRY);
        if let Some(delay) = delay_ms.filter(|_| self.audit_delays.len() < limits::FRONTENDS_MAX) {
            self.audit_delays.insert(frontend, (now, now.saturating_sub(Duration::from_millis(delay))));
        }
    }

    pub(crate) fn pending_audit(&self, now: Timestamp) -> impl Iterator<Item = Pending> {
        let recent =
            self.audit_delays.iter().filter(move |(_, (at, _))| now.since(*at) < AUDIT_REPORT_EXPIRY);
        recent
            .map(|(frontend, (_, since))| Pending::new(Work::AuditRecords).at(frontend.clone()).since(*since))
    }
}

impl SnapshotFailures {
    pub(crate) fn concerns(self, node: NodeId) -> impl Iterator<Item = Concern> {
        let places = [
            (format!("on the disk of metadata node {node}"), self.on_disk),
            ("in the backup".to_owned(), self.in_backup),
        ];
        places.into_iter().filter_map(|(place, unreadable)| {
            let problem =
                format!("a snapshot {place} cannot be read back, so the log before it is kept and grows");
            let concern = Concern::new(Kind::Snapshot, problem, unreadable.as_ref()?.remedy());
            Some(Concern { cause: Some(unreadable?.cause), ..concern })
        })
    }
}

/// The concern about a standby that is stale or incomplete.
pub(crate) fn of_standby(report: &StandbyReport, now: Timestamp, overdue: Duration) -> Option<Concern> {
    let age = now.since(report.current_at);
    let problem = match report.is_complete {
        _ if age > overdue => {
            format!("the standby is {} s behind, which a forced promotion would lose", age.as_secs())
        }
        true => return None,
        false => "the standby lacks objects, or its first copy is not finished".to_owned(),
    };
    let remedy = format!(
        "run `carnax-metadata-node standby status`; if it is retired, delete the object {STANDBY_REPORT}"
    );
    Some(Concern { cause: Some(report.location.clone()), ..Concern::new(Kind::Standby, problem, &remedy) })
}

/// The followers that answer, but lack entries that the leader has applied.
pub(crate) fn pending_replication(
    status: &ClusterStatus,
    followers: &BTreeMap<NodeId, NodeHealth>,
) -> Vec<Pending> {
    let is_heard = |node: &&NodeStatus| {
        status.answered_by != Some(node.node)
            && Duration::from_millis(node.last_heard_millis.unwrap_or_default()) <= ClusterStatus::SILENCE_MAX
    };
    let behind =
        status.nodes.iter().filter(is_heard).filter_map(|NodeStatus { node, address, matched, .. }| {
            // A node that starts from an older copy of its folder has less than it has acknowledged.
            let applied = followers.get(node).map_or(LogIndex(u64::MAX), |health| health.applied);
            let (has, wanted) = (applied.min(matched.unwrap_or(LogIndex(0))).0, status.applied.0);
            let pending =
                Pending::new(Work::Replication).at(format!("{node} at {address}")).reaching(has, wanted);
            (has < wanted).then(|| pending.because(format!("entry {has} of {wanted}")))
        });
    behind.collect()
}

/// What a mirror has not copied, unless an operator has paused or closed it.
pub(crate) fn pending_copies(status: &MirrorStatus, topics: &[TopicStatus]) -> Vec<Pending> {
    if status.mirror.is_paused || status.mirror.is_closed {
        return Vec::new();
    }
    let of_mirror = |work| Pending::new(work).at(status.mirror.name.clone());
    let following = topics
        .iter()
        .filter(|topic| topic.stored.fence != Fence::Obsolete && !topic.stored.phase.is_promoted());
    let of_topics = following.map(|topic| {
        let pending = match topic.stops().next() {
            Some(_) => of_mirror(Work::MirrorStop),
            None => of_mirror(Work::MirrorLag).since(topic.complete_at.unwrap_or(topic.stored.since)),
        };
        pending.of_topic(&topic.stored.name)
    });
    of_topics.chain((!status.problems.is_empty()).then(|| of_mirror(Work::MirrorProblem))).collect()
}
