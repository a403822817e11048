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

mod absent;
mod accept;
mod acls;
mod authorized;
mod broker;
mod broker_list;
mod brokers;
mod client_log;
mod client_zone;
mod cluster;
mod configs;
mod connection;
mod connection_state;
mod describe_cluster;
mod dispatch;
mod error;
mod failed_appends;
mod fetch;
mod frame_reader;
mod groups;
mod hand_over;
mod incoming;
mod leader_epoch;
mod list_offsets;
mod memory;
mod metadata;
mod partition_state;
mod partitions;
mod produce;
mod producer_id;
mod quorum;
mod repeated;
mod replicas;
mod reply;
mod sasl;
mod server;
mod session;
mod throttle;
mod topic_config;
mod topic_lookup;
mod topics;

pub(crate) use accept::serve;
pub(crate) use broker::AdvertisedAddress;
pub use broker::InvalidAddress;
pub(crate) use server::{KafkaServer, Shutdown};
