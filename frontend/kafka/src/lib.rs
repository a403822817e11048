//! The Kafka protocol: existing Kafka clients use the same append path, fetch path and permissions as HTTP clients.
//!
//! ```text
//! accept ──▶ connection ──▶ session ──▶ dispatch ──▶ handlers: metadata, produce, fetch, groups, topics, …
//!  within     frames in      SASL,
//!  limits     order, with    one handler
//!             limits         per API
//! ```
//!
//! All of them share the components in `server`. Bytes are decoded and encoded by `carnax-kafka`.
//!
//! Clients see the frontends as brokers, each of which leads some partitions, but any frontend serves any request.
//!
//! Invariants: a request is never refused after a later one of the same connection was accepted, as far as memory and
//! quotas are concerned: the connection waits instead. Responses have the order of the requests.
//!
//! Design: `docs/dev/design/kafka-protocol.md`.

mod accept;
mod awaited_offsets;
mod broker;
mod brokers;
mod client;
mod connection;
mod connection_state;
mod contention;
mod deferred_close;
mod dispatch;
mod engines;
mod error;
mod estimate;
mod feature;
mod frame_reader;
mod hand_over;
mod handlers;
mod incoming;
mod lanes;
mod memory;
mod predecessors;
mod reply;
mod response_spacing;
mod server;
mod session;
mod throttle;
mod transaction_numbers;
mod transaction_waits;

pub use accept::serve;
pub use broker::{AdvertisedAddress, InvalidAddress};
pub use carnax_kafka::client::records::{ListedOffset, WantedOffset};
pub use carnax_kafka::message::IsolationLevel;
pub use engines::{Answer, Engines};
pub use server::{KafkaServer, Shutdown};
