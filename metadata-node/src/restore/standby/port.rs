//! The HTTP port of a follower.

use std::sync::Arc;

use axum::routing::get;
use axum::{Json, Router};
use carnax_platform::clock::Clock;
use tokio::sync::watch;

use super::document::Document;
use crate::http::encode_metrics;
use crate::metrics::signed;
use crate::metrics::standby::Metrics;

/// The gauges are computed for each request, so that they grow while the follower hangs.
pub(super) fn routes(
    metrics: Metrics,
    document: watch::Receiver<Option<Document>>,
    clock: Arc<dyn Clock>,
) -> Router {
    let started = clock.wall();
    let scrape = move || {
        let status = document.borrow().as_ref().map(|document| document.status(clock.wall()));
        let missing = status.as_ref().map_or(0, |status| status.missing_objects.count);
        let unknown = (clock.wall().since(started).as_secs(), 0, false);
        let (age, lag, is_complete) =
            status.map_or(unknown, |status| (status.age_seconds, status.lag_seconds, status.complete));
        metrics.missing_objects.set(signed(missing));
        metrics.age.set(signed(age));
        metrics.lag.set(signed(lag));
        metrics.complete.set(is_complete.into());
        std::future::ready(encode_metrics(&metrics.registry.gather()))
    };
    Router::new()
        .route("/healthz", get(|| async { Json(serde_json::json!({"alive": true})) }))
        .route("/readyz", get(|| async { Json(serde_json::json!({"ready": true, "reasons": []})) }))
        .route("/metrics", get(scrape))
}
