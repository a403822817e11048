//! The commit feed: follows the partitions that requests wait for at a metadata node, and wakes these requests.
//!
//! The node sends the [tail](Tails) of each subscribed partition, from which fetches plan without a query. Tails are only
//! as current as that node, so a response needs a *confirmation* that was sent after its request arrived. All requests
//! share the confirmations. When the feed ends, its tails are dropped.
//!
//! Without a tail, the feed only wakes a request, which then queries a plan. That is the case on Lambda, and until the
//! node has answered the `subscription`. The answer also wakes the request, because earlier commits may have been missed.
//!
//! The feed moves with the queries: a node that cannot answer them may be partitioned from the others, and then has
//! nothing to report.
//!
//! Design: `docs/dev/design/commit-feed.md`.

mod registration;
mod subscription;
mod waiters;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::time::Backoff;
use carnax_platform::rpc::{CallError, Channel, ReplyStream};
use carnax_rpc::{FeedNotice, Tails, WatchPartitions, WatchedSubject};
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::MetadataClient;
use crate::deliberate_bugs::{DeliberateBug, DeliberateBugs};
use crate::metrics::Metrics;
pub use registration::Registration;
use subscription::Subscription;
pub use waiters::Changed;
use waiters::{Waiter, Waiters};

/// How long a waiting request relies on tails before it asks for a confirmation. One that another request asks for
/// meanwhile serves it too, so idle readers together need about one in this time.
pub const CONFIRMATION_DELAY: Duration = Duration::from_millis(500);
/// How long a request waits for the tails of a new subscription, before it queries its plans instead.
const SUBSCRIPTION_WAIT_MAX: Duration = Duration::from_millis(50);
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), max: Duration::from_secs(1) };
/// A partition stays subscribed for one to two of these periods after the last request that waited for it.
const SUBJECT_EXPIRY: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct CommitFeed {
    state: Mutex<FeedState>,
    /// The number of registrations.
    waiting: watch::Sender<usize>,
    /// Whether the feed is open or being opened.
    open: watch::Sender<bool>,
    /// Notified when a subject or a confirmation must be requested.
    request_due: Notify,
    /// Notified when a request was answered, or the feed has ended.
    request_ended: Notify,
    /// Changed whenever the feed has reached a node.
    openings: watch::Sender<()>,
    keeps_tails: bool,
    metrics: Arc<Metrics>,
    bugs: DeliberateBugs,
}

#[derive(Debug)]
struct FeedState {
    waiters: Waiters,
    subscription: Subscription,
    tails: Tails,
    /// The number of the last confirmation that was requested, on any feed.
    requested: u64,
    /// Whether that request is in flight.
    is_confirming: bool,
    /// The number of the last confirmation that the current feed has given; 0 if there was none.
    confirmed: u64,
    /// The highest number that a request waits for.
    wanted: u64,
}

/// A point in the order of confirmations, such as the arrival of a request. A time would not do: a confirmation and a
/// request can have the same one.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    /// The number of the first confirmation that is requested after it.
    confirmation: u64,
}

impl CommitFeed {
    /// `tail_bytes_max` limits the slices in all tails. Without it, there are no tails.
    pub fn new(tail_bytes_max: Option<u64>, metrics: Arc<Metrics>, bugs: DeliberateBugs) -> Self {
        let state = FeedState {
            waiters: Waiters::default(),
            subscription: Subscription::default(),
            tails: Tails::new(tail_bytes_max.unwrap_or(0)),
            requested: 0,
            is_confirming: false,
            confirmed: 0,
            wanted: 0,
        };
        Self {
            state: Mutex::new(state),
            waiting: watch::Sender::default(),
            open: watch::Sender::default(),
            request_due: Notify::new(),
            request_ended: Notify::new(),
            openings: watch::Sender::default(),
            keeps_tails: tail_bytes_max.is_some(),
            metrics,
            bugs,
        }
    }

    /// Makes all waiting requests query again.
    pub fn wake_all(&self) {
        self.state().waiters.wake_all();
    }

    /// Registers for partitions, which get tails, or for whole topics, which do not.
    pub fn register(self: &Arc<Self>, subjects: impl IntoIterator<Item = WatchedSubject>) -> Registration {
        let mut registration = Registration::new(Arc::clone(self));
        registration.extend(subjects);
        registration
    }

    /// Waits briefly if one of the subjects is just being subscribed, so that readers who start together need no query each.
    pub async fn await_tails(&self, subjects: impl Iterator<Item = WatchedSubject> + Clone) {
        let answered = async {
            loop {
                let ended = self.request_ended.notified();
                if !self.state().subscription.is_adding_any(subjects.clone()) {
                    return;
                }
                ended.await;
            }
        };
        if self.keeps_tails {
            let _ = tokio::time::timeout(SUBSCRIPTION_WAIT_MAX, answered).await;
        }
    }

    /// The present, for [`confirm`](Self::confirm). A request takes it when it arrives.
    pub fn mark(&self) -> Mark {
        Mark { confirmation: self.state().requested + 1 }
    }

    /// Waits until the tails include everything that was acknowledged before the mark, or until there are none. Their
    /// changes, or their loss, have then been reported to the registrations.
    ///
    /// It waits for at most two timeouts of a query. Cancellation has no effect on other requests.
    pub async fn confirm(&self, mark: Mark) {
        loop {
            let ended = self.request_ended.notified();
            {
                let mut state = self.state();
                if self.is_confirmed(&state, mark) || state.tails.is_empty() {
                    return;
                }
                state.wanted = state.wanted.max(mark.confirmation);
            }
            self.request_due.notify_one();
            ended.await;
        }
    }

    /// Lets `read` use the tails, and tells it whether they include everything that was acknowledged before the mark.
    pub fn with_tails<T>(&self, mark: Mark, read: impl FnOnce(&Tails, bool) -> T) -> T {
        let state = self.state();
        read(&state.tails, self.is_confirmed(&state, mark))
    }

    /// Whether [`confirm`](Self::confirm) covers the partition.
    pub fn has_tail(&self, on: TopicPartition) -> bool {
        self.state().tails.contains(on)
    }

    fn is_confirmed(&self, state: &FeedState, mark: Mark) -> bool {
        state.confirmed >= mark.confirmation || self.bugs.makes(DeliberateBug::TrustUnconfirmedTails)
    }

    /// Keeps the feed open until cancelled.
    pub fn follow<'a>(
        &'a self,
        client: &'a MetadataClient,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = self.stay_open(client) => {}
            }
        })
    }

    /// Keeps the feed open only while requests wait, until cancelled.
    pub fn follow_on_demand<'a>(
        &'a self,
        client: &'a MetadataClient,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut waiting = self.waiting.subscribe();
            // The channel never closes, because `self` holds the sender.
            let follow = async {
                loop {
                    let _ = waiting.wait_for(|waiting| *waiting > 0).await.map(drop);
                    self.open.send_replace(true);
                    tokio::select! {
                        _ = waiting.wait_for(|waiting| *waiting == 0) => {}
                        () = self.stay_open(client) => {}
                    }
                    self.open.send_replace(false);
                }
            };
            tokio::select! {
                () = stop.cancelled() => {}
                () = follow => {}
            }
        })
    }

    /// Waits until the feed of [`follow_on_demand`](Self::follow_on_demand) is closed.
    pub async fn closed(&self) {
        let _ = self.open.subscribe().wait_for(|open| !open).await.map(drop);
    }

    /// The result changes whenever the feed is opened, as after a change or a restart of the leader.
    pub fn openings(&self) -> watch::Receiver<()> {
        self.openings.subscribe()
    }

    /// Opens the feed at the current node of the client, and at the next one whenever it ends, with backoff.
    async fn stay_open(&self, client: &MetadataClient) {
        let stays = self.bugs.makes(DeliberateBug::FeedStaysOnIsolatedNode);
        let mut failures: u32 = 0;
        let mut node = client.current();
        loop {
            let follow = async {
                let _ended = EndOfFeed(self);
                let timeout = client.settings.try_timeout;
                let (notices, requests) = self.open(&node, timeout).await?;
                failures = 0;
                self.openings.send_replace(());
                self.follow_subscription(notices, &requests, timeout).await
            };
            let result = tokio::select! {
                biased;
                () = client.switched_from(&node), if !stays => Ok(()),
                result = follow => result,
            };
            tracing::debug!(?result, "commit feed ended, reconnecting");
            let keeps_node = stays && matches!(result, Ok(()) | Err(CallError::Refused(_)));
            if !keeps_node {
                client.switch_from(&node);
            }
            failures = failures.saturating_add(1);
            tokio::time::sleep(BACKOFF.delay(failures)).await;
            if !keeps_node {
                node = client.current();
            }
        }
    }

    /// Opens a feed of the subscribed partitions. Returns its notices, and the channel for requests.
    async fn open(
        &self,
        node: &Channel,
        timeout: Duration,
    ) -> Result<(ReplyStream<FeedNotice>, mpsc::Sender<WatchPartitions>), CallError> {
        // At most one request is in flight, so the channel is never full.
        let (sender, requests) = mpsc::channel(1);
        let first = self.state().resubscribe();
        let _ = sender.try_send(WatchPartitions { tails: self.keeps_tails, ..first });
        let requests = futures::stream::unfold(requests, |mut requests| async move {
            let request = requests.recv().await?;
            Some((request, requests))
        });

        Ok((node.bidirectional::<WatchPartitions>(requests, timeout).await?, sender))
    }

    /// Applies notices and sends requests, until the feed ends or leaves a request unanswered for `timeout`.
    async fn follow_subscription(
        &self,
        mut notices: ReplyStream<FeedNotice>,
        requests: &mpsc::Sender<WatchPartitions>,
        timeout: Duration,
    ) -> Result<(), CallError> {
        let mut requested_at = Instant::now();
        let mut expire_at = requested_at + SUBJECT_EXPIRY;
        loop {
            let is_unanswered = self.state().subscription.is_unanswered();
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(expire_at) => {
                    self.state().expire();
                    expire_at = Instant::now() + SUBJECT_EXPIRY;
                }
                notice = notices.next() => match notice.transpose()? {
                    Some(notice) => self.receive(notice),
                    None => return Ok(()),
                },
                () = self.request_due.notified() => {}
                () = tokio::time::sleep_until(requested_at + timeout), if is_unanswered => {
                    tracing::debug!("commit feed did not answer in time, reconnecting");
                    return Ok(());
                }
            }

            if let Some(request) = self.state().next_request() {
                self.metrics.feed_confirmations.inc_by(request.confirm.into());
                requested_at = Instant::now();
                let _ = requests.try_send(WatchPartitions { tails: self.keeps_tails, ..request });
            }
        }
    }

    fn receive(&self, notice: FeedNotice) {
        let mut state = self.state();
        let is_answer = notice.is_answer();
        state.waiters.wake(notice.lagged, &notice.partitions);
        for TopicPartition { topic, partition } in notice.tails.partitions() {
            state.waiters.wake_subject(WatchedSubject { topic, partition: Some(partition) });
        }
        state.tails.apply(notice.applied, notice.tails);

        if is_answer {
            state.answered();
            drop(state);
            self.request_ended.notify_waiters();
        }
    }

    fn state(&self) -> MutexGuard<'_, FeedState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Drops the tails when a feed ends or is cancelled. The next node may be further behind, so no confirmation remains.
struct EndOfFeed<'a>(&'a CommitFeed);

impl Drop for EndOfFeed<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        if !state.tails.is_empty() {
            state.waiters.wake_all();
        }
        state.tails.clear();
        state.is_confirming = false;
        state.confirmed = 0;
        state.wanted = 0;

        drop(state);
        self.0.request_ended.notify_waiters();
    }
}

impl FeedState {
    /// Resets the subscription for a new feed and returns its first request.
    fn resubscribe(&mut self) -> WatchPartitions {
        self.subscription = Subscription::new(self.waiters.subjects());
        self.subscription.start_request()
    }

    /// Returns a request, if one is needed and none is in flight.
    fn next_request(&mut self) -> Option<WatchPartitions> {
        let confirm = self.wanted > self.confirmed;
        if self.subscription.is_unanswered() || !(confirm || self.subscription.has_changes()) {
            return None;
        }

        self.is_confirming = confirm;
        self.requested += u64::from(confirm);
        Some(WatchPartitions { confirm, ..self.subscription.start_request() })
    }

    /// Wakes the waiters of newly subscribed subjects: commits before the answer may have been missed.
    fn answered(&mut self) {
        if std::mem::take(&mut self.is_confirming) {
            self.confirmed = self.requested;
        }
        for subject in self.subscription.answered() {
            self.waiters.wake_subject(subject);
        }
    }

    fn expire(&mut self) {
        self.subscription.expire(|subject| self.waiters.is_waited_for(*subject));
    }

    fn unregister(&mut self, subject: WatchedSubject, waiter: &Waiter) {
        self.waiters.remove(subject, waiter);
        if self.subscription.is_unsent(&subject) && !self.waiters.is_waited_for(subject) {
            self.subscription.leave(&subject);
        }
    }
}
