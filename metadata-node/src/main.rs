//! The `carnax-metadata-node` binary.

mod confirmation;
mod standby_command;

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use carnax_metadata_node::{
    ADMIN_TOKEN_VARIABLE, Components, CopyOptions, CopyTarget, Disk, RestoreComponents, RestoreOptions,
    RestoreSettings, Settings,
};
use carnax_metadata_state::deliberate_bugs::{self, DeliberateBug};
use carnax_object_store::{ObjectStoreSettings, location};
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::{Network, TcpNetwork};
use carnax_platform::telemetry::LogSettings;
use carnax_platform::tls::{ClusterTls, ClusterTlsSettings, Part};
use carnax_platform::watchdog::WatchdogSettings;
use carnax_sqs::SqsQueues;
use clap::{Parser, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::confirmation::Confirmation;

/// Applying a log entry allocates many small values at once, which is slow with the allocator of glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const RESTORE: &str = "restore";
const STANDBY: &str = "standby";
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const SERVICE: &str = "carnax-metadata-node";
/// openraft logs every failed message. The node reports changes of the cluster and fatal errors itself.
const LOG_FILTER: &str = "info,openraft=off";
const RUN_EXAMPLE: &str = "Example:
  carnax-metadata-node --dir /var/lib/carnax --node-listen 10.0.0.1:7001 \\
    --bootstrap 10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001 --object-store s3://bucket/prefix";
const RESTORE_EXAMPLE: &str = "Example:
  carnax-metadata-node restore --dir /var/lib/carnax --node-listen 10.0.0.1:7001 \\
    --object-store s3://bucket/prefix";

/// Run a metadata node of Carnax, which assigns offsets and tracks where records are stored.
///
/// To create a new cluster from the bucket after the loss of all disks, see `carnax-metadata-node restore --help`. To
/// keep a copy in another region, see `carnax-metadata-node standby --help`.
#[derive(Debug, Parser)]
#[command(name = "carnax-metadata-node", version, after_help = RUN_EXAMPLE)]
struct Arguments {
    #[command(flatten)]
    settings: Settings,

    /// Show which checks --override-bucket would skip, and exit.
    #[arg(long, requires = "override_bucket", help_heading = None)]
    dry_run: bool,

    /// Bytes of log after which a snapshot is written, for tests and benchmarks.
    #[arg(long, hide = true, value_parser = clap::value_parser!(u64).range(1_024..))]
    snapshot_log_bytes: Option<u64>,

    #[command(next_help_heading = "Logs")]
    #[command(flatten)]
    log: LogSettings,

    #[command(next_help_heading = "Supervision")]
    #[command(flatten)]
    watchdog: WatchdogSettings,
}

/// Create a new cluster from the snapshots and the log archive in the bucket.
///
/// The former cluster must be stopped; it is fenced off permanently. Then the folder of the first node is written. Start
/// a node with this folder; further nodes join with empty folders. The command prints a report of the restored and the
/// lost data. With --into, the cluster is copied instead, and may keep running.
#[derive(Debug, Parser)]
#[command(
    name = "carnax-metadata-node restore",
    bin_name = "carnax-metadata-node restore",
    version,
    after_help = RESTORE_EXAMPLE
)]
struct RestoreArguments {
    #[command(flatten)]
    settings: RestoreSettings,

    #[command(flatten)]
    options: RestoreOptions,

    #[command(flatten)]
    copy: CopyOptions,

    #[command(flatten)]
    confirmation: Confirmation,

    /// Format of the report.
    #[arg(long, default_value = "text", value_name = "text|json")]
    output: Output,

    #[command(flatten)]
    tls: ClusterTlsSettings,

    #[command(flatten)]
    log: LogSettings,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Output {
    Text,
    Json,
}

impl Output {
    fn print(self, report: &(impl std::fmt::Display + serde::Serialize)) -> anyhow::Result<()> {
        let text = match self {
            Self::Text => report.to_string(),
            Self::Json => serde_json::to_string(report)?,
        };
        let text = carnax_platform::terminal::escaped(text);
        writeln!(std::io::stdout(), "{text}").context("failed to write the report")
    }
}

fn main() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("failed to start the runtime")?;
    let result = runtime.block_on(Box::pin(run()));
    // A thread that waits for a hanging disk must not keep the process alive.
    runtime.shutdown_timeout(EXIT_TIMEOUT);
    result
}

async fn run() -> anyhow::Result<()> {
    if carnax_rpc::DELIBERATE_BUGS {
        make_deliberate_bug()?;
    }
    let mut arguments: Vec<_> = std::env::args_os().collect();
    if arguments.get(1).is_some_and(|argument| argument == RESTORE) {
        arguments.remove(0);
        let arguments =
            carnax_platform::arguments::try_parse_from(arguments).unwrap_or_else(|error| error.exit());
        return Box::pin(restore(arguments)).await;
    }
    if arguments.get(1).is_some_and(|argument| argument == STANDBY) {
        arguments.remove(0);
        let command =
            carnax_platform::arguments::try_parse_from(arguments).unwrap_or_else(|error| error.exit());
        return Box::pin(standby_command::run(command)).await;
    }
    let arguments: Arguments = carnax_platform::arguments::parse();
    let _telemetry = arguments.log.start_with_spans(SERVICE, LOG_FILTER)?;
    arguments.watchdog.start();
    carnax_platform::open_files::allow_connections(carnax_platform::rpc::CONNECTIONS_MAX as u64);
    let mut settings = arguments.settings;
    settings.log.snapshot_bytes = arguments.snapshot_log_bytes.unwrap_or(settings.log.snapshot_bytes);
    settings.read_admin_token(std::env::var(ADMIN_TOKEN_VARIABLE).ok())?;
    let store_settings = ObjectStoreSettings { s3_path_style: settings.s3_path_style, s3_hedging: false };
    let object_store = carnax_object_store::open(&settings.object_store, &store_settings).await?;
    let components = Components {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        network: Arc::new(TcpNetwork),
        object_store,
        queues: Arc::new(SqsQueues::default()),
        disk: Disk::Directory(settings.dir.clone()),
    };
    if arguments.dry_run {
        return Output::Text.print(&carnax_metadata_node::preview_override(&components).await?);
    }

    let shutdown = cancelled_by_signal()?;
    let listening = |addresses: carnax_metadata_node::Listening| {
        tracing::info!(node = %addresses.node, http = %addresses.http, "listening");
    };
    carnax_metadata_node::run(settings, components, shutdown, listening).await.context("metadata node failed")
}

async fn restore(arguments: RestoreArguments) -> anyhow::Result<()> {
    arguments.log.start(LOG_FILTER)?;
    let settings = arguments.settings;
    let store_settings = ObjectStoreSettings { s3_path_style: settings.s3_path_style, s3_hedging: false };
    let components = RestoreComponents {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        object_store: carnax_object_store::open(&settings.object_store, &store_settings).await?,
        disk: Disk::Directory(settings.dir.clone()),
    };
    let network: Arc<dyn Network> =
        match ClusterTls::open(&arguments.tls, Part::Node, Arc::clone(&components.clock))? {
            Some(tls) => Arc::new(tls.network(Arc::new(TcpNetwork))),
            None => Arc::new(TcpNetwork),
        };
    let (options, CopyOptions { into, until }) = (arguments.options, arguments.copy);
    let restored = if into.is_none() && until.is_none() {
        let restore = |options| {
            Box::pin(carnax_metadata_node::restore_with(
                &settings,
                options,
                &components,
                Arc::clone(&network),
            ))
        };
        if !options.dry_run && arguments.confirmation.is_needed() {
            let report =
                restore(RestoreOptions { dry_run: true, ..options }).await.context("restore failed")?;
            if let Some(refusal) = report.refusals.first() {
                anyhow::bail!("restore failed: {refusal}");
            }
            let question = format!("stop {} permanently, and restore this state?", report.source());
            arguments.confirmation.ask(&report, &question)?;
        }
        let left = "the former cluster may be fenced already: run it again";
        until_interrupted(restore(options), (!options.dry_run).then_some(left)).await?
    } else {
        anyhow::ensure!(
            into.is_some() || options.dry_run,
            "--until needs --into with a new place for the restored cluster, or --dry-run"
        );
        let mut target = None;
        if let Some(url) = into {
            let is_inside =
                format!("{}/", location(&url)).starts_with(&format!("{}/", location(&settings.object_store)));
            anyhow::ensure!(!is_inside, "--into must be outside of --object-store");
            target = Some(CopyTarget { store: carnax_object_store::open(&url, &store_settings).await?, url });
        }
        let left = (!options.dry_run)
            .then_some("the cluster is unchanged, and the copy is unfinished: run it again");
        let copying = carnax_metadata_node::restore_copy(&settings, options, &components, until, target);
        until_interrupted(Box::pin(copying), left).await?
    };
    let restored = restored.context("restore failed")?;
    arguments.output.print(&restored)?;
    if let Some(refusal) = restored.refusals.first().filter(|_| !restored.is_backup_test) {
        anyhow::bail!("the restore would be refused: {refusal}");
    }
    anyhow::ensure!(
        restored.complete || !restored.dry_run,
        "the bucket is incomplete: see docs/reference/restore.md#the-bucket-is-incomplete"
    );
    Ok(())
}

/// After Ctrl-C, fails with a description of what is `left` behind.
async fn until_interrupted<T>(restoring: impl Future<Output = T>, left: Option<&str>) -> anyhow::Result<T> {
    let ended = cancelled_by_signal()?.run_until_cancelled(restoring).await;
    ended.with_context(|| format!("restore interrupted: {}", left.unwrap_or("nothing has changed")))
}

/// For the tests of recovery. Shipped programs are built without the feature `deliberate-bugs`, and ignore the variable.
fn make_deliberate_bug() -> anyhow::Result<()> {
    let Some(name) = std::env::var_os("CARNAX_DELIBERATE_BUG") else { return Ok(()) };
    deliberate_bugs::make(match name.to_str() {
        Some("write-bad-snapshots") => DeliberateBug::WriteBadSnapshots,
        Some("panic-in-apply") => DeliberateBug::PanicInApply,
        Some("skip-read-back") => DeliberateBug::SkipReadBack,
        _ => anyhow::bail!("unknown deliberate bug: {}", name.display()),
    });
    Ok(())
}

/// Returns a token that Ctrl-C or SIGTERM cancels, instead of ending the process.
fn cancelled_by_signal() -> anyhow::Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot handle signals")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot handle signals")?;
    let token = CancellationToken::new();
    let guard = token.clone().drop_guard();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        drop(guard);
    });
    Ok(token)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn documented_settings_are_current() {
        carnax_tidy::check_settings(Arguments::command());
        let mut commands = vec![RestoreArguments::command()];
        for command in standby_command::Command::command().get_subcommands() {
            let name = format!("carnax-metadata-node standby {}", command.get_name());
            commands.push(command.clone().name(&*name.leak()));
        }
        carnax_tidy::check_server_commands(commands);
    }

    #[test]
    fn every_command_that_can_give_data_up_has_a_dry_run_and_asks() {
        const KEEP_DATA: [&str; 2] = ["status", "fence"];
        let standby = standby_command::Command::command();
        for command in standby.get_subcommands().chain([&RestoreArguments::command()]) {
            let has = |option| command.get_arguments().any(|argument| argument.get_long() == Some(option));
            let name = command.get_name();
            assert_eq!(has("dry-run") && has("yes"), !KEEP_DATA.contains(&name), "{name}");
        }
    }
}
