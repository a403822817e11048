//! The leader aborts transactions that have timed out.
//!
//! Log time jumps after an outage, during which producers could not commit. An abort can lose records: Flink commits after
//! its checkpoint, and does not write them again. So the leader first serves for
//! [some time](carnax_core::limits::TRANSACTION_EXPIRY_DELAY) without interruption.
//!
//! Design: `docs/dev/design/transactions.md`.

use std::time::Duration;

use carnax_metadata_state::{Command, Reply, answer, deliberate_bugs};
use carnax_platform::log_repeated;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

/// How often the leader looks for overdue transactions.
const PERIOD: Duration = Duration::from_millis(500);
/// If one period takes this long, the process was paused.
const PAUSE: Duration = Duration::from_secs(5);

/// Aborts overdue transactions while this node leads, until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let mut service = Service::default();
    let started = Instant::now();
    loop {
        let status = handle.raft().status();
        let term = status.leads_with_quorum().then_some(status.leadership.term);
        let may_abort = service.observe(term, started.elapsed()) >= Some(deliberate_bugs::expiry_delay());
        if may_abort && abort_overdue(&handle).await {
            continue;
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(PERIOD) => {}
        }
    }
}

/// Aborts some overdue transactions; returns whether there were any.
async fn abort_overdue(handle: &Handle) -> bool {
    if !answer::has_overdue_transaction(&handle.raft().state().state, handle.log_time()) {
        return false;
    }
    match handle.propose(Command::ExpireTransactions).await {
        Ok(Reply::TransactionsExpired { ids, .. }) => {
            let Some(first) = ids.first() else { return false };
            tracing::info!(count = ids.len(), %first, "transactions aborted after their timeout");
            true
        }
        Ok(_) => false,
        Err(problem) => {
            log_repeated!(info, %problem, "failed to abort overdue transactions, retrying");
            false
        }
    }
}

/// For how long this node has led with a quorum. Pure: time is passed as an argument.
#[derive(Debug, Default)]
struct Service {
    term: Option<u64>,
    since: Duration,
    observed: Duration,
}

impl Service {
    /// Records the term in which the node leads with a quorum now; returns for how long it has, if it does.
    fn observe(&mut self, term: Option<u64>, now: Duration) -> Option<Duration> {
        let continues = term == self.term && now.saturating_sub(self.observed) < PAUSE;
        *self = Self { term, since: if continues { self.since } else { now }, observed: now };
        term.map(|_| now.saturating_sub(self.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_term_a_lost_quorum_and_a_pause_restart_the_wait() {
        let mut service = Service::default();
        let mut observe =
            |term, seconds| service.observe(term, Duration::from_secs(seconds)).map(|time| time.as_secs());
        assert_eq!([observe(None, 1), observe(Some(1), 2), observe(Some(1), 6)], [None, Some(0), Some(4)]);
        assert_eq!([observe(Some(2), 7), observe(Some(2), 9)], [Some(0), Some(2)], "a new term");
        assert_eq!([observe(None, 10), observe(Some(2), 11)], [None, Some(0)], "a lost quorum");
        assert_eq!([observe(Some(2), 12), observe(Some(2), 40)], [Some(1), Some(0)], "a pause");
    }
}
