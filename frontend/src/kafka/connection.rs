//! One connection: requests are handled in order, and responses are sent in the same order.
//!
//! ```text
//! read ──frames──▶ respond ──replies──▶ write
//! ```
//!
//! An append is submitted before the next request is read, and its reply is awaited by the writer, so that appends of
//! one connection share segments and keep their order. All other requests are completed one by one.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::connection_state::ConnectionState;
use super::frame_reader::{Frame, read_frame};
use super::incoming::Incoming;
use super::reply::Reply;
use super::server::KafkaServer;
use super::session::Session;

/// Received requests that wait for the current one.
const REQUESTS_AHEAD: usize = 1;
/// Replies that wait to be sent. Beyond it, no more requests are handled.
const REPLIES_MAX: usize = 64;

/// How long the server waits at shutdown until a client closes its connection.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves a connection until the client closes it, an error occurs or the server shuts down.
///
/// Cancellation: submitted appends are still committed.
pub(super) async fn serve(
    server: Arc<KafkaServer>,
    stream: impl AsyncRead + AsyncWrite + Send + 'static,
    peer: IpAddr,
) {
    let (reader, mut writer) = tokio::io::split(stream);
    let (frames, received) = mpsc::channel(REQUESTS_AHEAD);
    let (replies, completed) = mpsc::channel(REPLIES_MAX);
    let state = Arc::new(ConnectionState::new(Incoming::new(reader)));
    let mut reader = &state.incoming;
    let reading = async {
        if let Err(error) = read(&server, &mut reader, &state, frames).await {
            tracing::debug!(%error, "failed to receive Kafka request");
        }
        state.hung_up.cancel();
    };
    let session = Session::new(Arc::clone(&server), Arc::clone(&state), peer);
    let responding = respond(session, received, replies);
    let writing = write(&mut writer, completed);
    let written = tokio::select! {
        // Ends after the last reply.
        result = writing => result,
        () = async { tokio::join!(reading, responding); std::future::pending().await } => return,
    };
    match written {
        Ok(()) if server.shutdown.closing.is_cancelled() => linger(&mut reader).await,
        Ok(()) => {}
        Err(error) => tracing::debug!(%error, "failed to send Kafka response"),
    }
}

/// Discards requests that arrive too late, until the client closes the connection. If the server closed it first, a
/// client could lose the last responses, and would repeat requests that were completed.
async fn linger(reader: &mut (impl AsyncRead + Unpin)) {
    let mut sink = tokio::io::sink();
    let _ = tokio::time::timeout(LINGER_TIMEOUT, tokio::io::copy(reader, &mut sink)).await;
}

/// Reads requests until the connection or the server closes.
async fn read(
    server: &KafkaServer,
    reader: &mut (impl AsyncRead + Unpin),
    state: &ConnectionState,
    frames: mpsc::Sender<Frame>,
) -> io::Result<()> {
    loop {
        let frame = tokio::select! {
            frame = read_frame(server, reader, state) => frame?,
            () = server.shutdown.closing.cancelled() => return Ok(()),
        };
        let Some(frame) = frame else { return Ok(()) };
        if frames.send(frame).await.is_err() {
            return Ok(());
        }
    }
}

async fn respond(mut session: Session, mut frames: mpsc::Receiver<Frame>, replies: mpsc::Sender<Reply>) {
    let mut was_idle = true;
    while let Some(frame) = frames.recv().await {
        if was_idle {
            session.note_arrival();
        }
        match session.respond(frame).await {
            Ok(reply) => {
                if replies.send(reply).await.is_err() {
                    return;
                }
            }
            Err(reason) => {
                tracing::debug!(%reason, client = session.client(), "Kafka connection closed");
                return;
            }
        }
        was_idle = frames.is_empty();
    }
}

async fn write(writer: &mut (impl AsyncWrite + Unpin), mut replies: mpsc::Receiver<Reply>) -> io::Result<()> {
    while let Some(reply) = replies.recv().await {
        let Some(response) = reply.await else { continue };
        for part in &response.parts {
            writer.write_all(part).await?;
        }
        writer.flush().await?;
        drop(response.memory);
    }
    writer.shutdown().await
}
