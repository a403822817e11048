//! Tracks pending fsyncs, and notifies writers of their results.

use std::{fmt, io};

use openraft::storage::IOFlushed;
use raft_log::Callback;
use tokio::sync::oneshot;

use crate::types::Types;
use crate::waits::{Wait, Waits};

/// The writes that wait for an fsync, so that a slow or hanging disk can be detected.
pub(crate) type Flushes = Waits;
pub(crate) type FlushTicket = Wait;

/// A write that waits for an fsync.
pub(super) struct PendingWrite {
    pub(super) listener: Listener,
    pub(super) ticket: FlushTicket,
}

pub(super) enum Listener {
    Append(IOFlushed<Types>),
    Task(oneshot::Sender<io::Result<()>>),
}

impl PendingWrite {
    pub(super) fn complete(self, result: &io::Result<()>) {
        let result =
            result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()));
        drop(self.ticket);
        match self.listener {
            Listener::Append(callback) => callback.io_completed(result),
            // Fails if the node is stopping and the task was dropped.
            Listener::Task(task) => drop(task.send(result)),
        }
    }
}

impl fmt::Debug for PendingWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingWrite").finish_non_exhaustive()
    }
}

/// Called exactly once: after an fsync, or with an error if `raft-log` drops it after an earlier failure.
pub(super) struct FlushCallback(Option<Box<dyn FnOnce(io::Result<()>) + Send>>);

impl FlushCallback {
    pub(super) fn new(call: impl FnOnce(io::Result<()>) + Send + 'static) -> Self {
        Self(Some(Box::new(call)))
    }
}

impl Callback for FlushCallback {
    fn send(mut self, result: io::Result<()>) {
        if let Some(call) = self.0.take() {
            call(result);
        }
    }
}

impl Drop for FlushCallback {
    fn drop(&mut self) {
        if let Some(call) = self.0.take() {
            call(Err(io::Error::other("the log writer has stopped")));
        }
    }
}
