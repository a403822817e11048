//! The transfer of snapshots: chunks are written to a temporary file, which is fsynced, validated, renamed and
//! installed.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::NodeId;
use carnax_core::problem::Problem;
use carnax_platform::log_repeated;
use carnax_platform::rpc::{CallError, Channel, RequestStream};
use futures::stream::{self, StreamExt};
use openraft::errors::{NetworkError, RPCError, StreamingError};
use openraft::raft::SnapshotResponse;
use tokio::sync::Notify;

use super::envelope::{Envelope, Envelopes};
use super::error::rpc_error;
use super::messages::SendSnapshot;
use super::wire::{SnapshotPart, SnapshotReply};
use crate::problems::stopped_by;
use crate::snapshot_store::{Snapshot, SnapshotData, SnapshotStore};
use crate::state_machine::Raft;
use crate::types::{Types, Vote};

const CHUNK_BYTES: usize = 1024 * 1024;

/// Sends a snapshot and waits until it is installed. If the future is dropped, the follower discards the received data.
pub(super) async fn send(
    channel: &Channel,
    envelopes: &Envelopes,
    target: NodeId,
    vote: Vote,
    snapshot: Snapshot,
    refused: &Notify,
    deadline: Duration,
) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
    let unreadable = |error: &std::io::Error| StreamingError::from(RPCError::from(NetworkError::new(error)));
    let bytes = snapshot.snapshot.len().map_err(|error| unreadable(&error))?;
    let head = SnapshotPart::Head { vote: vote.into(), meta: snapshot.meta.into(), bytes };
    let parts = stream::once(std::future::ready(head)).chain(chunks(snapshot.snapshot, bytes));
    let sealed = {
        let envelopes = envelopes.clone();
        parts.map(move |part| envelopes.seal(target, part))
    };
    let exchange = async {
        let mut replies = channel
            .bidirectional::<SendSnapshot>(sealed, deadline)
            .await
            .map_err(|error| rpc_error(&error))?;
        let ended =
            || NetworkError::from_string("the follower closed the stream without a reply to the snapshot");
        let reply = replies.next().await.ok_or_else(ended)?;
        if matches!(&reply, Err(CallError::Refused(problem)) if problem.code == ErrorCode::Malformed) {
            refused.notify_one();
        }
        let reply = reply.map_err(|error| rpc_error(&error))?;
        let (_, response) = envelopes.open(reply).map_err(|problem| rpc_error(&problem.into()))?;
        Ok::<_, RPCError<Types>>(SnapshotResponse::<Types>::from(response))
    };
    let late =
        |_| RPCError::from(NetworkError::from_string(format!("snapshot not installed within {deadline:?}")));
    Ok(tokio::time::timeout(deadline, exchange).await.map_err(late)??)
}

/// The chunks of a snapshot in order. Ends early if the snapshot cannot be read, which the follower detects.
fn chunks(data: SnapshotData, bytes: u64) -> impl futures::Stream<Item = SnapshotPart> + Send {
    stream::unfold((data, 0), move |(data, at)| async move {
        if at >= bytes {
            return None;
        }
        match data.chunk(at, CHUNK_BYTES).await {
            Ok(chunk) if !chunk.is_empty() => {
                let next = at + chunk.len() as u64;
                Some((SnapshotPart::Chunk(chunk), (data, next)))
            }
            Ok(_) => None,
            Err(error) => {
                tracing::error!(%error, "failed to read the snapshot that is being sent");
                None
            }
        }
    })
}

/// Receives a snapshot from the leader and installs it.
pub(super) async fn receive(
    raft: Raft,
    envelopes: Envelopes,
    store: SnapshotStore,
    mut parts: RequestStream<Envelope<SnapshotPart>>,
) -> Result<Envelope<SnapshotReply>, Problem> {
    let malformed = |detail: String| Problem::new(ErrorCode::Malformed, detail);
    let failed = |error: &std::io::Error| {
        Problem::new(ErrorCode::Unavailable, format!("failed to store snapshot: {error}"))
    };
    let first = parts.next().await.ok_or_else(|| malformed("snapshot without a head".to_owned()))??;
    let (leader, SnapshotPart::Head { vote, meta, bytes }) = envelopes.open(first)? else {
        return Err(malformed("snapshot does not begin with its head".to_owned()));
    };
    let mut incoming = store.receive().await.map_err(|error| failed(&error))?;
    let mut received = 0;
    while let Some(part) = parts.next().await {
        let (_, SnapshotPart::Chunk(chunk)) = envelopes.open(part?)? else {
            return Err(malformed("snapshot with more than one head".to_owned()));
        };
        received += chunk.len() as u64;
        if received > bytes {
            return Err(malformed(format!("snapshot too long: expected {bytes} bytes")));
        }
        incoming.write(chunk).await.map_err(|error| failed(&error))?;
    }
    if received != bytes {
        return Err(malformed(format!("snapshot incomplete: expected {bytes} bytes, received {received}")));
    }
    let snapshot = incoming.finish().await.map_err(|error| failed(&error))?;
    let snapshot = Snapshot { meta: meta.into(), snapshot };
    // A failed installation stops this node, although the damaged disk may be that of the leader.
    if let Err(error) = store.check(snapshot.meta.clone(), snapshot.snapshot.clone()).await {
        log_repeated!(warn, %leader, %error, "refused an unreadable snapshot");
        return Err(malformed(format!("unreadable snapshot: {error}")));
    }
    let response = raft.install_full_snapshot(vote.into(), snapshot).await;
    let response = response.map_err(|fatal| stopped_by(&fatal))?;
    Ok(envelopes.seal(leader, response.into()))
}
