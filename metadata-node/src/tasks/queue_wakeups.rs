//! The leader announces the messages that a queue can deliver to the wake-ups that name it.
//!
//! A lease ends without a command, so there is no commit to [announce](super::announce), and no cursor. The leader looks at
//! the queues once a second instead. It announces messages once, and again only if workers have received some and left
//! others: these workers may have ended. A new leader announces all messages again.
//!
//! Design: `docs/dev/design/wake-ups.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::TopicId;
use carnax_core::name::WakeupName;
use carnax_metadata_state::answer::{self, Announcement, QueueAnnouncement};
use carnax_platform::log_repeated;
use carnax_sqs::{Queues, send_one};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::announce::{BACKOFF, CONCURRENT_SENDS_MAX, message};
use crate::handle::Handle;

const PERIOD: Duration = Duration::from_secs(1);

type Wakeup = (TopicId, WakeupName);

/// What a leader has announced.
#[derive(Default)]
struct Announcer {
    /// The wake-ups whose queues have messages, or whose event is being sent.
    wakeups: BTreeMap<Wakeup, Announced>,
    /// Each returns whether its event was accepted.
    sends: JoinSet<(Wakeup, bool)>,
}

struct Announced {
    /// The progress of the queue at the last event, unless that failed.
    progress: Option<(u64, u64)>,
    is_sending: bool,
    failures: u32,
    /// The end of the window or of the backoff.
    not_before: Instant,
}

/// Announces messages while this node leads, until `shutdown`.
pub(crate) async fn run(handle: Handle, queues: Arc<dyn Queues>, shutdown: CancellationToken) {
    let mut announcer = Announcer::default();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(PERIOD) => {}
        }
        if handle.raft().leadership().leads && !handle.raft().state().state.fence().is_closed {
            announcer.finish_sends();
            announcer.start_sends(&handle, &queues);
        } else {
            announcer = Announcer::default();
        }
        let failing = announcer.wakeups.iter().filter(|(_, announced)| announced.failures > 0);
        handle.findings().failing_wakeups = failing.map(|(wakeup, _)| wakeup.clone()).collect();
    }
}

impl Announcer {
    fn finish_sends(&mut self) {
        while let Some(finished) = self.sends.try_join_next() {
            let Ok((wakeup, is_accepted)) = finished else {
                tracing::error!("wake-up task failed, announcing the messages of all queues again");
                *self = Self::default();
                return;
            };
            let Some(announced) = self.wakeups.get_mut(&wakeup) else { continue };
            announced.is_sending = false;
            announced.failures = if is_accepted { 0 } else { announced.failures.saturating_add(1) };
            if !is_accepted {
                announced.progress = None;
                announced.not_before = Instant::now() + BACKOFF.delay(announced.failures);
            }
        }
    }

    fn start_sends(&mut self, handle: &Handle, queues: &Arc<dyn Queues>) {
        let now = Instant::now();
        let mut before = std::mem::take(&mut self.wakeups);
        for due in answer::queue_announcements(&handle.raft().state().state, handle.log_time()) {
            let QueueAnnouncement { topic, wakeup, progress, has_scheduled, announcement } = due;
            let wakeup = (topic, wakeup);
            let window = Duration::from_millis(announcement.window_ms.into());
            // New records are announced as commits within the window. Their workers get the time until the next look.
            let new = Announced {
                progress: None,
                is_sending: false,
                failures: 0,
                not_before: if has_scheduled { now } else { now + window.max(PERIOD) },
            };
            let mut announced = before.remove(&wakeup).unwrap_or(new);
            let is_due = announced.progress != Some(progress) && announced.not_before <= now;
            if is_due && !announced.is_sending && self.sends.len() < CONCURRENT_SENDS_MAX {
                announced = Announced {
                    progress: Some(progress),
                    is_sending: true,
                    not_before: now + window,
                    ..announced
                };
                let (handle, queues, wakeup) = (handle.clone(), Arc::clone(queues), wakeup.clone());
                self.sends.spawn(async move {
                    let is_accepted = send(&handle, &*queues, &wakeup, &announcement).await;
                    (wakeup, is_accepted)
                });
            }
            self.wakeups.insert(wakeup, announced);
        }
        self.wakeups.extend(before.into_iter().filter(|(_, announced)| announced.is_sending));
    }
}

/// Returns whether the events were accepted.
async fn send(
    handle: &Handle,
    queues: &dyn Queues,
    (topic, name): &Wakeup,
    announcement: &Announcement,
) -> bool {
    let sending = async {
        let queue = queues.open(&announcement.queue).await.map_err(|error| error.to_string())?;
        for (position, event) in announcement.events.iter().enumerate() {
            send_one(&*queue, &message(event, announcement, position)?)
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok::<(), String>(())
    };
    let sent = sending.await;
    let result = if sent.is_ok() { "sent" } else { "failed" };
    handle.metrics().wakeups.attempts.with_label_values(&[result]).inc();
    let Err(error) = sent else { return true };
    let queue = &announcement.queue;
    log_repeated!(warn, error, wakeup = %name, %topic, queue, "failed to announce messages, retrying");
    false
}
