//! Tests of the SDK with an HTTP server in the same process. A handler determines each response and each fault. Tests
//! wait for conditions instead of sleeping, and check the requests that the server received.
#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod admin;
mod appending;
mod connecting;
mod consuming;
mod coordinator;
mod failover;
mod grouping;
mod idempotent;
mod listening;
mod log;
mod processing;
mod producers;
mod producing;
mod queues;
mod reasons;
mod server;
mod stopping;
mod tls;
mod tokens;
