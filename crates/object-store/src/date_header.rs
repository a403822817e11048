//! The `Date` header of a response, which the client libraries of the stores do not return.

use std::cell::Cell;

use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_types::date_time::{DateTime, Format};
use carnax_core::time::Timestamp;

tokio::task_local! {
    static DATE: Cell<Option<Timestamp>>;
}

/// Runs a request, and also returns the date of its response.
pub(crate) async fn capture<T>(request: impl Future<Output = T>) -> (T, Option<Timestamp>) {
    DATE.scope(Cell::new(None), async { (request.await, DATE.with(Cell::get)) }).await
}

/// Passes the date of a response to [`capture`], if the request runs within it.
///
/// A refusal counts, because stores refuse the signature of a machine with a wrong clock. A server error may come from a proxy,
/// and a response with an `Age` comes from a cache, which keeps the date of the original.
pub(crate) fn note(response: &HttpResponse) {
    if !response.status().is_server_error() && !response.headers().contains_key("age") {
        let _ = DATE.try_with(|date| date.set(response.headers().get("date").and_then(parse)));
    }
}

fn parse(text: &str) -> Option<Timestamp> {
    let millis = DateTime::from_str(text, Format::HttpDate).ok()?.to_millis().ok()?;
    Some(Timestamp::from_millis(millis))
}

#[cfg(test)]
mod tests {
    //! Goal: a remote store tells its own time, also if it refuses the request.
    //! Method: a server on loopback with one fixed response.

    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::{ObjectStore, S3Settings, S3Store};

    const HEADER: &str = "date: Tue, 14 Nov 2023 22:13:20 GMT\r\n";
    const TIME: Timestamp = Timestamp::from_millis(1_700_000_000_000);

    async fn store(status: u16, header: &'static str) -> S3Store {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            write!(&stream, "HTTP/1.1 {status} X\r\n{header}etag: \"1\"\r\ncontent-length: 0\r\n\r\n")
                .unwrap();
        });

        let settings = S3Settings { tries_max: 1, ..S3Settings::fixed(&endpoint, "id", "secret") };
        S3Store::open("bucket", "", settings).await
    }

    #[tokio::test]
    async fn the_time_of_a_store_is_the_date_of_its_response() {
        for status in [200, 403, 404] {
            assert_eq!(store(status, HEADER).await.time("key").await.unwrap(), Some(TIME), "{status}");
        }
        for header in ["", "date: Tue, 14 Nov 2023 22:13:20 GMT\r\nage: 3600\r\n"] {
            assert_eq!(store(404, header).await.time("key").await.unwrap(), None, "{header}");
        }

        for (status, header) in [(502, HEADER), (403, "")] {
            assert!(store(status, header).await.time("key").await.is_err(), "{status}");
        }
    }
}
