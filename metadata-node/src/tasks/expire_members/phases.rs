//! Ends what takes too long in a group: phases of classic groups, and the release of partitions by Kafka members. The
//! times are soft state: a new leader measures them anew.

use carnax_core::name::{GroupName, MemberId};
use carnax_metadata_state::answer::{GroupPhaseTimeout, PendingRelease};
use carnax_metadata_state::{Command, Reply, answer};
use carnax_platform::log_repeated;
use carnax_rpc::ClassicPhase;
use futures::future::join_all;

use super::timers::Timers;
use crate::handle::Handle;

/// Phases that are ended at the same time.
const CONCURRENT_MAX: usize = 100;

/// A phase of a classic group, with its generation.
type Phase = (GroupName, u32, ClassicPhase);
/// A member that has to release partitions, with the assignment epoch since which it has to.
type Release = (GroupName, MemberId, u32);

#[derive(Debug, Default)]
pub(super) struct GroupTimers {
    phases: Timers<Phase>,
    releases: Timers<Release>,
}

/// Proposes the end of everything whose time is up on the session clock.
pub(super) async fn end_due(handle: &Handle, timers: &mut GroupTimers) {
    end_phases(handle, &mut timers.phases).await;
    expire_releases(handle, &mut timers.releases).await;
}

/// A phase that does not end because static members are missing gets its whole time again.
async fn end_phases(handle: &Handle, timers: &mut Timers<Phase>) {
    let sessions = handle.sessions();
    let view = handle.raft().state();
    let (term, now) = sessions.with(|table| (table.term(), table.clock()));
    let phases = answer::group_phases(&view.state)
        .map(|GroupPhaseTimeout { group, generation, phase, timeout }| ((group, generation, phase), timeout));
    let due = timers.due(term, phases, now);
    for due in due.chunks(CONCURRENT_MAX) {
        let proposals = due.iter().cloned().map(|(group, generation, phase)| {
            handle.propose(Command::EndGroupPhase { group, generation, phase })
        });
        for (due, outcome) in due.iter().zip(join_all(proposals.collect::<Vec<_>>()).await) {
            let (group, _, phase) = due;
            match outcome {
                Ok(Reply::GroupPhaseEnded { ended }) => {
                    tracing::debug!(%group, ?phase, ended, "phase of classic group timed out");
                    timers.restart(due, now);
                }
                Ok(_) => {}
                Err(problem) => {
                    log_repeated!(info, %problem, %group, "failed to end phase of classic group, retrying");
                }
            }
        }
        sessions.notify_phases();
    }
}

async fn expire_releases(handle: &Handle, timers: &mut Timers<Release>) {
    let view = handle.raft().state();
    let (term, now) = handle.sessions().with(|table| (table.term(), table.clock()));
    let releases = answer::pending_releases(&view.state)
        .map(|PendingRelease { group, member, since, timeout }| ((group, member, since), timeout));
    let members = timers.due(term, releases, now);
    if members.is_empty() {
        return;
    }
    match handle.propose(Command::ExpireReleases { members }).await {
        Ok(Reply::ReleasesExpired { count }) => {
            tracing::info!(count, "group members removed: partitions not released in time");
            handle.metrics().members_expelled.inc_by(count);
        }
        Ok(_) => {}
        Err(problem) => log_repeated!(info, %problem, "failed to remove group members, retrying"),
    }
}
