//! The sending side of a connection. All responses that are due share one write, and nothing is copied for it.
//!
//! Design: `docs/dev/design/kafka-protocol.md`.

use std::io::{self, IoSlice};
use std::pin::pin;
use std::task::Poll;

use futures::poll;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

use crate::deferred_close::DeferredClose;
use crate::reply::{EncodedResponse, Reply};
use crate::response_spacing::ResponseSpacing;

/// Responses that share a write.
const RESPONSES_PER_WRITE_MAX: usize = 32;
/// A client makes progress if it accepts this many bytes.
const PROGRESS_BYTES: usize = 128 * 1024;

/// A reply that waits to be sent.
pub(super) struct Queued {
    pub(super) reply: Reply,
    /// Dropped when it is sent.
    pub(super) sent: Option<oneshot::Sender<()>>,
}

/// A reply that can be sent now.
struct Due {
    /// `None` if the client gets no response.
    response: Option<EncodedResponse>,
    _sent: Option<oneshot::Sender<()>>,
}

/// Sends the replies in order, and closes the connection after the last one.
///
/// # Errors
/// A reply demands to close the connection, `stalled` completes before the client makes progress, or a write fails.
pub(super) async fn write<Stalled: Future<Output = ()>>(
    writer: &mut (impl AsyncWrite + Unpin),
    mut replies: mpsc::Receiver<Queued>,
    deferred_close: &DeferredClose,
    stalled: impl Fn() -> Stalled,
) -> io::Result<()> {
    let mut spacing = ResponseSpacing::default();
    let mut unsent = Vec::new();
    loop {
        let mut next = pin!(next_due(&mut replies, &mut spacing));
        let polled = poll!(&mut next);

        // No response waits for a later one.
        let has_more = matches!(polled, Poll::Ready(Ok(Some(_))));
        if !unsent.is_empty() && (!has_more || unsent.len() == RESPONSES_PER_WRITE_MAX) {
            send(writer, &unsent, &stalled).await?;
            std::mem::take(&mut unsent).iter().for_each(|_| deferred_close.note_answered());
        }

        let due = match polled {
            Poll::Ready(due) => due?,
            Poll::Pending => next.await?,
        };
        let Some(due) = due else { return writer.shutdown().await };
        unsent.push(due);
    }
}

/// Waits until the next reply is complete and due; `None` after the last one.
async fn next_due(
    replies: &mut mpsc::Receiver<Queued>,
    spacing: &mut ResponseSpacing,
) -> io::Result<Option<Due>> {
    let Some(Queued { reply, sent }) = replies.recv().await else { return Ok(None) };
    let response = match reply {
        Reply::Complete(response) => Some(response),
        Reply::Pending(response) => {
            response.await.map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))?
        }
        Reply::Abandoned => None,
    };

    if let Some(response) = &response {
        spacing.wait(response.budget_wait, || 1 + replies.len()).await;
    }
    Ok(Some(Due { response, _sent: sent }))
}

async fn send<Stalled: Future<Output = ()>>(
    writer: &mut (impl AsyncWrite + Unpin),
    replies: &[Due],
    stalled: &impl Fn() -> Stalled,
) -> io::Result<()> {
    let mut parts = Vec::new();
    for response in replies.iter().filter_map(|due| due.response.as_ref()) {
        parts.extend(response.parts.iter().filter(|part| !part.is_empty()).map(|part| IoSlice::new(part)));
    }

    let mut rest = &mut parts[..];
    while !rest.is_empty() {
        tokio::select! {
            biased;
            written = make_progress(writer, &mut rest) => written?,
            () = stalled() => {
                let reason = "client does not read its response, and other requests wait for the memory";
                return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
            }
        }
    }
    Ok(())
}

/// Writes at least [`PROGRESS_BYTES`], or all that is left, and removes it from `rest`.
async fn make_progress(
    writer: &mut (impl AsyncWrite + Unpin),
    rest: &mut &mut [IoSlice<'_>],
) -> io::Result<()> {
    let mut written = 0;
    while written < PROGRESS_BYTES && !rest.is_empty() {
        let count = writer.write_vectored(rest).await?;
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(rest, count);
        written += count;
    }

    if rest.is_empty() {
        writer.flush().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::Pin;
    use std::task::Context;
    use std::time::Duration;

    use bytes::Bytes;
    use tokio::io::{AsyncReadExt, duplex};
    use tokio::time::sleep;

    use super::*;

    /// Keeps the bytes of each write.
    #[derive(Default)]
    struct Writes(Vec<Vec<u8>>);

    impl AsyncWrite for Writes {
        fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            parts: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            self.0.push(parts.iter().flat_map(|part| part.to_vec()).collect());
            Poll::Ready(Ok(parts.iter().map(|part| part.len()).sum()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn response(parts: &[&[u8]]) -> EncodedResponse {
        EncodedResponse::new(parts.iter().map(|part| Bytes::copy_from_slice(part)).collect())
    }

    fn queue(replies: Vec<Reply>) -> mpsc::Receiver<Queued> {
        let (sender, receiver) = mpsc::channel(replies.len());
        for reply in replies {
            assert!(sender.try_send(Queued { reply, sent: None }).is_ok());
        }
        receiver
    }

    #[tokio::test(start_paused = true)]
    async fn complete_responses_share_a_write_and_are_sent_before_a_wait_or_a_close() {
        let mut replies = vec![
            Reply::Complete(response(&[b"a", b"", b"b"])),
            Reply::Abandoned,
            Reply::Pending(Box::pin(ready(Ok(Some(response(&[b"c"])))))),
            Reply::Pending(Box::pin(async {
                sleep(Duration::from_secs(1)).await;
                Ok(Some(response(&[b"d"])))
            })),
        ];
        replies.extend((0..33).map(|_| Reply::Complete(response(&[b"d"]))));
        replies.push(Reply::Pending(Box::pin(ready(Err("refused".to_owned())))));
        replies.push(Reply::Complete(response(&[b"e"])));

        let mut writes = Writes::default();
        let written = write(&mut writes, queue(replies), &DeferredClose::default(), pending).await;

        assert_eq!(written.unwrap_err().to_string(), "refused");
        assert_eq!(writes.0, [&b"abc"[..], &[b'd'; 32], b"dd"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_stalled_only_if_it_reads_too_slowly() {
        const STEP_BYTES: usize = PROGRESS_BYTES / 8;
        let sent: Vec<u8> = (0..=250).cycle().take(4 * PROGRESS_BYTES).collect();

        for (pause_ms, is_served) in [(200, true), (400, false)] {
            let (mut client, mut ours) = duplex(STEP_BYTES);
            let reading = tokio::spawn(async move {
                let mut received = Vec::new();
                while (&mut client).take(STEP_BYTES as u64).read_to_end(&mut received).await.unwrap() > 0 {
                    sleep(Duration::from_millis(pause_ms)).await;
                }
                received
            });

            let replies = queue(vec![Reply::Complete(response(&Vec::from_iter(sent.chunks(5_000))))]);
            let stalled = || sleep(Duration::from_secs(2));
            let written = write(&mut ours, replies, &DeferredClose::default(), stalled).await;
            drop(ours);

            assert_eq!(written.is_ok(), is_served);
            assert_eq!(reading.await.unwrap() == sent, is_served);
        }
    }
}
