//! Runs seeds of the simulation, each in a separate process.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Output};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use carnax_frontend::deliberate_bugs::DeliberateBug as FrontendBug;
use carnax_metadata_state::deliberate_bugs::DeliberateBug as StateBug;
use carnax_platform::entropy::{Entropy, SystemEntropy};
use carnax_platform::telemetry::LogSettings;
use carnax_simulation::{Bug, Counts, Feature};
use clap::Parser;
use clap::builder::PossibleValuesParser;

/// Run the whole system in one process under random faults, and check its promises.
#[derive(Debug, Parser)]
#[command(
    name = "carnax-simulation",
    version,
    after_help = "Examples: carnax-simulation --count 1000 --jobs 2\n          carnax-simulation --seed 42"
)]
struct Arguments {
    /// Run only this seed, in this process
    #[arg(long, conflicts_with_all = ["from", "count", "with"])]
    seed: Option<u64>,

    /// First seed [default: random]
    #[arg(long)]
    from: Option<u64>,

    /// Number of seeds
    #[arg(long, default_value_t = 10)]
    count: usize,

    /// Skip the seeds without this feature; they do not count
    #[arg(long, value_name = "FEATURE")]
    with: Option<Feature>,

    /// Start no more seeds after this time, in seconds
    #[arg(long)]
    seconds: Option<u64>,

    /// Introduce a deliberate bug, which the checker must find
    #[arg(long, value_parser = PossibleValuesParser::new(BUGS.map(|(name, _)| name)))]
    bug: Option<String>,

    /// Keep the clusters of conservation seeds at the feature level of the previous release, whose losses they must find
    #[arg(long)]
    hold_level: bool,

    /// Number of seeds to run at the same time
    #[arg(long, default_value_t = 1)]
    jobs: usize,

    /// Continue after a broken promise
    #[arg(long)]
    all: bool,

    /// Add the event counts to this file (CSV)
    #[arg(long, value_name = "FILE")]
    tally: Option<PathBuf>,

    /// Write the output of each seed that breaks a promise to a file in this folder
    #[arg(long, value_name = "FOLDER")]
    failures: Option<PathBuf>,
}

const BUGS: [(&str, Bug); 52] = [
    ("take-unknown-for-failure", Bug::Frontend(FrontendBug::TakeUnknownForFailure)),
    ("compaction-loses-newest", Bug::Frontend(FrontendBug::CompactionLosesNewest)),
    ("tombstones-ignore-strays", Bug::Frontend(FrontendBug::TombstonesIgnoreStrays)),
    ("forget-duplicates", Bug::State(StateBug::ForgetDuplicates)),
    ("skip-from-check", Bug::State(StateBug::SkipFromCheck)),
    ("give-before-release", Bug::State(StateBug::GiveBeforeRelease)),
    ("deletes-one-grace-early", Bug::State(StateBug::DeletesOneGraceEarly)),
    ("skip-fsync", Bug::State(StateBug::SkipFsync)),
    ("answer-without-quorum", Bug::State(StateBug::AnswerWithoutQuorum)),
    ("ignore-stalled-leader", Bug::State(StateBug::IgnoreStalledLeader)),
    ("vote-without-bucket", Bug::State(StateBug::VoteWithoutBucket)),
    ("require-archived-term", Bug::State(StateBug::RequireArchivedTerm)),
    ("lead-while-unfit", Bug::State(StateBug::LeadWhileUnfit)),
    ("store-clock-stops-appends", Bug::State(StateBug::StoreClockStopsAppends)),
    ("follow-without-witness", Bug::State(StateBug::FollowWithoutWitness)),
    ("retire-too-much", Bug::State(StateBug::RetireTooMuch)),
    ("reuse-offsets", Bug::State(StateBug::ReuseOffsets)),
    ("skip-conditions", Bug::State(StateBug::SkipConditions)),
    ("accept-expired-producers", Bug::State(StateBug::AcceptExpiredProducers)),
    ("accept-gaps", Bug::State(StateBug::AcceptGaps)),
    ("merge-twice", Bug::State(StateBug::MergeTwice)),
    ("rewrite-timestamps", Bug::State(StateBug::RewriteTimestamps)),
    ("ignore-predecessors", Bug::State(StateBug::IgnorePredecessors)),
    ("accept-batch-gaps", Bug::State(StateBug::AcceptBatchGaps)),
    ("keep-generation", Bug::State(StateBug::KeepGeneration)),
    ("flush-falls-behind", Bug::State(StateBug::FlushFallsBehind)),
    ("apply-abandoned-commit", Bug::Frontend(FrontendBug::ApplyAbandonedCommit)),
    ("feed-stays-on-isolated-node", Bug::Frontend(FrontendBug::FeedStaysOnIsolatedNode)),
    ("trust-unconfirmed-tails", Bug::Frontend(FrontendBug::TrustUnconfirmedTails)),
    ("tail-keeps-removed-slices", Bug::State(StateBug::TailKeepsRemovedSlices)),
    ("stay-broker-when-cut-off", Bug::Frontend(FrontendBug::StayBrokerWhenCutOff)),
    ("read-past-stable", Bug::State(StateBug::ReadPastStable)),
    ("ignore-transaction-number", Bug::State(StateBug::IgnoreTransactionNumber)),
    ("ignore-pending-offsets", Bug::State(StateBug::IgnorePendingOffsets)),
    ("stable-as-end", Bug::State(StateBug::StableAsEnd)),
    ("compact-past-stable", Bug::State(StateBug::CompactPastStable)),
    ("forget-deadline", Bug::State(StateBug::ForgetDeadline)),
    ("count-waits", Bug::State(StateBug::CountWaits)),
    ("no-notice-at-commit", Bug::State(StateBug::NoNoticeAtCommit)),
    ("lease-twice", Bug::State(StateBug::LeaseTwice)),
    ("overtake-key", Bug::State(StateBug::OvertakeKey)),
    ("snapshot-forgets-runs", Bug::State(StateBug::SnapshotForgetsRuns)),
    ("retain-past-export", Bug::State(StateBug::RetainPastExport)),
    ("sweep-young-files", Bug::State(StateBug::SweepYoungFiles)),
    ("share-older-export", Bug::Frontend(FrontendBug::ShareOlderExport)),
    ("trust-forwarded-writes", Bug::Frontend(FrontendBug::TrustForwardedWrites)),
    ("keep-dead-bytes", Bug::State(StateBug::KeepDeadBytes)),
    ("leak-dead-letters", Bug::State(StateBug::LeakDeadLetters)),
    ("queues-share-one-limit", Bug::State(StateBug::QueuesShareOneLimit)),
    ("dead-job-frees-key", Bug::State(StateBug::DeadJobFreesKey)),
    ("redrive-loses-id", Bug::State(StateBug::RedriveLosesId)),
    ("rebuild-from-expired-records", Bug::Frontend(FrontendBug::RebuildFromExpiredRecords)),
];

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    match arguments.seed {
        Some(seed) => run_seed(seed, &arguments),
        None => run_seeds(&arguments),
    }
}

#[expect(clippy::print_stdout, reason = "the verdict is the output of this program")]
fn run_seed(seed: u64, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    LogSettings::default().start("off")?;
    let bug = BUGS.iter().find(|(name, _)| Some(*name) == arguments.bug.as_deref()).map(|(_, bug)| *bug);
    let verdict = carnax_simulation::run(seed, bug, arguments.hold_level)?;
    println!("{}", verdict.scenario);
    println!("{}", verdict.summary);
    for breach in &verdict.breaches {
        println!("BROKEN {breach}");
    }
    Ok(if verdict.breaches.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[expect(clippy::print_stdout, reason = "progress and verdicts are the output of this program")]
fn run_seeds(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let from = arguments.from.unwrap_or_else(|| SystemEntropy.next_u64() >> 1);
    let deadline = arguments.seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let seeds = (from..=u64::MAX).filter(|seed| arguments.with.is_none_or(|feature| feature.is_in(*seed)));
    let seeds = Mutex::new(seeds.take(arguments.count));
    let broken = AtomicU64::new(0);
    let sum = Mutex::new(Counts::default());
    let worker = || -> anyhow::Result<()> {
        while deadline.is_none_or(|deadline| Instant::now() < deadline)
            && (arguments.all || broken.load(Ordering::Relaxed) == 0)
        {
            let Some(seed) = seeds.lock().unwrap_or_else(PoisonError::into_inner).next() else { break };
            let output = run_in_new_process(seed, arguments)?;
            let text = String::from_utf8_lossy(&output.stdout);
            let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
            sum.add("seeds", 1);
            for line in text.lines().filter(|line| line.contains("; digest ")) {
                sum.add_all(&Counts::parse(line));
            }
            print!("{text}");
            if !output.status.success() {
                broken.fetch_add(1, Ordering::Relaxed);
                if let Some(folder) = &arguments.failures {
                    fs::create_dir_all(folder)?;
                    fs::write(
                        folder.join(format!("{seed}.txt")),
                        [&output.stdout[..], &output.stderr].concat(),
                    )?;
                }
                print!("{}", String::from_utf8_lossy(&output.stderr));
                println!(
                    "seed {seed} broke a promise; to replay it: \
                     cargo run --profile optimized -p carnax-simulation -- --seed {seed}"
                );
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..arguments.jobs.max(1)).map(|_| scope.spawn(worker)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().map_err(|_| anyhow!("a worker panicked"))?)
    })?;
    let sum = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
    if let Some(file) = &arguments.tally {
        sum.add_to_file(file).with_context(|| format!("failed to update {}", file.display()))?;
    }
    let broken = broken.into_inner();
    println!("from seed {from}: {sum}");
    println!("seeds that broke a promise: {broken}");
    Ok(if broken == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_in_new_process(seed: u64, arguments: &Arguments) -> anyhow::Result<Output> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--seed").arg(seed.to_string());
    if let Some(bug) = &arguments.bug {
        command.arg("--bug").arg(bug);
    }
    command.args(arguments.hold_level.then_some("--hold-level"));
    command.output().with_context(|| format!("failed to start seed {seed}"))
}
