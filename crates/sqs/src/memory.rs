//! A queue in the memory of this process, for tests, simulations and the SQS test server.

mod state;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_platform::clock::Clock;
use futures::FutureExt;
use futures::future::ready;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::{Call, Failure, QueueError};
use crate::limits;
use crate::message::{OutgoingMessage, Receipt, Receive, ReceivedMessage, Sent};
use crate::queue::{MessageQueue, QueueFuture};
use state::{State, Stored};

/// The number of messages in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Depth {
    /// Messages that can be received.
    pub visible: usize,
    /// Messages that were received and whose visibility timeout has not passed.
    pub in_flight: usize,
}

/// Behaves like a queue of SQS, but also delivers messages of standard queues in order, so that simulations are
/// deterministic. The content is lost when the process ends.
///
/// Visibility and deduplication use the injected clock; only the wait of a receive call uses tokio's clock. If the
/// injected clock jumps during the wait, this is noticed when the queue changes or the wait ends.
///
/// Duplicates return the result of the original message. Not implemented: retention, the limit of messages in flight,
/// delays, and spurious duplicate deliveries of standard queues.
#[derive(Debug)]
pub struct MemoryQueue {
    name: String,
    clock: Arc<dyn Clock>,
    redrive: Option<Redrive>,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug)]
struct Redrive {
    dead_letters: Arc<MemoryQueue>,
    receives_max: u32,
}

impl MemoryQueue {
    /// Creates an empty queue; a FIFO queue if the name ends in `.fifo`.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn new(name: &str, clock: Arc<dyn Clock>) -> Result<Self, QueueError> {
        limits::check_queue_name(name).map_err(|failure| failure.on(name, Call::Open))?;
        let state = Mutex::new(State::new(name));
        Ok(Self { name: name.to_owned(), clock, redrive: None, state, changed: Notify::new() })
    }

    /// Adds a dead-letter queue for messages that were delivered `receives_max` times.
    ///
    /// # Errors
    /// One queue is a FIFO queue and the other is not, or `receives_max` is 0.
    pub fn with_dead_letters(
        mut self,
        dead_letters: Arc<Self>,
        receives_max: u32,
    ) -> Result<Self, QueueError> {
        if self.is_fifo() != dead_letters.is_fifo() || receives_max == 0 {
            let reason = "a dead-letter queue must have the same type, and receives_max must be at least 1";
            return Err(Failure::invalid(reason).on(&self.name, Call::Open));
        }
        self.redrive = Some(Redrive { dead_letters, receives_max });
        Ok(self)
    }

    /// Whether this is a FIFO queue.
    pub fn is_fifo(&self) -> bool {
        limits::is_fifo(&self.name)
    }

    /// The current number of messages.
    pub fn depth(&self) -> Depth {
        self.state().depth(self.clock.monotonic())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while holding this lock, so a poisoned state is still consistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send_batch(&self, messages: &[OutgoingMessage]) -> Result<Vec<Sent>, Failure> {
        limits::check_send(messages, self.is_fifo())?;
        let now = self.clock.monotonic();
        let wall = self.clock.wall();
        let mut state = self.state();
        let sent = messages.iter().map(|message| state.accept(message, now, wall)).collect();
        drop(state);
        self.changed.notify_waiters();
        Ok(sent)
    }

    /// Returns the available messages, and the time until the next one can become visible.
    fn take_now(
        &self,
        messages_max: usize,
        visibility: Duration,
    ) -> (Vec<ReceivedMessage>, Option<Duration>) {
        let now = self.clock.monotonic();
        let receives_max = self.redrive.as_ref().map_or(u32::MAX, |redrive| redrive.receives_max);
        let mut state = self.state();
        let dead = state.remove_dead(receives_max, now);
        let taken = state.take(messages_max, visibility, now);
        let next = state.next_visible(now);
        drop(state);
        if let Some(redrive) = &self.redrive {
            redrive.dead_letters.add_dead(dead);
        }
        (taken, next)
    }

    fn add_dead(&self, dead: Vec<Stored>) {
        if !dead.is_empty() {
            self.state().add_dead(dead);
            self.changed.notify_waiters();
        }
    }

    async fn wait_and_take(&self, request: Receive) -> Vec<ReceivedMessage> {
        let wait = Duration::from_secs(limits::whole_seconds(request.wait));
        let visibility = Duration::from_secs(limits::whole_seconds(request.visibility));
        let until = Instant::now() + wait;
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // Registers before reading the state, so that no change is missed.
            changed.as_mut().enable();
            let (taken, next) = self.take_now(request.messages_max, visibility);
            let now = Instant::now();
            if !taken.is_empty() || now >= until {
                return taken;
            }
            let wake_at = next.map_or(until, |next| until.min(now + next));
            tokio::select! {
                () = changed => {}
                () = tokio::time::sleep_until(wake_at) => {}
            }
        }
    }

    /// Applies a function to all entries and wakes waiting receive calls.
    fn each<E>(
        &self,
        call: Call,
        entries: &[E],
        act: impl Fn(&mut State, &E, Duration) -> Result<(), Failure>,
    ) -> Vec<Result<(), QueueError>> {
        let now = self.clock.monotonic();
        let mut state = self.state();
        let done = entries.iter().map(|entry| act(&mut state, entry, now));
        let done = done.map(|result| result.map_err(|failure| failure.on(&self.name, call))).collect();
        drop(state);
        self.changed.notify_waiters();
        done
    }
}

impl MessageQueue for MemoryQueue {
    fn name(&self) -> &str {
        &self.name
    }

    fn send<'a>(&'a self, messages: &'a [OutgoingMessage]) -> QueueFuture<'a, Vec<Result<Sent, QueueError>>> {
        let sent = self.send_batch(messages).map_err(|failure| failure.on(&self.name, Call::Send));
        ready(sent.map(|sent| sent.into_iter().map(Ok).collect())).boxed()
    }

    fn receive(&self, request: Receive) -> QueueFuture<'_, Vec<ReceivedMessage>> {
        if let Err(failure) = limits::check_receive(request) {
            return ready(Err(failure.on(&self.name, Call::Receive))).boxed();
        }
        self.wait_and_take(request).map(Ok).boxed()
    }

    fn delete<'a>(&'a self, receipts: &'a [Receipt]) -> QueueFuture<'a, Vec<Result<(), QueueError>>> {
        let checked = limits::check_receipts(receipts.iter());
        let done = checked.map(|()| self.each(Call::Delete, receipts, State::delete));
        ready(done.map_err(|failure| failure.on(&self.name, Call::Delete))).boxed()
    }

    fn extend<'a>(
        &'a self,
        extensions: &'a [(Receipt, Duration)],
    ) -> QueueFuture<'a, Vec<Result<(), QueueError>>> {
        let checked = limits::check_extensions(extensions);
        let done = checked.map(|()| self.each(Call::Extend, extensions, State::extend));
        ready(done.map_err(|failure| failure.on(&self.name, Call::Extend))).boxed()
    }
}
