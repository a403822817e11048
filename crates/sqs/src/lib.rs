//! Message queues: a trait with four operations and its implementations.
//!
//! | implementation | purpose | storage |
//! |---|---|---|
//! | [`SqsQueue`] | production | a queue of Amazon SQS or a compatible server |
//! | [`MemoryQueue`] | tests, simulation | memory of this process, with an injected clock |
//!
//! The contract is documented at [`MessageQueue`] and tested for both implementations in `crates/sqs/tests/contract/`.
//!
//! Invariants: the crate has no knowledge of topics, events or jobs. Messages are delivered at least once, so receivers
//! must tolerate duplicates. There is no background work, so an idle queue causes no cost. Calls are not retried
//! internally; the error states whether the caller should retry.

mod attribute;
mod error;
mod limits;
mod memory;
mod message;
mod open;
mod queue;
mod sqs;

pub use attribute::{Attribute, AttributeValue};
pub use error::{Call, Failure, QueueError};
pub use limits::{
    BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, MESSAGE_ATTRIBUTES_MAX, RECEIVE_WAIT_MAX, VISIBILITY_MAX,
};
pub use memory::{Depth, MemoryQueue};
pub use message::{OutgoingMessage, Receipt, Receive, ReceivedMessage, Sent};
pub use open::{MemoryQueues, Queues, SqsQueues};
pub use queue::{MessageQueue, QueueFuture, send_one};
pub use sqs::{SqsQueue, SqsSettings};
