//! The receiving side of a connection, which also tells whether the client has closed it.
//!
//! A client that gives up a request closes its connection and continues with another frontend. The end of the stream
//! comes after all requests that were not read yet, so finding it requires reading ahead.
//!
//! Reading ahead also saves system calls: one read takes all small requests that have arrived, and shows that no more bytes
//! wait. The bytes are kept in a buffer of their own size, so an idle connection has none.
//!
//! Design: `docs/dev/design/offset-commits.md`.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::coop::unconstrained;

/// Bytes that are read ahead.
const AHEAD_BYTES_MAX: usize = 16 * 1024;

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
        let reader = stream.reader.clone();
        let mut context = Context::from_waker(&reader);
        while !stream.has_ended {
            if stream.ahead.len() >= AHEAD_BYTES_MAX {
                return Presence::Unknown;
            }
            // With the task's budget used up, a read would be pending although bytes have arrived.
            let read = unconstrained(poll_fn(|context| stream.poll_read_ahead(context)));
            if pin!(read).poll(&mut context).is_pending() {
                return Presence::Connected;
            }
            reader.wake_by_ref();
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

impl Stream {
    /// Adds the bytes that have arrived to `ahead`, which must have room.
    fn poll_read_ahead(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut space = [MaybeUninit::uninit(); AHEAD_BYTES_MAX];
        let mut buffer = ReadBuf::uninit(&mut space[self.ahead.len()..]);
        let read = ready!(self.poll_read_inner(context, &mut buffer));
        self.ahead.extend_from_slice(buffer.filled());
        Poll::Ready(read)
    }

    fn poll_read_inner(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        let read = ready!(self.inner.as_mut().poll_read(context, buffer));
        self.has_ended = read.is_err() || buffer.remaining() == room;
        Poll::Ready(read)
    }
}

impl AsyncRead for &Incoming {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut stream = self.stream();
        stream.reader.clone_from(cx.waker());

        let room = buf.remaining();
        if stream.ahead.is_empty() && !stream.has_ended && room > 0 {
            if room >= AHEAD_BYTES_MAX {
                return stream.poll_read_inner(cx, buf);
            }
            ready!(stream.poll_read_ahead(cx))?;
        }

        let count = room.min(stream.ahead.len());
        buf.put_slice(&stream.ahead[..count]);
        stream.ahead.advance(count);
        if stream.ahead.is_empty() {
            stream.ahead = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio_util::io::InspectReader;

    use super::*;

    #[tokio::test]
    async fn one_read_takes_all_small_requests_and_an_idle_connection_keeps_no_buffer() {
        for (requests, length, expected_reads) in [(1, 3_000, 1), (15, 1_000, 1), (1, 500_000, 2)] {
            let (mut client, ours) = duplex(1 << 20);
            let reads = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&reads);
            let incoming = Incoming::new(InspectReader::new(ours, move |_| {
                counter.fetch_add(1, Ordering::Relaxed);
            }));
            let sent: Vec<u8> = (0..=250).cycle().take(requests * length).collect();
            client.write_all(&sent).await.unwrap();

            let mut received = Vec::new();
            for field_bytes in [4, 8, length - 12].repeat(requests) {
                let mut field = vec![0; field_bytes];
                (&incoming).read_exact(&mut field).await.unwrap();
                received.extend(field);
            }

            assert_eq!(received, sent);
            assert_eq!(incoming.presence(), Presence::Connected);
            assert_eq!(reads.load(Ordering::Relaxed), expected_reads, "{requests} of {length} bytes");
            assert_eq!(incoming.stream().ahead.capacity(), 0);
        }
    }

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
