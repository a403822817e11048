//! The feeds of segment commits: frontends and the tasks of this node are notified of the entries that this node
//! applies.
//!
//! A notice names the partitions that have grown, and has the changes of their tails if the frontend wants them. Without
//! a confirmation, a feed is only as current as this node. So a node that is partitioned from the others, or was removed
//! from the cluster, ends the feeds of frontends and refuses new ones.
//!
//! Design: `docs/dev/design/commit-feed.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_metadata_raft::{AppliedEntry, PromptApply};
use carnax_metadata_state::State;
use carnax_metadata_state::answer::SentTails;
use carnax_platform::rpc::RequestStream;
use carnax_rpc::{CommitNotice, FeedNotice, PartitionNotice, TailChanges, WatchPartitions, WatchedSubjects};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;

use super::Handle;

/// How often a feed checks that this node still has a leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Handle {
    /// Ends a feed when this node no longer has a working leader, so that the frontend subscribes at another node.
    ///
    /// # Errors
    /// `no_quorum` if it has none now.
    pub(crate) fn while_current<T>(
        &self,
        feed: impl Stream<Item = T> + Send + 'static,
    ) -> Result<BoxStream<'static, T>, Problem> {
        self.check_live_leader()?;
        let handle = self.clone();
        let leader_lost = async move {
            while handle.check_live_leader().is_ok() {
                tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
            }
        };
        Ok(feed.take_until(leader_lost).boxed())
    }

    /// Checks that this node hears a leader, or leads and hears most voters.
    pub(crate) fn check_live_leader(&self) -> Result<(), Problem> {
        let leader = self.raft().status().live_leader;
        leader.map(drop).map_err(|reason| Problem::new(ErrorCode::NoQuorum, reason))
    }

    /// All segment commits from now on, as this node applies them. The first notice has no partitions and contains the
    /// position at which the stream starts. Ends when the node stops.
    pub(crate) fn watch_commits(&self) -> impl Stream<Item = Result<CommitNotice, Problem>> + Send + 'static {
        let entries = self.raft().watch_applied();
        every_commit(self.raft().state().applied, entries)
    }

    /// The changes of the partitions that the caller subscribes to. Ends when the node stops, or when `requests` ends.
    pub(crate) fn watch_partitions(
        &self,
        requests: RequestStream<WatchPartitions>,
    ) -> impl Stream<Item = Result<FeedNotice, Problem>> + Send + 'static {
        let entries = self.raft().watch_applied();
        let feed = WatchedFeed {
            handle: self.clone(),
            commits: Commits::new(self.raft().state().applied, entries),
            requests,
            watched: WatchedSubjects::default(),
            tails: SentTails::default(),
            prompt_apply: None,
        };
        stream::unfold(feed, |mut feed| async move { Some((feed.next().await?, feed)) })
    }
}

/// The feed of one frontend.
struct WatchedFeed {
    handle: Handle,
    commits: Commits,
    requests: RequestStream<WatchPartitions>,
    watched: WatchedSubjects,
    tails: SentTails,
    /// Held while the feed has subjects, so that a follower reports their commits without delay.
    prompt_apply: Option<PromptApply>,
}

impl WatchedFeed {
    /// Other changes than commits, such as trims and merges, cause no notice. They reach the tails with the next one.
    async fn next(&mut self) -> Option<Result<FeedNotice, Problem>> {
        tokio::select! {
            biased;
            request = self.requests.next() => match request? {
                Ok(request) => Some(self.answer(request).await),
                Err(problem) => Some(Err(problem)),
            },
            grown = self.commits.next(|grown| self.watched.include(grown)) => Some(Ok(self.report(grown?).await)),
        }
    }

    /// # Errors
    /// The confirmation has failed, which ends the feed.
    async fn answer(&mut self, request: WatchPartitions) -> Result<FeedNotice, Problem> {
        if request.confirm {
            self.handle.linearizable().await?;
        }

        // The new subjects missed the entries that the feed has passed, so their tails must include these.
        let view = self.handle.raft().state_with(self.commits.applied).await;
        let tails = self.advance_tails(&view.state, &request);
        self.watched.change(&request);
        self.prompt_apply = (!self.watched.is_empty()).then(|| self.handle.raft().apply_promptly());
        Ok(FeedNotice { applied: view.applied, lagged: false, partitions: Vec::new(), tails })
    }

    async fn report(&mut self, CommitNotice { applied, lagged, partitions }: CommitNotice) -> FeedNotice {
        let view = self.handle.raft().state_with(applied).await;
        let tails = self.advance_tails(&view.state, &WatchPartitions::default());
        FeedNotice { applied: view.applied, lagged, partitions, tails }
    }

    /// Slices in tails count as fetches, as they do in plans.
    fn advance_tails(&mut self, state: &State, request: &WatchPartitions) -> TailChanges {
        let changes = self.tails.advance(state, request);
        if changes.updated.iter().any(|update| !update.slices.is_empty()) {
            self.handle.read_activity().record_fetch();
        }
        changes
    }
}

fn every_commit(
    begin: LogIndex,
    entries: broadcast::Receiver<AppliedEntry>,
) -> impl Stream<Item = Result<CommitNotice, Problem>> + Send + 'static {
    let first = CommitNotice { applied: begin, lagged: false, partitions: Vec::new() };
    let rest = stream::unfold(Commits::new(begin, entries), |mut commits| async move {
        let notice = commits.next(|_| true).await?;
        Some((notice, commits))
    });
    stream::once(std::future::ready(first)).chain(rest).map(Ok)
}

/// Turns applied entries into notices.
struct Commits {
    entries: broadcast::Receiver<AppliedEntry>,
    /// The last entry that was processed.
    applied: LogIndex,
    /// Whether entries were missed since the last notice.
    lagged: bool,
}

impl Commits {
    fn new(begin: LogIndex, entries: broadcast::Receiver<AppliedEntry>) -> Self {
        Self { entries, applied: begin, lagged: false }
    }

    /// The next notice of missed entries or wanted partitions; none when the node stops. Dropping the future loses
    /// nothing.
    async fn next(&mut self, wanted: impl Fn(&PartitionNotice) -> bool) -> Option<CommitNotice> {
        loop {
            match self.entries.recv().await {
                Ok(entry) => {
                    self.applied = entry.index;
                    let lagged = std::mem::take(&mut self.lagged) || entry.installed_snapshot;
                    let partitions: Vec<_> =
                        entry.grown_partitions().iter().filter(|grown| wanted(grown)).cloned().collect();
                    if lagged || !partitions.is_empty() {
                        return Some(CommitNotice { applied: entry.index, lagged, partitions });
                    }
                }
                // The next entry follows at once.
                Err(RecvError::Lagged(_)) => self.lagged = true,
                Err(RecvError::Closed) => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use carnax_core::time::Timestamp;

    use super::*;

    #[tokio::test]
    async fn feeds_report_that_a_snapshot_or_a_slow_reader_skipped_entries() {
        let entries = broadcast::Sender::new(2);
        let send = |index, installed_snapshot| {
            let mut entry = AppliedEntry::new(LogIndex(index), Timestamp::from_millis(0), Arc::default());
            entry.installed_snapshot = installed_snapshot;
            entries.send(entry).unwrap();
        };
        let mut feed = every_commit(LogIndex(1), entries.subscribe()).skip(1).boxed();
        let lagged = |index| CommitNotice { applied: LogIndex(index), lagged: true, partitions: Vec::new() };
        send(2, false);
        send(3, true);
        assert_eq!(feed.next().await, Some(Ok(lagged(3))));
        (4..=6).for_each(|index| send(index, false));
        assert_eq!(feed.next().await, Some(Ok(lagged(5))));
    }
}
