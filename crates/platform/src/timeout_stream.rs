//! Timeouts for connections whose peer neither sends nor receives data.
//!
//! Two waits are not covered by request timeouts and would occupy memory and a connection slot indefinitely:
//!
//! - Until the HTTP version of a connection is known, there is no request and therefore no request timeout. This phase
//!   ends with the first byte that differs from the HTTP/2 preface, or with the complete preface.
//! - If a peer does not read, its response stays in memory. Any progress resets the timeout. A connection without
//!   pending writes can be idle.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// The first bytes of every HTTP/2 connection; HTTP/1 connections never start with them.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A stream that fails with [`io::ErrorKind::TimedOut`] if the peer does not send the first bytes of a request, or
/// later does not receive data.
#[derive(Debug)]
pub struct TimeoutStream<C> {
    inner: C,
    /// `None` once the HTTP version is known.
    opening: Option<OpeningPhase>,
    write_timeout: Duration,
    /// The timeout of a pending write.
    write_deadline: Option<Pin<Box<Sleep>>>,
}

#[derive(Debug)]
struct OpeningPhase {
    deadline: Pin<Box<Sleep>>,
    /// Number of matching bytes of the preface.
    matched: usize,
}

impl<C> TimeoutStream<C> {
    /// Starts the timeout for the first bytes.
    pub fn new(inner: C, opening_timeout: Duration, write_timeout: Duration) -> Self {
        let opening = OpeningPhase { deadline: Box::pin(tokio::time::sleep(opening_timeout)), matched: 0 };
        Self { inner, opening: Some(opening), write_timeout, write_deadline: None }
    }

    /// Returns the result of a write, or an error if it has been pending for too long.
    fn check_write<T>(&mut self, cx: &mut Context<'_>, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if result.is_ready() {
            self.write_deadline = None;
            return result;
        }
        let timeout = self.write_timeout;
        let deadline = self.write_deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        ready!(deadline.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "timeout while sending: the peer is not reading",
        )))
    }
}

impl OpeningPhase {
    /// Whether the HTTP version is known after these bytes.
    fn is_complete_after(&mut self, bytes: &[u8]) -> bool {
        let rest = &PREFACE[self.matched..];
        let common = bytes.iter().zip(rest).take_while(|(byte, expected)| byte == expected).count();
        self.matched += common;
        common < bytes.len() || self.matched == PREFACE.len()
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for TimeoutStream<C> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        let read = Pin::new(&mut this.inner).poll_read(cx, buf);
        let Some(opening) = &mut this.opening else { return read };
        if opening.is_complete_after(&buf.filled()[before..]) {
            this.opening = None;
            return read;
        }
        // The deadline is checked even if bytes arrive. Otherwise, a peer could extend the phase by sending single bytes.
        if opening.deadline.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "timeout before first request")));
        }
        read
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for TimeoutStream<C> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let result = Pin::new(&mut this.inner).poll_write(cx, bytes);
        this.check_write(cx, result)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let result = Pin::new(&mut this.inner).poll_flush(cx);
        this.check_write(cx, result)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let result = Pin::new(&mut this.inner).poll_shutdown(cx);
        this.check_write(cx, result)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let result = Pin::new(&mut this.inner).poll_write_vectored(cx, slices);
        this.check_write(cx, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const OPENING: Duration = Duration::from_secs(60);
    const WRITE: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn a_peer_must_complete_the_preface_in_time() {
        let (mut peer, ours) = duplex(64);
        let mut stream = TimeoutStream::new(ours, OPENING, WRITE);
        let dripping = tokio::spawn(async move {
            for byte in PREFACE {
                tokio::time::sleep(OPENING / 10).await;
                if peer.write_all(&[*byte]).await.is_err() {
                    return;
                }
            }
        });
        let mut bytes = [0; 24];
        let cut = stream.read_exact(&mut bytes).await.unwrap_err();
        assert_eq!(cut.kind(), io::ErrorKind::TimedOut);
        drop(stream);
        dripping.await.unwrap();
        for opening in [b"POST".as_slice(), PREFACE] {
            let (mut peer, ours) = duplex(64);
            let mut stream = TimeoutStream::new(ours, OPENING, WRITE);
            peer.write_all(opening).await.unwrap();
            stream.read_exact(&mut bytes[..opening.len()]).await.unwrap();
            let waiting = tokio::time::timeout(OPENING * 10, stream.read_u8()).await;
            assert!(waiting.is_err(), "{waiting:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_must_receive_data_continuously() {
        let (mut peer, ours) = duplex(1);
        let mut stream = TimeoutStream::new(ours, OPENING, WRITE);
        let reading = tokio::spawn(async move {
            for _ in 0..10 {
                tokio::time::sleep(WRITE * 2 / 3).await;
                peer.read_u8().await.unwrap();
            }
            peer
        });
        stream.write_all(&[0; 11]).await.unwrap();
        let _peer = reading.await.unwrap();
        tokio::time::sleep(WRITE * 10).await;
        let cut = stream.write_all(&[0; 2]).await.unwrap_err();
        assert_eq!(cut.kind(), io::ErrorKind::TimedOut);
    }
}
