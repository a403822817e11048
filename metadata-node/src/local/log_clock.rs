//! Log time: the timestamps that the leader assigns to commands.
//!
//! It advances with the monotonic clock. Wall clocks only correct it, and only as far as a majority of the voters agrees:
//!
//! ```text
//!   steps forward ─▶ │ no correction │ ◀─ runs slower
//!                 earliest         latest
//! ```
//!
//! A majority of the clocks has reached `earliest`, and a majority has not passed `latest`. Each majority contains a right
//! clock, so no correction leads away from the right time. If all clocks of an odd number are known, both are the median.
//! A majority can share one wrong time server, so a large correction also needs the [`Witness`].
//!
//! Pure: clocks are passed as arguments.
//!
//! Design: `docs/dev/design/log-time.md`.

#[cfg(test)]
mod tests;
mod witness;

use std::time::Duration;

use carnax_core::limits;
use carnax_core::time::Timestamp;
use carnax_metadata_state::deliberate_bugs::{DeliberateBug, makes};
use carnax_metadata_state::is_time_known;
use carnax_rpc::concern::ClockOffset;

pub(crate) use witness::{Dispute, Reading, Witness};

/// A difference must last this long before log time follows it.
pub(crate) const CONFIRMATION: Duration = Duration::from_secs(3);
/// A step up to this size needs no confirmation.
const SMALL_STEP: Duration = Duration::from_secs(1);
/// The clock of a peer seems late by the latency of its message. Up to this much, it counts as equal to our own.
const LATENCY: Duration = Duration::from_millis(250);
/// The error from rounding, and from reading two clocks one after the other.
const PRECISION: Duration = Duration::from_millis(10);
/// How far the store may hold log time behind the voters while commands store it.
const LATENESS_MAX: Duration = Duration::from_mins(15);
/// While log time is ahead, it loses one part in this many.
const SLOWDOWN: u32 = 10;

/// The log time of one node. Followers count it too, because the last entry can be hours old at an election.
#[derive(Debug, Clone)]
pub(crate) struct LogClock {
    /// The log time since 1970 at `counted_at`. Milliseconds would lose a fraction at each comparison.
    counted: Duration,
    counted_at: Duration,
    last: Timestamp,
    /// Whether it has agreed with a majority since its start. Before that, it is expected to be behind.
    is_set: bool,
    /// Whether it has agreed with a majority since the process began. The monotonic clock then shows that the voters have jumped.
    has_agreed: bool,
    witness: Witness,
    /// The time of the majority at the last comparison.
    voters: Option<Reading>,
    /// Whether the known clocks were too few to show that log time is not late.
    is_undecided: bool,
    /// The correction that waits for the witness: its target.
    unwitnessed: Option<Timestamp>,
    behind: Difference,
    ahead: Difference,
    /// This node's clocks at the last comparison, unless that lacked a majority.
    compared: Option<OwnClocks>,
}

/// The clocks of this node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnClocks {
    pub(crate) wall: Timestamp,
    pub(crate) monotonic: Duration,
}

/// The wall clocks of the voters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Votes<'a> {
    /// Those that are known, including this node's if it votes.
    pub(crate) clocks: &'a [Timestamp],
    /// The number of which a majority must agree.
    pub(crate) voters: usize,
}

/// A difference from the majority in one direction.
#[derive(Debug, Clone, Copy, Default)]
struct Difference {
    current: Duration,
    /// The part that has lasted for [`CONFIRMATION`].
    confirmed: Duration,
    /// The start of the next confirmation, and the smallest difference since then.
    pending: Option<(Duration, Duration)>,
}

impl LogClock {
    /// Starts at the log time of an entry.
    pub(crate) fn start(last: Timestamp, monotonic: Duration) -> Self {
        Self {
            counted: last.since(Timestamp::EPOCH),
            counted_at: monotonic,
            last,
            is_set: false,
            has_agreed: false,
            witness: Witness::Unknown,
            voters: None,
            is_undecided: false,
            unwitnessed: None,
            behind: Difference::default(),
            ahead: Difference::default(),
            compared: None,
        }
    }

    /// Starts again at the log time of a later entry.
    pub(crate) fn restart(&mut self, last: Timestamp, monotonic: Duration) {
        *self = Self { witness: self.witness, has_agreed: self.has_agreed, ..Self::start(last, monotonic) };
    }

    /// The time of the next command. Never decreases.
    pub(crate) fn stamp(&mut self, own: OwnClocks) -> Timestamp {
        let counted = self.count(own.monotonic);
        // Rounding must not make an append seem older than its request.
        let time = if distance(own.wall, counted) <= PRECISION { own.wall } else { counted };
        self.last = self.last.max(time);
        self.last
    }

    /// Corrects log time by the clocks of the voters. If the store has no clock, `may_step` decides in its place, and a step
    /// that it refuses stays [due](Self::due_step).
    pub(crate) fn compare(
        &mut self,
        own: OwnClocks,
        votes: Votes<'_>,
        may_step: impl FnOnce(Duration) -> bool,
    ) {
        let counted = self.count(own.monotonic);
        // The first time must not be too early either: records would expire at its correction.
        let bounds = votes.bounds(own.wall).filter(|(earliest, latest)| {
            is_time_known(counted) || latest.since(*earliest) <= limits::CLOCK_AHEAD_MAX
        });
        self.compared = bounds.map(|_| own);
        self.voters = bounds
            .map(|(earliest, latest)| Reading { time: counted.max(earliest).min(latest), at: own.monotonic });
        self.is_undecided = bounds
            .is_some_and(|(earliest, latest)| latest.since(counted.max(earliest)) > ClockOffset::TOLERANCE);

        let target = self.voters.map_or(Some(counted), |voters| self.witness.target(counted, voters));
        self.unwitnessed = self.voters.filter(|_| target.is_none()).map(|voters| voters.time);
        let target = target.unwrap_or(counted);

        self.ahead.update(counted.since(target).saturating_sub(PRECISION / 2), own.monotonic);
        self.behind.update(target.since(counted), own.monotonic);
        if !self.is_set || self.behind.current <= SMALL_STEP {
            self.behind.confirmed = self.behind.current;
        }

        let step = self.behind.confirmed;
        if !step.is_zero() && (!matches!(self.witness, Witness::NoClock) || may_step(step)) {
            self.counted = counted.saturating_add(step).since(Timestamp::EPOCH);
            self.behind = Difference { current: self.behind.current - step, ..Difference::default() };
        }

        let is_precise = bounds.is_some_and(|(earliest, latest)| latest.since(earliest) <= SMALL_STEP);
        let is_settled = is_precise && self.behind.current.is_zero() && self.unwitnessed.is_none();
        self.is_set |= is_settled;
        self.has_agreed |= is_settled && self.dispute().is_none();
    }

    /// Records an answer of the object store, for the next comparison.
    pub(crate) fn hear(&mut self, witness: Witness) {
        self.witness = witness;
    }

    /// The time of the majority at the last comparison.
    pub(crate) fn time_of_voters(&self) -> Option<Reading> {
        self.voters
    }

    /// The time of the majority, if log time cannot follow it before the store is asked.
    pub(crate) fn unwitnessed(&self) -> Option<Timestamp> {
        self.unwitnessed
    }

    /// The contradiction between the store and the majority at the last comparison.
    ///
    /// After a start with a missing voter, one late clock keeps log time from reaching the present. A store that is ahead too
    /// shows that, but cannot move log time: it may share its clock with the other voter.
    pub(crate) fn dispute(&self) -> Option<Dispute> {
        let voters = self.voters?;
        let is_unconfirmed = self.is_undecided && !self.has_agreed;
        self.witness.dispute(voters).or_else(|| self.witness.ahead_of(voters).filter(|_| is_unconfirmed))
    }

    /// How late the time of appended records may be; `None` while that is unknown, or appends are refused.
    pub(crate) fn lateness(&self) -> Option<Duration> {
        self.ahead()?;
        match self.dispute() {
            Some(dispute) => {
                let lateness = self.latest(dispute).since(Timestamp::EPOCH.saturating_add(self.counted));
                Some(if lateness > ClockOffset::TOLERANCE { lateness } else { Duration::ZERO })
            }
            None => (self.has_agreed && !matches!(self.witness, Witness::Unknown)).then_some(Duration::ZERO),
        }
    }

    /// The log time, or a later estimate as far as the witness allows it.
    pub(crate) fn witnessed(&mut self, own: OwnClocks, estimate: Timestamp) -> Timestamp {
        let now = self.stamp(own);
        let target = self.witness.target(now, Reading { time: estimate, at: own.monotonic });
        target.map_or(now, |target| target.max(now))
    }

    /// The step that the last comparison was not allowed to make.
    pub(crate) fn due_step(&self) -> Option<Duration> {
        Some(self.behind.confirmed).filter(|step| !step.is_zero())
    }

    /// Whether log time may be about to make a large step, so that a time that is stored now would be wrong.
    pub(crate) fn is_behind(&self) -> bool {
        let counted = Timestamp::EPOCH.saturating_add(self.counted);
        self.behind.current > ClockOffset::TOLERANCE
            || self.unwitnessed > Some(counted)
            || self.dispute().is_some_and(|dispute| self.held_back(dispute).since(counted) > LATENESS_MAX)
    }

    /// The time that log time may have to reach, but for a dispute. If the voters agree with log time, the store alone cannot
    /// make it wrong. If they are undecided, the store shows how late it is.
    fn held_back(&self, dispute: Dispute) -> Timestamp {
        if self.is_undecided || makes(DeliberateBug::StoreClockStopsAppends) {
            self.latest(dispute)
        } else {
            self.latest(dispute).min(dispute.voters)
        }
    }

    /// Whether the store contradicts the voters, and nothing shows which of them is wrong.
    pub(crate) fn is_unresolved(&self) -> bool {
        !self.has_agreed && self.dispute().is_some()
    }

    /// The latest time that may be the right one. After a downtime, a late store looks the same as voters that are ahead.
    fn latest(&self, Dispute { voters, store, .. }: Dispute) -> Timestamp {
        if self.has_agreed { store } else { store.max(voters) }
    }

    /// Whether the last comparison has found log time right, and the wall clock has not jumped since.
    pub(crate) fn is_current(&self, own: OwnClocks) -> bool {
        let expected =
            |then: OwnClocks| then.wall.saturating_add(own.monotonic.saturating_sub(then.monotonic));
        self.is_set
            && !self.is_behind()
            && self.compared.is_some_and(|then| distance(own.wall, expected(then)) <= SMALL_STEP)
    }

    /// How far log time is ahead of the majority; `None` without one, and while a large difference is not confirmed.
    pub(crate) fn ahead(&self) -> Option<Duration> {
        let is_confirmed = self.ahead.current <= self.ahead.confirmed + ClockOffset::TOLERANCE;
        let is_known = self.compared.is_some() && self.unwitnessed.is_none();
        (is_known && is_confirmed && !self.is_behind()).then_some(self.ahead.confirmed)
    }

    fn count(&mut self, monotonic: Duration) -> Timestamp {
        let elapsed = monotonic.saturating_sub(self.counted_at);
        let lost = (elapsed / SLOWDOWN).min(self.ahead.confirmed);
        self.ahead.confirmed -= lost;
        self.counted += elapsed - lost;
        self.counted_at += elapsed;
        Timestamp::EPOCH.saturating_add(self.counted)
    }
}

impl Votes<'_> {
    /// The time that a majority has reached, and the time that a majority has not passed.
    fn bounds(self, own: Timestamp) -> Option<(Timestamp, Timestamp)> {
        let without_latency =
            |clock: &Timestamp| if own.since(*clock) <= LATENCY { own.max(*clock) } else { *clock };
        let mut clocks: Vec<Timestamp> = self.clocks.iter().map(without_latency).collect();
        clocks.sort_unstable();
        let minority = self.voters / 2;
        Some((*clocks.iter().nth_back(minority)?, *clocks.get(minority)?))
    }
}

impl Difference {
    fn update(&mut self, current: Duration, now: Duration) {
        let (since, least) = self.pending.unwrap_or((now, current));
        let least = least.min(current);
        let (confirmed, pending) = if now.saturating_sub(since) >= CONFIRMATION {
            (least, (now, current))
        } else {
            (self.confirmed.min(current), (since, least))
        };
        *self = Self { current, confirmed, pending: (!current.is_zero()).then_some(pending) };
    }
}

/// The number of voters of which a majority must agree, for a cluster with `voters` of `wanted` voters.
///
/// A new or restored cluster begins with a single node, whose error would be permanent. Once the cluster was complete, only the
/// current voters count, because it may have been made smaller.
pub(crate) fn voters_for_time(was_complete: bool, wanted: u32, voters: usize) -> usize {
    if was_complete {
        return voters;
    }
    voters.max(usize::try_from(wanted).unwrap_or(usize::MAX))
}

pub(crate) fn distance(one: Timestamp, other: Timestamp) -> Duration {
    one.since(other).max(other.since(one))
}
