//! Request ids, which are propagated with all calls that a request causes.
//!
//! ```text
//!  client ──carnax-request-id──▶ frontend ──▶ handler ───────────────────▶ call ──carnax-request-id──▶ metadata node
//!                                              └─▶ append ──▶ upload, commit ─▶ call ──all request ids────▶
//! ```
//!
//! The ids appear in the log lines of all involved processes, in the response header and in problem documents.
//!
//! Design: `docs/dev/design/frontend.md`.

use std::fmt;
use std::sync::Arc;

use carnax_core::http::header;
use http::{HeaderMap, HeaderValue};
use tracing::{Instrument, Span};

/// Maximum number of requests listed for combined work.
const NAMED_MAX: usize = 32;

tokio::task_local! {
    static CURRENT: RequestIds;
}

/// The id of a request, or several ids separated by commas.
#[derive(Clone, PartialEq, Eq)]
pub struct RequestIds(Arc<str>);

impl RequestIds {
    /// Creates the id of one request.
    pub fn one(id: &str) -> Self {
        Self(id.into())
    }

    /// The ids of the current task, if set.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok()
    }

    /// Runs `work` with these ids as those of the current task; its calls include them.
    pub fn scope<T>(self, work: impl Future<Output = T>) -> impl Future<Output = T> {
        // The future of an `async fn` would contain `work` twice.
        CURRENT.scope(self, work)
    }

    /// The ids in the headers of a call.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Option<Self> {
        headers.get(header::REQUEST_ID)?.to_str().ok().map(Self::one)
    }

    /// Adds the ids to the headers of a call. Ids that are not valid in headers are omitted.
    pub(crate) fn add_to_headers(&self, headers: &mut HeaderMap) {
        if let Ok(ids) = HeaderValue::from_str(&self.0) {
            headers.insert(header::REQUEST_ID, ids);
        }
    }

    fn combine<'a>(ids: impl Iterator<Item = &'a Self> + Clone) -> Option<Self> {
        let named: Vec<&str> = ids.clone().take(NAMED_MAX).map(|id| &*id.0).collect();
        let more = ids.skip(NAMED_MAX).count();
        let text = named.join(",");
        match (named.is_empty(), more) {
            (true, _) => None,
            (false, 0) => Some(Self(text.into())),
            (false, more) => Some(Self(format!("{text},and {more} more").into())),
        }
    }
}

impl fmt::Display for RequestIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for RequestIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The request for which work is done later by another task, possibly combined with the work of other requests.
#[derive(Debug, Clone)]
pub struct Cause {
    requests: Option<RequestIds>,
    span: Span,
}

impl Cause {
    /// The request of the current task.
    pub fn current() -> Self {
        Self { requests: RequestIds::current(), span: Span::current() }
    }
}

/// The requests for which combined work is done.
#[derive(Debug)]
pub struct Causes {
    requests: Option<RequestIds>,
    spans: Vec<Span>,
}

impl Causes {
    /// Combines several requests; beyond a limit, only their number is kept.
    pub fn of<'a>(causes: impl Iterator<Item = &'a Cause> + Clone) -> Self {
        Self {
            requests: RequestIds::combine(causes.clone().filter_map(|cause| cause.requests.as_ref())),
            spans: causes.take(NAMED_MAX).map(|cause| cause.span.clone()).collect(),
        }
    }

    /// The request ids, for the span of the work.
    pub fn requests(&self) -> Option<&RequestIds> {
        self.requests.as_ref()
    }

    /// The span of the first request, which is the parent of the work. The work follows from the other spans.
    pub fn parent(&self) -> Option<tracing::Id> {
        self.spans.first().and_then(Span::id)
    }

    /// Runs `work` in the given span and with the ids of all requests.
    pub async fn work<T>(self, span: Span, work: impl Future<Output = T>) -> T {
        for other in self.spans.iter().skip(1) {
            span.follows_from(other);
        }
        match self.requests {
            Some(requests) => requests.scope(work).instrument(span).await,
            None => work.instrument(span).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn combined_work_lists_its_requests_up_to_a_limit() {
        let mut causes = Vec::new();
        for id in 0..NAMED_MAX + 3 {
            let cause = RequestIds::one(&format!("r{id}")).scope(async { Cause::current() }).await;
            causes.push(cause);
        }
        let named = async |causes: &[Cause]| {
            Causes::of(causes.iter()).work(Span::none(), async { RequestIds::current() }).await
        };
        assert_eq!(named(&causes[..2]).await.unwrap().to_string(), "r0,r1");
        assert!(named(&causes).await.unwrap().to_string().ends_with(",r31,and 3 more"));
        assert_eq!(named(&[Cause::current()]).await, None, "no request");
    }
}
