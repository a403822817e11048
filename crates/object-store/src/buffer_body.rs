//! An HTTP body in several buffers, which are sent one after the other.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use carnax_core::segment::JoinedChunks;
use http_body::{Body, Frame, SizeHint};

use crate::payload::Payload;

/// The body of an upload, or of a response that passes on stored bytes. Each buffer is released once it is sent.
#[derive(Debug)]
pub struct BufferBody<I = std::vec::IntoIter<Bytes>> {
    buffers: I,
    left: u64,
}

impl BufferBody {
    /// Creates a body that sends the buffers in order, without a copy.
    pub fn new(buffers: Vec<Bytes>) -> Self {
        let left = buffers.iter().map(|buffer| buffer.len() as u64).sum();
        Self { buffers: buffers.into_iter(), left }
    }
}

impl BufferBody<JoinedChunks<Arc<[Bytes]>>> {
    pub(crate) fn of_payload(payload: &Payload) -> Self {
        Self { buffers: payload.joined_chunks(), left: payload.length() }
    }
}

impl<I: Iterator<Item = Bytes> + Unpin> Body for BufferBody<I> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = self.buffers.find(|buffer| !buffer.is_empty());
        self.left -= next.as_ref().map_or(0, |buffer| buffer.len() as u64);
        Poll::Ready(next.map(|buffer| Ok(Frame::data(buffer))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    /// The exact size, so that the message has a content length.
    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
