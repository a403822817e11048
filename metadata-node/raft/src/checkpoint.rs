//! Checksums of the state at log entries without commands, so that the states of nodes can be compared.
//!
//! `apply` only passes a clone of the state, which shares its contents. The checksum is computed on a blocking thread.
//! If a state is still waiting when the next one arrives, it is dropped, so at most one state is processed and one
//! waits.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::checksum;
use carnax_core::id::LogIndex;
use carnax_metadata_state::{State, snapshot};
use tokio::sync::Notify;

use crate::runtime::blocking;

/// The number of checksums that are kept.
const KEPT_MAX: usize = 8;

/// Computes checksums and keeps the newest ones. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Checkpoints(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    inner: Mutex<Inner>,
    arrived: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    waiting: Option<(LogIndex, State)>,
    computing: Option<LogIndex>,
    done: VecDeque<(LogIndex, u32)>,
}

impl Checkpoints {
    /// Passes the state after an entry without commands.
    pub(crate) fn offer(&self, applied: LogIndex, state: State) {
        let replaced = self.inner().waiting.replace((applied, state));
        // Dropped after the lock is released.
        drop(replaced);
        self.0.arrived.notify_one();
    }

    /// The entry whose checksum is not computed yet.
    pub(crate) fn unfinished(&self) -> Option<LogIndex> {
        let inner = self.inner();
        inner.waiting.as_ref().map(|(applied, _)| *applied).or(inner.computing)
    }

    /// The newest checksums, in the order of their entries.
    pub(crate) fn checksums(&self) -> Vec<(LogIndex, u32)> {
        self.inner().done.iter().copied().collect()
    }

    /// Computes checksums until the future is dropped. With `is_inline`, it uses no other thread, so that a simulation repeats.
    pub(crate) async fn run(self, is_inline: bool) {
        loop {
            self.0.arrived.notified().await;
            while let Some((applied, state)) = self.take() {
                let compute = move || checksum(&state);
                let computed = if is_inline { compute() } else { blocking(compute).await };
                let mut inner = self.inner();
                inner.computing = None;
                match computed {
                    Ok(checksum) => {
                        inner.done.push_back((applied, checksum));
                        if inner.done.len() > KEPT_MAX {
                            inner.done.pop_front();
                        }
                    }
                    Err(error) => {
                        tracing::warn!(%error, %applied, "failed to compute the checksum of the state")
                    }
                }
            }
        }
    }

    fn take(&self) -> Option<(LogIndex, State)> {
        let mut inner = self.inner();
        let next = inner.waiting.take();
        inner.computing = next.as_ref().map(|(applied, _)| *applied);
        next
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The CRC32C of the state in the format of a snapshot, in which equal states on different nodes have the same bytes.
fn checksum(state: &State) -> io::Result<u32> {
    let mut crc = Crc(0);
    snapshot::write(state, &mut crc)?;
    Ok(crc.0)
}

struct Crc(u32);

impl Write for Crc {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = checksum::append_crc32c(self.0, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
