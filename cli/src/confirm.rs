//! The one rule for commands that destroy data: `--dry-run` prints the plan, a user at a terminal sees it before the question, and a
//! script gets it on standard error. Each plan names its cluster.
//!
//! A script needs `--yes` if the removal is a side effect, because its author may not know of it.
//!
//! Design: `docs/dev/design/dry-runs.md`.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use carnax::admin::{Destruction, DryRun};
use carnax::{Admin, RequestError};
use carnax_platform::terminal;
use clap::Args;
use indicatif::HumanBytes;
use serde_json::json;
use tokio::time::timeout;

use crate::output::{Output, message, printable};
use crate::words::number;

/// How long a script waits for the counts.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Confirmation {
    /// Make all checks and count what would be removed, but change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not count or ask first; without a terminal, a removal that is only a side effect needs this
    #[arg(long, short)]
    yes: bool,
}

impl Confirmation {
    /// The confirmation of a command that has `--yes`, but no dry run.
    pub(crate) fn without_dry_run(yes: bool) -> Self {
        Self { dry_run: false, yes }
    }

    /// Whether a user can answer a question.
    pub(crate) fn is_needed(self) -> bool {
        !self.yes && !self.dry_run && terminal::is_interactive()
    }

    /// Whether a side effect of the command must be confirmed.
    pub(crate) fn is_missing(self) -> bool {
        !self.yes && !self.dry_run
    }

    /// Returns whether to make the call, which `action` describes. It prints the result of a dry run.
    ///
    /// # Errors
    /// The user has not agreed, or the call would fail.
    pub(crate) async fn allows(
        self,
        admin: &Admin,
        call: Destruction<'_>,
        action: &str,
        out: &mut Output,
    ) -> anyhow::Result<bool> {
        if self.yes && !self.dry_run {
            return Ok(true);
        }
        let is_script = self.is_missing() && !self.is_needed();
        if is_script && is_named_removal(call) {
            // A script goes on in any case, and the call itself reports a refusal.
            let _late = timeout(SCRIPT_TIMEOUT, announce(admin, call, action)).await;
            return Ok(true);
        }

        // Most changes of settings remove nothing.
        let is_change = matches!(call, Destruction::AlterTopic(..) | Destruction::AlterSettings(_));
        match admin.dry_run(call).await {
            Ok(counts) if is_change && !self.dry_run && is_harmless(&counts) => Ok(true),
            // A note without counts describes a shorter grace period or pause, which is what the command names.
            Ok(counts) if is_change && is_script && removes_nothing(&counts) => {
                print_plan(admin, &counts, action).await;
                Ok(true)
            }
            Ok(counts) if self.is_missing() => {
                self.ask(admin, &format!("{}{action}?", describe(&counts))).await.map(|()| true)
            }
            Ok(counts) => self.allows_counted(admin, &counts, action, out).await,
            Err(error) if self.dry_run || is_refusal(&error) => Err(error.into()),
            // The command may be the remedy for what cannot be read.
            Err(error) if is_script => {
                message("note: cannot count what would be removed; --yes skips the count");
                Err(error.into())
            }
            Err(error) => {
                message(&format!("warning: cannot count what would be removed: {error}"));
                self.ask(admin, &format!("{action}?")).await.map(|()| true)
            }
        }
    }

    /// As [`allows`](Self::allows), with the result of the dry run, for a command whose purpose is the removal.
    pub(crate) async fn allows_counted(
        self,
        admin: &Admin,
        counts: &DryRun,
        action: &str,
        out: &mut Output,
    ) -> anyhow::Result<bool> {
        if self.dry_run {
            let name = admin.cluster_name().await.ok();
            let mut document = json!(counts);
            document["dry_run"] = true.into();
            document["cluster"] = json!(name);
            let plan = format!("{}{}", cluster_line(name.as_deref()), describe(counts));
            out.document(&document, |_| format!("would {action}\n{plan}dry run: nothing was changed\n"))?;
        } else if self.is_needed() {
            self.ask(admin, &format!("{}{action}?", describe(counts))).await?;
        }
        Ok(!self.dry_run)
    }

    /// Names the cluster, and asks the user.
    ///
    /// # Errors
    /// The answer is not yes, or there is no terminal.
    pub(crate) async fn ask(self, admin: &Admin, question: &str) -> anyhow::Result<()> {
        let question = format!("{}{question}", cluster(admin).await);
        if !terminal::is_interactive() {
            message(&question);
            bail!("not confirmed, nothing was changed: without a terminal, add --yes");
        }

        let is_confirmed = terminal::confirms(&question).context("cannot ask for confirmation, use --yes")?;
        ensure!(is_confirmed, "not confirmed, nothing was deleted");
        Ok(())
    }

    /// Names the cluster on standard error, for a dry run with a report of its own.
    pub(crate) async fn name_cluster(admin: &Admin) {
        if let Ok(name) = admin.cluster_name().await {
            message(&format!("cluster: {}", printable(&name)));
        }
    }
}

/// Whether the removal is the purpose of the command that makes this call.
fn is_named_removal(call: Destruction<'_>) -> bool {
    matches!(
        call,
        Destruction::DeleteTopic(_)
            | Destruction::PurgeTopic(..)
            | Destruction::DeleteGroup(_)
            | Destruction::AbortTransaction(..)
            | Destruction::DeleteQueue(_)
            | Destruction::PurgeQueue(_)
            | Destruction::ResetQueue(..)
            | Destruction::DropTable(_)
            | Destruction::RepairTable(..)
            | Destruction::ConfirmTableColumns(..)
            | Destruction::SkipDamagedTableRecords(_)
            | Destruction::DeleteMirror(_)
            | Destruction::DeleteSchemas(..)
            | Destruction::DeleteSchemasPermanently(..)
    )
}

/// Prints what a call is about to remove.
async fn announce(admin: &Admin, call: Destruction<'_>, action: &str) {
    if let Ok(counts) = admin.dry_run(call).await
        && !is_harmless(&counts)
    {
        print_plan(admin, &counts, action).await;
    }
}

async fn print_plan(admin: &Admin, counts: &DryRun, action: &str) {
    message(format!("about to {action}\n{}{}", cluster(admin).await, describe(counts)).trim_end());
}

/// The line of a plan that names the cluster.
async fn cluster(admin: &Admin) -> String {
    cluster_line(admin.cluster_name().await.ok().as_deref())
}

fn cluster_line(name: Option<&str>) -> String {
    name.map(|name| format!("  cluster  {}\n", printable(name))).unwrap_or_default()
}

fn is_harmless(counts: &DryRun) -> bool {
    counts.note.is_none() && removes_nothing(counts)
}

fn removes_nothing(counts: &DryRun) -> bool {
    counts.removes.values().all(|count| *count == 0)
}

/// Whether the call itself would fail with this error.
fn is_refusal(error: &RequestError) -> bool {
    let is_uncounted = error.code() == Some("damaged_batch");
    !is_uncounted && !error.retryable() && error.problem().is_some_and(|problem| problem.status < 500)
}

fn describe(DryRun { removes, note, .. }: &DryRun) -> String {
    let count = |(name, count): (&String, &u64)| match name.as_str() {
        "bytes" => format!("size: {}", HumanBytes(*count)),
        name if name.starts_with("records") || matches!(name, "audit_records" | "rows_if_older") => {
            format!("{}: at most {}", printable(&name.replace('_', " ")), number(count))
        }
        name => format!("{}: {}", printable(&name.replace('_', " ")), number(count)),
    };
    let counts: Vec<_> = removes.iter().filter(|(_, count)| **count > 0).map(count).collect();
    let none = if removes.is_empty() && note.is_some() { "an unknown amount" } else { "nothing" };
    let counts = if counts.is_empty() { none.to_owned() } else { counts.join(", ") };
    let note = note.as_ref().map(|note| format!("  note     {}\n", printable(note))).unwrap_or_default();
    format!("  removes  {counts}\n{note}")
}
