//! Runs acceptance scenarios at full size.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use carnax_acceptance::binaries::{Binaries, use_folder};
use carnax_acceptance::flights::Flights;
use carnax_acceptance::isolation;
use carnax_acceptance::scenario::Scenario;
use carnax_acceptance::setup::{BenchmarkPart, OtherPrograms, Settings};
use carnax_platform::telemetry::LogSettings;
use clap::{Parser, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};

/// Test a cluster of real processes on loopback while servers are killed, paused and replaced.
#[derive(Debug, Parser)]
#[command(name = "carnax-acceptance", version, after_help = "Example: carnax-acceptance chaos --rounds 200")]
struct Arguments {
    /// Scenarios to run, one after the other [default: all]
    #[arg(value_enum, hide_default_value = true)]
    scenarios: Vec<Scenario>,
    /// Flights to write: one JSON object per line, optionally gzipped [default: the sample in the sources]
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Size of each scenario, in the unit given in its description [default: depends on the scenario]
    #[arg(long, value_name = "N")]
    rounds: Option<usize>,
    /// Records per batch of a group member; producers send a tenth of it per request
    #[arg(long, value_name = "N", default_value_t = 500)]
    chunk: usize,
    /// Folder of the programs to test [default: $CARNAX_BIN_DIR, or those of this build, which are built if necessary]
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Folder of the previous version, for `upgrade` and `benchmark` [default for `upgrade`: this build with a lower feature level]
    #[arg(long, value_name = "DIR")]
    old_bin_dir: Option<PathBuf>,
    /// Seed of the random faults
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Folder for the measurements of `steady` (CSV)
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// SeaweedFS, the object store of `benchmark`; without it, only latency is measured
    #[arg(long, value_name = "PROGRAM")]
    weed: Option<PathBuf>,
    /// Folder for the data of SeaweedFS, so that it does not share a disk with the metadata nodes [default: the temporary folder]
    #[arg(long, value_name = "DIR")]
    store_dir: Option<PathBuf>,
    /// nginx, a reference for `benchmark`
    #[arg(long, value_name = "PROGRAM")]
    nginx: Option<PathBuf>,
    /// The command line tool of S2, a reference for `benchmark`
    #[arg(long, value_name = "PROGRAM")]
    s2: Option<PathBuf>,
    /// Comparisons of `benchmark` [default: all]
    #[arg(long, value_enum, value_name = "PART,…", value_delimiter = ',')]
    parts: Vec<BenchmarkPart>,
    /// Workloads of the part `kafka`; an unknown name lists them [default: all]
    #[arg(long, value_name = "ROW,…", value_delimiter = ',')]
    rows: Vec<String>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if arguments.scenarios.iter().any(|scenario| matches!(scenario, Scenario::Chaos | Scenario::Benchmark)) {
        // Before any thread is started.
        isolation::enter()?;
    }
    LogSettings::default().start("warn,s3s=off")?;
    tokio::runtime::Runtime::new().context("failed to start the runtime")?.block_on(run(arguments))
}

async fn run(arguments: Arguments) -> Result<()> {
    if let Some(folder) = &arguments.bin_dir {
        use_folder(std::path::absolute(folder)?);
    }
    let binaries = Binaries::of_this_build()?;
    let old_binaries = arguments.old_bin_dir.as_deref().map(Binaries::in_folder).transpose()?;
    let flights = arguments.input.as_deref().map_or_else(Flights::sample, Flights::read)?;
    let flights = Arc::new(flights);
    let scenarios = match arguments.scenarios.as_slice() {
        [] => Scenario::value_variants(),
        named => named,
    };
    let mut interrupt = signal(SignalKind::interrupt()).context("failed to listen for SIGINT")?;
    let mut terminate = signal(SignalKind::terminate()).context("failed to listen for SIGTERM")?;
    for scenario in scenarios {
        let settings = Settings {
            binaries: binaries.clone(),
            old_binaries: old_binaries.clone(),
            flights: Arc::clone(&flights),
            rounds: arguments.rounds.unwrap_or_else(|| scenario.default_rounds()),
            chunk: arguments.chunk.max(1),
            seed: arguments.seed,
            output: arguments.output.clone(),
            other_programs: OtherPrograms {
                weed: arguments.weed.clone(),
                store_dir: arguments.store_dir.clone(),
                nginx: arguments.nginx.clone(),
                s2: arguments.s2.clone(),
            },
            parts: arguments.parts.clone(),
            rows: arguments.rows.clone(),
        };
        // A signal drops the scenario, which kills all of its processes.
        let report = tokio::select! {
            report = scenario.run(&settings) => report.with_context(|| format!("{scenario:?} failed"))?,
            _ = interrupt.recv() => bail!("interrupted"),
            _ = terminate.recv() => bail!("terminated"),
        };
        write!(std::io::stdout(), "{report}").context("failed to print the report")?;
    }
    Ok(())
}
