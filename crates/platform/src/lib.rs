//! Operating system services as replaceable components: clock, randomness, network and TLS, and the RPC layer on top of
//! them.
//!
//! No other crate reads a clock, generates random numbers, or opens or accepts connections. A simulation provides its
//! own implementations and thus controls time, messages and random numbers.
//!
//! This crate has no knowledge of the messages that it transfers; their types are defined by the callers.

pub mod arguments;
pub mod browser;
pub mod cache;
pub mod clock;
pub mod der;
pub mod entropy;
pub mod log_rate;
pub mod memory_limit;
pub mod metrics;
pub mod network;
pub mod open_files;
pub mod outbound;
pub mod private_folder;
pub mod process_metrics;
pub mod quantity;
pub mod requests;
pub mod rpc;
pub mod telemetry;
pub mod terminal;
pub mod timeout_stream;
pub mod tls;
pub mod watchdog;
