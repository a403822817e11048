//! Typed RPC between the parts of a cluster: gRPC with `tonic`, and serde types encoded as MessagePack.
//!
//! A call has a request type, a reply type and a handler. Errors returned by the handler are transferred as a
//! [`Problem`](carnax_core::problem::Problem); all other errors are a [`CallError`] that states whether the request may
//! have been executed.
//!
//! Each call defines the roles that can make it. With TLS, the server rejects other callers before it reads the
//! request. Without certificates, a caller with the [server key](crate::tls::ServerKey) has all roles.
//!
//! ```text
//! path      /carnax.v1/<name of the call>
//! header    carnax-level: the highest feature level that the caller supports
//!           carnax-relay: the address of the server to which the receiver should pass the call on
//!           carnax-relayed: present if a node has passed the call on
//!           carnax-to: the name of the only server that may handle the call
//! message   gRPC frame: compressed flag (1 byte, 0) │ length (4 bytes, big-endian) │ MessagePack with named fields
//! error     grpc-status + grpc-status-details-bin: the Problem as MessagePack
//! ```
//!
//! Design: `docs/dev/design/rpc.md`.

mod client;
mod codec;
mod connections;
mod encoded;
mod server;
mod status;
#[cfg(test)]
mod tests;

pub use carnax_core::call::BidirectionalCall;
pub use client::{CallError, Channel, ChannelSettings, ReplyStream};
pub use connections::{CONNECTIONS_MAX, Connections};
pub use encoded::{AnyReply, EncodedCall};
pub use server::{Incoming, RequestStream, Router, serve, serve_within};

/// The highest feature level that this build supports. It is sent with each call.
pub const LEVEL: u32 = 17;
const LEVEL_HEADER: &str = "carnax-level";
const RELAY_HEADER: &str = "carnax-relay";
const RELAYED_HEADER: &str = "carnax-relayed";
const TO_HEADER: &str = "carnax-to";

/// The largest HTTP/2 frame that a peer may send. Each frame takes a system call, and the default of 16 KiB would split most
/// inline segments.
const FRAME_BYTES_MAX: u32 = 128 * 1024;

/// The gRPC service name, the first part of all paths.
const SERVICE: &str = "carnax.v1";

fn path(name: &str) -> String {
    format!("/{SERVICE}/{name}")
}
