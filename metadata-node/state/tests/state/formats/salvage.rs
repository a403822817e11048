//! Snapshots with inconsistent rows: which rows a node drops, which a restore drops, and which are never dropped.

use carnax_core::id::{ClusterId, Incarnation};
use carnax_core::time::Timestamp;
use carnax_metadata_state::restore::repair::repair;
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::snapshot::{self, Dropped, Limits, ReadError, Tolerance};
use carnax_metadata_state::{State, invariant};

use super::golden_files::{cluster_with_jobs, cluster_with_producers};
use super::snapshots::{frames_of, snapshot_of};
use crate::queues::golden::{cluster_with_failures, cluster_with_tokens};
use crate::support::snapshot_bytes;
use crate::{levels, queues, transactions, usage};

fn salvage(frames: &[Vec<u8>], tolerance: Tolerance) -> Result<(State, Vec<Dropped>), ReadError> {
    snapshot::salvage(&mut &snapshot_of(frames)[..], Limits { bytes_max: u64::MAX }, tolerance)
}

/// A frame is a map with one entry, whose key is a short string.
fn name_of(frame: &[u8]) -> &str {
    std::str::from_utf8(&frame[2..2 + usize::from(frame[1] & 0x1f)]).unwrap()
}

fn without(state: &State, names: &[&str]) -> Vec<Vec<u8>> {
    let mut frames = frames_of(&snapshot_bytes(state));
    frames.retain(|frame| !names.contains(&name_of(frame)));
    frames
}

fn restored(mut state: State) -> State {
    let cluster = ClusterId::from_parts(Timestamp::EPOCH, 99);
    let new = NewCluster {
        cluster,
        incarnation: Incarnation(99),
        voters_wanted: 1,
        address: "a:1".to_owned(),
        disk: 1,
    };
    restore::begin(&mut state, &new).unwrap();
    state
}

fn states() -> Vec<State> {
    let clusters = [
        cluster_with_jobs(),
        cluster_with_producers(),
        cluster_with_failures(),
        cluster_with_tokens(),
        levels::feature_level_8::golden_cluster(),
        levels::feature_level_9::golden_cluster(),
        levels::shares::golden_cluster(),
        queues::schedule::golden().0,
        queues::undo::golden().1,
        transactions::formats::golden_cluster(),
        usage::golden_cluster(),
    ];
    clusters.into_iter().map(|cluster| cluster.state).collect()
}

#[test]
fn rows_that_decide_nothing_are_dropped() {
    let cases: [(State, &[&str], &[&str], &str); 2] = [
        (
            cluster_with_failures().state,
            &["queue_runs", "queue_kept_runs"],
            &["queue_errors"],
            "error texts of queue",
        ),
        (
            usage::golden_cluster().state,
            &["usage"],
            &["topic_usage", "token_usage", "usage_reporters"],
            "usage",
        ),
    ];
    for (state, removed, dependent, part) in cases {
        let frames = without(&state, removed);
        assert!(!salvage(&frames, Tolerance::Strict).unwrap_err().is_damage());
        let (read, dropped) = salvage(&frames, Tolerance::Informative).unwrap();
        assert!(
            !dropped.is_empty() && dropped.iter().all(|rows| rows.part.starts_with(part) && !rows.decides)
        );
        let (expected, _) =
            salvage(&without(&state, &[removed, dependent].concat()), Tolerance::Strict).unwrap();
        assert!(snapshot_bytes(&read) == snapshot_bytes(&expected), "{part}");
    }
}

#[test]
fn progress_is_named_and_dropped_only_on_request() {
    let state = cluster_with_failures().state;
    let frames = without(&state, &["queues"]);
    let refused = salvage(&frames, Tolerance::Informative).unwrap_err();
    let (read, dropped) = salvage(&frames, Tolerance::Progress).unwrap();
    let [queue] = &dropped[..] else { panic!("{dropped:?}") };
    assert!(
        queue.decides && queue.part.starts_with("queue ") && refused.to_string().contains(&queue.part),
        "{refused}"
    );
    let mut rest = frames;
    rest.retain(|frame| !name_of(frame).starts_with("queue"));
    assert!(snapshot_bytes(&read) == snapshot_of(&rest));
}

#[test]
fn topics_are_never_dropped() {
    for name in ["topic", "partitions"] {
        let frames = without(&cluster_with_failures().state, &[name]);
        assert!(salvage(&frames, Tolerance::Progress).is_err(), "{name}");
    }
}

#[test]
fn a_consistent_state_needs_no_repair() {
    for mut state in states().into_iter().map(restored) {
        let before = snapshot_bytes(&state);
        assert_eq!(repair(&mut state).unwrap(), []);
        assert!(snapshot_bytes(&state) == before);
    }
}

#[test]
fn a_queue_that_violates_an_invariant_is_dropped_as_a_whole() {
    let mut frames = frames_of(&snapshot_bytes(&cluster_with_tokens().state));
    // Without its position, the queue remembers the death of a message that it has not delivered.
    frames.retain(|frame| !["queue_positions", "queue_runs"].contains(&name_of(frame)));
    let mut state = restored(salvage(&frames, Tolerance::Strict).unwrap().0);
    assert_ne!(invariant::check(&state), [""; 0]);
    let dropped = repair(&mut state).unwrap();
    assert!(
        matches!(&dropped[..], [queue] if queue.decides && queue.part.starts_with("queue ")),
        "{dropped:?}"
    );
    assert_eq!(invariant::check(&state), [""; 0]);
}

/// Each frame of groups, queues, producers and usage is removed, and repeated.
#[test]
fn a_repair_keeps_all_records_and_leaves_a_consistent_state() {
    let kinds = [
        "group",
        "member",
        "classic",
        "offsets",
        "queue",
        "marks",
        "producers",
        "keys",
        "kafka_",
        "usage",
        "jobs",
    ];
    let mut dropped = 0;
    for state in states() {
        let expected = restored(state.clone());
        let frames = frames_of(&snapshot_bytes(&state));
        for (index, frame) in frames.iter().enumerate() {
            let name = name_of(frame);
            if name == "groups" || !kinds.iter().any(|kind| name.starts_with(kind)) {
                continue;
            }
            let removed = [&frames[..index], &frames[index + 1..]].concat();
            for changed in [removed, [&frames[..=index], &frames[index..]].concat()] {
                let (read, rows) =
                    salvage(&changed, Tolerance::Progress).unwrap_or_else(|error| panic!("{name}: {error}"));
                let mut read = restored(read);
                dropped += rows.len() + repair(&mut read).unwrap().len();
                assert_eq!(invariant::check(&read), [""; 0], "{name}");
                assert!(restore::partition_ends(&read).eq(restore::partition_ends(&expected)), "{name}");
                assert_eq!(restore::live_objects(&read), restore::live_objects(&expected), "{name}");
            }
        }
    }
    assert!(dropped > 30, "{dropped}");
}
