//! The components that the protocols of a frontend share, and the ingest from SQS.

pub mod ingest;
pub mod offset_commit;
mod services;

pub use services::{Auditing, Deadline, Peer, Services};
