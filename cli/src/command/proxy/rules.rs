//! Decides which requests get the credentials, and which headers pass.

use std::net::IpAddr;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_platform::browser;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName};

/// These describe one connection. In all lists, a name with a final hyphen is a prefix.
const OF_CONNECTION: [&str; 7] =
    ["connection", "keep-alive", "proxy-", "te", "trailer", "transfer-encoding", "upgrade"];
/// The SDK sets these, or a gateway may change them after they are signed.
const OF_SENDER: [&str; 5] = ["accept-encoding", "content-length", "expect", "host", "user-agent"];
/// These name another caller. A browser also sends the cookies of all other ports of this machine.
const OF_CALLER: [&str; 8] =
    ["authorization", "cookie", "forwarded", "origin", "referer", "sec-", "x-amz-", "x-forwarded-"];
/// The cluster may allow other sites, but they must not act through the proxy.
const FOR_BROWSER: [&str; 3] = ["access-control-", "set-cookie", "timing-allow-origin"];

/// Refuses the requests that a web page can cause. Other programs on this machine pass.
pub(super) fn check_caller(request: &Parts) -> Result<(), Problem> {
    // The proxy has no names but those of this machine, and is no forward proxy.
    let host = browser::hosts(&request.uri, &request.headers).next().unwrap_or_default();
    if !is_loopback(host) || request.uri.authority().is_some() {
        let detail = "request for another host refused: expected localhost or a loopback address";
        return Err(Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::HostNotAllowed));
    }

    if browser::is_from_other_origin(&request.uri, &request.headers) {
        let detail = format!("request from another site refused: enter http://{host} in the address bar");
        return Err(Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::OriginNotAllowed));
    }

    Ok(())
}

pub(super) fn remove_request_headers(headers: &mut HeaderMap) {
    remove(headers, &[&OF_CONNECTION[..], &OF_SENDER, &OF_CALLER].concat());
}

pub(super) fn remove_response_headers(headers: &mut HeaderMap) {
    remove(headers, &[&OF_CONNECTION[..], &FOR_BROWSER].concat());
}

/// Any port is accepted, because a tunnel may change it.
fn is_loopback(host_and_port: &str) -> bool {
    let Ok(authority) = host_and_port.parse::<Authority>() else { return false };
    let host = authority.host();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

fn remove(headers: &mut HeaderMap, patterns: &[&str]) {
    let names: Vec<HeaderName> = headers.keys().cloned().collect();
    for name in names {
        if patterns.iter().any(|pattern| matches(name.as_str(), pattern)) {
            headers.remove(name);
        }
    }
}

fn matches(name: &str, pattern: &str) -> bool {
    name == pattern || (pattern.ends_with('-') && name.starts_with(pattern))
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn request(target: &str, headers: &[(&str, &str)]) -> Parts {
        let mut builder = Request::builder().uri(target);
        for (name, value) in headers {
            builder = builder.header(*name, *value);
        }
        builder.body(()).unwrap().into_parts().0
    }

    #[test]
    fn only_names_of_this_machine_are_served() {
        for (host, is_served) in [
            ("127.0.0.1:8090", true),
            ("127.0.0.2", true),
            ("LocalHost:9000", true),
            ("[::1]:8090", true),
            ("example.com:8090", false),
            ("127.0.0.1.example.com:8090", false),
            ("localhost.example.com", false),
            ("app.localhost:8090", false),
            ("0.0.0.0:8090", false),
            ("", false),
        ] {
            assert_eq!(check_caller(&request("/", &[("host", host)])).is_ok(), is_served, "{host}");
        }

        assert!(check_caller(&request("/", &[])).is_err());
        assert!(check_caller(&request("http://example.com/", &[("host", "localhost")])).is_err());
    }

    #[test]
    fn only_the_own_pages_and_the_address_bar_are_served() {
        for (name, value, is_served) in [
            ("origin", "http://127.0.0.1:8090", true),
            ("origin", "http://127.0.0.1:3000", false),
            ("origin", "https://example.com", false),
            ("origin", "null", false),
            ("sec-fetch-site", "none", true),
            ("sec-fetch-site", "same-origin", true),
            ("sec-fetch-site", "same-site", false),
            ("sec-fetch-site", "cross-site", false),
        ] {
            let request = request("/", &[("host", "127.0.0.1:8090"), (name, value)]);
            assert_eq!(check_caller(&request).is_ok(), is_served, "{name}: {value}");
        }
    }

    #[test]
    fn headers_of_other_callers_and_for_other_sites_are_removed() {
        let names = ["authorization", "cookie", "x-amz-date", "x-forwarded-for", "te", "tenant"];
        let mut headers = request("/", &names.map(|name| (name, "1"))).headers;
        remove_request_headers(&mut headers);
        assert_eq!(Vec::from_iter(headers.keys()), ["tenant"]);

        let names = ["access-control-allow-origin", "transfer-encoding", "carnax-next-offset"];
        let mut headers = request("/", &names.map(|name| (name, "1"))).headers;
        remove_response_headers(&mut headers);
        assert_eq!(Vec::from_iter(headers.keys()), ["carnax-next-offset"]);
    }
}
