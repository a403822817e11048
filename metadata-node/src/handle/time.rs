//! The time of this node: log time, and the clocks that correct it.
//!
//! Design: `docs/dev/design/log-time.md`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::{Timestamp, Utc};
use carnax_metadata_raft::RaftStatus;
use carnax_metadata_state::{answer, is_time_known};
use carnax_rpc::concern::ClockOffset;
use tokio::time::Instant;

use super::{DEADLINE, Handle, NO_TIME};
use crate::local::deletion_pause::DeletionPause;
use crate::local::log_clock::{CONFIRMATION, OwnClocks, Votes, voters_for_time};
use crate::stamper::Stamper;

/// The clock of a peer is ignored if the peer was not heard for this long.
const CLOCK_AGE_MAX: Duration = Duration::from_secs(5);
/// How long a request waits for a step of log time: for its confirmation, and for the object store.
const STEP_TIMEOUT: Duration = CONFIRMATION.saturating_add(Duration::from_secs(2));
const STEP_POLL: Duration = Duration::from_millis(100);

impl Handle {
    pub(crate) fn stamper(&self) -> &Stamper {
        &self.0.parts.stamper
    }

    /// The log time of the next entry, while this node leads. On a follower, it can be late.
    pub(crate) fn log_time(&self) -> Timestamp {
        self.stamper().stamp().max(self.raft().state().state.log_time())
    }

    /// The log time on any node. A follower hears only its leader, which need not make a majority, and may have started from an
    /// old entry. The earlier of their two clocks then counts.
    pub(super) fn estimated_log_time(&self) -> Timestamp {
        if self.raft().leadership().leads {
            return self.log_time();
        }
        let own = self.stamper().own_clocks();
        let of_peers = self.peer_clocks(&self.raft().status(), own).into_iter().min();
        let Some(of_peers) = of_peers else { return self.log_time() };
        self.stamper().with(|clock, own| clock.witnessed(own, of_peers.min(own.wall))).max(self.log_time())
    }

    /// The time by the majority of the voters, if it is known. Clocks that differ from it are reported.
    pub(crate) fn agreed_time(&self) -> Option<Timestamp> {
        // After a sleep, a frontend on this machine would otherwise seem wrong.
        if !self.stamper().with(|clock, own| clock.is_current(own)) {
            self.compare_clocks();
        }
        self.stamper().with(|clock, own| {
            let ahead = clock.ahead().filter(|_| !clock.is_unresolved())?;
            Some(clock.stamp(own).saturating_sub(ahead))
        })
    }

    /// Corrects log time by the clocks of the voters.
    pub(crate) fn compare_clocks(&self) {
        let informed_term = self.0.informed_term.load(Ordering::Acquire);
        let (view, status) = (self.raft().state(), self.raft().status());
        let leads = status.leadership.leads;
        self.stamper().note_applied(view.state.log_time(), leads);

        let recorded = answer::status(&view.state);
        // The state machine does not have the number before the bootstrap is finished.
        let wanted = self.0.parts.bootstrap_voters.filter(|_| recorded.cluster.is_none());
        let voters = status.members.iter().filter(|member| member.voter).count();
        let voters = voters_for_time(recorded.appends_open, wanted.unwrap_or(recorded.voters_wanted), voters);
        // Only a leader that has applied its log knows that it is alone, and whether deletions are paused.
        let is_informed = leads && informed_term == status.leadership.term;
        if voters <= 1 && !is_informed {
            return;
        }

        let votes = status.members.iter().any(|member| member.voter && member.node == status.node);
        let pause = DeletionPause::of(&view.state);
        let (from, to) = self.stamper().with(|clock, own| {
            let mut clocks = self.peer_clocks(&status, own);
            clocks.extend(votes.then_some(own.wall));
            let from = clock.stamp(own);
            clock.compare(own, Votes { clocks: &clocks, voters }, |step| {
                let is_safe = !is_time_known(from) || pause.covers(from.saturating_add(step));
                // A follower that made a large step would bring it into the log when it is elected.
                step < DeletionPause::JUMP_MIN || (is_informed && is_safe)
            });
            (from, clock.stamp(own))
        });
        if leads && is_time_known(from) && to.since(from) > ClockOffset::TOLERANCE {
            tracing::info!(from = %Utc(from), to = %Utc(to), "log time advanced to the clocks of the voters");
        }
    }

    /// Compares the clocks as the leader, once the entries of earlier terms are applied.
    pub(crate) async fn compare_clocks_as_leader(&self) -> Result<(), Problem> {
        let term = self.raft().leading_term().ok_or_else(|| self.not_leading())?;
        if self.0.informed_term.load(Ordering::Acquire) < term {
            self.raft().linearizable(DEADLINE).await?;
            self.0.informed_term.fetch_max(term, Ordering::AcqRel);
        }
        self.compare_clocks();
        Ok(())
    }

    /// Checks that a command would get the right time. A candidate refuses it, because it could win its election before the
    /// proposal, and has not compared the clocks yet.
    pub(super) async fn check_time(&self) -> Result<(), Problem> {
        self.raft().leading_term().ok_or_else(|| self.not_leading())?;
        if !is_time_known(self.raft().state().state.log_time()) {
            return Err(Problem::new(ErrorCode::Unavailable, NO_TIME));
        }
        self.wait_for_time().await
    }

    /// Refuses leases while a restored cluster has no majority of its intended voters. Its log time is still that of the backup,
    /// so the step to the present would end them while their workers run.
    pub(super) fn check_time_for_leases(&self) -> Result<(), Problem> {
        if self.stamper().with(|clock, _| clock.ahead().is_some())
            || answer::status(&self.raft().state().state).appends_open
        {
            return Ok(());
        }
        let detail = "the restored cluster does not know the time yet: start its other metadata nodes";
        Err(Problem::new(ErrorCode::Unavailable, detail))
    }

    /// Waits while the log time of this leader may be about to jump, as after a sleep. Records would otherwise get a time from
    /// before the jump, and expire early.
    pub(super) async fn wait_for_time(&self) -> Result<(), Problem> {
        let started = Instant::now();
        while self.raft().leading_term().is_some() && !self.stamper().with(|clock, own| clock.is_current(own))
        {
            self.compare_clocks_as_leader().await?;
            if !self.stamper().with(|clock, _| clock.is_behind()) {
                break;
            }
            // Neither lets the leader store a pause of deletions.
            self.check_disk()?;
            self.check_open(&self.raft().state().state)?;

            // A frontend would give up before a refusal that has waited, and report an unknown outcome.
            let is_disputed = self.stamper().with(|clock, _| clock.dispute().is_some());
            if is_disputed || self.findings().witness_failure.is_some() || started.elapsed() >= STEP_TIMEOUT {
                let detail = "log time is behind, and waits for the metadata nodes and the object store to agree on the \
                    time: retry; if this lasts, check their clocks, and see `carnax cluster status`";
                return Err(self.refusal(ErrorCode::ClockUncertain, detail));
            }
            tokio::time::sleep(STEP_POLL).await;
        }
        Ok(())
    }

    /// The current wall clocks of the other voters, estimated from their last messages: slightly late, never early.
    fn peer_clocks(&self, status: &RaftStatus, own: OwnClocks) -> Vec<Timestamp> {
        let clocks = self.raft().peer_clocks();
        let others = status.members.iter().filter(|member| member.voter && member.node != status.node);
        let current = others.filter_map(|member| {
            let peer = clocks.get(&member.node)?;
            // A message can arrive after `own` was read.
            let (age, early) =
                (own.monotonic.saturating_sub(peer.heard_at), peer.heard_at.saturating_sub(own.monotonic));
            (age <= CLOCK_AGE_MAX).then(|| peer.wall.saturating_add(age).saturating_sub(early))
        });
        current.collect()
    }
}
