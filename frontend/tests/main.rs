//! Tests of the frontend over HTTP, with a fake metadata node and an in-memory object store that fail on demand.
#![expect(clippy::unwrap_used, reason = "a test fails when a step fails")]
#![expect(unreachable_pub, reason = "test modules share helpers")]

mod frontend {
    pub mod fake_metadata;
    pub mod support;

    mod access;
    mod access_matrix;
    mod any_request;
    mod appends;
    mod browsers;
    mod cluster;
    mod compacting;
    mod connections;
    mod console;
    mod fetch_partitions;
    mod fetches;
    mod groups;
    mod guarantees;
    mod ingest;
    mod invalid_appends;
    mod invalid_group_requests;
    mod invalid_requests;
    mod kafka;
    mod keys;
    mod limits;
    mod maintenance;
    mod merging;
    mod paging;
    mod polling;
    mod quorum;
    mod quotas;
    mod reading;
    mod request_bodies;
    mod round_trips;
    mod stalled;
    mod streams;
    mod timestamps;
    mod unset_timestamps;
    mod usage;
    mod verifying;
    mod wakeups;
}
