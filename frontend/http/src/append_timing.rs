//! `Server-Timing` on the responses to appends: their time in the frontend, and the part of it for the PUT budget.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::FromRequestParts;
use carnax_frontend_log::append::HttpCaller;
use carnax_frontend_services::Peer;
use http::header::USER_AGENT;
use http::request::Parts;
use http::{HeaderName, HeaderValue};
use tokio::time::Instant;

pub(super) const SERVER_TIMING: &str = "server-timing";
/// Without commas and semicolons in the text, at which simple parsers split the header.
const REMEDIES: &str = ";desc=\"less with append.durability=quorum or larger batches or more --puts-per-second \
     (13 USD a month each on S3)\"";

pub(crate) type TimingHeader = [(HeaderName, HeaderValue); 1];

/// The start of an append, and its sender.
#[derive(Debug)]
pub(crate) struct AppendTiming {
    arrived: Instant,
    pub(super) caller: HttpCaller,
}

impl<S: Sync> FromRequestParts<S> for AppendTiming {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let address = parts.extensions.get::<Peer>().map(|peer| peer.0);
        let user_agent = parts.headers.get(USER_AGENT).and_then(|name| name.to_str().ok());
        let caller = HttpCaller { address, user_agent: user_agent.unwrap_or_default().to_owned() };
        Ok(Self { arrived: Instant::now(), caller })
    }
}

impl AppendTiming {
    /// The header of an append that has waited this long for the PUT budget.
    pub(super) fn finish(&self, wait: Duration) -> TimingHeader {
        let remedies = if wait.is_zero() { "" } else { REMEDIES };
        let [total, wait] = [self.arrived.elapsed(), wait].map(|time| time.as_secs_f64() * 1_000.0);
        let value = format!("append;dur={total:.1}, put-budget;dur={wait:.1}{remedies}");
        [(HeaderName::from_static(SERVER_TIMING), HeaderValue::try_from(value).expect("the value is ASCII"))]
    }
}
