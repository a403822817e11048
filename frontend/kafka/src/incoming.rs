//! The receiving side of a connection, which also tells whether the client has closed it.
//!
//! A client that gives up a request closes its connection and continues with another frontend. The end of the stream
//! comes after all requests that were not read yet, so finding it requires reading ahead.
//!
//! Design: `docs/dev/design/offset-commits.md`.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::task::coop::unconstrained;

/// Bytes that are read ahead in search of the end of the stream.
const AHEAD_BYTES_MAX: usize = 16 * 1024;
const AHEAD_STEP_BYTES: usize = 1024;

/// The bytes from a client. One task reads them through a shared reference.
pub(crate) struct Incoming(Mutex<Stream>);

struct Stream {
    inner: Pin<Box<dyn AsyncRead + Send>>,
    ahead: BytesMut,
    /// Whether the stream ends after `ahead`.
    has_ended: bool,
    /// Wakes the task that reads.
    reader: Waker,
}

/// What is known about a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// All bytes that have arrived were seen, and the stream continues.
    Connected,
    Closed,
    /// Too many bytes wait to be read.
    Unknown,
}

impl Incoming {
    pub(crate) fn new(inner: impl AsyncRead + Send + 'static) -> Self {
        let (inner, reader) = (Box::pin(inner), Waker::noop().clone());
        Self(Mutex::new(Stream { inner, ahead: BytesMut::new(), has_ended: false, reader }))
    }

    /// Looks for the end of the stream, without waiting.
    pub(crate) fn presence(&self) -> Presence {
        let stream = &mut *self.stream();
        let mut context = Context::from_waker(&stream.reader);
        let mut buffer = [0; AHEAD_STEP_BYTES];
        while !stream.has_ended {
            if stream.ahead.len() >= AHEAD_BYTES_MAX {
                return Presence::Unknown;
            }
            // With the task's budget used up, a read would be pending although bytes have arrived.
            let read = pin!(unconstrained(stream.inner.read(&mut buffer))).poll(&mut context);
            match read {
                Poll::Pending => return Presence::Connected,
                Poll::Ready(Ok(0) | Err(_)) => stream.has_ended = true,
                Poll::Ready(Ok(count)) => stream.ahead.extend_from_slice(&buffer[..count]),
            }
            stream.reader.wake_by_ref();
        }
        Presence::Closed
    }

    /// Runs `work`, but takes no step of it after the client has closed the connection; `None` in that case.
    pub(crate) async fn unless_closed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        poll_fn(|context| match self.presence() {
            Presence::Closed => Poll::Ready(None),
            Presence::Connected | Presence::Unknown => work.as_mut().poll(context).map(Some),
        })
        .await
    }

    fn stream(&self) -> MutexGuard<'_, Stream> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncRead for &Incoming {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut stream = self.stream();
        stream.reader.clone_from(cx.waker());
        let room = buf.remaining();
        if !stream.ahead.is_empty() || stream.has_ended || room == 0 {
            let count = room.min(stream.ahead.len());
            buf.put_slice(&stream.ahead.split_to(count));
            return Poll::Ready(Ok(()));
        }
        let read = ready!(stream.inner.as_mut().poll_read(cx, buf));
        stream.has_ended = read.is_err() || buf.remaining() == room;
        Poll::Ready(read)
    }
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn the_end_is_found_behind_unread_bytes_which_are_kept() {
        for (length, expected) in [(5_000, Presence::Closed), (2 * AHEAD_BYTES_MAX, Presence::Unknown)] {
            let (mut client, ours) = duplex(length);
            let incoming = Incoming::new(ours);
            let sent: Vec<u8> = (0..=250).cycle().take(length).collect();
            client.write_all(&sent[..100]).await.unwrap();
            assert_eq!(incoming.presence(), Presence::Connected);
            assert_eq!(incoming.unless_closed(async { 1 }).await, Some(1));
            client.write_all(&sent[100..]).await.unwrap();
            drop(client);
            assert_eq!(incoming.presence(), expected);
            let mut received = Vec::new();
            (&incoming).read_to_end(&mut received).await.unwrap();
            assert_eq!(received, sent);
            assert_eq!(incoming.unless_closed(async { 1 }).await, None);
        }
    }
}
