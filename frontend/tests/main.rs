//! Tests of the frontend over HTTP, with a fake metadata node and an in-memory object store that fail on demand.
//! They use paused time and a network in memory, as `testing/README.md` describes.
#![expect(clippy::unwrap_used, reason = "a test fails when a step fails")]
#![expect(unreachable_pub, reason = "test modules share helpers")]

/// The tests need less CPU time with it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod frontend {
    mod bootstrapped_store;
    pub mod fake_metadata;
    pub mod network;
    mod relay;
    mod removals;
    pub mod support;

    mod access;
    mod access_matrix;
    mod any_request;
    mod appending;
    mod browsers;
    mod cluster;
    mod connections;
    mod console;
    mod dry_runs;
    mod fetching;
    mod floor;
    mod groups;
    mod guarantees;
    mod ingest;
    mod invalid_requests;
    mod jobs;
    mod kafka;
    mod limits;
    mod members;
    mod queues;
    mod quotas;
    mod reasons;
    mod registry;
    mod stalled;
    mod usage;
    mod wakeups;
}
