//! Lets the next entries carry a Raft commit to a follower.
//!
//! After each Raft commit, openraft sends a request without entries, which doubles the messages of a busy log. Such a notice
//! waits briefly if entries have closely followed the previous one. A quiet log sends it at once.
//!
//! Omitting a notice is safe: the request that replaces it has the same vote and predecessor, and at least its committed id.
//! openraft matches replies by log id, not by their number.

use std::time::Duration;

use futures::stream::{self, Fuse, Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use crate::types::Types;

/// How much later a follower may learn of a Raft commit.
const DELAY_MAX: Duration = Duration::from_millis(2);

type Request = AppendEntriesRequest<Types>;

/// Removes the notices that later requests replace from the consecutive requests of one stream.
pub(super) fn combine(requests: impl Stream<Item = Request> + Unpin) -> impl Stream<Item = Request> {
    let combiner = Combiner { requests: requests.fuse(), last_notice: None, is_busy: false };
    stream::unfold(combiner, |mut combiner| async move { Some((combiner.next().await?, combiner)) })
}

struct Combiner<S> {
    requests: Fuse<S>,
    last_notice: Option<Instant>,
    is_busy: bool,
}

impl<S: Stream<Item = Request> + Unpin> Combiner<S> {
    async fn next(&mut self) -> Option<Request> {
        let mut request = self.requests.next().await?;
        let now = Instant::now();
        if !request.entries.is_empty() {
            self.is_busy = self.last_notice.is_some_and(|notice| now <= notice + DELAY_MAX);
            return Some(request);
        }
        self.last_notice = Some(now);
        while self.is_busy && request.entries.is_empty() {
            match timeout_at(now + DELAY_MAX, self.requests.next()).await {
                Ok(Some(later)) => request = later,
                Ok(None) | Err(_) => self.is_busy = false,
            }
        }
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry as _;

    use super::*;
    use crate::types::{LeaderId, LogId, RaftEntry, Vote};

    /// Each character is a millisecond with entries (`E`), with a notice (`n`), or without a request.
    async fn sent(timeline: &str) -> String {
        let start = Instant::now();
        let leader_id = LeaderId { term: 1, node_id: 1 };
        let requests = stream::iter((0..).zip(timeline.chars())).filter_map(|(at, kind)| async move {
            tokio::time::sleep_until(start + Duration::from_millis(at)).await;
            let entries =
                Vec::from_iter((kind == 'E').then(|| RaftEntry::new_blank(LogId::new(leader_id, at))));
            let vote = Vote { leader_id, committed: true };
            (kind != '.').then_some(Request { vote, prev_log_id: None, entries, leader_commit: None })
        });
        let mut sent = vec!['.'; timeline.len()];
        let mut requests = Box::pin(combine(Box::pin(requests)));
        while let Some(request) = requests.next().await {
            let at = usize::try_from(start.elapsed().as_millis()).unwrap();
            sent[at] = if request.entries.is_empty() { 'n' } else { 'E' };
        }
        String::from_iter(sent)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_log_omits_notices_and_never_the_last_one() {
        assert_eq!(sent("En...En...En.").await, "En...En...En.");
        assert_eq!(sent("EnEnEnEn.....En.").await, "EnE.E.E..n...En.");
        assert_eq!(sent("EnEnn...").await, "EnE..n..", "further notices do not extend the delay");
        assert_eq!(sent("EnEn").await, "EnEn", "the stream ends");
    }
}
