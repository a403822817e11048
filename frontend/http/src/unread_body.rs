//! Reads the rest of request bodies that were rejected early.
//!
//! Many clients write the whole body before they read the response. If the server closes the connection (HTTP/2: the
//! stream) while they write, they report an interrupted connection instead of the problem. The response is therefore sent
//! at once, and the rest of the body is read and discarded.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use carnax_core::limits;
use http::Request;
use http::header::EXPECT;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::sync::oneshot;

/// Receives the body of a request if its handler does not read all of it.
#[derive(Debug)]
pub(crate) struct UnreadBody(Option<oneshot::Receiver<Incoming>>);

/// A request body that is returned when it is dropped before its end.
struct ReturnedBody {
    body: Option<Incoming>,
    unread: Option<oneshot::Sender<Incoming>>,
}

impl UnreadBody {
    /// Splits a request into the request for the router and its unread body.
    pub(crate) fn of(request: Request<Incoming>) -> (Request<Body>, Self) {
        // A client that expects `100 Continue` sends no body if it gets another response first.
        if request.headers().contains_key(EXPECT) || http_body::Body::is_end_stream(request.body()) {
            return (request.map(Body::new), Self(None));
        }
        let (sender, receiver) = oneshot::channel();
        let request = request.map(|body| Body::new(ReturnedBody { body: Some(body), unread: Some(sender) }));
        (request, Self(Some(receiver)))
    }

    /// The future that discards the rest, or `None` if nothing is left. Call it when the response is complete.
    ///
    /// The future ends after [`limits::REJECTED_BODY_BYTES_MAX`], after `timeout` or when the connection is closed. The
    /// connection is then closed if the body has not ended.
    pub(crate) fn discard(self, timeout: Duration) -> Option<impl Future<Output = ()> + Send + 'static> {
        let mut body = self.0?.try_recv().ok()?;
        let discard = async move {
            let mut bytes = 0;
            while let Some(Ok(frame)) = body.frame().await {
                bytes += frame.data_ref().map_or(0, Bytes::len);
                if bytes > limits::REJECTED_BODY_BYTES_MAX {
                    return;
                }
            }
        };
        Some(async move {
            let _ = tokio::time::timeout(timeout, discard).await;
        })
    }
}

impl http_body::Body for ReturnedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(http_body::Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(SizeHint::default, http_body::Body::size_hint)
    }
}

impl Drop for ReturnedBody {
    fn drop(&mut self) {
        let unread = self.body.take().filter(|body| !http_body::Body::is_end_stream(body));
        if let Some((body, sender)) = unread.zip(self.unread.take()) {
            // Fails if the response is already complete.
            let _ = sender.send(body);
        }
    }
}
