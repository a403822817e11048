//! Decides when a segment is closed, whether it is stored inline, and what pays for it.
//!
//! A segment waits only while waiting can make it larger. The policy is pure: times are arguments, from a monotonic clock
//! that starts at zero.
//!
//! | segment | stored by | waits for |
//! |---|---|---|
//! | small appends to `quorum` topics | the metadata nodes | the previous commit, and the rest of a window |
//! | has an append of a blocked writer | the object store | the previous upload, and a token at the price for blocked writers |
//! | all others | the object store | the previous upload, and a token at the full price |
//!
//! Design: `docs/dev/design/flush-policy.md`.

mod successors;
mod token_bucket;

use std::time::Duration;

use carnax_core::limits;
use carnax_core::time::Backoff;
use carnax_frontend_base::config::{AppendSettings, PutBudget};

use self::successors::Successors;
use self::token_bucket::TokenBucket;
use super::accumulate::SegmentSummary;
use super::writer::{Feedback, Sending};

/// The largest inline segment. Above this size, an upload costs less than the traffic between the metadata nodes.
pub(super) const INLINE_BYTES_MAX: u64 = limits::INLINE_SEGMENT_BYTES_MAX as u64;
/// The size at which an upload needs no token. Smaller segments pay for the missing part.
pub(super) const FREE_BYTES: u64 = 1 << 20;
/// The time of tokens that each bucket holds.
const BURST: Duration = Duration::from_secs(2);
/// The longest wait for the previous upload and its writers.
const SHARING_MAX: Duration = Duration::from_millis(250);
/// How long a segment waits for each further successor. An inline segment takes far less time than an upload.
const UPLOAD_SUCCESSOR_GAP: Duration = Duration::from_millis(10);
const INLINE_SUCCESSOR_GAP: Duration = Duration::from_millis(2);

/// The default inline budget. Above it, shared uploads soon cost less.
const INLINE_BYTES_PER_SECOND: u64 = 256 * 1024;
/// The time between inline segments whose batches can still grow. It equals the default `linger.ms` of Kafka's clients.
const INLINE_INTERVAL: Duration = Duration::from_millis(5);
/// The size from which an inline segment may have a full batch, which cannot grow.
const INLINE_FULL_BYTES: u64 = 8 * 1024;
/// The size from which an inline segment waits for no successors: that of five full batches of the default size.
const INLINE_WINDOW_BYTES: u64 = 72 * 1024;
/// The longest wait of an inline segment for successors.
const INLINE_SHARING_MAX: Duration = Duration::from_millis(10);
/// The time without inline segments after the metadata nodes have refused one.
const INLINE_PAUSES: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(32) };

/// The flush policy of one frontend.
#[derive(Debug)]
pub(super) struct FlushPolicy {
    segment_bytes: u64,
    linger: Option<Duration>,
    /// The prices of an empty upload; zero without a PUT budget.
    shared_price: Duration,
    blocked_price: Duration,
    puts: TokenBucket,
    upload_successors: Successors,

    /// The operator's inline budget, which applies to all writers.
    inline_rate: Option<u64>,
    inline_bytes: TokenBucket,
    inline_successors: Successors,
    inline_closed_at: Duration,
    /// The pauses since the metadata nodes last accepted an inline segment.
    inline_pauses: u32,
    inline_paused_until: Duration,
}

/// The state of the uploads before an open segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct EarlierUploads {
    /// The number of uploaded or uploading segments that are not acknowledged.
    pub(super) unacknowledged: usize,
    pub(super) has_free_slot: bool,
}

/// When to close an open segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Close {
    Now,
    /// At this time, unless an event changes the decision.
    At(Duration),
    /// After an event, such as the end of an upload. No timer is needed.
    Later,
}

/// Where a closed segment is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    ObjectStore,
    Inline,
}

/// The rate at which an upload is paid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tariff {
    Shared,
    Blocked,
}

impl Tariff {
    pub(super) fn from_segment(segment: &SegmentSummary) -> Self {
        // These appends would be inline if they were smaller, so they must not wait longer than those of a blocked writer.
        let has_large_awaited = segment.awaited_bytes > INLINE_BYTES_MAX;
        if segment.feedback == Feedback::Blocked || has_large_awaited { Self::Blocked } else { Self::Shared }
    }
}

impl FlushPolicy {
    pub(super) fn new(settings: &AppendSettings, budget: Option<PutBudget>) -> Self {
        let price = |rate: f64| Duration::from_secs_f64(rate.recip());
        let shared_price = budget.map_or(Duration::ZERO, |budget| price(budget.shared_per_second));

        Self {
            segment_bytes: settings.segment_bytes,
            linger: settings.linger,
            shared_price,
            blocked_price: budget.map_or(Duration::ZERO, |budget| price(budget.ceiling_per_second)),
            puts: TokenBucket::new(BURST.max(shared_price)),
            upload_successors: Successors::new(UPLOAD_SUCCESSOR_GAP),
            inline_rate: settings.inline_bytes_per_second,
            inline_bytes: TokenBucket::new(BURST),
            inline_successors: Successors::new(INLINE_SUCCESSOR_GAP),
            inline_closed_at: Duration::ZERO,
            inline_pauses: 0,
            inline_paused_until: Duration::ZERO,
        }
    }

    /// When to close a segment that will be uploaded.
    pub(super) fn close_upload(
        &self,
        now: Duration,
        segment: &SegmentSummary,
        earlier: EarlierUploads,
    ) -> Close {
        if segment.is_at_commit_limit || segment.bytes >= self.segment_bytes {
            return Close::Now;
        }

        let due = self.paid_at(segment).max(self.shared_until(segment, earlier));
        if now < due {
            Close::At(due)
        } else if earlier.has_free_slot {
            Close::Now
        } else {
            Close::Later
        }
    }

    /// The time from which the PUT budget pays for a segment.
    pub(super) fn paid_at(&self, segment: &SegmentSummary) -> Duration {
        self.puts.available_at(self.price(Tariff::from_segment(segment), segment.bytes))
    }

    /// The time until which a segment collects appends even if it is paid for.
    fn shared_until(&self, segment: &SegmentSummary, earlier: EarlierUploads) -> Duration {
        if let Some(linger) = self.linger {
            return segment.opened_at + linger;
        }

        // While more uploads are in progress, the object store is busy anyway, and larger objects need fewer requests.
        if segment.bytes >= FREE_BYTES.saturating_mul(earlier.unacknowledged.max(1) as u64) {
            return Duration::ZERO;
        }

        // A high rate asks for short waits. But closed loops are faster if their windows stay together.
        let is_hurried = segment.feedback == Feedback::OpenLoop && !self.shared_price.is_zero();
        let latest =
            segment.opened_at + if is_hurried { SHARING_MAX.min(self.shared_price) } else { SHARING_MAX };
        if earlier.unacknowledged > 0 { latest } else { self.upload_successors.awaited_until().min(latest) }
    }

    fn price(&self, tariff: Tariff, bytes: u64) -> Duration {
        let price = match tariff {
            Tariff::Shared => self.shared_price,
            Tariff::Blocked => self.blocked_price,
        };
        let share = |bytes: u64| u32::try_from(bytes).expect("at most 1 MiB");
        price * share(FREE_BYTES.saturating_sub(bytes)) / share(FREE_BYTES)
    }

    /// Pays for an upload. A full or refused segment is uploaded even if the tokens do not suffice.
    pub(super) fn pay_upload(&mut self, now: Duration, tariff: Tariff, bytes: u64) {
        self.puts.take(now, self.price(tariff, bytes));
    }

    /// Notes that appends of closed loops were acknowledged, so that their successors share a segment.
    pub(super) fn expect_successors(&mut self, now: Duration, destination: Destination, appends: usize) {
        self.successors(destination).expect(now, appends);
    }

    /// Notes that an append of a closed loop has joined a segment.
    pub(super) fn successor_arrived(&mut self, now: Duration, destination: Destination) {
        self.successors(destination).note_arrival(now);
    }

    fn successors(&mut self, destination: Destination) -> &mut Successors {
        match destination {
            Destination::ObjectStore => &mut self.upload_successors,
            Destination::Inline => &mut self.inline_successors,
        }
    }

    /// Whether appends to `quorum` topics are stored inline. If so, they are paid for.
    pub(super) fn admit_inline(&mut self, now: Duration, bytes: u64, sending: Sending) -> bool {
        if bytes > INLINE_BYTES_MAX || !self.allows_inline(now) {
            return false;
        }

        // A writer that waits would need an upload for each few requests, which costs more than their traffic.
        if sending != Sending::Continues && self.inline_rate.is_none() {
            return true;
        }

        let rate = self.inline_rate.unwrap_or(INLINE_BYTES_PER_SECOND);
        let price = (bytes * 1_000_000_000).checked_div(rate).map_or(Duration::MAX, Duration::from_nanos);
        let is_paid = self.inline_bytes.available_at(price) <= now;
        if is_paid {
            self.inline_bytes.take(now, price);
        }
        is_paid
    }

    /// When to close an inline segment that could be committed at once. Each commit costs a sync on every node.
    pub(super) fn close_inline(&self, now: Duration, segment: &SegmentSummary) -> Close {
        let due = match segment.bytes {
            // A producer that trickles records always has a request ready. Its batches grow while it waits.
            ..INLINE_FULL_BYTES if segment.is_pipelined => self.inline_closed_at + INLINE_INTERVAL,
            // A producer with full batches refills its whole window.
            INLINE_FULL_BYTES..INLINE_WINDOW_BYTES => {
                self.inline_successors.awaited_until().min(segment.opened_at + INLINE_SHARING_MAX)
            }
            _ => Duration::ZERO,
        };
        if now < due { Close::At(due) } else { Close::Now }
    }

    pub(super) fn inline_closed(&mut self, now: Duration) {
        self.inline_closed_at = now;
    }

    /// Whether the metadata nodes may be asked to store a segment.
    pub(super) fn allows_inline(&self, now: Duration) -> bool {
        self.inline_paused_until <= now
    }

    pub(super) fn inline_accepted(&mut self) {
        self.inline_pauses = 0;
    }

    /// Notes that the metadata nodes have refused an inline segment. They may do so for some time.
    pub(super) fn inline_refused(&mut self, now: Duration) {
        if self.allows_inline(now) {
            self.inline_pauses = self.inline_pauses.saturating_add(1);
            self.inline_paused_until = now + INLINE_PAUSES.delay(self.inline_pauses);
        }
    }
}

#[cfg(test)]
mod tests;
