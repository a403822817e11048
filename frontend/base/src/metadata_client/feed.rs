//! Subscribes to segment commits at a metadata node and wakes the requests that wait for records.
//!
//! The feed is not a source of truth: a request that is woken queries a new plan. If the feed is interrupted, lags or
//! overflows, all waiting requests are woken, so that a lost notification never loses a result.
//!
//! A node reports only the subscribed partitions (`subscription`). A request registers and plans at once, without
//! waiting for the subscription. It is woken when the node confirms the partition, because earlier commits may have
//! been missed. Nodes of earlier versions do not support subscriptions and report every commit.
//!
//! The feed moves with the queries: a node that cannot answer them may be partitioned from the others, and then has
//! nothing to report.
//!
//! Design: `docs/dev/design/fetch.md`.

mod subscription;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::time::Backoff;
use carnax_platform::rpc::{CallError, Channel, ReplyStream};
use carnax_rpc::{CommitNotice, WatchCommits, WatchPartitions, WatchedSubject};
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::MetadataClient;
use crate::deliberate_bugs::{DeliberateBug, DeliberateBugs};
use subscription::Subscription;

const BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), max: Duration::from_secs(1) };
/// Maximum number of changed partitions tracked per waiter; beyond it, all partitions count as changed.
const CHANGED_MAX: usize = 1_000;
/// A partition stays subscribed for one to two of these periods after the last request that waited for it.
const SUBJECT_EXPIRY: Duration = Duration::from_secs(30);
/// Time for a node to confirm a change of the subscription; then the client connects to another one.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Wakes waiters on commits.
#[derive(Debug, Default)]
pub struct CommitFeed {
    waiters: Mutex<Waiters>,
    /// The number of registrations.
    waiting: watch::Sender<usize>,
    /// Whether the feed is open or being opened.
    open: watch::Sender<bool>,
    /// Notified when a subject must be added to the subscription.
    subscribe: Notify,
    bugs: DeliberateBugs,
}

#[derive(Debug, Default)]
struct Waiters {
    next_id: u64,
    /// By subject, then by waiter id.
    by_subject: BTreeMap<WatchedSubject, BTreeMap<u64, Arc<Waiter>>>,
    subscription: Subscription,
}

#[derive(Debug)]
struct Waiter {
    notify: Arc<Notify>,
    changed: Mutex<Changed>,
}

/// The partitions with possible new records since the last call of [`Registration::changed`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Changed {
    #[default]
    Nothing,
    Partitions(BTreeSet<PartitionIndex>),
    /// Any partition of the topic.
    Everything,
}

/// A registered waiter; unregistered when dropped.
#[derive(Debug)]
pub struct Registration {
    feed: Arc<CommitFeed>,
    subject: WatchedSubject,
    id: u64,
    waiter: Arc<Waiter>,
}

impl CommitFeed {
    pub fn new(bugs: DeliberateBugs) -> Self {
        Self { bugs, ..Self::default() }
    }

    /// Makes all waiting requests query again.
    pub fn wake_all(&self) {
        self.waiters().wake_all();
    }

    /// Registers for one partition or all partitions of a topic.
    ///
    /// The registration reports every commit that is missing in a plan queried after this call.
    pub fn register(self: &Arc<Self>, topic: TopicId, partition: Option<PartitionIndex>) -> Registration {
        self.register_with(topic, partition, Arc::default())
    }

    /// As [`register`](Self::register), for a request that waits for `notify`, which all its registrations share.
    pub fn register_with(
        self: &Arc<Self>,
        topic: TopicId,
        partition: Option<PartitionIndex>,
        notify: Arc<Notify>,
    ) -> Registration {
        let waiter = Arc::new(Waiter { notify, changed: Mutex::default() });
        let subject = WatchedSubject { topic, partition };
        let mut waiters = self.waiters();
        let id = waiters.next_id;
        waiters.next_id += 1;
        waiters.by_subject.entry(subject).or_default().insert(id, Arc::clone(&waiter));
        let is_new = waiters.subscription.wait_for(subject);
        drop(waiters);
        if is_new {
            self.subscribe.notify_one();
        }
        self.waiting.send_modify(|waiting| *waiting += 1);
        Registration { feed: Arc::clone(self), subject, id, waiter }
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

    /// Opens the feed at the current node of the client, and at the next one whenever it ends, with backoff.
    async fn stay_open(&self, client: &MetadataClient) {
        let stays = self.bugs.makes(DeliberateBug::FeedStaysOnIsolatedNode);
        let mut failures: u32 = 0;
        let (mut index, mut node) = client.current();
        loop {
            let follow = async {
                let feed = self.open(&node, client.settings.try_timeout).await?;
                failures = 0;
                match feed {
                    Feed::Subscribed(notices, changes) => self.follow_subscription(notices, &changes).await,
                    Feed::AllCommits(notices) => self.follow_all_commits(notices).await,
                }
            };
            let result = tokio::select! {
                biased;
                () = client.switched_from(index), if !stays => Ok(()),
                result = follow => result,
            };
            tracing::debug!(?result, "commit feed ended, reconnecting");
            let keeps_node = stays && matches!(result, Ok(()) | Err(CallError::Refused(_)));
            if !keeps_node {
                client.switch_from(index);
            }
            failures = failures.saturating_add(1);
            tokio::time::sleep(BACKOFF.delay(failures)).await;
            if !keeps_node {
                (index, node) = client.current();
            }
        }
    }

    /// Opens a feed of the subscribed partitions, or of all commits if the node has an earlier version.
    async fn open(&self, node: &Channel, timeout: Duration) -> Result<Feed, CallError> {
        // At most one change is in flight, so the channel is never full.
        let (changes, requests) = mpsc::channel(1);
        let _ = changes.try_send(self.waiters().resubscribe());
        let requests = futures::stream::unfold(requests, |mut requests| async move {
            let change = requests.recv().await?;
            Some((change, requests))
        });
        match node.bidirectional::<WatchPartitions>(requests, timeout).await {
            Ok(notices) => Ok(Feed::Subscribed(notices, changes)),
            Err(error) if error.code() == ErrorCode::RouteNotFound => {
                Ok(Feed::AllCommits(node.stream(WatchCommits {}, timeout).await?))
            }
            Err(error) => Err(error),
        }
    }

    /// Wakes requests and updates the subscription until the feed ends.
    async fn follow_subscription(
        &self,
        mut notices: ReplyStream<CommitNotice>,
        changes: &mpsc::Sender<WatchPartitions>,
    ) -> Result<(), CallError> {
        let mut changed_at = Instant::now();
        let mut expire_at = changed_at + SUBJECT_EXPIRY;
        loop {
            let is_unconfirmed = self.waiters().subscription.is_unconfirmed();
            tokio::select! {
                notice = notices.next() => match notice.transpose()? {
                    // An empty notice confirms a change of the subscription.
                    Some(notice) if notice.partitions.is_empty() && !notice.lagged => self.waiters().confirmed(),
                    Some(notice) => self.waiters().wake(&notice),
                    None => return Ok(()),
                },
                () = self.subscribe.notified() => {}
                () = tokio::time::sleep_until(changed_at + CONFIRMATION_TIMEOUT), if is_unconfirmed => {
                    tracing::debug!("commit subscription not confirmed in time, reconnecting");
                    return Ok(());
                }
                () = tokio::time::sleep_until(expire_at) => {
                    self.waiters().expire();
                    expire_at = Instant::now() + SUBJECT_EXPIRY;
                }
            }
            if let Some(change) = self.waiters().subscription.next_change() {
                changed_at = Instant::now();
                let _ = changes.try_send(change);
            }
        }
    }

    /// Wakes requests until the feed ends.
    async fn follow_all_commits(&self, mut notices: ReplyStream<CommitNotice>) -> Result<(), CallError> {
        while let Some(notice) = notices.next().await.transpose()? {
            // The first notice is empty. Commits before it may have been missed.
            if notice.partitions.is_empty() {
                self.waiters().wake_all();
            } else {
                self.waiters().wake(&notice);
            }
        }
        Ok(())
    }

    fn waiters(&self) -> MutexGuard<'_, Waiters> {
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

enum Feed {
    /// Commits to the subscribed partitions, and the channel for changes of the subscription.
    Subscribed(ReplyStream<CommitNotice>, mpsc::Sender<WatchPartitions>),
    AllCommits(ReplyStream<CommitNotice>),
}

impl Waiters {
    /// Resets the subscription for a new feed and returns its first change.
    fn resubscribe(&mut self) -> WatchPartitions {
        self.subscription = Subscription::new(self.by_subject.keys().copied());
        self.subscription.open()
    }

    fn expire(&mut self) {
        self.subscription.expire(|subject| self.by_subject.contains_key(subject));
    }

    /// Wakes the waiters of newly subscribed partitions: commits before the confirmation may have been missed.
    fn confirmed(&mut self) {
        for subject in self.subscription.confirmed() {
            self.wake_subject(subject, subject.partition);
        }
    }

    fn wake(&self, notice: &CommitNotice) {
        if notice.lagged {
            self.wake_all();
            return;
        }
        for changed in &notice.partitions {
            for partition in [Some(changed.partition), None] {
                let subject = WatchedSubject { topic: changed.topic, partition };
                self.wake_subject(subject, Some(changed.partition));
            }
        }
    }

    fn wake_subject(&self, subject: WatchedSubject, partition: Option<PartitionIndex>) {
        for waiter in self.by_subject.get(&subject).into_iter().flat_map(BTreeMap::values) {
            waiter.wake(partition);
        }
    }

    fn wake_all(&self) {
        for waiter in self.by_subject.values().flat_map(BTreeMap::values) {
            waiter.wake(None);
        }
    }
}

impl Waiter {
    fn wake(&self, partition: Option<PartitionIndex>) {
        let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        changed.add(partition);
        drop(changed);
        self.notify.notify_one();
    }
}

impl Changed {
    fn add(&mut self, partition: Option<PartitionIndex>) {
        match (&mut *self, partition) {
            (Self::Everything, _) => {}
            (Self::Nothing, Some(partition)) => *self = Self::Partitions([partition].into()),
            (Self::Partitions(partitions), Some(partition)) if partitions.len() < CHANGED_MAX => {
                partitions.insert(partition);
            }
            (Self::Nothing | Self::Partitions(_), _) => *self = Self::Everything,
        }
    }
}

impl Registration {
    /// Waits until there was a commit since the last call. Cancellation loses no notification.
    pub async fn changed(&self) -> Changed {
        loop {
            let changed = self.take();
            if changed != Changed::Nothing {
                return changed;
            }
            self.waiter.notify.notified().await;
        }
    }

    /// The changes since the last call, without waiting.
    pub fn take(&self) -> Changed {
        std::mem::take(&mut *self.waiter.changed.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut waiters = self.feed.waiters();
        if let Some(others) = waiters.by_subject.get_mut(&self.subject) {
            others.remove(&self.id);
            if others.is_empty() {
                waiters.by_subject.remove(&self.subject);
                waiters.subscription.leave(&self.subject);
            }
        }
        drop(waiters);
        self.feed.waiting.send_modify(|waiting| *waiting = waiting.saturating_sub(1));
    }
}
