//! `carnax group reset`: moves offsets, or shows what would change.

use std::time::Duration;

use carnax::admin::{ResetOffsetsRequest, ResetOffsetsResponse, ResetTo};
use carnax::topic::TopicName;
use carnax::{Admin, PartitionIndex};
use carnax_platform::quantity;
use clap::Args;

use crate::confirm::Confirmation;
use crate::output::{Output, message, or_dash, table};
use crate::parse;

#[derive(Debug, Args)]
pub(crate) struct Reset {
    /// Name of the group
    group: String,
    #[command(flatten)]
    target: Target,
    /// Reset only this topic; repeatable [default: all topics with committed offsets]
    #[arg(long)]
    topic: Vec<TopicName>,
    /// Reset only this partition of each topic; repeatable
    #[arg(long)]
    partition: Vec<u32>,
    /// Change the offsets instead of only showing the result
    #[arg(long)]
    execute: bool,
}

/// The new position. A position outside a partition is moved to the nearest end.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Target {
    /// Move to earliest, latest, an offset, a time such as 2026-12-23T10:00:00Z, a duration before now such as 1h, or @
    /// and milliseconds since 1970
    #[arg(long, value_name = "POSITION", value_parser = reset_to)]
    to: Option<ResetTo>,
    /// Move to the first record that is at most this many seconds old
    #[arg(long, value_name = "SECONDS", value_parser = quantity::seconds)]
    ago: Option<Duration>,
    /// Move forward by this many records, or back if negative
    #[arg(long, value_name = "RECORDS", allow_negative_numbers = true)]
    shift_by: Option<i64>,
}

impl Reset {
    pub(crate) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let partitions: Vec<_> = self.partition.into_iter().map(PartitionIndex).collect();
        let request = ResetOffsetsRequest {
            topics: self.topic,
            partitions: Some(partitions).filter(|partitions| !partitions.is_empty()),
            to: self.target.into(),
            dry_run: !self.execute,
        };
        out.document(&admin.reset_group_offsets(&self.group, &request).await?, changes)?;
        if !self.execute {
            Confirmation::name_cluster(admin).await;
            message("dry run: use --execute to change the offsets");
        }
        Ok(())
    }
}

impl From<Target> for ResetTo {
    fn from(target: Target) -> Self {
        let duration = |ago: Duration| Self::DurationMs(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX));
        // The parser accepts exactly one of the three.
        let position = target.to.or(target.ago.map(duration)).or(target.shift_by.map(Self::ShiftBy));
        position.unwrap_or(Self::ShiftBy(0))
    }
}

fn reset_to(text: &str) -> Result<ResetTo, String> {
    let named = [("earliest", ResetTo::Earliest), ("latest", ResetTo::Latest)];
    parse::position(text, named, ResetTo::Offset, ResetTo::Timestamp)
}

fn changes(response: &ResetOffsetsResponse) -> String {
    let rows = response.offsets.iter().map(|offset| {
        vec![
            offset.topic.to_string(),
            offset.partition.to_string(),
            or_dash(offset.from),
            offset.to.to_string(),
        ]
    });
    table(&["topic", "partition", "from", "to"], rows)
}
