//! The Rust SDK of Carnax, a distributed commit log that stores its records in object storage.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use carnax::admin::PutQueue;
//! use carnax::queue::{ReceivedMessage, WorkOptions};
//! use carnax::{Client, Record};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Signup {
//!     email: String,
//! }
//!
//! async fn welcome(message: ReceivedMessage) -> anyhow::Result<()> {
//!     let signup: Signup = message.json()?;
//!     println!("welcome, {}", signup.email);
//!     Ok(())
//! }
//!
//! #[tokio::main]
//! async fn main() -> anyhow::Result<()> {
//!     let client = Client::from_env()?;
//!     let (signups, mail) = (client.topic("signups"), client.queue("mail"));
//!     signups.declare(4, &[]).await?;
//!     mail.declare(&PutQueue::new(["signups"])).await?;
//!
//!     let signup = Signup { email: "ada@example.com".to_owned() };
//!     signups.append([Record::json(&signup)?.deliver_after(Duration::from_secs(60))]).await?;
//!
//!     mail.run(welcome, WorkOptions::default().concurrency(8)).await?;
//!     Ok(())
//! }
//! ```
//!
//! A [`Client`] gives all other handles. The modules have their settings, results and errors.
//!
//! | handle | purpose |
//! |---|---|
//! | [`Client::topic`] | single appends; reading, following and conditionally appending to [one key](topic::Key) |
//! | [`Client::producer`] | appends in batches, with compression and bounded memory |
//! | [`Client::append`] | atomic appends to many topics and partitions, with conditions |
//! | [`Client::consumer`] | reading records as a stream, from any offset or time |
//! | [`Client::group`] | consumer groups, offset commits, exactly-once processing |
//! | [`Client::queue`] | workers that lease single messages, with retries and dead letters; cancelling and moving jobs |
//! | [`Client::admin`] | topics, offsets, groups, queues, access, the metadata cluster |
//!
//! The feature `aws` adds the libraries of AWS, with which the client [signs](client::Sign) its requests.
//!
//! Invariants: a request is repeated only if the error shows that this is safe; every queue is bounded; time comes from
//! tokio, and random numbers, the wall clock and connections come from replaceable components, so that a simulation can
//! control all of them.
#![warn(missing_docs)]

pub mod admin;
pub mod append;
pub mod client;
pub mod consumer;
pub mod error;
pub mod group;
pub mod producer;
pub mod queue;
pub mod raw;
pub mod record;
pub mod registry;
pub mod testing;
pub mod topic;

mod batches;
mod declaration;
mod environment;
mod held_lease;
mod persist;
mod queue_topics;
mod retry;
mod route;
mod settings;
mod time;
mod transport;

#[doc(inline)]
pub use self::{
    admin::Admin, client::Client, consumer::Consumer, error::RequestError, group::GroupConsumer,
    producer::Producer, queue::Queue, record::Record, topic::Topic,
};

// The manual shows these without their modules. Their documentation is in their modules.
#[doc(no_inline)]
pub use self::{
    admin::{CommitEvent, GroupOffsetResponse, QueueDetails, acl::Acl},
    append::OffsetMove,
    client::{ClientBuilder, Sign},
    consumer::{ConsumedRecord, OffsetReset, Start},
    error::{ErrorCode, ProblemDocument, Reason, SideEffects},
    group::RebalanceListener,
    producer::Delivery,
    queue::{Outcome, ReceivedMessage, Reject, WorkOptions},
    raw::Raw,
    record::{Compression, Offset, PartitionIndex, Timestamp},
    topic::TopicId,
};

/// Compiles the examples of the README and the manual.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../../docs/log/rust.md")]
struct Manual;
