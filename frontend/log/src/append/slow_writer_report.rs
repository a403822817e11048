//! Counts waits, and reports the slow writers of each window.

use std::sync::Arc;

use carnax_rpc::{ClusterSettings, DescribeSettings, ExchangeNotices};
use tokio::time::Instant;

use super::context::AppendContext;
use super::slow_writers::{BudgetWait, Writer};

impl BudgetWait<'_> {
    /// Counts the append, and reports the slow writers in the background if it ends a window.
    pub fn observe(&self, context: &Arc<AppendContext>) {
        if context.settings.puts_per_second.is_none() {
            return;
        }
        let slow = context.slow_writers.window().add(self, Instant::now());
        if !slow.is_empty() {
            let reporting = Box::pin(report(Arc::clone(context), slow));
            context.tasks.spawn(context.draining.clone().run_until_cancelled_owned(reporting));
        }
    }
}

async fn report(context: Arc<AppendContext>, writers: Vec<Writer>) {
    let described = context.client.query(DescribeSettings {}).await.ok();
    let settings = described.and_then(|described| ClusterSettings::from_entries(&described.entries).ok());
    let prices = settings.unwrap_or_default().prices;
    let puts_per_second = context.settings.puts_per_second.unwrap_or_default();
    let mut notices = Vec::with_capacity(writers.len());
    for writer in writers {
        let remedies = writer.remedies(puts_per_second, prices.put);
        if context.slow_writers.log_rate.admit(writer.clone()).is_some() {
            tracing::warn!(
                topic = %writer.topic,
                client = writer.client.as_str(),
                address = writer.address.map(tracing::field::display),
                token = writer.token.as_ref().map(tracing::field::display),
                %remedies,
                "appends slowed down by the PUT budget, see docs/troubleshooting.md#appends-are-slow"
            );
        }
        notices.push(format!(
            "the PUT budget slows down {writer}, because the saved budget is spent: {remedies}"
        ));
    }
    // The next window reports again.
    if let Err(error) = context.client.idempotent_command(ExchangeNotices { notices }).await {
        tracing::debug!(?error, "failed to report slow writers");
    }
}
