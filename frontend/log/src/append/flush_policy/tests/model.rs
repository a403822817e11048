//! A model of clients that append through one frontend, whose uploads take 25 to 45 ms, and one in 30 takes 150 ms.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use tokio::time::Instant;

use crate::append::accumulate::SegmentSummary;
use crate::append::flush_policy::{Close, Destination, EarlierUploads, FlushPolicy, Tariff};
use crate::append::writer::window::Window;
use crate::append::writer::{Feedback, Growth};

pub(super) const SECONDS: u64 = 30;

#[derive(Debug, Clone, Copy)]
pub(super) enum Client {
    /// Keeps `size` requests in flight. The successors of a segment's requests arrive over a few milliseconds.
    Window { size: u64, pause_ms: u64, bytes: u64, growth: Growth },
    /// A loop that ends.
    Burst { appends: u64 },
    /// Independent requests.
    Random { per_second: u32 },
    /// Requests from a timer.
    Periodic { per_second: u32 },
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) uploads: u64,
    /// The uploads in the second half of the run.
    pub(super) late_uploads: u64,
    pub(super) appends: u64,
    pub(super) bytes: u64,
    /// The longest time for which a segment was open.
    pub(super) longest_wait: Duration,
}

struct Sender {
    client: Client,
    window: Window,
    sent: u64,
}

#[derive(Default)]
struct Segment {
    summary: SegmentSummary,
    /// The position of each append's sender, and what it showed.
    appends: Vec<(usize, Feedback)>,
    uploaded_at: u64,
}

impl Client {
    pub(super) fn closed_loop(size: u64) -> Self {
        Self::Window { size, pause_ms: 1, bytes: 1_000, growth: Growth::Unlikely }
    }
}

impl Sender {
    /// The pause before the next request, if the client sends it without a response.
    fn pause_after_request(&self, rng: &mut TestRng) -> Option<Duration> {
        match self.client {
            Client::Random { per_second } => {
                let uniform = (f64::from(rng.next_u32()) + 1.0) / (f64::from(u32::MAX) + 1.0);
                Some(Duration::from_secs_f64(-uniform.ln() / f64::from(per_second)))
            }
            Client::Periodic { per_second } => Some(Duration::from_secs(1) / per_second),
            Client::Window { .. } | Client::Burst { .. } => None,
        }
    }

    /// The pause before the next request, if a response causes one.
    fn pause_after_response(&self, rng: &mut TestRng) -> Option<Duration> {
        match self.client {
            Client::Window { pause_ms, .. } => Some(Duration::from_millis(pause_ms + rng.next_u64() % 3)),
            Client::Burst { appends } => (self.sent < appends).then_some(Duration::from_millis(1)),
            Client::Random { .. } | Client::Periodic { .. } => None,
        }
    }
}

/// Runs the clients for [`SECONDS`].
pub(super) fn run(mut policy: FlushPolicy, clients: &[Client], seed: u64) -> Outcome {
    let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    let mut senders = Vec::new();
    // The time of each request that is to be sent, and the position of its sender.
    let mut due = BinaryHeap::new();
    for (position, &client) in clients.iter().enumerate() {
        let size = if let Client::Window { size, .. } = client { size } else { 1 };
        let first = Duration::from_millis(rng.next_u64() % 250);
        due.extend((0..size).map(|_| Reverse((first, position))));
        senders.push(Sender { client, window: Window::default(), sent: 0 });
    }

    let start = Instant::now();
    let mut open = Segment::default();
    let mut uploading: VecDeque<Segment> = VecDeque::new();
    let mut outcome = Outcome::default();

    for millis in 0..SECONDS * 1_000 {
        let now = Duration::from_millis(millis);
        while let Some(segment) = uploading.pop_front_if(|segment| segment.uploaded_at <= millis) {
            policy.expect_successors(
                now,
                Destination::ObjectStore,
                segment.appends.iter().filter(|(_, feedback)| *feedback != Feedback::OpenLoop).count(),
            );
            for (position, _) in segment.appends {
                senders[position].window.answer(start + now);
                let pause = senders[position].pause_after_response(&mut rng);
                due.extend(pause.map(|pause| Reverse((now + pause, position))));
            }
        }

        while let Some(&Reverse((time, position))) = due.peek().filter(|next| next.0.0 <= now) {
            let sender = &mut senders[position];
            due.pop();
            due.extend(sender.pause_after_request(&mut rng).map(|pause| Reverse((time + pause, position))));
            sender.sent += 1;

            let (bytes, growth) = match sender.client {
                Client::Window { bytes, growth, .. } => (bytes, growth),
                _ => (100, Growth::Unlikely),
            };
            let feedback = sender.window.add(start + now, growth);
            if feedback != Feedback::OpenLoop {
                policy.successor_arrived(now, Destination::ObjectStore);
            }

            if open.appends.is_empty() {
                open.summary.opened_at = now;
            }
            open.summary.bytes += bytes;
            open.summary.feedback = open.summary.feedback.max(feedback);
            open.appends.push((position, feedback));
        }

        let earlier = EarlierUploads { unacknowledged: uploading.len(), has_free_slot: true };
        if open.appends.is_empty() || policy.close_upload(now, &open.summary, earlier) != Close::Now {
            continue;
        }
        policy.pay_upload(now, Tariff::from_segment(&open.summary), open.summary.bytes);

        outcome.uploads += 1;
        outcome.late_uploads += u64::from(now.as_secs() >= SECONDS / 2);
        outcome.appends += open.appends.len() as u64;
        outcome.bytes += open.summary.bytes;
        outcome.longest_wait = outcome.longest_wait.max(now - open.summary.opened_at);

        open.uploaded_at =
            millis + if rng.next_u64().is_multiple_of(30) { 150 } else { 25 + rng.next_u64() % 21 };
        uploading.push_back(std::mem::take(&mut open));
    }
    outcome
}
