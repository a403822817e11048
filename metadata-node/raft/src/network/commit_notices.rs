//! Sends a Raft commit to a follower in a request of its own only if the follower needs it soon.
//!
//! After each Raft commit, openraft sends a *notice*: a request without entries. It is held back until later entries replace
//! it, or until it is needed. Meanwhile, heartbeats report the Raft commit.
//!
//! | a notice is needed | which the leader learns from |
//! |---|---|
//! | while the follower has a [`PromptApply`], or is of release 0.7 | each of its replies |
//! | for the entries before a read on a follower | the request for a read index |
//! | for a membership, and for the first entry of a leader | the entry |
//!
//! A needed notice still waits briefly if entries have closely followed the previous one.
//!
//! Omitting a notice is safe: the request that replaces it has the same vote and predecessor, and at least its committed id.
//! openraft matches replies by log id, not by their number.
//!
//! Design: `docs/dev/design/raft.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::stream::{self, Fuse, Stream, StreamExt};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::types::{RaftEntry, Types};

/// How long a needed notice waits for entries on a busy log.
const DELAY_MAX: Duration = Duration::from_millis(2);

type Request = AppendEntriesRequest<Types>;

/// The demand for notices: that of this node as a follower, and that of its followers while it leads. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct NoticeDemand(Arc<Demand>);

#[derive(Debug, Default)]
struct Demand {
    /// The number of [`PromptApply`] guards of this node.
    guards: AtomicUsize,
    /// The highest index that was sent to any follower.
    sent: AtomicU64,
    /// All followers need notices until they know that this index is committed.
    needed: watch::Sender<u64>,
}

/// Makes a follower apply each entry directly after its Raft commit, until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct PromptApply(NoticeDemand);

impl Drop for PromptApply {
    fn drop(&mut self) {
        self.0.0.guards.fetch_sub(1, Ordering::SeqCst);
    }
}

impl NoticeDemand {
    /// Returns a guard, and whether it is the only one.
    pub(crate) fn guard(&self) -> (PromptApply, bool) {
        let others = self.0.guards.fetch_add(1, Ordering::SeqCst);
        (PromptApply(self.clone()), others == 0)
    }

    /// Whether this node needs every notice of its leader.
    pub(super) fn has_guards(&self) -> bool {
        self.0.guards.load(Ordering::SeqCst) > 0
    }

    /// Requires notices for the entries up to `index`.
    pub(super) fn require(&self, index: u64) {
        self.0.needed.send_if_modified(|needed| {
            let is_higher = *needed < index;
            *needed = index.max(*needed);
            is_higher
        });
    }

    /// Requires notices for all entries that were sent so far.
    pub(super) fn require_sent(&self) {
        self.require(self.0.sent.load(Ordering::SeqCst));
    }

    pub(super) fn record_sent(&self, entries: &[RaftEntry]) {
        if let Some(last) = entries.last() {
            self.0.sent.fetch_max(last.log_id.index, Ordering::SeqCst);
        }
        if let Some(entry) = entries.iter().rfind(|entry| !matches!(entry.payload, EntryPayload::Normal(_))) {
            self.require(entry.log_id.index);
        }
    }
}

/// Removes the notices that the follower does not need from the requests of one stream. The first request always passes, because
/// openraft may probe the follower's log with it. `needs_all` tells whether the follower needs every notice.
pub(super) fn filter<S: Stream<Item = Request> + Unpin>(
    requests: S,
    demand: &NoticeDemand,
    needs_all: watch::Receiver<bool>,
) -> impl Stream<Item = Request> + use<S> {
    let filter = Filter {
        requests: requests.fuse(),
        needs_all,
        needed: demand.0.needed.subscribe(),
        announced: None,
        last_notice: None,
        is_busy: false,
    };
    stream::unfold(filter, |mut filter| async move {
        let request = filter.next().await?;
        filter.announced = Some(request.leader_commit.map_or(0, |commit| commit.index));
        Some((request, filter))
    })
}

struct Filter<S> {
    requests: Fuse<S>,
    needs_all: watch::Receiver<bool>,
    needed: watch::Receiver<u64>,
    /// The committed index in the last request that has passed; none before the first one.
    announced: Option<u64>,
    last_notice: Option<Instant>,
    is_busy: bool,
}

impl<S: Stream<Item = Request> + Unpin> Filter<S> {
    async fn next(&mut self) -> Option<Request> {
        let mut request = self.requests.next().await?;
        let Some(announced) = self.announced else { return Some(request) };

        if request.entries.is_empty() {
            self.last_notice = Some(Instant::now());
        }
        let busy_until = self.last_notice.map(|notice| notice + DELAY_MAX);
        while request.entries.is_empty() {
            let due = async {
                // An error means that the stream is being closed.
                tokio::select! {
                    biased;
                    _ = self.needs_all.wait_for(|needs_all| *needs_all) => {}
                    _ = self.needed.wait_for(|needed| *needed > announced) => {}
                }
                if let Some(deadline) = busy_until.filter(|_| self.is_busy) {
                    sleep_until(deadline).await;
                }
            };
            let later = tokio::select! {
                biased;
                later = self.requests.next() => later,
                () = due => None,
            };
            let Some(later) = later else {
                self.is_busy = false;
                return Some(request);
            };
            request = later;
        }

        self.is_busy = busy_until.is_some_and(|deadline| Instant::now() <= deadline);
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry as _;

    use super::*;
    use crate::types::{LeaderId, LogId, RaftEntry, Vote};

    /// Each character is a millisecond with entries (`E`), with a notice (`n`), or without a request.
    async fn sent(needs_all: bool, timeline: &str) -> String {
        let start = Instant::now();
        let leader_id = LeaderId { term: 1, node_id: 1 };
        let requests = stream::iter((0..).zip(timeline.chars())).filter_map(|(at, kind)| async move {
            sleep_until(start + Duration::from_millis(at)).await;
            let entries =
                Vec::from_iter((kind == 'E').then(|| RaftEntry::new_blank(LogId::new(leader_id, at))));
            let vote = Vote { leader_id, committed: true };
            (kind != '.').then_some(Request { vote, prev_log_id: None, entries, leader_commit: None })
        });
        let mut sent = vec!['.'; timeline.len()];
        let demand = NoticeDemand::default();
        let needs_all = watch::Sender::new(needs_all);
        let mut requests = Box::pin(filter(Box::pin(requests), &demand, needs_all.subscribe()));
        while let Some(request) = requests.next().await {
            let at = usize::try_from(start.elapsed().as_millis()).unwrap();
            sent[at] = if request.entries.is_empty() { 'n' } else { 'E' };
        }
        String::from_iter(sent)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_log_omits_notices_and_never_the_last_one() {
        assert_eq!(sent(true, "En...En...En.").await, "En...En...En.");
        assert_eq!(sent(true, "EnEnEnEn.....En.").await, "EnE.E.E..n...En.");
        assert_eq!(sent(true, "EnEnn...").await, "EnE..n..", "further notices do not extend the delay");
        assert_eq!(sent(true, "EnEn").await, "EnEn", "the stream ends");
    }

    #[tokio::test(start_paused = true)]
    async fn notices_that_are_not_needed_pass_only_at_the_ends_of_a_stream() {
        assert_eq!(sent(false, "n.En...En...En..").await, "n.E....E....E..n");
    }
}
