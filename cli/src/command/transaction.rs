//! `carnax transaction`: list, describe, abort.

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::ensure;
use carnax::Admin;
use carnax::admin::{Destruction, TransactionDetailsResponse, TransactionResponse, TransactionState};
use clap::Subcommand;
use serde_json::json;

use crate::confirm::Confirmation;
use crate::options::GlobalOptions;
use crate::output::{Output, message, or_dash, table};
use crate::words::duration;

#[derive(Debug, Subcommand)]
pub(crate) enum Transaction {
    /// List open transactions, the oldest first
    #[command(after_help = "Example: carnax transaction list --topic orders")]
    List {
        /// List only transactional ids with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
        /// List only transactions that write to this topic
        #[arg(long)]
        topic: Option<String>,
        /// Include the transactional ids without an open transaction
        #[arg(long, conflicts_with = "topic")]
        all: bool,
    },
    /// Show a transaction, and the partitions whose readers wait for it
    #[command(after_help = "Example: carnax transaction describe billing-1")]
    Describe {
        /// Transactional id of the producer
        id: String,
    },
    /// Abort an open transaction, which removes its records; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax transaction abort billing-1")]
    Abort {
        /// Transactional id of the producer
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Transaction {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::List { prefix, topic, all } => {
                let mut transactions = match all {
                    true => admin.list_transactions(&prefix).await?,
                    false => admin.open_transactions(&prefix, topic.as_deref()).await?,
                };
                transactions.sort_by_key(|transaction| Reverse(transaction.open_ms));
                out.list(&["transactional id", "state", "open for", "timeout"], &transactions, |row| {
                    vec![
                        row.transactional_id.to_string(),
                        state(row.state).to_owned(),
                        or_dash(row.open_ms.map(seconds)),
                        seconds(row.timeout_ms),
                    ]
                })?;
            }
            Self::Describe { id } => out.document(&admin.describe_transaction(&id).await?, description)?,
            Self::Abort { id, confirmation } => {
                let Some(number) = abort(&admin, &id, confirmation, out).await? else { return Ok(()) };
                let document = json!({ "transactional_id": id, "number": number });
                out.document(&document, |_| format!("aborted transaction {number} of {id}\n"))?;
            }
        }
        Ok(())
    }
}

/// Aborts the transaction that is open now, and not one that begins while the user decides. Returns its number, except in a dry run.
async fn abort(
    admin: &Admin,
    id: &str,
    confirmation: Confirmation,
    out: &mut Output,
) -> anyhow::Result<Option<u64>> {
    let details = admin.describe_transaction(id).await?;
    let number = details.summary.number;
    ensure!(details.summary.state == TransactionState::Ongoing, "{id} has no open transaction");
    if confirmation.is_needed() {
        message(description(&details).trim_end());
    }
    let action = format!("abort transaction {number} of {id}, and delete its records for good");
    if !confirmation.allows(admin, Destruction::AbortTransaction(id, number), &action, out).await? {
        return Ok(None);
    }
    let is_aborted = admin.abort_transaction(id, number).await?;
    ensure!(is_aborted, "transaction {number} of {id} has ended meanwhile, nothing was aborted");
    Ok(Some(number))
}

fn description(details: &TransactionDetailsResponse) -> String {
    let TransactionResponse { transactional_id, number, producer_id, epoch, open_ms, .. } = &details.summary;
    let age = open_ms.map(|millis| format!(" for {}", seconds(millis))).unwrap_or_default();
    let mut text = format!(
        "{transactional_id}: {}{age}, transaction {number}, timeout {}, producer {producer_id}, epoch {epoch}\n",
        state(details.summary.state),
        seconds(details.summary.timeout_ms),
    );
    for group in &details.groups {
        text.push_str(&format!("commits offsets of group {group}\n"));
    }
    if !details.partitions.is_empty() {
        let rows = details.partitions.iter().map(|partition| {
            vec![
                partition.topic.to_string(),
                partition.partition.to_string(),
                or_dash(partition.first_offset),
            ]
        });
        text.push_str(&table(&["topic", "partition", "first offset"], rows));
    }
    text
}

fn state(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Empty => "empty",
        TransactionState::Ongoing => "open",
        TransactionState::CompleteCommit => "committed",
        TransactionState::CompleteAbort => "aborted",
    }
}

fn seconds(millis: u64) -> String {
    match millis {
        ..120_000 => format!("{}.{} s", millis / 1_000, millis % 1_000 / 100),
        _ => duration(Duration::from_millis(millis)),
    }
}
