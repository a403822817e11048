//! Collects server-sent events for a buffered response. The frontend ends such a stream once it has records, and the client
//! resumes after the last event.

use axum::body::Body;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, ProblemDocument};
use carnax_frontend::ResponseLimit;
use futures::StreamExt;
use tokio::time::Instant;

const PROBLEM_EVENT: &str = "event: problem\n";
/// Browsers would wait for seconds before they resume.
const RESUME_SOON: &[u8] = b"retry: 100\n\n";
/// After an error, which the next request may get again.
const RESUME_LATER: &[u8] = b"retry: 3000\n\n";

/// Reads the events of a stream until it ends, until `end`, or until the response is full.
pub(crate) async fn collect(body: Body, end: Instant, limit: ResponseLimit) -> Vec<u8> {
    let mut chunks = std::pin::pin!(body.into_data_stream().take_until(tokio::time::sleep_until(end)));
    let mut bytes = Vec::new();
    let (mut has_record, mut has_problem) = (false, false);
    'stream: while let Some(Ok(chunk)) = chunks.next().await {
        for event in complete_events(&chunk) {
            let before = bytes.len();
            bytes.extend_from_slice(event);
            has_problem |= event.starts_with(PROBLEM_EVENT.as_bytes());
            if bytes.len() <= limit.text_bytes {
                has_record |= is_record(event);
                continue;
            }
            if has_record {
                bytes.truncate(before);
            } else if !limit.fits(&bytes) {
                // Without an error, the client would resume at this record for ever.
                bytes.truncate(before);
                bytes.extend_from_slice(too_large(event.len(), limit).as_bytes());
                has_problem = true;
            }
            break 'stream;
        }
    }
    bytes.extend_from_slice(if has_problem { RESUME_LATER } else { RESUME_SOON });
    bytes
}

/// Splits a chunk of an event stream, which has only complete events, after each empty line.
fn complete_events(chunk: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = chunk;
    std::iter::from_fn(move || {
        let length = rest.windows(2).position(|pair| pair == b"\n\n").map_or(rest.len(), |end| end + 2);
        let (event, after) = rest.split_at(length);
        rest = after;
        (!event.is_empty()).then_some(event)
    })
}

/// Records are the events with an id and data, but without a type.
fn is_record(event: &[u8]) -> bool {
    event.starts_with(b"id: ")
        && event.split(|byte| *byte == b'\n').nth(1).is_some_and(|line| line.starts_with(b"data: "))
}

fn too_large(bytes: usize, limit: ResponseLimit) -> String {
    let detail = format!(
        "next record too large for the response of a Lambda function: {bytes} bytes, limit {}; read it with \
         encoding=base64, or through a frontend process",
        limit.text_bytes
    );
    let document = ProblemDocument::from_problem(&Problem::new(ErrorCode::TooLarge, detail), None);
    format!("{PROBLEM_EVENT}data: {}\n\n", serde_json::json!(document))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use futures::stream;

    use super::*;

    const START: &str = "id: 0\nevent: start\ndata: {}\n\n";
    const RECORD: &str = "id: 1\ndata: {}\n\n";

    /// The response for a stream that stays open after its start and this many records.
    async fn collected(records: usize, text_bytes: usize) -> String {
        let chunks = [START.to_owned(), RECORD.repeat(records)].map(Ok::<_, Infallible>);
        let body = Body::from_stream(stream::iter(chunks).chain(stream::pending()));
        let end = Instant::now() + Duration::from_secs(2);
        let bytes = collect(body, end, ResponseLimit { batch_bytes: 0, text_bytes }).await;
        String::from_utf8_lossy(&bytes).into_owned()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_at_the_deadline_or_with_the_last_event_that_fits() {
        assert_eq!(collected(0, 100).await, format!("{START}retry: 100\n\n"));
        for (room, records) in [(16, 1), (31, 1), (32, 2), (48, 3)] {
            let expected = format!("{START}{}retry: 100\n\n", RECORD.repeat(records));
            assert_eq!(collected(9, START.len() + room).await, expected, "{room}");
        }
        let refused = collected(9, START.len() + 15).await;
        assert!(refused.contains("too_large") && refused.ends_with("retry: 3000\n\n"), "{refused}");
    }
}
