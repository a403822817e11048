//! What this node knows about the service of its leader, and how long it waits for an election to finish.
//!
//! A heartbeat proves only that the leader can send. A read index proves that it accepts calls and has a quorum, so each
//! follower asks for one every second. The [takeover](super::takeover) acts on the result.
//!
//! Design: `docs/dev/design/elections.md`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::log_store::Flushes;
use crate::settings::RaftSettings;
use crate::types::Vote;

/// Between two steps of an election that a node can see, it and its peer wait for up to this many fsyncs.
const SYNCS_PER_STEP: u32 = 3;
/// How often the timeout doubles after failed rounds.
const DOUBLINGS_MAX: u32 = 3;
/// One failed request can be due to a pause of this node.
const FAILURES_MIN: u32 = 2;
/// After a leader was silent, the silence of its successors does not count before this many answers. The load of a leader may
/// overwhelm each machine in turn.
const RECOVERY_ANSWERS: u32 = 2;

/// Clones share their observations.
#[derive(Debug, Clone)]
pub(crate) struct Detector {
    settings: Arc<RaftSettings>,
    flushes: Flushes,
    observed: Arc<Mutex<Observed>>,
}

#[derive(Debug)]
struct Observed {
    /// The last answer of a leader, or the last step of an election.
    progress_at: Instant,
    /// The failed requests since then.
    failures: u32,
    /// The elections since the last answer of a leader, and the term of the last one.
    rounds: u32,
    last_round: u64,
    /// Whether the leader has sent and accepted nothing during the last check.
    is_silent: bool,
    /// The last leader that was silent, and the number of answers since then.
    last_silent: Option<(Vote, u32)>,
    /// For how long an entry had lacked its Raft commit at the last answer.
    uncommitted_for: Duration,
    /// The leader that this node last tried to replace.
    standing_against: Option<Vote>,
}

impl Detector {
    pub(super) fn new(settings: Arc<RaftSettings>, flushes: Flushes) -> Self {
        let observed = Observed {
            progress_at: Instant::now(),
            failures: 0,
            rounds: 0,
            last_round: 0,
            is_silent: false,
            last_silent: None,
            uncommitted_for: Duration::ZERO,
            standing_against: None,
        };
        Self { settings, flushes, observed: Arc::new(Mutex::new(observed)) }
    }

    /// Records that the leader, which may be this node, has proved that it has a quorum.
    pub(super) fn record_answer(&self, uncommitted_for: Duration) {
        self.record_progress();
        let mut observed = self.lock();
        let last_silent = observed.last_silent.map(|(leader, answers)| (leader, answers.saturating_add(1)));
        *observed = Observed { rounds: 0, last_silent, uncommitted_for, ..*observed };
    }

    pub(super) fn record_failure(&self) {
        let mut observed = self.lock();
        observed.failures = observed.failures.saturating_add(1);
    }

    /// Records that this node has sent or received a request for votes.
    pub(super) fn record_round(&self, candidate: Vote) {
        self.record_progress();
        let mut observed = self.lock();
        if observed.last_round < candidate.leader_id.term {
            observed.last_round = candidate.leader_id.term;
            observed.rounds = observed.rounds.saturating_add(1);
        }
    }

    /// Restarts all waits, as after a change of this node's vote.
    pub(super) fn record_progress(&self) {
        let mut observed = self.lock();
        *observed = Observed {
            progress_at: Instant::now(),
            failures: 0,
            is_silent: false,
            uncommitted_for: Duration::ZERO,
            ..*observed
        };
    }

    pub(super) fn set_silent(&self, leader: Vote, is_silent: bool) {
        let mut observed = self.lock();
        let backs_off = observed
            .last_silent
            .is_some_and(|(other, answers)| other != leader && answers < RECOVERY_ANSWERS);
        observed.is_silent = is_silent && !backs_off;
        if observed.is_silent {
            observed.last_silent = Some((leader, 0));
        }
    }

    pub(super) fn set_standing(&self, leader: Vote) {
        self.lock().standing_against = Some(leader);
    }

    /// Whether this node has become a candidate against this leader. Raft shows that only after an fsync.
    pub(super) fn is_standing(&self, leader: Vote) -> bool {
        self.lock().standing_against == Some(leader)
    }

    /// For how long no leader has answered; none if the last request has succeeded.
    pub(crate) fn unanswered_for(&self) -> Option<Duration> {
        let observed = self.lock();
        (observed.failures > 0).then(|| observed.progress_at.elapsed())
    }

    /// Whether this node has given up on its leader, or has none.
    pub(super) fn gets_no_answer(&self) -> bool {
        let limit = self.settings.election_max + self.settings.election_min + self.extra_time();
        let observed = self.lock();
        observed.is_silent
            || observed.uncommitted_for > limit
            || (observed.failures >= FAILURES_MIN && observed.progress_at.elapsed() > limit)
    }

    /// Whether this node neither grants nor counts pre-votes, because a new round would interrupt one that may still succeed.
    pub(super) fn delays_elections(&self) -> bool {
        let extra_time = self.extra_time();
        self.lock().progress_at.elapsed() < extra_time
    }

    pub(crate) fn fsync_latency(&self) -> Duration {
        self.flushes.latency()
    }

    /// The time that a step of an election gets beyond the timeouts. It is negligible in a healthy cluster.
    pub(crate) fn extra_time(&self) -> Duration {
        let for_disks = (self.flushes.latency() * SYNCS_PER_STEP).min(self.settings.write_timeout());
        let failed_rounds = self.lock().rounds.saturating_sub(1);
        for_disks + self.settings.election_min * ((1 << failed_rounds.min(DOUBLINGS_MAX)) - 1)
    }

    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{ClusterId, NodeId};
    use tokio::time::advance;

    use super::*;
    use crate::types::LeaderId;

    fn detector() -> Detector {
        Detector::new(
            Arc::new(RaftSettings::new(ClusterId::from_bytes([1; 16]), NodeId(1))),
            Flushes::default(),
        )
    }

    fn vote(term: u64) -> Vote {
        Vote { leader_id: LeaderId { term, node_id: 2 }, committed: true }
    }

    #[tokio::test(start_paused = true)]
    async fn elections_get_more_time_after_failed_rounds_and_slow_fsyncs() {
        let detector = detector();
        let seconds = [1, 1, 2, 3, 4, 5].map(|term| {
            detector.record_round(vote(term));
            detector.extra_time().as_secs()
        });
        assert_eq!(seconds, [0, 0, 1, 3, 7, 7]);
        detector.record_answer(Duration::ZERO);
        assert!(!detector.delays_elections());

        let write = detector.flushes.begin();
        advance(Duration::from_secs(5)).await;
        drop(write);
        assert!(detector.delays_elections());
        advance(Duration::from_secs(10)).await;
        assert!(!detector.delays_elections());
    }

    #[tokio::test(start_paused = true)]
    async fn neither_a_pause_of_the_follower_nor_an_early_silence_condemns_a_leader() {
        let detector = detector();
        advance(Duration::from_secs(60)).await;
        let after_failures = [(); 2].map(|()| {
            detector.record_failure();
            detector.gets_no_answer()
        });
        assert_eq!(after_failures, [false, true]);

        let after_silence = |term| {
            detector.record_answer(Duration::ZERO);
            detector.set_silent(vote(term), true);
            detector.gets_no_answer()
        };
        assert_eq!([1, 2].map(after_silence), [true, false]);
        for term in 2..7 {
            detector.record_answer(Duration::ZERO);
            assert!(
                after_silence(term),
                "a successor that has served is replaced as quickly as the first leader"
            );
        }
    }
}
