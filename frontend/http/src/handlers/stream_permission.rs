//! Suspends or ends event streams whose caller may have lost the permission.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Error;
use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::{CACHE_TTL, Caller};
use carnax_frontend_log::fetch::follow::{heartbeat, problem_event};
use carnax_frontend_services::Services;
use futures::{Stream, StreamExt};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// How long a check counts. The next one is late if the client has stopped reading for a while.
const VERIFIED_TIME: Duration = CACHE_TTL.saturating_add(Duration::from_secs(1));
const RECHECK_PAUSE: Duration = Duration::from_millis(500);

/// Passes on the chunks of a stream as long as `checks` reports that its caller has the permission.
///
/// When the permission is lost, the stream ends with the reason. While it cannot be verified, the stream sends only
/// heartbeats. It does not end then, because the client could not reconnect either, and browsers try this only once.
pub(crate) fn while_permitted(
    chunks: impl Stream<Item = Result<Bytes, Error>> + Send,
    checks: impl Stream<Item = Result<(), Problem>> + Send,
    shutdown: CancellationToken,
) -> impl Stream<Item = Result<Bytes, Error>> + Send {
    async_stream::stream! {
        let mut chunks = pin!(chunks);
        let mut checks = pin!(checks);
        let mut verified_until = Some(Instant::now() + VERIFIED_TIME);
        // The chunk that is sent after the next successful check. Until there is one, reading continues: an interrupted
        // read would delay those of other streams.
        let mut held = None;
        loop {
            tokio::select! {
                biased;
                Some(checked) = checks.next() => match checked {
                    Ok(()) => {
                        verified_until = Some(Instant::now() + VERIFIED_TIME);
                        if let Some(chunk) = held.take() {
                            yield chunk;
                        }
                    }
                    Err(problem) if problem.code.retryable() => {
                        verified_until = None;
                        yield Ok(heartbeat());
                    }
                    Err(problem) => {
                        tracing::debug!(%problem, "stream closed: permission revoked");
                        yield Ok(problem_event(&problem));
                        return;
                    }
                },
                () = shutdown.cancelled(), if held.is_some() => return,
                chunk = chunks.next(), if held.is_none() => match chunk {
                    Some(chunk) if verified_until.is_some_and(|until| Instant::now() < until) => yield chunk,
                    Some(chunk) => held = Some(chunk),
                    None => return,
                },
            }
        }
    }
}

/// Holds back each chunk for an anonymous caller until it is admitted again, because the periodic checks can come after the
/// creation of the first token has returned.
pub(crate) fn while_open(
    chunks: impl Stream<Item = Result<Bytes, Error>> + Send,
    services: Arc<Services>,
    caller: Caller,
) -> impl Stream<Item = Result<Bytes, Error>> + Send {
    async_stream::stream! {
        for await chunk in chunks {
            while reauthenticate(&services, &caller).await.is_err() {
                tokio::time::sleep(RECHECK_PAUSE).await;
            }
            yield chunk;
        }
    }
}

/// Authenticates the caller of a stream again.
///
/// This needs its own task: a stream is not polled while its client does not read, and other requests wait for the same lookup.
pub(crate) async fn reauthenticate(services: &Arc<Services>, caller: &Caller) -> Result<Caller, Problem> {
    let services = Arc::clone(services);
    let caller = caller.clone();
    let task = tokio::spawn(async move { services.access.reauthenticate(&caller).await });
    AbortOnDropHandle::new(task).await.map_err(|error| Problem::new(ErrorCode::Internal, error))?
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use futures::FutureExt;
    use futures::channel::mpsc;

    use super::*;

    /// Returns the next chunk, `Some(None)` at the end of the stream, or `None` if there is nothing to send.
    fn next(mut stream: Pin<&mut impl Stream<Item = Result<Bytes, Error>>>) -> Option<Option<Bytes>> {
        stream.next().now_or_never().map(|chunk| chunk.map(Result::unwrap))
    }

    fn chunk(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    fn failed(code: ErrorCode) -> Result<(), Problem> {
        Err(Problem::new(code, "failed by the test"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_without_a_verified_permission_sends_no_records_and_continues_later() {
        let (records, chunks) = mpsc::unbounded();
        let (results, checks) = mpsc::unbounded();
        let mut stream = pin!(while_permitted(chunks, checks, CancellationToken::new()));
        for record in ["a", "b"] {
            records.unbounded_send(Ok(chunk(record))).unwrap();
            assert_eq!(next(stream.as_mut()), Some(Some(chunk(record))));
        }
        records.unbounded_send(Ok(chunk("c"))).unwrap();
        for _ in 0..5 {
            results.unbounded_send(failed(ErrorCode::NoQuorum)).unwrap();
            assert_eq!(next(stream.as_mut()), Some(Some(heartbeat())));
            assert_eq!(next(stream.as_mut()), None);
        }
        results.unbounded_send(Ok(())).unwrap();
        assert_eq!(next(stream.as_mut()), Some(Some(chunk("c"))));
        records.unbounded_send(Ok(chunk("d"))).unwrap();
        assert_eq!(next(stream.as_mut()), Some(Some(chunk("d"))));

        results.unbounded_send(failed(ErrorCode::NoQuorum)).unwrap();
        results.unbounded_send(failed(ErrorCode::Unauthenticated)).unwrap();
        records.unbounded_send(Ok(chunk("secret"))).unwrap();
        assert_eq!(next(stream.as_mut()), Some(Some(heartbeat())));
        let last = next(stream.as_mut()).unwrap().unwrap();
        assert!(last.starts_with(b"event: problem\n"), "{last:?}");
        assert_eq!(next(stream.as_mut()), Some(None));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_gets_no_records_before_the_next_check() {
        let (records, chunks) = mpsc::unbounded();
        let (results, checks) = mpsc::unbounded();
        let mut stream = pin!(while_permitted(chunks, checks, CancellationToken::new()));
        assert_eq!(next(stream.as_mut()), None);
        tokio::time::advance(VERIFIED_TIME).await;
        records.unbounded_send(Ok(chunk("a"))).unwrap();
        assert_eq!(next(stream.as_mut()), None);
        results.unbounded_send(Ok(())).unwrap();
        assert_eq!(next(stream.as_mut()), Some(Some(chunk("a"))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_without_a_verified_permission_ends_at_the_shutdown() {
        let (records, chunks) = mpsc::unbounded();
        let (results, checks) = mpsc::unbounded();
        let shutdown = CancellationToken::new();
        let mut stream = pin!(while_permitted(chunks, checks, shutdown.clone()));
        results.unbounded_send(failed(ErrorCode::NoQuorum)).unwrap();
        records.unbounded_send(Ok(chunk("a"))).unwrap();
        assert_eq!(next(stream.as_mut()), Some(Some(heartbeat())));
        assert_eq!(next(stream.as_mut()), None);
        shutdown.cancel();
        assert_eq!(next(stream.as_mut()), Some(None));
    }
}
