//! The append path: accept → accumulate → seal → upload → commit → acknowledge.
//!
//! ```text
//! requests ──▶ accept ──submissions──▶ pipeline (one task)
//!                                       accumulate: the open segment
//!                                       closed segments, in the order of closing
//!                                       ├─ seal, upload   (parallel, bounded, each with a timeout)
//!                                       ├─ commit         (one at a time: all ready segments up to the first gap)
//!                                       └─ acknowledge
//! ```
//!
//! Small segments of topics with `append.durability=quorum` are not uploaded: their commit contains the object, which the
//! metadata nodes store until they write it to the object store.
//!
//! One task owns the open segment, the order of segments and the session, so that none of them needs a lock.
//!
//! Invariants: segments are committed in the order of closing. If one fails, all later ones that were not sent fail
//! too, so that a client's appends are never reordered. Only a small segment passes uploads, also failed ones, if it shares
//! no partition, producer or group with them. No request is acknowledged before the reply to its segment commit.
//!
//! Design: `docs/dev/design/append.md`.

pub mod accept;
mod accumulate;
mod acknowledge;
mod commit;
mod context;
mod counts;
mod flush_policy;
mod held;
mod in_flight;
pub mod json_body;
mod key_fit;
mod log_clock;
mod open_segments;
pub mod packed_headers;
mod partition_append;
mod pipeline;
pub mod placement;
mod seal;
mod segment_queue;
mod sequence;
mod session;
mod subjects;
mod submission;
mod topic_batch_builder;
mod unit;
mod upload;
mod upload_load;
mod writer;

pub use accept::Accept;
pub use acknowledge::Appended;
pub use context::{AppendContext, draining};
pub use pipeline::{run_pipeline, submissions};
pub use upload_load::UploadLoad;
pub use writer::{HttpCaller, Writer};
