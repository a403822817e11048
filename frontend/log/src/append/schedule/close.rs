//! How long the open segment waits for more appends.

use std::time::Duration;

use carnax_frontend_base::config::AppendSettings;

use super::expected_appends::ExpectedAppends;
use super::put_budget::{FREE_BYTES, Funds, PutBudget};
use super::upload_pace::UploadPace;

/// Combines linger, budget, pace and expected appends. Times are those of a monotonic clock that starts at zero.
#[derive(Debug)]
pub(crate) struct CloseSchedule {
    linger: Option<Duration>,
    budget: PutBudget,
    /// What may pay for the open segment.
    funds: Funds,
    pace: UploadPace,
    expected: ExpectedAppends,
    opened_at: Duration,
    /// The time until which the budget keeps, or kept, the open segment from being closed.
    unpaid_until: Duration,
}

/// The state of the segments before the open one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EarlierSegments {
    Acknowledged,
    InProgress {
        /// The number of those that are being uploaded.
        uploads: usize,
    },
}

impl CloseSchedule {
    pub(crate) fn new(settings: &AppendSettings) -> Self {
        let budget = PutBudget::new(settings.puts_per_second);
        Self {
            linger: settings.linger,
            budget,
            funds: Funds::Recent,
            pace: UploadPace::default(),
            expected: ExpectedAppends::default(),
            opened_at: Duration::ZERO,
            unpaid_until: Duration::ZERO,
        }
    }

    /// The first append was added to the open segment.
    pub(crate) fn opened(&mut self, now: Duration) {
        self.opened_at = now;
        self.unpaid_until = now;
        self.funds = Funds::Recent;
    }

    /// The open segment has records for the topic of a writer that is held back.
    pub(crate) fn allow_savings(&mut self) {
        self.funds = Funds::WithSavings;
    }

    pub(crate) fn add_allowance(&mut self) {
        self.budget.add_allowance();
    }

    pub(crate) fn budget(&self) -> &PutBudget {
        &self.budget
    }

    pub(crate) fn closed(&mut self, now: Duration, bytes: u64) {
        self.budget.spend(now, bytes, self.funds);
        self.pace.closed(now);
    }

    /// An append was added to the open segment.
    pub(crate) fn added(&mut self) {
        self.expected.arrived();
    }

    /// The appends of a segment were acknowledged, after a commit of this duration.
    pub(crate) fn committed(&mut self, now: Duration, commit_time: Duration, appends: usize) {
        self.pace.committed(commit_time);
        self.expected.acknowledged(now, appends, self.pace.return_time());
    }

    /// Whether the budget allows an upload of this size.
    pub(crate) fn is_paid(&self, now: Duration, bytes: u64) -> bool {
        self.budget.time_until(now, bytes, self.funds).is_zero()
    }

    /// The time for which a segment of this size stays open, unless it is full. After `inline_wait`, the budget for
    /// small appends pays for it instead.
    pub(crate) fn wait(
        &mut self,
        now: Duration,
        bytes: u64,
        earlier: EarlierSegments,
        inline_wait: Duration,
    ) -> Duration {
        let wait = match self.linger {
            Some(linger) => (self.opened_at + linger).saturating_sub(now),
            None if bytes >= earlier.bytes_enough() => Duration::ZERO,
            None if earlier == EarlierSegments::Acknowledged => self.expected.wait(now),
            None => self.pace.wait(now).max(self.expected.wait(now)),
        };
        let unpaid = self.budget.time_until(now, bytes, self.funds).min(inline_wait);
        self.unpaid_until = if unpaid.is_zero() { self.unpaid_until(now) } else { now + unpaid };
        wait.max(unpaid)
    }

    /// The end of the wait for the budget, for a segment that is closed now.
    pub(crate) fn unpaid_until(&self, now: Duration) -> Duration {
        self.unpaid_until.min(now)
    }
}

impl EarlierSegments {
    /// The size at which the open segment waits for no further appends. While more uploads are in progress, the object
    /// store is busy anyway, and larger objects need fewer requests.
    fn bytes_enough(self) -> u64 {
        match self {
            Self::Acknowledged => FREE_BYTES,
            Self::InProgress { uploads } => FREE_BYTES.saturating_mul(uploads.max(1) as u64),
        }
    }
}

#[cfg(test)]
mod tests {
    use carnax_frontend_base::config::Settings;

    use super::EarlierSegments::{Acknowledged, InProgress};
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);
    const NEVER: Duration = Duration::MAX;

    fn schedule(linger: Option<Duration>, puts_per_second: Option<f64>) -> CloseSchedule {
        let settings = Settings::new(Vec::new(), "memory://x".parse().unwrap()).append;
        CloseSchedule::new(&AppendSettings { linger, puts_per_second, ..settings })
    }

    #[test]
    fn only_concurrent_small_segments_wait_within_the_budget() {
        let mut schedule = schedule(None, Some(4.0));
        (0..200).for_each(|_| schedule.committed(Duration::ZERO, 20 * MILLISECOND, 0));
        schedule.closed(Duration::ZERO, 1);
        assert_eq!(schedule.wait(MILLISECOND, 1, Acknowledged, NEVER), Duration::ZERO);
        assert!(schedule.wait(MILLISECOND, 1, InProgress { uploads: 1 }, NEVER) > 5 * MILLISECOND);
        assert_eq!(schedule.wait(MILLISECOND, FREE_BYTES, InProgress { uploads: 1 }, NEVER), Duration::ZERO);
        (0..240).for_each(|_| schedule.closed(Duration::ZERO, 0));
        assert_eq!(schedule.wait(Duration::ZERO, 0, Acknowledged, NEVER), 250 * MILLISECOND);
        assert_eq!(schedule.wait(Duration::ZERO, 0, Acknowledged, MILLISECOND), MILLISECOND);
    }

    #[test]
    fn writers_that_got_their_responses_together_share_the_next_segment() {
        let mut schedule = schedule(None, None);
        (0..200).for_each(|_| schedule.committed(Duration::ZERO, 20 * MILLISECOND, 0));
        schedule.committed(MILLISECOND, 20 * MILLISECOND, 2);
        schedule.added();
        assert!(schedule.wait(2 * MILLISECOND, 1, Acknowledged, NEVER) > 5 * MILLISECOND);
        assert_eq!(schedule.wait(2 * MILLISECOND, FREE_BYTES, Acknowledged, NEVER), Duration::ZERO);
        schedule.added();
        assert_eq!(schedule.wait(2 * MILLISECOND, 2, Acknowledged, NEVER), Duration::ZERO);
    }

    #[test]
    fn a_segment_waits_for_one_mebibyte_per_upload_in_progress() {
        let mut schedule = schedule(None, Some(4.0));
        (0..200).for_each(|_| schedule.committed(Duration::ZERO, 2 * MILLISECOND, 0));
        let busy = InProgress { uploads: 3 };
        assert!(schedule.wait(MILLISECOND, 3 * FREE_BYTES - 1, busy, NEVER) > 5 * MILLISECOND);
        assert_eq!(schedule.wait(MILLISECOND, 3 * FREE_BYTES, busy, NEVER), Duration::ZERO);
        assert_eq!(schedule.wait(8 * MILLISECOND, FREE_BYTES, busy, NEVER), Duration::ZERO);
    }

    #[test]
    fn the_wait_for_the_budget_ends_when_the_segment_is_paid_for() {
        let mut schedule = schedule(None, Some(4.0));
        schedule.opened(Duration::ZERO);
        schedule.wait(Duration::ZERO, 1, Acknowledged, NEVER);
        assert_eq!(schedule.unpaid_until(9 * MILLISECOND), Duration::ZERO, "the budget was not used up");

        (0..240).for_each(|_| schedule.closed(Duration::ZERO, 0));
        schedule.wait(10 * MILLISECOND, 0, Acknowledged, NEVER);
        assert_eq!(schedule.unpaid_until(20 * MILLISECOND), 20 * MILLISECOND);
        assert_eq!(schedule.unpaid_until(900 * MILLISECOND), 250 * MILLISECOND);
        schedule.wait(30 * MILLISECOND, FREE_BYTES, Acknowledged, NEVER);
        assert_eq!(schedule.unpaid_until(900 * MILLISECOND), 30 * MILLISECOND, "its size paid for it");
    }

    #[test]
    fn the_savings_are_allowed_for_one_segment_at_a_time() {
        let mut schedule = schedule(None, Some(4.0));
        schedule.add_allowance();
        (0..240).for_each(|_| schedule.closed(Duration::ZERO, 0));
        schedule.allow_savings();
        assert_eq!(schedule.wait(Duration::ZERO, 0, Acknowledged, NEVER), Duration::ZERO);
        schedule.closed(Duration::ZERO, 0);
        schedule.opened(Duration::ZERO);
        assert_eq!(schedule.wait(Duration::ZERO, 0, Acknowledged, NEVER), 250 * MILLISECOND);
        assert_eq!(schedule.budget().saved_puts(), 14_399);
    }

    #[test]
    fn a_linger_is_fixed() {
        let mut schedule = schedule(Some(300 * MILLISECOND), None);
        schedule.opened(50 * MILLISECOND);
        assert_eq!(schedule.wait(150 * MILLISECOND, FREE_BYTES, Acknowledged, NEVER), 200 * MILLISECOND);
        assert_eq!(schedule.wait(400 * MILLISECOND, 1, InProgress { uploads: 1 }, NEVER), Duration::ZERO);
    }
}
