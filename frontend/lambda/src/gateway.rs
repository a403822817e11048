//! The limits of the services through which HTTP requests reach the function.

use std::time::Duration;

use carnax_frontend::ResponseLimit;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use lambda_http::request::RequestContext;
use lambda_http::{Request, RequestExt};
use tokio::time::Instant;

/// Space in the response of the function for the status and the headers, which load balancers get twice.
const HEADER_BYTES: usize = 16 * 1024;

/// The limits of the service that received a request.
///
/// A buffered response is a JSON document with the body as a string: binary bodies grow by a third (base64), and in
/// text, each quotation mark and backslash counts twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gateway {
    /// How long the service waits for the response; `None` if only the function timeout applies.
    timeout: Option<Duration>,
    /// Maximum size of the response of the function.
    payload_bytes: usize,
    pub(crate) records: ResponseLimit,
}

impl Gateway {
    const FUNCTION_URL: Self = Self {
        timeout: None,
        payload_bytes: 6 * 1024 * 1024,
        records: ResponseLimit { batch_bytes: 4 * 1024 * 1024, text_bytes: 3_000_000 },
    };
    const LOAD_BALANCER: Self = Self {
        payload_bytes: 1_000_000,
        records: ResponseLimit { batch_bytes: 700 * 1024, text_bytes: 480_000 },
        ..Self::FUNCTION_URL
    };
    const REST_API: Self = Self { timeout: Some(Duration::from_secs(29)), ..Self::FUNCTION_URL };
    const HTTP_API: Self = Self { timeout: Some(Duration::from_secs(30)), ..Self::FUNCTION_URL };

    pub(crate) fn of(request: &Request) -> Self {
        match request.request_context_ref() {
            Some(RequestContext::Alb(_)) => Self::LOAD_BALANCER,
            Some(RequestContext::ApiGatewayV1(_)) => Self::REST_API,
            // The events of function URLs have the format of HTTP APIs.
            Some(RequestContext::ApiGatewayV2(context)) => {
                let is_url = context.domain_name.as_ref().is_some_and(|name| name.contains(".lambda-url."));
                if is_url { Self::FUNCTION_URL } else { Self::HTTP_API }
            }
            _ => Self::FUNCTION_URL,
        }
    }

    /// The time by which the response must be complete, for an invocation that starts now and ends at `end`.
    pub(crate) fn end(&self, end: Instant) -> Instant {
        self.timeout.map_or(end, |timeout| end.min(Instant::now() + timeout))
    }

    /// Whether the function can return a body with these headers.
    pub(crate) fn accepts(&self, headers: &HeaderMap, body: &[u8]) -> bool {
        let bytes =
            if is_text(headers) { ResponseLimit::escaped_bytes(body) } else { body.len().div_ceil(3) * 4 };
        bytes + HEADER_BYTES <= self.payload_bytes
    }
}

/// Whether `lambda_http` returns the body as text.
fn is_text(headers: &HeaderMap) -> bool {
    let media_type =
        headers.get(CONTENT_TYPE).map_or("text/plain", |value| value.to_str().unwrap_or_default());
    let media_type = media_type.split(';').next().unwrap_or_default();
    let is_text = media_type.starts_with("text")
        || media_type.ends_with("+json")
        || matches!(media_type, "application/json" | "application/javascript");
    is_text && !headers.contains_key(CONTENT_ENCODING)
}

#[cfg(test)]
mod tests {
    use carnax_lambda_runtime_emulator::http_event::{function_url, http_api, load_balancer, rest_api};
    use http::HeaderValue;

    use super::*;

    #[test]
    fn the_event_shows_the_service_and_its_limits() {
        for (event, expected) in [
            (function_url("GET", "/", "", None), Gateway::FUNCTION_URL),
            (rest_api("prod", "GET", "/", &[]), Gateway::REST_API),
            (load_balancer("GET", "/", &[]), Gateway::LOAD_BALANCER),
        ] {
            let request = lambda_http::request::from_str(&event.to_string()).expect("a valid event");
            assert_eq!(Gateway::of(&request), expected, "{event}");
        }
        let mut event = http_api("$default", "GET", "/", "", None);
        event["requestContext"]["domainName"] = "id.execute-api.us-east-1.amazonaws.com".into();
        let request = lambda_http::request::from_str(&event.to_string()).expect("a valid event");
        assert_eq!(Gateway::of(&request), Gateway::HTTP_API);
        let far = Instant::now() + Duration::from_secs(600);
        assert!(Gateway::REST_API.end(far) <= Instant::now() + Duration::from_secs(29));
        assert_eq!(Gateway::FUNCTION_URL.end(far), far);
    }

    #[test]
    fn the_largest_responses_with_records_are_accepted() {
        let header = |value| HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(value))]);
        let json = header("application/json");
        let batches = header("application/vnd.carnax.batches");
        for gateway in [Gateway::FUNCTION_URL, Gateway::LOAD_BALANCER] {
            let ResponseLimit { batch_bytes, text_bytes } = gateway.records;
            let batch_bytes = usize::try_from(batch_bytes).expect("a small number");
            assert!(gateway.accepts(&batches, &vec![0; batch_bytes]), "{gateway:?}");
            assert!(gateway.accepts(&json, &vec![b'"'; text_bytes]), "{gateway:?}");
            assert!(!gateway.accepts(&json, &vec![b'"'; text_bytes * 11 / 10]), "{gateway:?}");
            assert!(!gateway.accepts(&batches, &vec![0; batch_bytes * 5 / 4]), "{gateway:?}");
        }
        let text = "\"a\\b\"\n\u{1}\u{e9}";
        assert_eq!(
            ResponseLimit::escaped_bytes(text.as_bytes()),
            serde_json::json!(text).to_string().len() - 2
        );
    }
}
