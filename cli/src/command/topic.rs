//! `carnax topic`: create, list, describe, alter, delete, undelete, purge, erase.

pub(super) mod delete;
mod erase;

use carnax::admin::{AlterTopic, Destruction, PartitionDetailsResponse, TopicDetailsResponse, TopicResponse};
use clap::{Args, Subcommand};

use crate::confirm::Confirmation;
use crate::exit::UsageError;
use crate::options::GlobalOptions;
use crate::output::{Output, message, table};
use crate::parse;
use crate::words::{counted, setting};

#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Create a topic; succeeds if an identical one exists
    #[command(
        after_help = "Example: carnax topic create flights --partitions 12 --config retention.ms=604800000"
    )]
    Create(Create),
    /// List topics
    #[command(after_help = "Example: carnax topic list --prefix fl")]
    List {
        /// List only names with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
        /// List the deleted topics that can be undeleted
        #[arg(long)]
        deleted: bool,
    },
    /// Show the configuration and the partitions of a topic
    #[command(after_help = "Example: carnax topic describe flights")]
    Describe {
        /// Name of the topic
        topic: String,
    },
    /// Change the configuration of a topic, or add partitions
    #[command(after_help = "Example: carnax topic alter flights --partitions 24 --reset retention.ms")]
    Alter(Alter),
    /// Delete a topic with all its records; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax topic delete flights")]
    Delete(delete::Delete),
    /// Recover a deleted topic, with its offsets, configuration and table
    #[command(after_help = "Example: carnax topic undelete flights --as flights-recovered")]
    Undelete(delete::Undelete),
    /// Remove a deleted topic permanently; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax topic purge flights")]
    Purge(delete::Purge),
    /// Erase all records with the given keys from a topic and its table; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax topic erase orders --key customer-17 --dry-run")]
    Erase(erase::Erase),
    /// List the erasures of a topic, or show the progress of one
    #[command(after_help = "Example: carnax topic erasures orders 4711 --wait done")]
    Erasures(erase::Erasures),
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the topic
    topic: String,
    /// Set the number of partitions
    #[arg(long, default_value = "1")]
    partitions: u32,
    /// Set a configuration entry, such as retention.ms=604800000; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::name_and_value)]
    config: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(crate) struct Alter {
    /// Name of the topic
    topic: String,
    /// Increase the number of partitions to this value
    #[arg(long)]
    partitions: Option<u32>,
    /// Set a configuration entry; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::name_and_value)]
    config: Vec<(String, String)>,
    /// Reset a configuration entry to its default; repeatable
    #[arg(long, value_name = "NAME")]
    reset: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Topic {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::Create(Create { topic, partitions, config }) => {
                let entries: Vec<(&str, &str)> =
                    config.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
                out.document(&admin.create_topic(&topic, partitions, &entries).await?, summary)?;
                explain_table(&topic, &config);
            }
            Self::List { prefix, deleted: true } => delete::list(&admin, &prefix, out).await?,
            Self::List { prefix, deleted: false } => {
                let topics = admin.list_topics(&prefix).await?;
                out.list(&["topic", "partitions", "id"], &topics, |topic| {
                    vec![topic.name.to_string(), topic.partitions.to_string(), topic.topic_id.to_string()]
                })?;
            }
            Self::Describe { topic } => out.document(&admin.topic_details(&topic).await?, description)?,
            Self::Alter(alter) => {
                let (change, topic) = (alter.change()?, &alter.topic);
                if !alter
                    .confirmation
                    .allows(
                        &admin,
                        Destruction::AlterTopic(topic, &change),
                        &format!("change topic {topic}"),
                        out,
                    )
                    .await?
                {
                    return Ok(());
                }
                out.document(&admin.alter_topic(&alter.topic, &change).await?, summary)?;
                explain_table(&alter.topic, &alter.config);
            }
            Self::Erase(erase) => erase.run(&admin, out).await?,
            Self::Erasures(erasures) => erasures.run(&admin, out).await?,
            Self::Delete(delete) => delete.run(&admin, out).await?,
            Self::Undelete(undelete) => out.document(&undelete.run(&admin).await?, summary)?,
            Self::Purge(purge) => purge.run(&admin, out).await?,
        }
        Ok(())
    }
}

impl Alter {
    fn change(&self) -> Result<AlterTopic, UsageError> {
        if self.partitions.is_none() && self.config.is_empty() && self.reset.is_empty() {
            return Err(UsageError("no change given: use --partitions, --config or --reset"));
        }
        let mut change = AlterTopic::default();
        if let Some(partitions) = self.partitions {
            change = change.partitions(partitions);
        }
        for (name, value) in &self.config {
            change = change.set(name, value);
        }
        for name in &self.reset {
            change = change.reset(name);
        }
        Ok(change)
    }
}

/// Says what a change of `table.mode` means for data that must be erased.
fn explain_table(topic: &str, config: &[(String, String)]) {
    let Some((_, mode)) = config.iter().rfind(|(name, _)| name == "table.mode") else { return };
    message(&if mode.eq_ignore_ascii_case("off") {
        format!("note: a paused table keeps its rows; `carnax table drop {topic}` erases them")
    } else if mode.eq_ignore_ascii_case("cdc") {
        // A rebuild would remove current rows.
        format!(
            "note: rows of the table outlive deleted and expired records; `carnax topic erase {topic}` erases keys\n\
             `carnax table describe {topic}` shows how to query the table"
        )
    } else {
        format!(
            "note: rows of the table outlive deleted and expired records; `carnax table rebuild {topic}` erases them\n\
             `carnax table describe {topic}` shows how to query the table"
        )
    });
}

fn summary(topic: &TopicResponse) -> String {
    format!("{}: {}, id {}\n", topic.name, counted(topic.partitions, "partition"), topic.topic_id)
}

fn description(topic: &TopicDetailsResponse) -> String {
    let mut text =
        format!("{}: {}, id {}\n", topic.name, counted(topic.partitions, "partition"), topic.topic_id);
    for (name, value) in &topic.config {
        text.push_str(&format!("  {}\n", setting(name, value)));
    }
    let rows = topic.partition_offsets.iter().map(|PartitionDetailsResponse { bounds, .. }| {
        vec![
            bounds.partition.to_string(),
            bounds.log_start_offset.to_string(),
            bounds.high_watermark.to_string(),
            bounds.bytes.to_string(),
        ]
    });
    text.push_str(&table(&["partition", "log start", "high watermark", "bytes"], rows));
    for PartitionDetailsResponse { bounds, end_offset } in &topic.partition_offsets {
        let partition = bounds.partition;
        if let Some(end) = end_offset.filter(|end| *end > bounds.high_watermark) {
            text.push_str(&format!(
                "partition {partition}: ends at offset {end}, readers wait for an open transaction\n"
            ));
        }
        if let Some(from) = bounds.archived_until {
            text.push_str(&format!(
                "partition {partition}: not in the object store yet from offset {from} on\n"
            ));
        }
    }
    text
}
