//! Tracks pending fsyncs, and notifies writers of their results.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::storage::IOFlushed;
use raft_log::Callback;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::end::AcknowledgedEnd;
use crate::types::Types;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The writes that wait for an fsync, so that a disk that hangs can be detected. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flushes(Arc<Mutex<Pending>>);

#[derive(Debug, Default)]
struct Pending {
    next: u64,
    since: BTreeMap<u64, Instant>,
}

impl Flushes {
    /// Registers a write. It counts as pending until the ticket is dropped.
    pub(crate) fn begin(&self) -> FlushTicket {
        let mut pending = self.lock();
        let number = pending.next;
        pending.next += 1;
        pending.since.insert(number, Instant::now());
        FlushTicket { flushes: self.clone(), number }
    }

    /// The age of the oldest pending write.
    pub(crate) fn oldest(&self) -> Option<Duration> {
        self.lock().since.first_key_value().map(|(_, since)| since.elapsed())
    }

    /// Waits until the writes that are pending now have ended.
    pub(crate) async fn wait(&self) {
        let next = self.lock().next;
        let is_pending = || self.lock().since.range(..next).next().is_some();
        while is_pending() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Pending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A pending write.
#[derive(Debug)]
pub(crate) struct FlushTicket {
    flushes: Flushes,
    number: u64,
}

impl Drop for FlushTicket {
    fn drop(&mut self) {
        self.flushes.lock().since.remove(&self.number);
    }
}

/// Called after an fsync.
pub(super) struct FlushCallback {
    pub(super) listener: Listener,
    pub(super) ticket: FlushTicket,
    pub(super) end: Arc<AcknowledgedEnd>,
    /// The end of the writes that the fsync covers.
    pub(super) position: u64,
}

pub(super) enum Listener {
    Append(IOFlushed<Types>),
    Task(oneshot::Sender<io::Result<()>>),
}

impl Callback for FlushCallback {
    fn send(self, result: io::Result<()>) {
        let result = result.and_then(|()| self.end.set(self.position));
        drop(self.ticket);
        match self.listener {
            Listener::Append(callback) => callback.io_completed(result),
            // Fails if the node is stopping and the task was dropped.
            Listener::Task(task) => drop(task.send(result)),
        }
    }
}
