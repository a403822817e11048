//! `Server-Timing` on the responses to appends: their time in the frontend, and the part of it for the PUT budget.

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use axum::extract::FromRequestParts;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::TopicsByName;
use carnax_frontend_log::append::{Batching, BudgetWait};
use carnax_frontend_services::{Peer, Services};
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
    address: Option<IpAddr>,
    user_agent: Option<HeaderValue>,
}

impl<S: Sync> FromRequestParts<S> for AppendTiming {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self {
            arrived: Instant::now(),
            address: parts.extensions.get::<Peer>().map(|peer| peer.0),
            user_agent: parts.headers.get(USER_AGENT).cloned(),
        })
    }
}

impl AppendTiming {
    /// Counts the `wait` for the PUT budget towards the first topic of the append, and returns the header.
    pub(super) fn finish(
        self,
        services: &Services,
        caller: &Caller,
        topics: &TopicsByName,
        wait: Duration,
    ) -> TimingHeader {
        let Self { arrived, address, user_agent } = self;
        if let Some(topic) = topics.values().next() {
            let client = user_agent.as_ref().and_then(|name| name.to_str().ok()).unwrap_or_default();
            BudgetWait {
                address,
                client,
                token: caller.account(),
                topic,
                arrived,
                wait,
                batching: Batching::Unknown,
            }
            .observe(&services.accept.context);
        }
        let remedies = if wait.is_zero() { "" } else { REMEDIES };
        let [total, wait] = [arrived.elapsed(), wait].map(|time| time.as_secs_f64() * 1_000.0);
        let value = format!("append;dur={total:.1}, put-budget;dur={wait:.1}{remedies}");
        [(HeaderName::from_static(SERVER_TIMING), HeaderValue::try_from(value).expect("the value is ASCII"))]
    }
}
