//! Lets all writes that arrive during an fsync share the next one.
//!
//! `raft-log` collects writes for a fixed time, which either delays a single write or leaves waiting ones behind. So it gets
//! one request at a time. A write to an idle log makes that request itself. Otherwise a separate thread makes it when the
//! fsync has ended. The thread of `raft-log` must not lock the log, because the holder of the lock may be waiting for it.
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::codeq::Span;

use super::end::AcknowledgedEnd;
use super::flushes::{FlushCallback, PendingWrite};
use super::record::WalTypes;

/// Schedules the fsyncs of a log. Dropping it ends its thread.
#[derive(Debug)]
pub(super) struct GroupCommit {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    /// Locked after the log, and never during a call of `raft-log`.
    queue: Mutex<Queue>,
    changed: Condvar,
    end: Arc<AcknowledgedEnd>,
}

#[derive(Debug, Default)]
struct Queue {
    phase: Phase,
    /// The writes for the next fsync, in order.
    waiting: Vec<PendingWrite>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    Syncing,
    /// The thread has to request the next fsync.
    Due,
    /// The log has failed or is closed.
    Stopped,
}

impl GroupCommit {
    pub(super) fn start(log: Arc<Mutex<RaftLog<WalTypes>>>, end: Arc<AcknowledgedEnd>) -> io::Result<Self> {
        let shared = Arc::new(Shared { queue: Mutex::default(), changed: Condvar::new(), end });
        let served = Arc::clone(&shared);
        let thread =
            thread::Builder::new().name("group-commit".to_owned()).spawn(move || served.serve(&log))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Completes `write` when everything that `log` contains now is durable.
    pub(super) fn add(&self, log: &mut RaftLog<WalTypes>, write: PendingWrite) -> io::Result<()> {
        let mut queue = self.shared.queue();
        if queue.phase == Phase::Stopped {
            return Err(io::Error::other("the log has failed earlier"));
        }
        queue.waiting.push(write);
        drop(queue);
        self.shared.sync_waiting(log)
    }
}

impl Drop for GroupCommit {
    fn drop(&mut self) {
        self.shared.queue().phase = Phase::Stopped;
        self.shared.changed.notify_one();
        if let Some(thread) = self.thread.take() {
            // The panic hook has reported a panic.
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn serve(self: &Arc<Self>, log: &Mutex<RaftLog<WalTypes>>) {
        while self.wait_until_due() {
            // The waiting writes receive the failure.
            let _ = self.sync_waiting(&mut log.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// Returns false when the log has stopped.
    fn wait_until_due(&self) -> bool {
        let waits = |queue: &mut Queue| matches!(queue.phase, Phase::Idle | Phase::Syncing);
        self.changed.wait_while(self.queue(), waits).unwrap_or_else(PoisonError::into_inner).phase
            == Phase::Due
    }

    /// Requests an fsync for all waiting writes, unless one is in progress.
    fn sync_waiting(self: &Arc<Self>, log: &mut RaftLog<WalTypes>) -> io::Result<()> {
        let writes = {
            let mut queue = self.queue();
            if matches!(queue.phase, Phase::Syncing | Phase::Stopped) || queue.waiting.is_empty() {
                return Ok(());
            }
            queue.phase = Phase::Syncing;
            std::mem::take(&mut queue.waiting)
        };
        // An append without entries returns the place of the last record.
        let position = log.append([]).map(|last| last.end().0);
        let shared = Arc::clone(self);
        let callback = FlushCallback::new(move |synced| {
            shared.finish(writes, &synced.and(position).and_then(|position| shared.end.set(position)));
        });
        log.flush(true, Some(callback))
    }

    fn finish(&self, mut writes: Vec<PendingWrite>, result: &io::Result<()>) {
        if result.is_err() {
            let mut queue = self.queue();
            queue.phase = Phase::Stopped;
            writes.append(&mut queue.waiting);
        }
        for write in writes {
            write.complete(result);
        }
        let mut queue = self.queue();
        match queue.phase {
            Phase::Stopped => {}
            _ if queue.waiting.is_empty() => queue.phase = Phase::Idle,
            _ => {
                queue.phase = Phase::Due;
                drop(queue);
                self.changed.notify_one();
            }
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
