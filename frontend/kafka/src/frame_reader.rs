//! Reads requests from a connection, with limits on time and memory.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use carnax_frontend_log::fetch::memory::Demand;
use carnax_kafka::ApiKey;
use carnax_kafka::frame::{LENGTH_BYTES, REQUEST_BYTES_MIN, RequestStart};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::connection_state::ConnectionState;
use super::feature;
use super::memory::IDLE_MEMORY_TIMEOUT;
use super::server::KafkaServer;

/// How long a connection may be idle (Kafka's default).
const IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Maximum size of a request without records.
const REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum size of a request before the client is authenticated.
const UNAUTHENTICATED_BYTES_MAX: usize = 64 * 1024;
/// Requests up to this size count as a part of their connection, so that heartbeats do not wait behind large requests.
const UNCOUNTED_BYTES_MAX: usize = 4 * 1024;
/// The first bytes of a TLS handshake.
const TLS_START: [u8; 2] = [0x16, 0x03];
/// Maximum size of an append request (Kafka's default). A client learns that its records are too large only from a
/// response, so more is received than can be appended.
const PRODUCE_BYTES_MAX: u64 = 100 * 1024 * 1024;
/// What an append request contains in addition to its records.
pub(crate) const PRODUCE_OVERHEAD_BYTES: u64 = 256 * 1024;

/// A received request.
#[derive(Debug)]
pub(crate) struct Frame {
    /// `None` for the credentials that follow SaslHandshake 0.
    pub(crate) start: Option<RequestStart>,
    /// The bytes after the start.
    pub(crate) rest: Bytes,
    /// The reserved memory.
    pub(crate) memory: OwnedSemaphorePermit,
}

/// The error for a connection that is no longer used.
#[derive(Debug, thiserror::Error)]
#[error("no request for {} s", IDLE_TIMEOUT.as_secs())]
pub(crate) struct Idle;

/// Reads the next request; `None` if the client closed the connection.
///
/// Waits until quotas allow an append, and there is memory for the request, before its bytes are read.
///
/// # Errors
/// [`Idle`], a timeout, an invalid or excessive length, and errors of the connection.
pub(crate) async fn read_frame(
    server: &KafkaServer,
    stream: &mut (impl AsyncRead + Unpin),
    state: &ConnectionState,
) -> io::Result<Option<Frame>> {
    let mut length = [0; LENGTH_BYTES];
    match timeout(IDLE_TIMEOUT, stream.read_exact(&mut length)).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
        Ok(Err(_)) => return Ok(None),
        Err(_) => return Err(io::Error::other(Idle)),
    }
    if length.starts_with(&TLS_START) {
        return Err(invalid("TLS handshake on a port without TLS".to_owned()));
    }
    let length = usize::try_from(i32::from_be_bytes(length)).unwrap_or(0);
    let start = if state.expects_bare_credentials.swap(false, Ordering::Relaxed) {
        None
    } else if length < REQUEST_BYTES_MIN {
        return Err(invalid(format!("invalid request length {length}")));
    } else {
        let mut start = [0; REQUEST_BYTES_MIN];
        receive(server, None, fill(stream, &mut start, None)).await?;
        Some(RequestStart::parse(start))
    };
    let may_be_large = length <= UNAUTHENTICATED_BYTES_MAX
        || state.authenticated.load(Ordering::Relaxed)
        || server.authenticate_again(None).await.is_ok();
    let is_append = start.and_then(RequestStart::supported) == Some(ApiKey::Produce);
    let (memory, bytes_max) = limits(server, is_append, may_be_large);
    if length > bytes_max {
        return Err(invalid(format!("{} too large: {length} bytes, limit {bytes_max}", name(start))));
    }
    let is_counted = is_append || length > UNCOUNTED_BYTES_MAX;
    let permits = if is_counted { u32::try_from(length).unwrap_or(u32::MAX) } else { 0 };
    let admission = async {
        if is_append {
            state.append_throttle.wait(&server.services.accept.context.quotas).await;
        }
        reserve(server, start, memory, permits).await
    };
    let producer = state.transactional_id.get().filter(|_| is_append);
    let memory = server.waiting_producers.hold_back(producer, admission).await?;
    let mut rest = vec![0; length - start.map_or(0, |_| REQUEST_BYTES_MIN)];
    let demand = is_counted.then_some(&server.frame_demand);
    receive(server, start, fill(stream, &mut rest, demand)).await?;
    Ok(Some(Frame { start, rest: rest.into(), memory }))
}

/// Reserves the memory of a request. A wait counts as a request of its own, so that the status shows a long one.
async fn reserve(
    server: &KafkaServer,
    start: Option<RequestStart>,
    memory: &Arc<Semaphore>,
    permits: u32,
) -> io::Result<OwnedSemaphorePermit> {
    if let Ok(reserved) = Arc::clone(memory).try_acquire_many_owned(permits) {
        return Ok(reserved);
    }

    let api = start.and_then(RequestStart::supported).unwrap_or(ApiKey::SaslAuthenticate);
    let (feature, timing) = feature::of_api(api);
    let wait = server.services.health.requests.begin(feature, timing);
    let reserved = server.frame_demand.during(Arc::clone(memory).acquire_many_owned(permits)).await;
    wait.answered();
    reserved.map_err(io::Error::other)
}

async fn receive(
    server: &KafkaServer,
    start: Option<RequestStart>,
    reading: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    let received = timeout(server.services.settings.http.body_timeout, reading).await;
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("{} not received in time", name(start)));
    received.map_err(late)?
}

/// Reads exactly these bytes. If they have reserved memory, it fails once the client pauses while there is a `demand` for that.
async fn fill(
    stream: &mut (impl AsyncRead + Unpin),
    mut bytes: &mut [u8],
    demand: Option<&Demand>,
) -> io::Result<()> {
    while !bytes.is_empty() {
        let is_wanted = async {
            sleep(IDLE_MEMORY_TIMEOUT).await;
            demand?.arises().await;
            Some(())
        };
        let count = tokio::select! {
            biased;
            count = stream.read(bytes) => count?,
            Some(()) = is_wanted => {
                let reason = "client does not send the rest of its request, and others wait for its memory";
                return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
            }
        };
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        bytes = &mut bytes[count..];
    }
    Ok(())
}

fn limits(server: &KafkaServer, is_append: bool, may_be_large: bool) -> (&Arc<Semaphore>, usize) {
    if !may_be_large {
        return (&server.request_memory, UNAUTHENTICATED_BYTES_MAX);
    }
    if !is_append {
        return (&server.request_memory, REQUEST_BYTES_MAX);
    }
    let settings = &server.services.settings;
    let bytes_max =
        settings.http.body_bytes_max.saturating_add(PRODUCE_OVERHEAD_BYTES).max(PRODUCE_BYTES_MAX);
    let bytes_max = bytes_max.min(settings.append.append_memory_bytes);
    (&server.services.append_memory, usize::try_from(bytes_max).unwrap_or(usize::MAX))
}

/// A request in the log.
fn name(start: Option<RequestStart>) -> String {
    let api = start.and_then(|start| ApiKey::from_key(start.api_key));
    api.map_or_else(|| "request".to_owned(), |api| format!("{} request", api.name()))
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
