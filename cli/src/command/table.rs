//! `carnax table`: list, describe, rebuild, drop.

mod readers;

use carnax::{TableDetailsResponse, TableResponse};
use carnax_core::time::Utc;
use clap::Subcommand;
use indicatif::HumanBytes;
use serde_json::json;

use crate::confirm::Confirmation;
use crate::options::GlobalOptions;
use crate::output::{Output, printable, table};

#[derive(Debug, Subcommand)]
pub(crate) enum Table {
    /// List tables
    #[command(after_help = "Example: carnax table list --prefix fl")]
    List {
        /// List only topics with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Show the columns and the backlog of a table, and how to query it
    #[command(after_help = "Example: carnax table describe flights")]
    Describe {
        /// Name of the topic
        topic: String,
    },
    /// Export the topic again, which erases the rows of all deleted and expired records; asks for confirmation on a
    /// terminal
    #[command(after_help = "Example: carnax table rebuild flights")]
    Rebuild {
        /// Name of the topic
        topic: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete a table with all its rows, and keep the topic; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax table drop flights")]
    Drop {
        /// Name of the topic
        topic: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Table {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::List { prefix } => {
                out.list(&["topic", "mode", "backlog"], &admin.list_tables(&prefix).await?, |table| {
                    vec![table.topic.to_string(), table.mode.clone(), backlog(table)]
                })?;
            }
            Self::Describe { topic } => {
                let endpoint = global.endpoint.first().map_or("", String::as_str);
                out.document(&admin.describe_table(&topic).await?, |table| {
                    description(table) + &readers::examples(endpoint, &table.summary.topic, &table.location)
                })?;
            }
            Self::Rebuild { topic, confirmation } => {
                if confirmation.is_needed() {
                    let rows = admin.describe_table(&topic).await?.rows;
                    confirmation.ask(&format!(
                        "replace the {rows} rows of table {topic}? Those of deleted and expired records are lost for good"
                    ))?;
                }
                out.document(&admin.rebuild_table(&topic).await?, |table| match table.summary.backlog {
                    0 => format!("rebuilt table {topic}: {} rows\n", table.rows),
                    backlog => {
                        format!(
                            "rebuilding table {topic}: `carnax table list` shows its backlog, now {backlog}\n"
                        )
                    }
                })?;
            }
            Self::Drop { topic, confirmation } => {
                if confirmation.is_needed() {
                    let rows = admin.describe_table(&topic).await?.rows;
                    confirmation.ask(&format!("delete table {topic} with {rows} rows for good?"))?;
                }
                admin.drop_table(&topic).await?;
                out.document(&json!({ "topic": topic }), |_| format!("dropped table {topic}\n"))?;
            }
        }
        Ok(())
    }
}

fn backlog(table: &TableResponse) -> String {
    match table.backlog {
        0 => "0".to_owned(),
        records => format!("{records} for {} s", table.backlog_ms / 1_000),
    }
}

fn description(details: &TableDetailsResponse) -> String {
    let TableDetailsResponse { summary, reads, rows, errors, files, gap, .. } = details;
    let compacted = if details.compacted { ", the newest row of each key" } else { "" };
    let exported = details.updated.map_or("not yet".to_owned(), |time| Utc(time).to_string());
    let mut lines = vec![
        format!("{}: table.mode={}, table.reads={reads}{compacted}", summary.topic, summary.mode),
        format!("  rows: {rows}, {errors} with _error"),
        format!("  backlog: {}", backlog(summary)),
        format!("  exported: {exported}"),
        format!("  files: {files} with {} in {}", HumanBytes(details.bytes), details.location),
    ];
    if *gap > 0 {
        lines.push(format!("  missing: {gap} offsets were deleted while the export was paused"));
    }
    let mut text = lines.join("\n") + "\n";
    if !details.columns.is_empty() {
        let columns = details.columns.iter().map(|column| {
            let field = column.field.as_ref().map(|field| format!(" (field {field})")).unwrap_or_default();
            vec![printable(&column.name), printable(&format!("{}{field}", column.column_type))]
        });
        text += "\n";
        text += &table(&["column", "type"], columns);
    }
    text
}
