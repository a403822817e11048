//! What counts as slow for a frontend, and how it reports its requests if it has no monitor.
//!
//! Design: `docs/dev/design/outcomes.md`.

use std::time::Duration;

use carnax_frontend_base::config::Settings;
use carnax_rpc::ReportFrontend;
use carnax_rpc::outcome::FrontendOutcomes;
use futures::future::BoxFuture;

use super::Frontend;

/// The response of an invocation waits for the report.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

impl Frontend {
    /// Whether a request has failed or was slow since the last report.
    pub fn has_failures_to_report(&self) -> bool {
        self.services.health.requests.have_trouble()
    }

    /// Tells the metadata leader about the requests since the last report, if there are any. A frontend without
    /// requests reports only to learn the members.
    ///
    /// Cancellation: the report may be lost, as after a failure.
    pub fn report_outcomes(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let features = self.services.health.requests.take();
            if features.is_empty() && !self.services.client.has_outdated_members() {
                return;
            }

            let frontend = self.services.accept.context.name.clone();
            let outcomes =
                (!features.is_empty()).then_some(FrontendOutcomes { frontend, features, store_outage: None });
            // Without the other parts, it takes over no clients, and needs no identity.
            let report = ReportFrontend { process: 0, health: None, broker: None, outcomes };
            let reported = tokio::time::timeout(REPORT_TIMEOUT, self.services.client.report(report)).await;
            if !matches!(reported, Ok(Ok(_))) {
                tracing::debug!("failed to report the outcomes of requests");
            }
        })
    }
}

/// How long the settings can keep a segment open.
pub(super) fn append_delay(settings: &Settings) -> Duration {
    let budget = settings.append.put_budget(&settings.object_store);
    let interval = budget.map(|budget| Duration::from_secs_f64(budget.shared_per_second.recip()));
    settings.append.linger.unwrap_or_default().max(interval.unwrap_or_default())
}
