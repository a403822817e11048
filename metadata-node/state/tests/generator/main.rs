//! Random entries with all commands, applied directly to the state.
//!
//! Each seed starts a cluster with some features, a few shared names, tiny thresholds and a feature level from 12 on. After
//! each entry, jobs, their identities and records must be conserved, and a twin must have decided the same. After most, the tails of a feed must give the plans of the state, and an agenda the work of a full scan. The *full check* adds the invariants,
//! compares the snapshots of both, and reloads the twin. A failure is shrunk, and prints the command that repeats it.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `GENERATOR_SEED` | the first seed | 0 |
//! | `GENERATOR_ENTRIES` | the number of entries, 250 to a seed | until each command has succeeded |
//! | `GENERATOR_CHECK_EVERY` | the entries from one full check to the next | 1; 25 without a number of entries |
//! | `GENERATOR_STEPS` | only these steps of the seed, separated by commas | all |
//! | `GENERATOR_FAULT` | a [`FrozenFault`] that is not tolerated, `ReadMarksEarly` or `TailKeepsRemovedSlices` | none |
//!
//! Thresholds and deliberate bugs affect the whole process. To use more cores, start processes with distant seeds.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests may")]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests read variables and start processes"
)]

mod agenda;
mod change;
mod clients;
mod commands;
mod coverage;
mod draw;
mod identity;
mod jobs;
mod random;
mod records;
mod released_proposer;
mod run;
mod scenario;
mod shrink;
mod tails;

use std::env;
use std::fmt::Debug;
use std::process::Command;
use std::str::FromStr;

use carnax_metadata_state::deliberate_bugs::{self, DeliberateBug};

use crate::commands::Mix;
use crate::coverage::Coverage;
use crate::draw::parse;
use crate::run::Run;
use crate::scenario::{FrozenFault, Scenario};

const SEED_STEPS: u64 = 250;
/// A run without a number of entries has reached each command long before.
const ENTRIES_MAX: u64 = 50_000;
/// A run of this length has to reach each command and each resumed step.
const COMPLETE_ENTRIES: u64 = 200_000;

fn variable<T: FromStr<Err: Debug>>(name: &str) -> Option<T> {
    env::var(name).ok().map(|value| parse(&value))
}

#[test]
fn random_entries_pass_all_checks() {
    let hunted: Option<FrozenFault> = match variable::<String>("GENERATOR_FAULT").as_deref() {
        Some("ReadMarksEarly") => {
            deliberate_bugs::make(DeliberateBug::ReadMarksEarly);
            None
        }
        Some("TailKeepsRemovedSlices") => {
            deliberate_bugs::make(DeliberateBug::TailKeepsRemovedSlices);
            None
        }
        name => name.map(parse),
    };
    let first = variable("GENERATOR_SEED").unwrap_or(0);
    if let Some(steps) = variable::<String>("GENERATOR_STEPS") {
        return replay(&Scenario::new(first, hunted), &Vec::from_iter(steps.split(',').map(parse)));
    }
    let entries: Option<u64> = variable("GENERATOR_ENTRIES");
    let check_every = variable("GENERATOR_CHECK_EVERY").unwrap_or(if entries.is_some() { 1 } else { 25 });
    let (steps, mut coverage) = (Vec::from_iter(0..SEED_STEPS), Coverage::new());
    for seed in first.. {
        let is_complete = entries.is_none() && coverage.missed_commands().is_empty();
        if is_complete || coverage.entries >= entries.unwrap_or(ENTRIES_MAX) {
            println!("seeds {first} to {}: {coverage}", seed - 1);
            break;
        }
        let scenario = Scenario::new(seed, hunted);
        if entries.is_none() && !Mix::new(&scenario).has_any(&coverage.missed_commands()) {
            continue;
        }
        if let Err((position, violation)) = Run::new(&scenario).take(&steps, check_every, &mut coverage) {
            println!(
                "seed {seed} fails in step {position}, after {} entries: {violation:?}",
                coverage.entries
            );
            let (position, violation) =
                shrink::first_violation(&scenario, &steps, 1).unwrap_or((position, violation));
            replay(&scenario, &shrink::shrink(&scenario, steps[..=position].to_vec(), violation.rule));
            panic!("{violation:?}: only with GENERATOR_SEED={seed} GENERATOR_CHECK_EVERY={check_every}");
        }
    }
    if entries.is_none_or(|entries| entries >= COMPLETE_ENTRIES) {
        assert_eq!(coverage.missed_commands(), [""; 0], "commands that never succeeded");
        assert!(entries.is_none() || coverage.missed_steps().is_empty(), "some steps were never resumed");
    }
}

/// Prints the entries of some steps, and fails if they do.
fn replay(scenario: &Scenario, steps: &[u64]) {
    let mut run = Run::new(scenario);
    run.trace = Some(Vec::new());
    let taken = run.take(steps, 1, &mut Coverage::new());
    println!("{scenario:?}\n{}", run.trace.unwrap().join("\n"));
    let Err((_, violation)) = taken else { return };
    let fault =
        env::var("GENERATOR_FAULT").map(|name| format!("GENERATOR_FAULT={name} ")).unwrap_or_default();
    let steps = Vec::from_iter(steps.iter().map(u64::to_string)).join(",");
    println!("violated: {}: {}", violation.rule, violation.detail);
    println!(
        "repeat: {fault}GENERATOR_SEED={} GENERATOR_STEPS={steps} cargo test -p carnax-metadata-state --test generator",
        scenario.seed
    );
    panic!("{}", violation.rule);
}

/// Runs the generator in another process, where it must fail. Returns its output.
fn failure<'a>(variables: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut command = Command::new(env::current_exe().unwrap());
    let output = command
        .args(["--exact", "random_entries_pass_all_checks"])
        .env_clear()
        .envs(variables)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(!output.status.success(), "the fault was not found: {text}");
    text
}

/// Checks that a search from the first seed finds a fault, and that the printed command repeats it.
fn finds(fault: &str, rules: &[&str], cause: &str) {
    let found = failure([
        ("GENERATOR_FAULT", fault),
        ("GENERATOR_ENTRIES", "150000"),
        ("GENERATOR_CHECK_EVERY", "5"),
    ]);
    let line =
        |text: &str, start: &str| text.lines().find_map(|line| line.strip_prefix(start)).unwrap().to_owned();
    let (violated, repeat) = (line(&found, "violated: "), line(&found, "repeat: "));
    assert!(rules.iter().any(|rule| violated.contains(rule)) && found.contains(cause), "{found}");
    let repeated = failure(repeat.split(' ').filter_map(|word| word.split_once('=')));
    assert_eq!(line(&repeated, "violated: "), violated);
    println!("seed {}\n{repeat}", line(&found, "seed "));
}

#[test]
#[ignore = "slow"]
fn slow_finds_that_a_checkpoint_of_level_1_damages_queues_or_groups_at_level_13() {
    // The checkpoint continues any unfinished work under the wrong rules, so the first symptom depends on the seeds.
    let rules = ["jobs vanished", "errors_have_messages", "kafka_members_are_valid"];
    finds("CheckpointOfLowerLevel", &rules, "level: FeatureLevel(1),");
}

#[test]
#[ignore = "slow"]
fn slow_finds_that_an_undeletion_changes_a_queue_at_level_13() {
    finds(
        "DeletionCopiesSomeJobs",
        &["a finished job runs again", "a job moved back", "jobs vanished"],
        "UndeleteTopic",
    );
}

#[test]
#[ignore = "slow"]
fn slow_finds_that_rewrites_postpone_retention_at_level_13() {
    finds("RewriteRestartsRetention", &["expired records are not due"], "ReplaceSlices");
}

#[test]
#[ignore = "slow"]
fn slow_finds_that_once_keys_ignore_their_jobs_at_level_14() {
    finds("OnceKeyIgnoresItsJob", &["once key"], "OnceKey {");
}

#[test]
#[ignore = "slow"]
fn slow_finds_a_snapshot_whose_scheduled_records_cannot_be_read() {
    finds("ReadMarksEarly", &["marks in an unknown partition"], "ScheduleBlock");
}

#[test]
#[ignore = "slow"]
fn slow_finds_a_tail_that_keeps_removed_slices() {
    finds("TailKeepsRemovedSlices", &["a tail gives another plan"], "TailFetch {");
}
