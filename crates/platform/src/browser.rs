//! Recognizes the requests that a web page can cause, for ports that serve callers without credentials.
//!
//! A page reaches every port that its visitor can. Under the name of the server, the browser marks its requests as those of
//! [another origin](is_from_other_origin). Under a name of its own, which it points at the server (DNS rebinding), only
//! [the host](AllowedHosts) shows that.
//!
//! Design: `docs/dev/design/access.md`.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use clap::Args;
use http::header::{HOST, ORIGIN};
use http::{HeaderMap, HeaderValue, Uri};

/// Domains in which the owner of a web page cannot give a name an address.
const TRUSTED_DOMAINS: [&str; 17] = [
    // Names of private networks, such as `host.docker.internal`.
    "localhost",
    "localdomain",
    "internal",
    "local",
    "test",
    "lan",
    "home",
    "corp",
    "home.arpa",
    // Kubernetes, Consul and Podman.
    "svc",
    "default",
    "consul",
    "dns.podman",
    // Load balancers, function URLs and LocalStack, whose providers choose the addresses.
    "amazonaws.com",
    "amazonaws.com.cn",
    "on.aws",
    "localhost.localstack.cloud",
];

/// The host names under which a server answers requests without credentials.
#[derive(Debug, Clone, Default, Args)]
pub struct AllowedHosts {
    /// Further host names for requests without credentials over plain HTTP, comma-separated, such as carnax.example.com or
    /// *.example.com. IP addresses, localhost, and the names of containers, Kubernetes services and AWS need no entry.
    #[arg(long, env = "CARNAX_ALLOWED_HOSTS", value_name = "NAME,…", value_delimiter = ',', value_parser = parse_pattern)]
    pub allowed_hosts: Vec<String>,
}

/// Marks a request that a gateway has received with TLS. Its client has checked the host against a certificate.
#[derive(Debug, Clone, Copy)]
pub struct VerifiedHost;

impl AllowedHosts {
    /// Checks the host of a request. The names in the server's `own_addresses` (`HOST:PORT`) count as configured.
    ///
    /// # Errors
    /// `host_not_allowed`.
    pub fn check(&self, uri: &Uri, headers: &HeaderMap, own_addresses: &[&str]) -> Result<(), Problem> {
        for name in hosts(uri, headers).map(name_of) {
            let is_allowed = !is_public(&name)
                || own_addresses.iter().any(|address| name_of(address) == name)
                || self.allowed_hosts.iter().any(|pattern| matches_pattern(&name, pattern));
            if !is_allowed {
                let detail = format!(
                    "request without credentials for the unknown host {name}: if that is a name of this server, add it to \
                     --allowed-hosts (CARNAX_ALLOWED_HOSTS)"
                );
                return Err(Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::HostNotAllowed));
            }
        }
        Ok(())
    }
}

/// Each `HOST[:PORT]` that a request names, in its target or in a header. A browser names one.
pub fn hosts<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> impl Iterator<Item = &'a str> {
    let in_target = uri.authority().map(http::uri::Authority::as_str);
    in_target.into_iter().chain(headers.get_all(HOST).iter().map(text))
}

/// Whether a page of another origin has caused a request, also with a link or an image. Another port is another origin.
pub fn is_from_other_origin(uri: &Uri, headers: &HeaderMap) -> bool {
    match headers.get("sec-fetch-site").map(text) {
        // The browser has compared the origins, so a proxy may have changed the host.
        Some("same-origin") => false,
        // Browsers send the header only to HTTPS and loopback addresses.
        None | Some("none") => headers.get_all(ORIGIN).iter().any(|origin| {
            let host = text(origin).split_once("://").map(|(_, host)| host);
            !host.is_some_and(|host| hosts(uri, headers).any(|own| own.eq_ignore_ascii_case(host)))
        }),
        Some(_) => true,
    }
}

fn text(value: &HeaderValue) -> &str {
    value.to_str().unwrap_or_default()
}

/// Removes the port and a final dot. Of an IPv6 address, only the start remains.
fn name_of(address: &str) -> String {
    let name = address.split(':').next().unwrap_or_default();
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Whether the owner of a web page could control the address of a name.
fn is_public(name: &str) -> bool {
    let Some((_, top_level)) = name.rsplit_once('.') else { return false };

    // This excludes IPv4 addresses, and names such as `carnax.team-1` or `frontend.shop_default`.
    let can_exist = top_level.starts_with("xn--") || top_level.bytes().all(|byte| byte.is_ascii_alphabetic());
    can_exist && !TRUSTED_DOMAINS.iter().any(|domain| name == *domain || is_under(name, domain))
}

fn matches_pattern(name: &str, pattern: &str) -> bool {
    pattern.strip_prefix("*.").map_or(name == pattern, |domain| is_under(name, domain))
}

fn is_under(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|start| start.ends_with('.'))
}

fn parse_pattern(text: &str) -> Result<String, String> {
    let pattern = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let name = pattern.strip_prefix("*.").unwrap_or(&pattern);
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)) {
        return Err(
            "expected a host name without a port, such as carnax.example.com or *.example.com".to_owned()
        );
    }
    Ok(pattern)
}

#[cfg(test)]
mod tests {
    use http::Request;
    use http::request::Parts;

    use super::*;

    fn request(target: &str, headers: &[(&str, &str)]) -> Parts {
        let mut builder = Request::builder().uri(target);
        for (name, value) in headers {
            builder = builder.header(*name, *value);
        }
        builder.body(()).unwrap().into_parts().0
    }

    /// Whether a host is served in the header of HTTP/1, which must agree with the authority of HTTP/2.
    fn is_served(host: &str) -> bool {
        let patterns = ["Carnax.Example.com", "*.corp.example"].map(|text| parse_pattern(text).unwrap());
        let allowed = AllowedHosts { allowed_hosts: patterns.to_vec() };
        let check = |request: Parts| allowed.check(&request.uri, &request.headers, &["own.example.com:7001"]);

        let in_header = check(request("/", &[("host", host)]));
        let in_target = check(request(&format!("http://{host}/"), &[("host", "localhost")]));
        assert_eq!(in_header.is_ok(), in_target.is_ok(), "{host}");
        in_header.is_ok()
    }

    #[test]
    fn names_that_no_web_page_can_own_and_configured_ones_are_served() {
        for host in [
            "127.0.0.1:8080",
            "10.1.2.3",
            "[::1]:8080",
            "[::ffff:10.1.2.3]:8080",
            "LocalHost.:8080",
            "frontend-1:8080",
            "frontend.shop_default:8080",
            "host.docker.internal:8080",
            "carnax.shop.local",
            "carnax.service.consul",
            "carnax.default",
            "carnax.team-1",
            "carnax.prod.svc",
            "carnax.prod.svc.cluster.local.:8080",
            "carnax-1.elb.eu-west-1.amazonaws.com",
            "id.lambda-url.eu-west-1.on.aws",
            "id.lambda-url.us-east-1.localhost:4566",
            "id.lambda-url.us-east-1.localhost.localstack.cloud:4566",
            "carnax.example.com:8080",
            "a.b.corp.example",
            "own.example.com:7101",
        ] {
            assert!(is_served(host), "{host}");
        }
    }

    #[test]
    fn names_that_a_web_page_can_own_are_refused() {
        for host in [
            "example.com:8080",
            "example.com.",
            "127.0.0.1.example.com",
            "localhost.example.com",
            "carnax.svc.example.com",
            "notamazonaws.com",
            "example.xn--p1ai",
            "carnax.prod",
            "a.carnax.example.com",
            "notcorp.example",
        ] {
            assert!(!is_served(host), "{host}");
        }

        for invalid in ["", "*", "*.", "a.*.example", "example.com:8080", "http://example.com"] {
            assert!(parse_pattern(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn only_own_pages_the_address_bar_and_programs_have_the_same_origin() {
        for (site, origin, is_other) in [
            (None, None, false),
            (None, Some("http://frontend:8080"), false),
            (None, Some("https://frontend:8080"), false),
            (None, Some("http://frontend:3000"), true),
            (None, Some("https://example.com"), true),
            (None, Some("null"), true),
            (Some("none"), None, false),
            (Some("none"), Some("chrome-extension://id"), true),
            (Some("same-origin"), Some("https://proxy.example.com"), false),
            (Some("same-site"), None, true),
            (Some("cross-site"), None, true),
            (Some("cross-site"), Some("http://frontend:8080"), true),
        ] {
            let headers = [("host", Some("frontend:8080")), ("sec-fetch-site", site), ("origin", origin)];
            let headers: Vec<_> =
                headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
            let request = request("/", &headers);
            assert_eq!(is_from_other_origin(&request.uri, &request.headers), is_other, "{headers:?}");
        }
    }
}
