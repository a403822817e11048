//! Submissions that arrived before their producer's preceding one.
//!
//! They are held until it arrives, or is stored: behind a load balancer, it may have gone to another frontend.

use std::sync::Arc;
use std::time::Duration;

use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::{DescribeProducer, ProducerDescription, ProducerStamp};
use tokio::time::{sleep, timeout};

use super::AppendPipeline;
use crate::append::submission::{Content, Submission};

/// Delay before the next query for a preceding request.
const QUERY_INTERVAL: Duration = Duration::from_millis(20);

impl AppendPipeline {
    /// Adds a submission to the open segment, or holds it if it arrived before its producer's preceding one.
    pub(super) fn accept(&mut self, submission: Submission) {
        let stamp = match &submission.content {
            Content::Unit(unit) => unit.commit.producer.clone(),
            Content::Shared(_) => None,
        };
        let Some(stamp) = stamp else { return self.accumulate(submission) };
        let released = self.sequencer.arrive(&stamp, submission, self.started.elapsed());
        if released.is_empty() {
            self.context.metrics.sequence_holds.inc();
            let context = Arc::clone(&self.context);
            self.predecessors.push(Box::pin(async move {
                let stored = predecessor_stored(&context.client, &stamp);
                timeout(context.settings.sequence_hold, stored).await.ok()?;
                Some(ProducerStamp { sequence: stamp.sequence.saturating_sub(1), ..stamp })
            }));
        }
        released.into_iter().for_each(|submission| self.accumulate(submission));
    }

    /// Accumulates the submissions that were held until a request was stored.
    pub(super) fn on_predecessor(&mut self, stored: Option<ProducerStamp>) {
        let released = stored.map_or_else(Vec::new, |stamp| self.sequencer.stored(&stamp));
        released.into_iter().for_each(|submission| self.accumulate(submission));
    }

    /// Accumulates held submissions whose deadline has passed. Returns the time until the next deadline.
    pub(super) fn release_expired(&mut self) -> Option<Duration> {
        let now = self.started.elapsed();
        let released =
            if self.input_closed { self.sequencer.release_all() } else { self.sequencer.expire(now) };
        released.into_iter().for_each(|submission| self.accumulate(submission));
        if self.sequencer.is_empty() && !self.predecessors.is_empty() {
            self.predecessors.clear();
        }
        self.sequencer.next_deadline().map(|deadline| deadline.saturating_sub(now))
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
