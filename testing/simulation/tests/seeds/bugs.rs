//! The checker finds each deliberate bug.

use std::io::Write;

use super::{FEATURE_SEEDS, NO_PROGRESS, TAILS, for_each, simulate, text};

/// Seeds in which a deliberate bug may break only other promises than the expected one.
const OTHER_ERRORS_MAX: usize = 10;

/// A deliberate bug, which the checker must find.
struct Bug {
    name: &'static str,
    /// The start of the expected error.
    expected: &'static str,
    /// The first of up to 40 seeds. It should find the bug at once, and be fast: see `tick` and `faults_end` in its
    /// output.
    first_seed: u64,
    /// The feature that a seed must have to be run.
    feature: Option<&'static str>,
}

const fn bug(name: &'static str, expected: &'static str, first_seed: u64) -> Bug {
    Bug { name, expected, first_seed, feature: None }
}

/// A bug that a large share of the seeds with a feature find, so that its first seed only saves time.
const fn bug_with(name: &'static str, expected: &'static str, feature: &'static str) -> Bug {
    Bug { name, expected, first_seed: FEATURE_SEEDS, feature: Some(feature) }
}

/// A bug of transactions or queues.
const fn bug_in_pipeline(name: &'static str, expected: &'static str, first_seed: u64) -> Bug {
    Bug { name, expected, first_seed, feature: Some("pipeline") }
}

const BUGS: [Bug; 55] = [
    // In the metadata nodes.
    bug("forget-duplicates", "the state", 10_000_005),
    bug("skip-from-check", "exactly once", 2_000_034),
    bug("give-before-release", "groups", 2_000_006),
    // With debug assertions, openraft finds this bug itself.
    bug("skip-fsync", "", 2_000_016),
    Bug { first_seed: 12_000_110, ..bug_with("answer-without-quorum", "P3", "isolated-node") },
    Bug { first_seed: 28_000_269, ..bug_with("follow-without-witness", "messages", "wrong-clocks") },
    bug("retire-too-much", "retention", 10_000_020),
    bug("reuse-offsets", "P", 2_000_066),
    bug("skip-conditions", "P4", 2_000_011),
    bug("accept-gaps", "P", 2_000_010),
    Bug { first_seed: 24_000_018, ..bug_with("accept-expired-producers", "P5", "temporary-producers") },
    bug("rewrite-timestamps", "timestamps", 10_000_041),
    Bug { first_seed: 12_000_002, ..bug_with("accept-batch-gaps", "P5", "kafka") },
    Bug { first_seed: 35_000_032, ..bug_with("ignore-predecessors", "P1", "returning-producers") },
    Bug { first_seed: 12_000_001, ..bug_with("keep-generation", "groups", "kafka") },
    bug_with("flush-falls-behind", "backlog", "backlog"),
    Bug { first_seed: 40_000_000, ..bug_with("vote-without-bucket", "archive", "older-folders") },
    Bug { first_seed: 40_000_005, ..bug_with("vote-without-bucket", "fence", "returning-primary") },
    Bug { first_seed: 40_000_010, ..bug_with("ignore-stalled-leader", NO_PROGRESS, "large-packets") },
    Bug { first_seed: 39_000_648, ..bug_with("lead-while-unfit", "progress", "restarts") },
    Bug { first_seed: 39_000_212, ..bug_with("require-archived-term", "progress", "restarts") },
    Bug { first_seed: 39_000_502, ..bug_with("store-clock-stops-appends", "progress", "restarts") },
    // In the frontends and in maintenance.
    Bug {
        first_seed: 12_000_092,
        ..bug_with("apply-abandoned-commit", "committed offsets", "paused-frontend")
    },
    Bug {
        first_seed: 12_000_110,
        ..bug_with("feed-stays-on-isolated-node", "service: event stream", "isolated-node")
    },
    Bug {
        first_seed: 12_000_070,
        ..bug_with("stay-broker-when-cut-off", "service: Kafka", "frontend-without-store")
    },
    bug("trust-unconfirmed-tails", "P3", TAILS),
    bug_in_pipeline("tail-keeps-removed-slices", "isolation", 13_000_000),
    bug("take-unknown-for-failure", "P", 2_000_097),
    bug("merge-twice", "the state", 7_000_007),
    bug("deletes-one-grace-early", "P8", 2_000_046),
    bug("compaction-loses-newest", "P", 2_000_008),
    Bug {
        first_seed: 41_005_225,
        ..bug_with("tombstones-ignore-strays", "conservation: old value returned", "conservation")
    },
    // In transactions.
    bug_in_pipeline("read-past-stable", "isolation", 13_000_000),
    bug_in_pipeline("ignore-transaction-number", "transactions", 13_000_026),
    bug_in_pipeline("ignore-pending-offsets", "exactly once", 13_000_142),
    bug_in_pipeline("stable-as-end", "P3", 13_000_045),
    bug_in_pipeline("compact-past-stable", "compaction", 13_000_013),
    bug_in_pipeline("forget-deadline", "the simulation did not end: committed reads", 13_000_013),
    bug_in_pipeline("count-waits", "the simulation did not end: waits count", 13_000_004),
    bug_in_pipeline("no-notice-at-commit", "service: a commit did not wake", 13_000_000),
    // In queues.
    bug_in_pipeline("lease-twice", "leases", 13_000_002),
    bug_in_pipeline("overtake-key", "order", 13_000_004),
    Bug { first_seed: 13_000_011, ..bug_with("snapshot-forgets-runs", "messages", "pipeline-restore") },
    // The watcher finds it before any node reads a snapshot.
    bug_in_pipeline("snapshot-forgets-runs", "the state: after entry", 13_000_004),
    // In tables.
    Bug { first_seed: 14_000_001, ..bug_with("retain-past-export", "T1", "tables") },
    Bug { first_seed: 14_000_051, ..bug_with("share-older-export", "T2", "tables") },
    Bug { first_seed: 14_000_128, ..bug_with("sweep-young-files", "T4", "tables") },
    // Where features meet.
    Bug { first_seed: 15_000_016, ..bug_with("keep-dead-bytes", "erasure", "erasure") },
    Bug { first_seed: 15_000_004, ..bug_with("leak-dead-letters", "access", "tokens") },
    Bug { first_seed: 15_000_119, ..bug_with("queues-share-one-limit", "limits", "full-queues") },
    Bug { first_seed: 15_000_153, ..bug_with("rebuild-from-expired-records", "T1: table", "expiring-keys") },
    Bug {
        first_seed: 23_000_070,
        ..bug_with("dead-job-frees-key", "the simulation did not end: once keys", "once-keys")
    },
    Bug {
        first_seed: 23_000_000,
        ..bug_with("redrive-loses-id", "the simulation did not end: job ids", "once-keys")
    },
    Bug { first_seed: 17_000_571, ..bug_with("trust-forwarded-writes", "mirrors", "mirrors") },
    Bug { first_seed: 17_000_230, ..bug_with("skip-conditions", "mirrors", "mirrors") },
];

#[test]
#[ignore = "slow"]
fn slow_all_deliberate_bugs_are_found() {
    for_each(&BUGS, |Bug { name, expected, first_seed, feature }| {
        let mut from = *first_seed;
        let mut runs = 0;
        for _ in 0..OTHER_ERRORS_MAX {
            let first = from.to_string();
            let mut arguments = vec!["--from", &first, "--count", "40", "--bug", name];
            arguments.extend(feature.iter().flat_map(|feature| ["--with", *feature]));
            let output = text(&simulate(&arguments));
            let broken = output.lines().find_map(|line| line.split_once(" broke a promise; "));
            let (seed, _) = broken.unwrap_or_else(|| panic!("{name} was not found:\n{output}"));
            runs += output.lines().filter(|line| line.contains("; digest ")).count();
            if expected.is_empty() || output.contains(&format!("BROKEN {expected}")) {
                if runs > 1 {
                    writeln!(std::io::stderr(), "{name} took {runs} seeds: start with {seed}").unwrap();
                }
                return;
            }
            from = seed.trim_start_matches("seed ").parse::<u64>().unwrap() + 1;
        }
        panic!("{name} was found before seed {from}, but never as {expected}");
    });
}
