//! The headers in which S3 and Google Cloud Storage announce that a lifecycle rule will delete an object.

use std::cell::Cell;

use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use percent_encoding::percent_decode_str;

tokio::task_local! {
    static RULE: Cell<Option<String>>;
}

/// Runs a request, and also describes the rule that its response shows.
pub(crate) async fn capture<T>(request: impl Future<Output = T>) -> (T, Option<String>) {
    RULE.scope(Cell::new(None), async { (request.await, RULE.with(Cell::take)) }).await
}

/// Passes the rule of a response to [`capture`], if the request runs within it.
pub(crate) fn note(response: &HttpResponse) {
    let _ = RULE.try_with(|rule| rule.set(describe(response)));
}

fn describe(response: &HttpResponse) -> Option<String> {
    let headers = response.headers();
    if headers.contains_key("x-goog-expiration") {
        return Some("a rule with the action Delete deletes objects by their age".to_owned());
    }

    // The value is `expiry-date="DATE", rule-id="ID"`. Stores without the feature can send `NotImplemented`.
    let value = headers.get("x-amz-expiration").filter(|value| value.contains("expiry-date="))?;
    let id = value.split_once("rule-id=").map_or("", |(_, id)| id.trim_matches('"'));
    Some(format!("rule {:?} deletes objects", percent_decode_str(id).decode_utf8_lossy()))
}
