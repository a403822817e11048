//! Log time: the timestamps that the leader assigns to commands.
//!
//! Log time determines when sessions, producers and segments expire, so a single wrong clock must not change it:
//!
//! - it never decreases, even if the wall clock is set back or the leader changes;
//! - it follows the leader's wall clock, but is at most [`AHEAD_MAX`] ahead of the time that the leader's *monotonic*
//!   clock has counted since it began to lead;
//! - it may jump further, as far as the wall clocks of a majority of voters have advanced, for example when a cluster
//!   resumes after a week. It must not stay behind either: records would expire too early.
//!
//! A cluster that is still forming needs the majority of its future voters ([`voters_for_time`]). After its creation,
//! and directly after a restore, it has a single node, whose clock cannot be compared with others. An error would be
//! permanent because log time never decreases, and every new record would expire immediately.
//!
//! Pure: clocks are passed as arguments.
//!
//! Design: `docs/dev/design/log-time.md`.

use std::cmp::Reverse;
use std::time::Duration;

use carnax_core::limits;
use carnax_core::time::Timestamp;
use carnax_metadata_state::is_time_known;

/// How far log time may be ahead of the leader's monotonic clock without a majority.
pub(crate) const AHEAD_MAX: Duration = limits::CLOCK_AHEAD_MAX;

/// Stamps commands while this node leads.
#[derive(Debug, Clone)]
pub(crate) struct LogClock {
    anchor: Timestamp,
    anchored_at: Duration,
    last: Timestamp,
}

/// The clocks at the time of a stamp.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading<'a> {
    /// The leader's wall clock.
    pub(crate) wall: Timestamp,
    /// The leader's monotonic clock.
    pub(crate) monotonic: Duration,
    /// The current wall clocks of the other voters, as far as they are known.
    pub(crate) peers: &'a [Timestamp],
    /// The number of voters of which a majority must agree, including the leader.
    pub(crate) voters: usize,
}

impl LogClock {
    /// Starts at the log time of the last applied command.
    pub(crate) fn start(last: Timestamp, monotonic: Duration) -> Self {
        Self { anchor: last, anchored_at: monotonic, last }
    }

    /// The time of the next command.
    pub(crate) fn stamp(&mut self, reading: Reading<'_>) -> Timestamp {
        let counted = self.anchor.saturating_add(reading.monotonic.saturating_sub(self.anchored_at));
        let mut time = reading.wall;
        if time > counted.saturating_add(AHEAD_MAX) {
            if !self.majority_agrees(reading) {
                time = self.reached_by_majority(reading).map_or(counted, |reached| reached.max(counted));
            }
            self.anchor = time;
            self.anchored_at = reading.monotonic;
        }
        self.last = self.last.max(time);
        self.last
    }

    /// Whether the clocks of a majority, including the leader, are at most [`AHEAD_MAX`] behind the leader's wall
    /// clock. The first log time of a cluster must not be late either: records stored before its correction would
    /// expire at the correction.
    fn majority_agrees(&self, reading: Reading<'_>) -> bool {
        let earliest = reading.wall.saturating_sub(AHEAD_MAX);
        let latest = (!is_time_known(self.last)).then(|| reading.wall.saturating_add(AHEAD_MAX));
        let agrees = |peer: &&Timestamp| **peer >= earliest && latest.is_none_or(|latest| **peer <= latest);
        1 + reading.peers.iter().filter(agrees).count() > reading.voters / 2
    }

    /// The time that the clocks of a majority have reached, if they are known and the cluster has a log time.
    fn reached_by_majority(&self, reading: Reading<'_>) -> Option<Timestamp> {
        let mut clocks: Vec<Timestamp> = reading.peers.to_vec();
        clocks.push(reading.wall);
        clocks.sort_unstable_by_key(|clock| Reverse(*clock));
        clocks.get(reading.voters / 2).copied().filter(|_| is_time_known(self.last))
    }
}

/// The number of voters of which a majority must agree before log time jumps, for a cluster with `voters` of `wanted`
/// voters. Once the cluster was complete, only the current voters count, because it may have been made smaller.
pub(crate) fn voters_for_time(was_complete: bool, wanted: u32, voters: usize) -> usize {
    if was_complete {
        return voters;
    }
    voters.max(usize::try_from(wanted).unwrap_or(usize::MAX))
}

/// The distance of the leader's wall clock from the median of the voters' clocks; none unless a majority of the clocks
/// is known.
///
/// With an even number of clocks, the nearer of the two medians counts. Otherwise two nodes with different clocks would
/// take leadership from each other in turn.
pub(crate) fn offset_from_median(reading: Reading<'_>) -> Option<Duration> {
    let mut clocks: Vec<Timestamp> = reading.peers.to_vec();
    clocks.push(reading.wall);
    if clocks.len() <= reading.voters / 2 {
        return None;
    }
    clocks.sort_unstable();
    let distance = |other: Timestamp| reading.wall.since(other).max(other.since(reading.wall));
    let lower = clocks[(clocks.len() - 1) / 2];
    let upper = clocks[clocks.len() / 2];
    Some(distance(lower).min(distance(upper)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    fn reading(wall: i64, monotonic: u64, peers: &[Timestamp]) -> Reading<'_> {
        Reading { wall: at(wall), monotonic: Duration::from_secs(monotonic), peers, voters: 3 }
    }

    #[test]
    fn log_time_follows_the_wall_clock_and_never_goes_back() {
        let mut clock = LogClock::start(at(1_000), Duration::from_secs(5));
        assert_eq!(clock.stamp(reading(1_001, 6, &[])), at(1_001));
        assert_eq!(clock.stamp(reading(900, 7, &[])), at(1_001));
        assert_eq!(clock.stamp(reading(1_003, 8, &[])), at(1_003));
        assert_eq!(
            clock.stamp(reading(1_060, 9, &[])),
            at(1_060),
            "within a minute, the leader's clock is sufficient"
        );
    }

    #[test]
    fn a_jump_needs_a_majority() {
        let mut clock = LogClock::start(at(1_000), Duration::ZERO);
        assert_eq!(
            clock.stamp(reading(9_000, 10, &[at(1_010), at(1_010)])),
            at(1_010),
            "the leader alone jumped"
        );
        assert_eq!(clock.stamp(reading(9_001, 11, &[])), at(1_011), "the clocks of the peers are unknown");
        assert_eq!(clock.stamp(reading(9_002, 12, &[at(8_990)])), at(9_002), "two of three clocks agree");
        assert_eq!(
            clock.stamp(reading(9_003, 13, &[at(1_013), at(1_013)])),
            at(9_003),
            "log time continues from the new time"
        );
        assert_eq!(clock.stamp(reading(99_000, 14, &[at(1_014), at(1_014)])), at(9_004));
        let mut alone = LogClock::start(at(1_000), Duration::ZERO);
        assert_eq!(alone.stamp(Reading { voters: 1, ..reading(700_000, 1, &[]) }), at(700_000));
    }

    #[test]
    fn a_leader_with_a_wrong_clock_does_not_keep_log_time_behind_after_an_outage() {
        let today = 1_795_000_000;
        let mut clock = LogClock::start(at(today - 7_200), Duration::ZERO);
        let peers = [at(today), at(today + 1)];
        assert_eq!(clock.stamp(reading(today + 2_592_000, 1, &peers)), at(today + 1));
        assert_eq!(clock.stamp(reading(today + 2_592_001, 2, &[])), at(today + 2));
        assert_eq!(clock.stamp(reading(today + 4, 4, &peers)), at(today + 4));
    }

    #[test]
    fn a_restored_cluster_of_one_node_does_not_trust_its_clock() {
        let voters = voters_for_time(false, 3, 1);
        let mut clock = LogClock::start(at(1_000), Duration::ZERO);
        assert_eq!(clock.stamp(Reading { voters, ..reading(2_600_000, 10, &[]) }), at(1_010));
        // A second node has joined, and its clock agrees.
        assert_eq!(
            clock.stamp(Reading { voters, ..reading(2_600_001, 11, &[at(2_600_001)]) }),
            at(2_600_001)
        );
        assert_eq!(voters_for_time(true, 3, 1), 1, "the cluster was made smaller");
    }

    #[test]
    fn a_new_cluster_has_no_time_until_a_majority_agrees() {
        let voters = voters_for_time(false, 3, 1);
        let today = 1_795_000_000;
        let mut clock = LogClock::start(Timestamp::EPOCH, Duration::ZERO);
        assert!(!is_time_known(clock.stamp(Reading { voters, ..reading(today, 1, &[]) })));
        let others = [at(today), at(today)];
        let late = Reading { voters, ..reading(today - 3_600, 2, &others) };
        assert!(!is_time_known(clock.stamp(late)), "the leader is an hour behind");
        assert!(is_time_known(clock.stamp(Reading { voters, ..reading(today, 3, &[at(today)]) })));
    }

    #[test]
    fn only_a_leader_that_differs_from_the_median_is_off() {
        let off =
            |wall, peers: &[Timestamp]| offset_from_median(reading(wall, 0, peers)).map(|off| off.as_secs());
        assert_eq!(off(1_000, &[at(1_001), at(5_000)]), Some(1));
        assert_eq!(off(5_000, &[at(1_001), at(1_000)]), Some(3_999));
        assert_eq!(off(5_000, &[at(1_000)]), Some(0), "two different clocks: neither is known to be wrong");
        assert_eq!(off(5_000, &[]), None, "one of three is no majority");
    }
}
