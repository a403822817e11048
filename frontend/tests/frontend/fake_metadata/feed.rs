//! The commit feeds of the fake metadata node, which tests can silence, close and delay.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer::SentTails;
use carnax_platform::rpc::{RequestStream, Router};
use carnax_rpc::{CommitNotice, FeedNotice, PartitionNotice, WatchPartitions, WatchedSubjects};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::{broadcast, watch};

use super::{FakeMetadata, Inner};

pub(super) struct Feed {
    notices: Mutex<broadcast::Sender<CommitNotice>>,
    is_silent: AtomicBool,
    /// Whether feeds ignore the wish for tails.
    lacks_tails: AtomicBool,
    /// Whether changes to the watched partitions are delayed.
    delays_changes: watch::Sender<bool>,
    /// The number of notices of grown partitions, over all feeds.
    sent: AtomicU64,
    /// The inline bytes in tails, over all feeds.
    inline_bytes: AtomicU64,
}

impl Default for Feed {
    fn default() -> Self {
        Self {
            notices: Mutex::new(broadcast::channel(1_024).0),
            is_silent: AtomicBool::default(),
            lacks_tails: AtomicBool::default(),
            delays_changes: watch::Sender::default(),
            sent: AtomicU64::default(),
            inline_bytes: AtomicU64::default(),
        }
    }
}

impl FakeMetadata {
    /// Drops all notices of commits, as if the node were behind, or sends them again. Requests are still answered.
    pub fn set_feed_silent(&self, silent: bool) {
        self.inner.feed.is_silent.store(silent, Ordering::SeqCst);
    }

    /// Closes all feeds; clients can open new ones.
    pub fn close_feeds(&self) {
        *self.inner.feed.notices.lock().unwrap() = broadcast::channel(1_024).0;
    }

    /// Whether a frontend has opened a feed.
    pub fn has_open_feed(&self) -> bool {
        self.inner.feed.notices.lock().unwrap().receiver_count() > 0
    }

    /// Gives partitions that are watched from now on no tails.
    pub fn disable_tails(&self) {
        self.inner.feed.lacks_tails.store(true, Ordering::SeqCst);
    }

    /// The inline bytes in tails, over all feeds.
    pub fn inline_bytes_in_tails(&self) -> u64 {
        self.inner.feed.inline_bytes.load(Ordering::SeqCst)
    }

    /// Delays all requests on feeds, such as changes to the watched partitions, until it is called with false.
    pub fn set_changes_delayed(&self, delayed: bool) {
        self.inner.feed.delays_changes.send_replace(delayed);
    }

    /// The number of notices of grown partitions, over all feeds.
    pub fn notices_sent(&self) -> u64 {
        self.inner.feed.sent.load(Ordering::SeqCst)
    }
}

impl Feed {
    pub(super) fn publish(&self, applied: LogIndex, partitions: Vec<PartitionNotice>) {
        if !partitions.is_empty() && !self.is_silent.load(Ordering::SeqCst) {
            let notice = CommitNotice { applied, lagged: false, partitions };
            let _ = self.notices.lock().unwrap().send(notice);
        }
    }

    fn subscribe(&self) -> broadcast::Receiver<CommitNotice> {
        self.notices.lock().unwrap().subscribe()
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    let inner = Arc::clone(inner);
    router.bidirectional::<WatchPartitions, _, _>(move |changes| {
        std::future::ready(Ok(watched_commits(Arc::clone(&inner), changes)))
    })
}

type Notices<T> = BoxStream<'static, Result<T, Problem>>;

fn watched_commits(inner: Arc<Inner>, changes: RequestStream<WatchPartitions>) -> Notices<FeedNotice> {
    let delayed = inner.feed.delays_changes.subscribe();
    let changes = changes.then(move |change| {
        let mut delayed = delayed.clone();
        async move {
            delayed.wait_for(|delayed| !delayed).await.unwrap();
            change
        }
    });
    let feed = WatchedFeed {
        receiver: inner.feed.subscribe(),
        requests: changes.boxed(),
        watched: WatchedSubjects::default(),
        tails: SentTails::default(),
        inner,
    };
    futures::stream::unfold(feed, |mut feed| async move { Some((feed.next().await?, feed)) }).boxed()
}

struct WatchedFeed {
    inner: Arc<Inner>,
    receiver: broadcast::Receiver<CommitNotice>,
    requests: RequestStream<WatchPartitions>,
    watched: WatchedSubjects,
    tails: SentTails,
}

impl WatchedFeed {
    async fn next(&mut self) -> Option<Result<FeedNotice, Problem>> {
        loop {
            tokio::select! {
                request = self.requests.next() => return Some(self.answer(request?.unwrap())),
                notice = self.receiver.recv() => {
                    let mut grown = notice.ok()?.partitions;
                    grown.retain(|grown| self.watched.include(grown));
                    if !grown.is_empty() {
                        self.inner.feed.sent.fetch_add(1, Ordering::SeqCst);
                        return Some(Ok(self.notice(grown, &WatchPartitions::default())));
                    }
                }
            }
        }
    }

    fn answer(&mut self, mut request: WatchPartitions) -> Result<FeedNotice, Problem> {
        if request.confirm {
            self.inner.plan_count.fetch_add(1, Ordering::SeqCst);
            self.inner.check_quorum()?;
        }

        request.tails &= !self.inner.feed.lacks_tails.load(Ordering::SeqCst);
        let notice = self.notice(Vec::new(), &request);
        self.watched.change(&request);
        Ok(notice)
    }

    fn notice(&mut self, partitions: Vec<PartitionNotice>, request: &WatchPartitions) -> FeedNotice {
        let log = self.inner.log();
        let tails = self.tails.advance(&log.state, request);

        let inline = tails.updated.iter().flat_map(|update| &update.slices).flat_map(|slice| &slice.inline);
        self.inner
            .feed
            .inline_bytes
            .fetch_add(inline.map(|bytes| bytes.len() as u64).sum(), Ordering::SeqCst);
        FeedNotice { applied: log.applied, lagged: false, partitions, tails }
    }
}
