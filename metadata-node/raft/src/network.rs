//! The connections between nodes: several per peer, so that a snapshot does not delay appends, and neither delays
//! heartbeats.
//!
//! | connection | carries |
//! |--|--|
//! | append | one pipelined stream of appends, with replies in the order of the requests |
//! | urgent | heartbeats, votes, read indexes, leadership transfers, checks of the leader |
//! | snapshot | the chunks of one snapshot, and one reply |
//! | relay | the calls of frontends that cannot reach the leader |
//!
//! Every message is an [`Envelope`](envelope::Envelope) with the target node and its cluster. Nodes reject messages for
//! others.
//!
//! Design: `docs/dev/design/raft.md`.

mod append;
mod client;
mod commit_notices;
mod detector;
mod envelope;
mod error;
mod messages;
mod probe;
mod read_index;
mod server;
mod snapshot;
mod stall;
pub(crate) mod takeover;
mod wire;

pub(crate) use append::PurgeFloor;
pub(crate) use client::Connections;
pub use commit_notices::PromptApply;
pub(crate) use detector::Detector;
pub(crate) use envelope::Envelopes;
pub use envelope::PeerClock;
pub(crate) use read_index::leader_read_index;
pub(crate) use server::router;
