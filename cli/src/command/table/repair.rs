//! `carnax table repair`.

use anyhow::ensure;
use carnax::admin::{Admin, TableRepair, TableRepairStep};
use clap::Args;

use crate::confirm::Confirmation;
use crate::output::Output;

#[derive(Debug, Args)]
pub(crate) struct Repair {
    /// Name of the topic
    topic: String,
    /// Start a repair; then let Debezium take a snapshot, and run the command again without this option
    #[arg(long, conflicts_with_all = ["accept", "allow_empty"])]
    begin: bool,
    /// Declare that the source tables that have sent no snapshot since --begin are empty or dropped
    #[arg(long, conflicts_with = "accept")]
    allow_empty: bool,
    /// Remove up to this many rows, or else none; needed for over 10 % of the table, and after an incremental snapshot
    #[arg(long, value_name = "ROWS", conflicts_with_all = ["begin", "accept"])]
    max_removed: Option<u64>,
    /// Declare that the table equals its source, without changing a row; this also cancels a repair
    #[arg(long)]
    accept: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Repair {
    pub(super) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let Self { topic, begin, allow_empty, max_removed, accept, confirmation } = self;
        if begin {
            let repair = admin.repair_table(&topic, TableRepairStep::Begin).await?;
            out.document(&repair, |_| {
                format!(
                    "began the repair of table {topic}: let Debezium take a snapshot of the source table, wait for its \
                     end, and run `carnax table repair {topic}`\n"
                )
            })?;
            return Ok(());
        }
        if accept {
            let repair = admin.repair_table(&topic, TableRepairStep::Accept).await?;
            out.document(&repair, |repair| {
                format!(
                    "accepted the {} rows of table {topic}; failed values are still reported\n",
                    repair.rows
                )
            })?;
            return Ok(());
        }
        if confirmation.is_needed() && allow_empty {
            confirmation.ask(&format!(
                "remove the rows of table {topic} that were not sent since --begin? Without a snapshot, that can be all"
            ))?;
        } else if confirmation.is_needed() {
            confirmation.ask(&format!(
                "remove the rows of table {topic} that the last snapshot has not sent? It must have ended, without a filter"
            ))?;
        }
        let step = match max_removed {
            Some(max_removed) => TableRepairStep::FinishUpTo { allow_empty, max_removed },
            None => TableRepairStep::Finish { allow_empty },
        };
        let repair = admin.repair_table(&topic, step).await?;
        ensure!(
            repair.running || !repair.uncertain,
            "table {topic} is still uncertain after the removal of {} rows: run `carnax table repair {topic} --begin`, \
             let Debezium take a snapshot, and run this command again",
            repair.removed_rows
        );
        out.document(&repair, |&TableRepair { running, removed_rows, rows, .. }| match running {
            true => {
                format!("repairing table {topic}: workers continue; see `carnax table describe {topic}`\n")
            }
            false => format!("repaired table {topic}: rows: {rows}, outdated rows removed: {removed_rows}\n"),
        })?;
        Ok(())
    }
}
