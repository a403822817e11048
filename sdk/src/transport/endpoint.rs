//! The selection of an endpoint: requests go to one endpoint until it fails, and then to the next.

use std::fmt;
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::Uri;
use tokio::time::Instant;

use crate::error::BuildError;

/// The base URL of a frontend: scheme, host, port, and optionally a path prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    base: String,
}

impl Endpoint {
    pub(crate) fn uri(&self, path: &str) -> String {
        format!("{}{path}", self.base)
    }

    pub(crate) fn base(&self) -> Uri {
        self.base.parse().unwrap_or_default()
    }

    /// In lower case.
    pub(crate) fn host(&self) -> String {
        self.base().host().unwrap_or_default().to_ascii_lowercase()
    }

    pub(crate) fn is_https(&self) -> bool {
        // Schemes are case-insensitive.
        self.base.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"))
    }

    /// The same URL with `https` instead of `http`, or the reverse.
    pub(crate) fn with_other_scheme(&self) -> String {
        let rest = self.base.split_once(':').map_or("", |(_, rest)| rest);
        format!("{}:{rest}", if self.is_https() { "http" } else { "https" })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.base)
    }
}

impl FromStr for Endpoint {
    type Err = BuildError;

    fn from_str(text: &str) -> Result<Self, BuildError> {
        let invalid =
            |reason: &str| BuildError::Endpoint { endpoint: text.to_owned(), reason: reason.to_owned() };
        let base = text.trim().trim_end_matches('/');
        let uri: Uri = base.parse().map_err(|_| invalid("not a URL"))?;
        if !matches!(uri.scheme_str(), Some("http" | "https")) {
            return Err(invalid("the scheme is neither http nor https"));
        }
        if uri.host().is_none_or(str::is_empty) {
            return Err(invalid("the host is missing"));
        }
        if uri.query().is_some() || base.contains('@') {
            return Err(invalid("the URL must not have a query or a user name"));
        }
        Ok(Self { base: base.to_owned() })
    }
}

/// The endpoints of a client, in their configured order.
#[derive(Debug)]
pub(crate) struct Endpoints {
    all: Vec<Endpoint>,
    /// How long a failed endpoint is avoided.
    cooldown: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    current: usize,
    avoided_until: Vec<Option<Instant>>,
}

impl State {
    fn is_healthy(&self, endpoint: usize, now: Instant) -> bool {
        self.avoided_until[endpoint].is_none_or(|until| until <= now)
    }
}

impl Endpoints {
    /// # Panics
    /// If `all` is empty, which the builder rejects.
    pub(crate) fn new(all: Vec<Endpoint>, cooldown: Duration) -> Self {
        assert!(!all.is_empty(), "a client needs at least one endpoint");
        let state = Mutex::new(State { current: 0, avoided_until: vec![None; all.len()] });
        Self { all, cooldown, state }
    }

    pub(crate) fn all(&self) -> &[Endpoint] {
        &self.all
    }

    pub(crate) fn get(&self, endpoint: usize) -> &Endpoint {
        &self.all[endpoint]
    }

    /// Returns the current endpoint while it is healthy, otherwise the next healthy one. If none is healthy, returns
    /// the one that failed first.
    pub(crate) fn select(&self, now: Instant) -> usize {
        let mut state = self.lock();
        let count = self.all.len();
        let mut in_order = (0..count).map(|step| (state.current + step) % count);
        let healthy = in_order.find(|endpoint| state.is_healthy(*endpoint, now));
        let selected = healthy.unwrap_or_else(|| {
            (0..count).min_by_key(|endpoint| state.avoided_until[*endpoint]).unwrap_or(state.current)
        });
        state.current = selected;
        selected
    }

    pub(crate) fn any_healthy(&self, now: Instant) -> bool {
        let state = self.lock();
        (0..self.all.len()).any(|endpoint| state.is_healthy(endpoint, now))
    }

    pub(crate) fn report_success(&self, endpoint: usize) {
        self.lock().avoided_until[endpoint] = None;
    }

    pub(crate) fn report_failure(&self, endpoint: usize, now: Instant) {
        self.lock().avoided_until[endpoint] = Some(now + self.cooldown);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_is_used_until_it_fails_and_avoided_for_a_while() {
        let all = ["http://a:1", "http://b:2/", "http://c:3"].map(|text| text.parse().unwrap());
        let endpoints = Endpoints::new(all.into(), Duration::from_secs(10));
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(endpoints.select(start), 0);
        assert_eq!(endpoints.select(start), 0);
        endpoints.report_failure(0, start);
        assert_eq!(endpoints.select(start), 1);
        endpoints.report_failure(1, after(1));
        assert_eq!(endpoints.select(after(2)), 2);
        assert_eq!(endpoints.select(after(60)), 2, "a healthy endpoint stays selected");
        for (endpoint, seconds) in [(2, 61), (1, 60), (0, 62)] {
            endpoints.report_failure(endpoint, after(seconds));
        }
        assert!(!endpoints.any_healthy(after(63)));
        assert_eq!(endpoints.select(after(63)), 1, "the first failure is the oldest");
        endpoints.report_success(0);
        assert_eq!(endpoints.select(after(64)), 0);
    }

    #[test]
    fn endpoints_are_http_and_https_urls() {
        assert_eq!("http://a:80/x/".parse::<Endpoint>().unwrap().uri("/v1"), "http://a:80/x/v1");
        let is_https = |text: &str| text.parse::<Endpoint>().unwrap().is_https();
        assert_eq!(["http://a", "https://a", "HTTPS://a:1/x"].map(is_https), [false, true, true]);
        let other = |text: &str| text.parse::<Endpoint>().unwrap().with_other_scheme();
        assert_eq!(["http://a:1/x", "HTTPS://a"].map(other), ["https://a:1/x", "http://a"]);
        for invalid in ["", "a:80", "https://", "http://", "http://u@a", "http://a?x", "ftp://a"] {
            assert!(invalid.parse::<Endpoint>().is_err(), "{invalid}");
        }
    }
}
