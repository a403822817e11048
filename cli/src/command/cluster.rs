//! `carnax cluster`: the metadata cluster, its settings and its maintenance.

mod description;
mod usage;
mod verify;

use anyhow::{Context, ensure};
use carnax::admin::{
    AlterSettingsRequest, ClusterDetails, ClusterResponse, ConfigValue, Destruction, NodeId,
};
use carnax_core::http::StateComparison;
use clap::Subcommand;
use serde_json::json;

use crate::confirm::Confirmation;
use crate::exit::Unhealthy;
use crate::options::GlobalOptions;
use crate::output::Output;
use crate::parse;

#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Show the health, the nodes and the leader
    #[command(after_help = "Example: carnax cluster status --check")]
    Status {
        /// Exit with code 4 if the cluster is unhealthy; the code is 3 if its health is unknown at present
        #[arg(long)]
        check: bool,
        /// Compare the states of the metadata nodes; exit code 1 if they differ
        #[arg(long)]
        checksums: bool,
    },
    /// Add a metadata node that runs with an empty disk
    #[command(after_help = "Example: carnax cluster add node-4:7001")]
    Add {
        /// RPC address of the node, as HOST:PORT
        address: String,
        /// Add the node without a vote
        #[arg(long)]
        learner: bool,
    },
    /// Remove a metadata node; its id is never used again
    #[command(after_help = "Example: carnax cluster remove 2")]
    Remove {
        /// Id of the node
        node: u64,
    },
    /// Transfer leadership to another voter
    #[command(after_help = "Example: carnax cluster transfer-leader --to 3")]
    TransferLeader {
        /// Transfer to the node with this id [default: any voter that is up to date]
        #[arg(long, value_name = "NODE")]
        to: Option<u64>,
    },
    /// Finish an upgrade now, instead of a day after its last old server; the previous release cannot run afterwards
    #[command(after_help = "Example: carnax cluster upgrade --dry-run")]
    Upgrade {
        /// Show the result without raising the level; exit code 1 if the level cannot be raised
        #[arg(long)]
        dry_run: bool,
    },
    /// Show the progress of the maintenance jobs
    #[command(after_help = "Example: carnax cluster maintenance")]
    Maintenance,
    /// Show the usage and the cost of this month
    Usage(usage::Usage),
    /// Compare the object store with the metadata; exit code 1 if objects are missing or damaged
    Verify(verify::Verify),
    /// Show or change the settings of the cluster
    #[command(
        after_help = "Example: carnax cluster settings producer.max=1000 --reset idempotency.window.ms"
    )]
    Settings {
        /// Settings to change; without changes, all settings are shown
        #[arg(value_name = "NAME=VALUE", value_parser = parse::name_and_value)]
        set: Vec<(String, String)>,
        /// Reset a setting to its default; repeatable
        #[arg(long, value_name = "NAME")]
        reset: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Cluster {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::Status { check, checksums } => {
                let mut details = status(global).await?;
                if checksums {
                    add_comparison(&mut details, admin.compare_states().await?)?;
                }
                out.document(&details, description::cluster)?;
                out.flush()?;

                let differ = details.cluster.states.is_some_and(|states| states.differ);
                ensure!(!differ, "the states of the metadata nodes differ");
                ensure!(!check || details.cluster.healthy, Unhealthy);
            }
            Self::Add { address, learner } => {
                admin.add_node(&address, !learner).await?;
                let document = json!({ "added": address, "promote": !learner });
                out.document(&document, |_| format!("added {address}\n"))?;
            }
            Self::Remove { node } => {
                admin.remove_node(NodeId(node)).await?;
                out.document(&json!({ "removed": node }), |_| format!("removed node {node}\n"))?;
            }
            Self::TransferLeader { to } => {
                admin.transfer_leadership(to.map(NodeId)).await?;
                let leader = admin.cluster().await?.metadata.leader;
                out.document(&json!({ "leader": leader }), |_| match leader {
                    Some(leader) => format!("leader is node {leader}\n"),
                    None => "no leader elected yet\n".to_owned(),
                })?;
            }
            Self::Upgrade { dry_run } => {
                let upgrade = admin.upgrade_cluster(dry_run).await?;
                out.document(&upgrade, description::upgrade)?;
                out.flush()?;
                ensure!(upgrade.lacking.is_empty(), "the feature level cannot be raised yet");
            }
            Self::Maintenance => out.document(&admin.maintenance().await?, description::maintenance)?,
            Self::Usage(usage) => usage.run(&admin, out).await?,
            Self::Verify(verify) => Box::pin(verify.run(global, out)).await?,
            Self::Settings { set, reset, .. } if set.is_empty() && reset.is_empty() => {
                out.document(&admin.settings().await?, description::settings)?;
            }
            Self::Settings { set, reset, confirmation } => {
                let set = set.into_iter().map(|(name, value)| (name, Some(ConfigValue(value))));
                let reset = reset.into_iter().map(|name| (name, None));
                let change = AlterSettingsRequest { settings: set.chain(reset).collect() };
                if !confirmation
                    .allows(&admin, Destruction::AlterSettings(&change), "change the settings", out)
                    .await?
                {
                    return Ok(());
                }
                out.document(&admin.alter_settings(&change).await?, description::settings)?;
            }
        }
        Ok(())
    }
}

/// The SDK returns a comparison without its concern, whose kind leads to the runbook.
fn add_comparison(details: &mut ClusterDetails, compared: ClusterResponse) -> serde_json::Result<()> {
    if let Some(detail) = compared.states.as_ref().and_then(StateComparison::concern) {
        let concern = json!({ "kind": "states_differ", "detail": detail });
        details.concerns.push(serde_json::from_value(concern)?);
    }

    details.cluster = compared;
    Ok(())
}

/// Describes the cluster. Without a quorum, frontends cannot verify an access token that was not in use, but they report
/// the cause and the state of each node without one.
async fn status(global: &GlobalOptions) -> anyhow::Result<ClusterDetails> {
    let error = match global.admin_for_diagnosis()?.cluster_details().await {
        Err(error) if error.retryable() => error,
        result => return Ok(result?),
    };
    match global.admin_for_diagnosis()?.ready().await {
        Err(cause) if cause.problem().is_some() => Err(cause).context("cluster status unavailable"),
        _ => Err(error.into()),
    }
}
