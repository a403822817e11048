//! Selects the proxy of a request, by the same rules as the servers (`crates/platform/src/outbound/connect.rs`).
//!
//! Requests to this machine, and to the link-local services that give it credentials, never go through a proxy: they
//! would reach those of the proxy's machine.

use std::net::IpAddr;
use std::sync::Arc;

use http::header::PROXY_AUTHORIZATION;
use http::uri::Scheme;
use http::{Request, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// The default has no proxies.
#[derive(Debug, Clone, Default)]
pub(crate) struct Proxies(Option<Arc<Matcher>>);

impl Proxies {
    /// Reads `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`.
    pub(crate) fn from_env() -> Self {
        // The matcher applies `*` only to names, not to addresses.
        let excepted = std::env::var("NO_PROXY").or_else(|_| std::env::var("no_proxy")).unwrap_or_default();
        Self(excepted.split(',').all(|host| host.trim() != "*").then(|| Arc::new(Matcher::from_env())))
    }

    pub(super) fn select(&self, uri: &Uri) -> Option<Intercept> {
        self.0.as_ref()?.intercept(uri).filter(|_| !is_local(uri))
    }

    /// Whether the server or its proxy uses TLS.
    pub(crate) fn needs_tls(&self, uri: &Uri) -> bool {
        is_https(uri) || self.select(uri).is_some_and(|proxy| is_https(proxy.uri()))
    }

    /// Adds the credentials of the proxy to a request that it reads. In a tunnel, they would reach the server.
    pub(super) fn authorize<B>(&self, request: &mut Request<B>) {
        let proxy = self.select(request.uri()).filter(|_| !is_https(request.uri()));
        if let Some(credentials) = proxy.as_ref().and_then(Intercept::basic_auth) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
    }
}

pub(super) fn is_https(uri: &Uri) -> bool {
    uri.scheme() == Some(&Scheme::HTTPS)
}

fn is_local(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default();
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        // The second range has the instance services of AWS.
        Ok(IpAddr::V6(address)) => address.is_loopback() || address.segments()[..2] == [0xfd00, 0xec2],
        Err(_) => matches!(host, "localhost" | "metadata.google.internal") || host.ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_excepted_hosts_have_no_proxy() {
        let matcher =
            Matcher::builder().all("http://proxy.invalid").no("internal.invalid,10.1.0.0/16").build_lossy();
        let proxies = Proxies(Some(Arc::new(matcher)));
        let has_proxy = |host| proxies.select(&format!("http://{host}/v1").parse().unwrap()).is_some();
        for host in
            ["127.0.0.1:8080", "[::1]", "localhost", "a.localhost", "169.254.170.2", "[fd00:ec2::254]"]
        {
            assert!(!has_proxy(host), "{host}");
        }
        assert!(!has_proxy("a.internal.invalid") && !has_proxy("10.1.2.3"));
        assert!(has_proxy("10.2.0.1") && has_proxy("localhost.example.com") && has_proxy("[fd00::1]"));
    }
}
