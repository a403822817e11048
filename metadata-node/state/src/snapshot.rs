//! Snapshots: the state as bytes, for the disk of a node and for followers that have fallen behind.
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 8 | magic `CARNAXST` |
//! | 8 | 4 | version = 1, big-endian |
//! | 12 | … | frames, the last one an `end` |
//!
//! A frame:
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 4 | length of the content in bytes, big-endian |
//! | 4 | 4 | CRC32C of the content, big-endian |
//! | 8 | … | the content: MessagePack with named fields; rows of long tables are arrays |
//!
//! The frames in their order, with the feature level that introduced them:
//!
//! | frames | level |
//! |---|---|
//! | `head`, `nodes` | 1 |
//! | `settings` | 2 |
//! | `sessions` | 1 |
//! | `producers`, `keys` | 2 |
//! | `segments`, `dead` | 1 |
//! | `rewritten` | 5 |
//! | `recent`, `former` | 1 |
//! | `discarded_slices`, `topic_changes` | 13 |
//! | for each topic: `topic`, `partitions`, with the remaining slices of a large partition in `slices` | 1 |
//! | … and fencing `tokens` | 2 |
//! | … and manifest `pages` | 5 |
//! | `groups`, then for each group: `group`, a `member` for each member, `offsets` | 2 |
//! | … and in a `member` that uses Kafka's consumer protocol: `kafka` | 9 |
//! | … and for groups with classic members: `classic_group`, a `classic_member` for each member | 8 |
//! | `wakeups` | 3 |
//! | `jobs` | 4 |
//! | `seats` (the workers of all jobs but the search for orphans) | 5 |
//! | `leases` | 7 |
//! | `compactions`, `dead_pages` | 5 |
//! | `closed_before` | 4 |
//! | `slice_ceiling` | 7 |
//! | `access_tokens`, `usage`, `topic_usage`, `token_usage`, `usage_reporters` | 6 |
//! | … and `principals` after `access_tokens` | 13 |
//! | `last_kafka_producer` | 8 |
//! | `last_kafka_producer_at_deletion` | 11 |
//! | `last_kafka_producer_at_rename`; `interruption` in `topic` | 15 |
//! | `kafka_producers`, `kafka_batches` | 8 |
//! | … and hashes of contents in `kafka_batches` | 16 |
//! | `inline`, `inline_window` | 10 |
//! | `transactions`, `transaction_parts`, `open_ranges`, `pending_offsets`, `aborted_offsets` | 12 |
//! | `queues`, then for each queue: `queue`, `queue_members`, `queue_positions`, `queue_runs` | 12 |
//! | `holes` for each partition, before `queues`; `queue_stale_runs`, before `queue_runs`; `queue_kept_runs` and `queue_errors`, after them | 13 |
//! | `tables` | 12 |
//! | `workers_of` in `wakeups` | 12 |
//! | `registry`, `schemas`, `subjects`, `schema_versions` | 12 |
//! | `erasure`, `releases` | 13 |
//! | `deletion`, `closed_before` and `namesakes` in `topic`; `queue_bookmark` | 13 |
//! | `configured_tokens`, `idle_transactional_ids`, `mirrors`, `owners` | 13 |
//! | `queue_bookmark` with `rows_stay`, after `queue_positions`; an append time at the end of the rows of slices and pages | 14 |
//! | `once_keys`, after `keys`; `fence` in `head` | 14 |
//! | `queue_endings`, `queue_bitmaps`, `queue_moved` and `queue_letters`, after `queue_errors`; `removed` in `queue_bookmark` | 14 |
//! | `inline_usage`, after `token_usage`; `inline_rate`, after `inline_window` | 16 |
//! | `transaction_waits`, after `pending_offsets` | 16 |
//! | `once_scans`, after `topic_changes`; `abandoned_letters`, after `holes`; `floor`, `turns` and `bucket` in `queue` | 16 |
//! | `inherited_token`, after `configured_tokens` | 16 |
//! | `strays`, after `tokens`; `stray_appends` in `topic` | 16 |
//! | `letter_topic` in `erasure` | 17 |
//! | `lost_strays`, after `strays` | 17 |
//! | `end` | 1 |
//!
//! `end` contains the number of frames before it and a CRC32C over all their contents, to detect missing or reordered
//! frames. An empty table has no frame, so a state that uses no feature of a later level is readable by builds of the
//! earlier level. These refuse frames that they do not know.
//!
//! The same state always gives the same bytes: rows are in the order of their keys, former topics in the order of their
//! deletion, idempotency keys in the order of their acceptance. Reading and writing need memory for one frame besides
//! the state.
//!
//! Design: `docs/dev/design/snapshots.md`.

mod backlog;
mod check;
mod classic_group;
mod compact;
mod erasure;
mod error;
mod frame;
mod group;
mod inline;
mod job;
mod kafka;
mod mirror;
mod page;
mod queue;
mod read;
mod registry;
mod remembered;
mod salvage;
mod strays;
mod table;
mod token;
mod transaction;
mod usage;
mod wakeup;
mod write;

pub use error::ReadError;
pub use read::{Limits, read, salvage};
pub use salvage::{Dropped, Tolerance};
pub use write::write;
