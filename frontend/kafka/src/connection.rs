//! One connection: requests are handled in order, and responses are sent in the same order.
//!
//! ```text
//! read ──frames──▶ respond ──replies──▶ write
//! ```
//!
//! An append is submitted before the next request is read, and its reply is awaited by the writer, so that appends of
//! one connection share segments and keep their order. All other requests are completed one by one, after the appends
//! before them.
//!
//! Responses that are complete at the same time, such as those for one segment, are sent with one write.
//!
//! A client that does not read keeps little from the others: no request is handled until a large response is sent, and
//! the connection is closed if it holds memory that other requests wait for.
//!
//! Design: `docs/dev/design/kafka-protocol.md`.

mod outgoing;
mod own_wakes;

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use carnax_frontend_base::access::Evidence;
use carnax_kafka::ApiKey;
use carnax_kafka::frame::RequestStart;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use self::outgoing::{Queued, write};
use self::own_wakes::absorb_own_wakes;
use super::client::log::{CLOSED, shortened};
use super::connection_state::ConnectionState;
use super::frame_reader::{Frame, Idle, read_frame};
use super::handlers::groups::share::session::ShareSession;
use super::incoming::Incoming;
use super::memory::IDLE_MEMORY_TIMEOUT;
use super::reply::Reply;
use super::server::KafkaServer;
use super::session::{CloseReason, Session};

/// Received requests that wait for the current one.
const REQUESTS_AHEAD: usize = 1;
/// Replies that wait to be sent. Beyond it, no more requests are handled. librdkafka sends an append for each partition,
/// and each of them waits for an upload.
const REPLIES_MAX: usize = 1_024;
/// The same for the replies to other requests, of which some reserve no memory.
const RESPONSES_MAX: usize = 64;
/// After a larger response, no request is handled until it is sent.
const QUEUED_BYTES_MAX: usize = 64 * 1024;
/// How long the server waits at shutdown until a client closes its connection.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves a connection until the client closes it, an error occurs or the server shuts down.
///
/// Cancellation: submitted appends are still committed, and the leases of a share session remain until they expire.
pub(crate) async fn serve(
    server: Arc<KafkaServer>,
    stream: impl AsyncRead + AsyncWrite + Send + 'static,
    peer: IpAddr,
    certificate: Option<Arc<Evidence>>,
) {
    let share_session = Arc::new(ShareSession::default());
    absorb_own_wakes(pin!(exchange(&server, stream, peer, certificate, Arc::clone(&share_session)))).await;
    share_session.close(&server).await;
}

async fn exchange(
    server: &Arc<KafkaServer>,
    stream: impl AsyncRead + AsyncWrite + Send + 'static,
    peer: IpAddr,
    certificate: Option<Arc<Evidence>>,
    share_session: Arc<ShareSession>,
) {
    let (reader, mut writer) = tokio::io::split(stream);
    let (frames, received) = mpsc::channel(REQUESTS_AHEAD);
    let (replies, completed) = mpsc::channel(REPLIES_MAX);
    let state = Arc::new(ConnectionState::new(Incoming::new(reader)));
    // Without a SASL login, the first request can be a large append.
    if let (Some(providers), Some(certificate)) = (&server.services.access.providers, &certificate)
        && providers.verify(certificate).await.is_ok()
    {
        state.set_authenticated();
    }
    let mut reader = &state.incoming;
    let closing = server.hand_over.end_of_new_connection();
    let report = |error: io::Error| match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::TimedOut => {
            server.client_log.warn(CLOSED, peer, state.client(), &error);
        }
        _ if error.get_ref().is_some_and(|cause| cause.is::<Idle>()) => {
            tracing::info!(address = %peer, client = shortened(state.client()), reason = %error, "{CLOSED}");
        }
        _ => tracing::debug!(%error, "Kafka connection lost"),
    };
    let reading = async {
        if let Err(error) = read(server, &mut reader, &state, closing, frames).await {
            report(error);
        }
        state.hung_up.cancel();
    };
    let session = Session::new(Arc::clone(server), Arc::clone(&state), peer, certificate, share_session);
    let responding = respond(session, received, replies);
    let writing = write(&mut writer, completed, &state.deferred_close, || stalled(server));
    let written = tokio::select! {
        biased;
        () = server.brokers.dismissed() => {
            let reason = "frontend withdrawn: object store or metadata nodes unusable, see /readyz";
            return server.client_log.warn(CLOSED, peer, state.client(), &reason);
        }
        () = state.awaited_offsets.overdue(&server.services.client) => {
            let reason = "offsets of a transaction not received: the client may wait for a stopped frontend";
            return server.client_log.warn(CLOSED, peer, state.client(), &reason);
        }
        // Ends after the last reply.
        result = writing => result,
        () = async { tokio::join!(reading, responding); std::future::pending().await } => return,
    };
    match written {
        Ok(()) if closing.is_cancelled() => linger(&mut reader).await,
        Ok(()) => {}
        Err(error) => report(error),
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
    closing: &CancellationToken,
    frames: mpsc::Sender<Frame>,
) -> io::Result<()> {
    loop {
        let closed = async {
            closing.cancelled().await;
            state.deferred_close.wait_for_pause().await;
        };
        let frame = tokio::select! {
            frame = read_frame(server, reader, state) => frame?,
            () = closed => return Ok(()),
        };
        let Some(frame) = frame else { return Ok(()) };
        let api = frame.start.and_then(RequestStart::supported);
        if state.deferred_close.replaces(api) {
            return Ok(());
        }
        state.contention.note_received(api);
        state.deferred_close.note_received();
        state.transaction_numbers.note_received();
        if frames.send(frame).await.is_err() {
            return Ok(());
        }
    }
}

async fn respond(mut session: Session, mut frames: mpsc::Receiver<Frame>, replies: mpsc::Sender<Queued>) {
    let mut was_idle = true;
    let mut last_append: Option<oneshot::Receiver<()>> = None;
    while let Some(frame) = frames.recv().await {
        if was_idle {
            session.note_arrival();
        }
        // A request sees the appends before it. Producers ask for Metadata between theirs, which must not pause them.
        let api = frame.start.and_then(RequestStart::supported);
        if !matches!(api, Some(ApiKey::Produce | ApiKey::Metadata))
            && let Some(is_complete) = last_append.take()
        {
            let _ = is_complete.await;
        }
        let reply = match session.respond(frame).await {
            Ok(reply) => reply,
            Err(CloseReason::LoginFailed) => return,
            Err(reason) => return session.warn(CLOSED, &reason),
        };
        let is_large = matches!(&reply, Reply::Complete(response) if response.bytes() > QUEUED_BYTES_MAX);
        let is_append = matches!(reply, Reply::Pending(_));
        let is_full = REPLIES_MAX - replies.capacity() >= RESPONSES_MAX;
        let (sent, is_sent) = (is_large || is_append || is_full).then(oneshot::channel).unzip();
        if replies.send(Queued { reply, sent }).await.is_err() {
            return;
        }
        if is_append {
            last_append = is_sent;
        } else if let Some(is_sent) = is_sent {
            let _ = is_sent.await;
        }
        was_idle = frames.is_empty();
    }
}

/// Waits until a write has taken long, and other requests wait for memory.
async fn stalled(server: &KafkaServer) {
    tokio::time::sleep(IDLE_MEMORY_TIMEOUT).await;
    tokio::select! {
        biased;
        () = server.services.fetch.memory.demand.arises() => {}
        () = server.handling_memory.demand_arises() => {}
    }
}
