//! Appends messages of SQS queues to topics.
//!
//! ```text
//!  a batch of messages ─▶ convert by the rule of the queue ─▶ one unit per message ─▶ one segment, one commit
//!                          ├─ invalid message: send it to the dead-letter queue
//!                          └─ other error: return the message to its queue
//! ```
//!
//! Messages of FIFO queues are appended exactly once: the producer id consists of the queue and the message group, and
//! the sequence is the SQS sequence number, so that every redelivery is recognized. After a failure, later messages of
//! the group are returned too; if they were appended, the failed message would look like a duplicate when it is
//! redelivered. The state machine limits the number of these producers (`apply/message_group.rs`). Messages of standard
//! queues are appended once within the window for idempotency keys, by their message id.
//!
//! Invalid messages are sent to the dead-letter queue here, not by the redrive policy of SQS. They would block their
//! group until SQS redrives them, and SQS would then also redrive the later messages of the group, which were received
//! as often.
//!
//! Invariants: a message is reported as done only after its record is committed or the dead-letter queue has accepted
//! it. The topic and the content of a record depend only on the message and the rule.
//!
//! Design: `docs/dev/design/sqs-ingest.md`.

mod apply;
mod message;
mod poller;

pub use apply::{FailedMessage, Ingest};
pub use message::{IngestMessage, InvalidMessage};
pub use poller::PollSettings;
pub use poller::{Pollers, queue_url};

pub use carnax_frontend_base::config::ingest_rules::{IngestRule, IngestRules, InvalidRules, KeySource};
