//! Submissions that arrived before their producer's preceding one.
//!
//! They are held until it arrives, or is stored: behind a load balancer, it may have gone to another frontend.

use std::sync::Arc;
use std::time::Duration;

use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::{DescribeProducer, ProducerDescription, ProducerStamp};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};

use super::context::AppendContext;
use super::sequence::Sequencer;
use super::submission::{Content, Submission};

/// Delay before the next query for a preceding request.
const QUERY_INTERVAL: Duration = Duration::from_millis(20);

/// The held submissions. Each method returns those that it releases, in order.
pub(super) struct HeldSubmissions {
    context: Arc<AppendContext>,
    pub(super) sequencer: Sequencer<Submission>,
    /// Queries for predecessors that may have gone to other frontends. `None`: not stored in time.
    predecessors: FuturesUnordered<BoxFuture<'static, Option<ProducerStamp>>>,
}

impl HeldSubmissions {
    pub(super) fn new(context: Arc<AppendContext>) -> Self {
        let sequencer = Sequencer::new(context.settings.sequence_hold);
        Self { context, sequencer, predecessors: FuturesUnordered::new() }
    }

    /// Holds a submission if it arrived before its producer's preceding one.
    pub(super) fn arrive(&mut self, submission: Submission, now: Duration) -> Vec<Submission> {
        let stamp = match &submission.content {
            Content::Unit(unit) => unit.commit.producer.clone(),
            Content::Shared(_) => None,
        };
        let Some(stamp) = stamp else { return vec![submission] };

        let released = self.sequencer.arrive(&stamp, submission, now);
        if released.is_empty() {
            self.context.metrics.sequence_holds.inc();
            let context = Arc::clone(&self.context);
            self.predecessors.push(Box::pin(async move {
                let stored = predecessor_stored(&context.client, &stamp);
                timeout(context.settings.sequence_hold, stored).await.ok()?;
                Some(ProducerStamp { sequence: stamp.sequence.saturating_sub(1), ..stamp })
            }));
        }
        released
    }

    /// Waits until a query for a predecessor ends; `None` if there is no query. Dropping the future loses nothing.
    pub(super) async fn next_released(&mut self) -> Option<Vec<Submission>> {
        let stored = self.predecessors.next().await?;
        Some(stored.map_or_else(Vec::new, |stamp| self.sequencer.stored(&stamp)))
    }

    /// Releases the submissions whose deadline has passed, or all of them with `is_last`.
    pub(super) fn release_expired(&mut self, now: Duration, is_last: bool) -> Vec<Submission> {
        let released = if is_last { self.sequencer.release_all() } else { self.sequencer.expire(now) };
        if self.sequencer.is_empty() && !self.predecessors.is_empty() {
            self.predecessors.clear();
        }
        released
    }
}

/// Waits until the request before a held one is stored, or can no longer be stored.
async fn predecessor_stored(client: &MetadataClient, held: &ProducerStamp) {
    let next = |producer: ProducerDescription| {
        (producer.epoch, producer.last_sequence.map_or(0, |last| last.saturating_add(1)))
    };
    loop {
        let found = client.query(DescribeProducer { producer: held.producer.clone() }).await;
        if found.is_ok_and(|producer| next(producer) >= (held.epoch, held.sequence)) {
            return;
        }
        sleep(QUERY_INTERVAL).await;
    }
}
