//! Lets the savings of the PUT budget pay for the segments of writers that are held back.

use std::sync::Arc;

use tokio::time::Instant;

use super::AppendPipeline;
use crate::append::allowance::{self, ClaimError};

impl AppendPipeline {
    /// Decides whether the savings may pay for the open segment, and claims the allowance when they first run low.
    pub(super) fn offer_savings(&mut self) {
        let topics = self.open.subjects().topics();
        if self.open.is_empty() || !self.context.slow_writers.holds_back_any(topics, Instant::now()) {
            return;
        }
        self.schedule.allow_savings();
        if !self.has_claimed_allowance
            && self.schedule.budget().is_low(self.started.elapsed())
            && let Some(now) = self.context.log_time()
        {
            self.has_claimed_allowance = true;
            let store = Arc::clone(&self.context.object_store);
            self.allowance = Some(Box::pin(async move { allowance::claim(&*store, now).await }));
        }
    }

    pub(super) fn on_allowance(&mut self, claimed: Result<(), ClaimError>) {
        self.allowance = None;
        match claimed {
            Ok(()) => {
                self.schedule.add_allowance();
                let saved_puts = self.schedule.budget().saved_puts();
                tracing::info!(saved_puts, "received an advance on the PUT budget");
            }
            Err(error) => tracing::warn!(%error, "failed to get an advance on the PUT budget"),
        }
    }
}
