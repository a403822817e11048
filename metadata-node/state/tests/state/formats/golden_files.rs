//! Log entries and snapshots against their golden files: bytes that earlier builds wrote must remain readable, and the
//! same data must always give the same bytes.

mod levels_1_to_4;
mod maintenance;

use std::path::PathBuf;

use carnax_core::id::PageId;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, invariant};

pub(crate) use self::levels_1_to_4::{cluster_with_jobs, cluster_with_producers, log_entry};
pub(crate) use self::maintenance::cluster_with_maintenance;
use crate::inline::rate;
use crate::kafka_producers::{interruptions, links};
use crate::levels::{
    acls, configured_token, ended_access, feature_level_7, feature_level_8, feature_level_9,
    feature_level_10, feature_level_11, shares,
};
use crate::log::mirrors;
use crate::maintenance::erasure::keys;
use crate::maintenance::tables;
use crate::support::{Cluster, START, read_snapshot, snapshot_bytes};
use crate::{queues, registry, tokens, transactions, usage};

/// The content of a pair of golden files.
struct Example {
    /// The end of the file names.
    suffix: &'static str,
    entry: Entry,
    cluster: Cluster,
    /// Tables that must have rows in the snapshot.
    tables: &'static [&'static str],
}

fn example(suffix: &'static str, entry: Entry, cluster: Cluster, tables: &'static [&'static str]) -> Example {
    Example { suffix, entry, cluster, tables }
}

/// For a file that is older than the frame.
fn without_endings(mut cluster: Cluster) -> Cluster {
    let mut frames = super::snapshots::frames_of(&snapshot_bytes(&cluster.state));
    frames.retain(|frame| !frame[2..].starts_with(b"queue_endings"));
    cluster.state = read_snapshot(&super::snapshots::snapshot_of(&frames)).unwrap();
    cluster
}

fn examples() -> Vec<Example> {
    examples_until_level_11().into_iter().chain(later_examples()).chain(examples_of_level_16()).collect()
}

fn examples_until_level_11() -> Vec<Example> {
    vec![
        example("", log_entry(), levels_1_to_4::cluster(), &[]),
        example("-level-2", levels_1_to_4::producer_entry(), cluster_with_producers(), &[]),
        example("-groups", levels_1_to_4::group_entry(), levels_1_to_4::cluster_with_groups(), &[]),
        example("-wakeups", levels_1_to_4::wakeup_entry(), levels_1_to_4::cluster_with_wakeups(), &[]),
        example("-jobs", levels_1_to_4::job_entry(), cluster_with_jobs(), &[]),
        example(
            "-maintenance",
            maintenance::entry(),
            cluster_with_maintenance(),
            &["rewritten", "seats", "compactions", "dead"],
        ),
        example("-tokens", tokens::golden_entry(), tokens::golden_cluster(), &["access_tokens"]),
        example(
            "-usage",
            usage::golden_entry(),
            usage::golden_cluster(),
            &["usage", "topic_usage", "token_usage", "usage_reporters"],
        ),
        example(
            "-level-7",
            feature_level_7::golden_entry(),
            feature_level_7::golden_cluster(),
            &["former_types", "leases", "slice_ceiling"],
        ),
        example(
            "-level-8",
            feature_level_8::golden_entry(),
            feature_level_8::golden_cluster(),
            &["classic_group", "classic_member", "last_kafka_producer", "kafka_producers", "kafka_batches"],
        ),
        example(
            "-level-9",
            feature_level_9::golden_entry(),
            feature_level_9::golden_cluster(),
            &["is_away", "releasing_since"],
        ),
        example(
            "-level-10",
            feature_level_10::golden_entry(),
            feature_level_10::golden_cluster(),
            &["inline", "inline_window"],
        ),
        example(
            "-level-11",
            feature_level_11::golden_entry(),
            feature_level_11::golden_cluster(),
            &["last_kafka_producer_at_deletion"],
        ),
    ]
}

fn later_examples() -> Vec<Example> {
    vec![
        example(
            "-transactions",
            transactions::formats::golden_entry(),
            transactions::formats::golden_cluster(),
            &["transactions", "transaction_parts", "open_ranges", "pending_offsets", "aborted_offsets"],
        ),
        example(
            "-queues",
            queues::golden::entry(),
            queues::golden::cluster(),
            &["queues", "queue_members", "queue_positions", "queue_runs", "workers_of"],
        ),
        example(
            "-schedule",
            queues::schedule::golden().1,
            queues::schedule::golden().0,
            &["marks", "past_marks", "queue_schedule"],
        ),
        example(
            "-queue-failures",
            queues::golden::entry_with_failures(),
            queues::golden::cluster_with_failures(),
            &["paused", "queue_kept_runs", "queue_errors"],
        ),
        example(
            "-queue-tokens",
            queues::golden::entry_with_tokens(),
            queues::golden::cluster_with_tokens(),
            &["owner", "dead_letter_token", "implicit", "deaths", "holes"],
        ),
        example(
            "-registry",
            registry::golden_entry(),
            registry::golden_cluster(),
            &["registry", "schemas", "subjects", "schema_versions"],
        ),
        example(
            "-shares",
            shares::golden_entry(),
            shares::golden_cluster(),
            &["configured_tokens", "idle_transactional_ids", "owners"],
        ),
        example("-acls", acls::golden_entry(), acls::golden_cluster(), &["principals"]),
        example(
            "-ended-access",
            ended_access::golden_entry(),
            ended_access::golden_cluster(),
            &["disabled", "dead_letter_credential", "setter", "filter"],
        ),
        example(
            "-undo",
            queues::undo::golden().0,
            queues::undo::golden().1,
            &["deletion", "closed_before", "queue_bookmark"],
        ),
        example(
            "-inactive-rows",
            queues::undo::golden_of_level_14().0,
            without_endings(queues::undo::golden_of_level_14().1),
            &["rows_stay", "pages", "queue_runs", "queue_kept_runs"],
        ),
        example(
            "-single-messages",
            queues::single::golden().0,
            queues::single::golden().1,
            &["removed", "queue_endings", "queue_bitmaps", "queue_moved", "queue_letters"],
        ),
        example("-once", crate::once_keys::golden().0, crate::once_keys::golden().1, &["once_keys"]),
        example("-identity", queues::identity::golden().0, queues::identity::golden().1, &["queue_copies"]),
        example(
            "-enqueue",
            queues::identity::enqueue::golden().0,
            queues::identity::enqueue::golden().1,
            &["kept_default"],
        ),
        example(
            "-interruptions",
            interruptions::golden().0,
            interruptions::golden().1,
            &["includes_restore", "last_kafka_producer_at_rename", "kafka_batches"],
        ),
        example("-mirrors", mirrors::golden().0, mirrors::golden().1, &["mirrors"]),
        example(
            "-mirror-gaps",
            mirrors::level_14::golden().0,
            mirrors::level_14::golden().1,
            &["first", "skipped", "source_total"],
        ),
        example("-erasures", keys::golden_entry(), keys::golden_cluster(), &["digests"]),
        example("-tables", tables::golden::entry(), tables::golden::cluster(), &["tables"]),
    ]
}

fn examples_of_level_16() -> Vec<Example> {
    vec![
        example(
            "-letter-floor",
            queues::identity::owner::golden().0,
            queues::identity::owner::golden().1,
            &["floor", "once_scans", "abandoned_letters", "turns", "bucket"],
        ),
        example(
            "-key-placement",
            crate::key_placement::golden().0,
            crate::key_placement::golden().1,
            &["strays", "stray_appends"],
        ),
        example("-batch-links", links::golden().0, links::golden().1, &["kafka_batches", "ends_at_rename"]),
        example(
            "-site-token",
            configured_token::golden().0,
            configured_token::golden().1,
            &["inherited_token"],
        ),
        example("-damaged-table", tables::golden::damaged().0, tables::golden::damaged().1, &["is_damaged"]),
        example("-inline-rate", rate::golden().0, rate::golden().1, &["inline_usage", "inline_rate"]),
        example(
            "-transaction-waits",
            transactions::waits::golden().0,
            transactions::waits::golden().1,
            &["transaction_waits"],
        ),
    ]
}

/// The entries of the examples, and those of commands that add no table to snapshots.
fn entries() -> Vec<(&'static str, Entry)> {
    let page_in = Command::PageIn { page: PageId::from_bytes([7; 16]), content: vec![1, 2, 3].into() };
    let page_in =
        Entry { level: FeatureLevel(12), log_time: Timestamp::from_millis(START), commands: vec![page_in] };
    let examples = examples().into_iter().map(|example| (example.suffix, example.entry));
    examples.chain([("-page-in", page_in), ("-columns", super::columns::example())]).collect()
}

pub(crate) fn golden(name: &str) -> PathBuf {
    let folder =
        std::env::var("CARGO_MANIFEST_DIR").unwrap_or_else(|_| env!("CARGO_MANIFEST_DIR").to_owned());
    PathBuf::from(folder).join("golden").join(name)
}

#[test]
fn entries_match_their_golden_files() {
    for (suffix, entry) in entries() {
        let bytes = std::fs::read(golden(&format!("entry-1{suffix}.bin"))).unwrap();
        assert_eq!(Entry::decode(&bytes).unwrap(), entry);
        assert!(entry.encode() == bytes, "entry encoding changed: entry-1{suffix}.bin");
    }
}

#[test]
fn snapshots_match_their_golden_files() {
    for Example { suffix, cluster, tables, .. } in examples() {
        let bytes = std::fs::read(golden(&format!("snapshot-1{suffix}.bin"))).unwrap();
        let state = read_snapshot(&bytes).unwrap();
        assert_eq!(invariant::check(&state), Vec::<String>::new());
        assert!(snapshot_bytes(&state) == bytes, "snapshot encoding changed: snapshot-1{suffix}.bin");
        assert!(snapshot_bytes(&cluster.state) == bytes, "state changed: snapshot-1{suffix}.bin");
        for table in tables {
            let has_rows = bytes.windows(table.len()).any(|part| part == table.as_bytes());
            assert!(has_rows, "no rows in table {table}: snapshot-1{suffix}.bin");
        }
    }
}

#[test]
#[ignore = "writes the golden files; run it once for a new version"]
fn write_golden_files() {
    for (suffix, entry) in entries() {
        std::fs::write(golden(&format!("entry-1{suffix}.bin")), entry.encode()).unwrap();
    }
    for Example { suffix, cluster, .. } in examples() {
        let snapshot = snapshot_bytes(&cluster.state);
        std::fs::write(golden(&format!("snapshot-1{suffix}.bin")), snapshot).unwrap();
    }
}
