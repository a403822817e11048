//! Calls the handler of a worker: in the order of the queue, and within the time limit and the time of an invocation.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use carnax_core::http::ReceivedMessage;
use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::topic::TopicName;
use futures::future::BoxFuture;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::outcome::{HandlerResult, Outcome};

/// How long a job waits for a handler with its key, and how long it is then postponed.
const ORDER_WAIT: Duration = Duration::from_secs(1);
/// Beyond it, unused locks are removed. At most half as many are in use.
const LOCKS_MAX: usize = 2 * limits::RECEIVE_MESSAGES_MAX as usize;

pub(super) type Handler = dyn Fn(ReceivedMessage) -> BoxFuture<'static, HandlerResult> + Send + Sync;

/// The times of an invocation of a Lambda function.
#[derive(Clone, Copy)]
pub(super) struct Invocation {
    /// When unfinished handlers are cancelled.
    pub(super) deadline: Instant,
    /// A handler that had this much time has then failed: another invocation would hardly give it more.
    pub(super) ample: Duration,
}

/// The jobs that wait for each other, from the setting `order` of the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Partition,
    Key,
}

pub(super) struct Caller {
    pub(super) handler: Arc<Handler>,
    pub(super) time_limit: Duration,
    pub(super) invocation: Option<Invocation>,
    pub(super) order: Option<Order>,
    /// A handler holds the lock of its key or partition. One that blocks its thread outlasts its cancellation, and the cluster
    /// then delivers the next job.
    pub(super) locks: BTreeMap<(TopicName, PartitionIndex, Option<Bytes>), Weak<Mutex<()>>>,
}

impl Caller {
    /// The future includes the call, because a handler can also panic before it returns its own future.
    pub(super) fn call(&mut self, message: ReceivedMessage) -> BoxFuture<'static, HandlerResult> {
        let (handler, limit, invocation) = (Arc::clone(&self.handler), self.time_limit, self.invocation);
        let lock = self.lock_of(&message).unwrap_or_default();
        Box::pin(async move {
            let (topic, partition, offset) = (message.topic.clone(), message.partition, message.offset);
            let Ok(_guard) = timeout(ORDER_WAIT, lock.lock()).await else {
                tracing::warn!(%topic, %partition, %offset, "previous handler has not ended, postponing the job");
                return Ok(Outcome::Postpone(ORDER_WAIT));
            };
            let remaining = invocation
                .map_or(Duration::MAX, |times| times.deadline.saturating_duration_since(Instant::now()));
            if remaining.is_zero() {
                return Ok(Outcome::Postpone(Duration::ZERO));
            }
            if let Ok(result) = timeout(limit.min(remaining), handler(message)).await {
                return result;
            }
            if limit <= remaining {
                return Err(format!("handler exceeded its time limit of {limit:?}").into());
            }
            if invocation.is_some_and(|times| remaining >= times.ample) {
                let advice = "raise the timeout of the function";
                return Err(format!("handler is unfinished after {remaining:.1?}: {advice}").into());
            }
            tracing::warn!(%topic, %partition, %offset, "handler unfinished, giving its message back");
            Ok(Outcome::Postpone(Duration::ZERO))
        })
    }

    fn lock_of(&mut self, message: &ReceivedMessage) -> Option<Arc<Mutex<()>>> {
        let key = if self.order? == Order::Key { Some(message.key.clone()?) } else { None };
        if self.locks.len() >= LOCKS_MAX {
            self.locks.retain(|_, lock| lock.strong_count() > 0);
        }
        let entry = self.locks.entry((message.topic.clone(), message.partition, key)).or_default();
        let lock = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&lock);
        Some(lock)
    }
}
