//! The subcommands of `carnax mirror`, for mirrors that run in the cluster and keep offsets.

mod inspect;
mod promote;
mod status;

use carnax::admin::{Destruction, MirrorOptions, MirrorState};
use clap::{Args, Command, Subcommand};
use serde_json::json;

use crate::confirm::Confirmation;
use crate::options::GlobalOptions;
use crate::output::Output;
use crate::words::counted;

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Check the source and these options for problems, without creating a mirror
    #[command(after_help = "Example: carnax mirror check old --topics 'orders*' --groups '*' --forward")]
    Check(Definition),
    /// Copy topics from Kafka or Carnax with their offsets, or replace the options of a mirror
    #[command(after_help = "Example: carnax mirror create old --topics 'orders*' --groups '*' --forward")]
    Create(Definition),
    /// Show the lag and the problems of a mirror, or list all mirrors
    #[command(after_help = "Example: carnax mirror status old")]
    Status {
        /// Name of the mirror
        name: Option<String>,
    },
    /// Compare all records, configurations, positions and schemas with the source
    #[command(after_help = "Example: carnax mirror verify old")]
    Verify {
        /// Name of the mirror
        name: String,
        /// Compare only these topics
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
    },
    /// Stop copying; the topics stay readable
    #[command(after_help = "Example: carnax mirror pause old")]
    Pause {
        /// Name of the mirror
        name: String,
    },
    /// Continue copying, and retry stopped partitions
    #[command(after_help = "Example: carnax mirror resume old")]
    Resume {
        /// Name of the mirror
        name: String,
        /// Continue without the records that the source deleted before they were copied
        #[arg(long)]
        skip_deleted: bool,
    },
    /// Move a stopped group or queue to this cluster; groups and queues with members move automatically
    #[command(after_help = "Example: carnax mirror take old billing")]
    Take(GroupMove),
    /// Move a stopped group back to the source, with its positions
    #[command(after_help = "Example: carnax mirror return old billing")]
    Return(GroupMove),
    /// Make mirrored topics writable, and stop the writers of the source
    Promote(promote::Promote),
    /// Delete a mirror and keep its topics; those that are not promoted become read-only
    #[command(after_help = "Example: carnax mirror delete old")]
    Delete {
        /// Name of the mirror
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Definition {
    /// Name of the source: the frontends read NAME.properties in their --mirror-sources
    name: String,
    /// Copy these topics, by name or pattern with * and ?; repeatable
    #[arg(long, value_name = "TOPIC", value_delimiter = ',', required = true)]
    topics: Vec<String>,
    /// Leave out these topics; repeatable
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    exclude: Vec<String>,
    /// Copy the positions of these groups and queues; repeatable
    #[arg(long, value_name = "GROUP")]
    groups: Vec<String>,
    /// Send the records of Kafka producers to the source until the promotion
    #[arg(long)]
    forward: bool,
    /// Copy the ACLs of the source
    #[arg(long)]
    acls: bool,
    /// Limit the reads from the source [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = carnax_platform::quantity::bytes::<u64>)]
    bytes_per_second: Option<u64>,
    /// Divide the partitions among up to this many frontends [default: 1]
    #[arg(long, value_name = "N")]
    workers: Option<u8>,
}

#[derive(Debug, Args)]
pub(crate) struct GroupMove {
    /// Name of the mirror
    name: String,
    /// Name of the group or queue
    group: String,
    /// Move without contacting the source; no positions are transferred, so records may be processed again
    #[arg(long)]
    force: bool,
}

impl Definition {
    fn into_parts(self) -> (String, MirrorOptions) {
        let Self { name, topics, exclude, groups, forward, acls, bytes_per_second, workers } = self;
        let mut options = MirrorOptions::default();
        (options.topics, options.exclude, options.groups) = (topics, exclude, groups);
        (options.forward, options.acls) = (forward, acls);
        (options.bytes_per_second, options.workers) = (bytes_per_second, workers);
        (name, options)
    }
}

impl Action {
    pub(super) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::Check(definition) => {
                let (name, options) = definition.into_parts();
                inspect::check(&admin, &name, &options, out).await?;
            }
            Self::Verify { name, topics } => inspect::verify(&admin, &name, &topics, out).await?,
            Self::Create(definition) => {
                let (name, options) = definition.into_parts();
                let mirror = admin.put_mirror(&name, &options).await?;
                out.document(&mirror, |_| {
                    format!("mirror {name} is set up; see `carnax mirror status {name}`\n")
                })?;
            }
            Self::Status { name: Some(name) } => {
                out.document(&admin.describe_mirror(&name).await?, status::describe)?
            }
            Self::Status { name: None } => {
                out.list(&status::HEADING, &admin.list_mirrors().await?, status::row)?
            }
            Self::Pause { name } => out.document(&admin.pause_mirror(&name).await?, status::describe)?,
            Self::Resume { name, skip_deleted } => {
                out.document(&admin.resume_mirror(&name, skip_deleted).await?, status::describe)?
            }
            Self::Take(GroupMove { name, group, force }) => {
                admin.take_mirrored_group(&name, &group, force).await?;
                out.document(&json!({ "group": group }), |_| format!("group {group} is active here\n"))?;
            }
            Self::Return(GroupMove { name, group, force }) => {
                admin.return_mirrored_group(&name, &group, force).await?;
                out.document(&json!({ "group": group }), |_| {
                    format!("group {group} is active at the source\n")
                })?;
            }
            Self::Promote(promote) => promote.run(&admin, out).await?,
            Self::Delete { name, confirmation } => {
                let topics = admin.describe_mirror(&name).await?.topics;
                let following = topics.iter().filter(|topic| topic.phase != MirrorState::Promoted).count();
                if (following > 0 || confirmation.dry_run)
                    && !confirmation
                        .allows(
                            &admin,
                            Destruction::DeleteMirror(&name),
                            &format!("delete mirror {name}"),
                            out,
                        )
                        .await?
                {
                    return Ok(());
                }
                admin.delete_mirror(&name).await?;
                let rest = if following > 0 {
                    format!("; read.only=true is now set for {}", counted(following, "topic"))
                } else {
                    String::new()
                };
                out.document(&json!({ "name": name }), |_| format!("deleted mirror {name}{rest}\n"))?;
            }
        }
        Ok(())
    }
}

/// With a destination, `carnax mirror status` copies the topic `status`, as it did before there were subcommands.
pub(super) fn unless_copying(subcommand: Command) -> Command {
    let is_destination = |word: &str| word == "--to" || word.starts_with("--to=");
    let has_destination = std::env::var_os("CARNAX_TO_ENDPOINT").is_some_and(|value| !value.is_empty())
        || std::env::args_os().any(|word| word.to_str().is_some_and(is_destination));
    if !has_destination {
        return subcommand;
    }
    // No topic has such a name.
    let name: &'static str = format!(":{}", subcommand.get_name()).leak();
    subcommand.name(name).hide(true)
}
