//! Lets the parts of a connection wake each other without the scheduler.
//!
//! They run in one task and pass each request through channels. Tokio treats a task that wakes itself as one that yields:
//! it wakes another thread, which may take the task over. That costs more than handling a small request.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// Polls in a row, after which other tasks get their turn.
const POLLS_MAX: usize = 32;

const WAITING: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

#[derive(Default)]
struct Wakes {
    state: AtomicU8,
    task: AtomicWaker,
}

/// Runs `work`. If it is woken during a poll, it is polled again at once.
pub(super) async fn absorb_own_wakes(mut work: Pin<&mut impl Future<Output = ()>>) {
    let wakes = Arc::new(Wakes::default());
    let waker = Waker::from(Arc::clone(&wakes));
    poll_fn(|context| {
        wakes.task.register(context.waker());
        for _ in 0..POLLS_MAX {
            // Not a plain store: the poll must see what happened before each wake-up that this replaces.
            wakes.state.swap(POLLING, Ordering::AcqRel);
            if work.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                return Poll::Ready(());
            }
            if wakes.state.swap(WAITING, Ordering::AcqRel) == POLLING {
                return Poll::Pending;
            }
        }

        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == WAITING {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{SinkExt, StreamExt};
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn the_task_is_polled_for_other_wakes_and_after_many_own_ones() {
        for (messages, expected_polls) in [(10, 2..=2), (1_000, 20..=70)] {
            let (mut sender, receiver) = futures::channel::mpsc::channel(0);
            let (start, started) = oneshot::channel();
            tokio::spawn(async move { start.send(()) });
            let sending = async move {
                started.await.unwrap();
                for message in 0..messages {
                    sender.send(message).await.unwrap();
                }
            };
            let work = pin!(async { assert_eq!(futures::join!(receiver.count(), sending).0, messages) });

            let mut polls = 0;
            let mut absorbing = pin!(absorb_own_wakes(work));
            poll_fn(|context| {
                polls += 1;
                absorbing.as_mut().poll(context)
            })
            .await;

            assert!(expected_polls.contains(&polls), "{polls} polls for {messages} messages");
        }
    }
}
