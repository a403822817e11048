//! Counts the requests to a service directly before they are sent, so that retries are included and requests for credentials are not.

use std::sync::Arc;

use aws_smithy_runtime_api::client::http::{HttpConnector, HttpConnectorFuture, SharedHttpConnector};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;

use super::attempt::is_connect_error;
use crate::requests::RequestCounter;
use crate::verb::Verb;
use crate::{date_header, expiration_header};

#[derive(Debug)]
pub(crate) struct CountingConnector {
    pub(crate) inner: SharedHttpConnector,
    pub(crate) counter: Arc<RequestCounter>,
}

impl HttpConnector for CountingConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let sent =
            SentRequest { counter: Arc::clone(&self.counter), verb: verb(request.method(), request.uri()) };
        let response = self.inner.call(request);
        HttpConnectorFuture::new(async move {
            let response = response.await;
            match &response {
                Err(error) if is_connect_error(error) => sent.ignore(),
                _ => drop(sent),
            }
            response.iter().for_each(date_header::note);
            response.iter().for_each(expiration_header::note);
            response
        })
    }
}

/// A sent request, which is counted when it is completed or cancelled.
struct SentRequest {
    counter: Arc<RequestCounter>,
    verb: Option<Verb>,
}

impl SentRequest {
    fn ignore(mut self) {
        self.verb = None;
    }
}

impl Drop for SentRequest {
    fn drop(&mut self) {
        if let Some(verb) = self.verb {
            self.counter.count(verb);
        }
    }
}

/// The operation of a request; all writes are counted alike.
fn verb(method: &str, uri: &str) -> Option<Verb> {
    let query = uri.split_once('?').map_or("", |(_, query)| query);
    match method {
        "PUT" => Some(Verb::PutIfAbsent),
        "GET" if query.split('&').any(|part| matches!(part, "list-type=2" | "comp=list")) => Some(Verb::List),
        "GET" => Some(Verb::Get),
        "HEAD" => Some(Verb::Head),
        "POST" | "DELETE" => Some(Verb::DeleteMany),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_identified_by_method_and_query() {
        let bucket = "http://h/b?list-type=2&prefix=a";
        for (method, uri, expected) in [
            ("PUT", "http://h/b/k?x-id=PutObject", Some(Verb::PutIfAbsent)),
            ("GET", "http://h/b/k?x-id=GetObject", Some(Verb::Get)),
            ("GET", "http://h/b/list-type=2", Some(Verb::Get)),
            ("GET", bucket, Some(Verb::List)),
            ("GET", "http://h/c?restype=container&comp=list", Some(Verb::List)),
            ("HEAD", "http://h/b/k", Some(Verb::Head)),
            ("POST", "http://h/b?delete", Some(Verb::DeleteMany)),
            ("OPTIONS", "http://h/b", None),
        ] {
            assert_eq!(verb(method, uri), expected, "{method} {uri}");
        }
    }
}
