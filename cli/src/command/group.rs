//! `carnax group`: list, describe, offsets, commit, reset, remove-member, delete.

mod reset;

use anyhow::Context;
use carnax::admin::{
    AssignedTopic, CommitOffsetsRequest, Destruction, GroupDetailsResponse, GroupOffsetsResponse, GroupPhase,
    OffsetEntry,
};
use carnax::topic::TopicName;
use carnax::{GroupOffsetResponse, Offset, PartitionIndex};
use clap::Subcommand;
use serde_json::json;

use crate::confirm::Confirmation;
use crate::options::GlobalOptions;
use crate::output::{Output, or_dash, table};
use crate::words::counted;

#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    /// List groups
    #[command(after_help = "Example: carnax group list --prefix bill")]
    List {
        /// List only names with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Show the members of a group and their partitions
    #[command(after_help = "Example: carnax group describe billing")]
    Describe {
        /// Name of the group
        group: String,
    },
    /// Show the committed offsets and the lag of a group
    #[command(after_help = "Example: carnax group offsets billing --topic flights --topic orders")]
    Offsets {
        /// Name of the group
        group: String,
        /// Show only this topic, with all its partitions; repeatable
        #[arg(long)]
        topic: Vec<String>,
    },
    /// Commit offsets of partitions that have no owner
    #[command(after_help = "Example: carnax group commit billing flights/0=41 flights/1=7")]
    Commit {
        /// Name of the group; a missing group is created
        group: String,
        /// Next offsets to read; all are committed together
        #[arg(required = true, value_name = "TOPIC/PARTITION=OFFSET", value_parser = offset_entry)]
        offsets: Vec<OffsetEntry>,
    },
    /// Reset the offsets of a group without members; nothing changes unless --execute is given
    #[command(after_help = "Example: carnax group reset billing --to earliest")]
    Reset(reset::Reset),
    /// Remove a dead member, which frees its partitions at once
    #[command(after_help = "Example: carnax group remove-member billing m-1")]
    RemoveMember {
        /// Name of the group
        group: String,
        /// Id of the member
        member: String,
    },
    /// Delete a group without members, with its offsets; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax group delete billing")]
    Delete {
        /// Name of the group
        group: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Group {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::List { prefix } => {
                let groups = admin.list_groups(&prefix).await?;
                out.list(&["group", "phase", "members", "offsets", "lag at most"], &groups, |group| {
                    vec![
                        group.group.to_string(),
                        phase(group.phase).to_owned(),
                        group.members.to_string(),
                        group.offsets.to_string(),
                        or_dash(group.lag),
                    ]
                })?;
            }
            Self::Describe { group } => out.document(&admin.group_details(&group).await?, description)?,
            Self::Offsets { group, topic } => {
                let topics: Vec<&str> = topic.iter().map(String::as_str).collect();
                out.document(&admin.group_offsets(&group, &topics).await?, offsets)?;
            }
            Self::Commit { group, offsets } => {
                let count = offsets.len();
                let commit = CommitOffsetsRequest { member: None, epoch: None, number: None, offsets };
                let committed = admin.commit_group_offsets(&group, &commit).await?;
                out.document(&committed, |_| format!("committed {} of {group}\n", counted(count, "offset")))?;
            }
            Self::Reset(reset) => reset.run(&admin, out).await?,
            Self::RemoveMember { group, member } => {
                let left = admin.remove_group_member(&group, &member).await?;
                out.document(&left, |left| match left.was_member {
                    true => format!("removed {member} from {group}\n"),
                    false => format!("{group} has no member {member}\n"),
                })?;
            }
            Self::Delete { group, confirmation } => {
                if !confirmation
                    .allows(
                        &admin,
                        Destruction::DeleteGroup(&group),
                        &format!("delete group {group} for good"),
                        out,
                    )
                    .await?
                {
                    return Ok(());
                }
                let deleted = admin.delete_group(&group).await?;
                let document = json!({ "group": group, "offsets": deleted.offsets });
                out.document(&document, |_| {
                    format!("deleted {group} with {}\n", counted(deleted.offsets, "offset"))
                })?;
            }
        }
        Ok(())
    }
}

fn offset_entry(text: &str) -> anyhow::Result<OffsetEntry> {
    const EXPECTED: &str = "expected TOPIC/PARTITION=OFFSET";
    let (partition, offset) = text.split_once('=').context(EXPECTED)?;
    let (topic, partition) = partition.split_once('/').context(EXPECTED)?;
    Ok(OffsetEntry {
        topic: topic.parse::<TopicName>()?,
        topic_id: None,
        partition: PartitionIndex(partition.parse().context("invalid partition")?),
        offset: Some(Offset(offset.parse().context("invalid offset")?)),
        from: None,
        metadata: String::new(),
    })
}

fn description(details: &GroupDetailsResponse) -> String {
    let group = &details.description;
    let summary = format!(
        "{}: {}, {}, epoch {}, {}{}\n",
        group.group,
        phase(group.phase),
        counted(group.members.len(), "member"),
        group.epoch,
        counted(group.offsets, "offset"),
        details
            .classic_assignor
            .as_ref()
            .map_or_else(String::new, |name| format!(", assignor {}", name.escape_debug())),
    );
    if group.members.is_empty() {
        return summary;
    }
    let rows = group.members.iter().map(|member| {
        vec![
            member.member.to_string(),
            member.epoch.to_string(),
            or_dash(Some(&member.client).filter(|client| !client.is_empty())),
            partitions(&member.assignment),
            partitions(&member.releasing),
            partitions(&member.awaiting),
        ]
    });
    summary + &table(&["member", "epoch", "client", "assigned", "releasing", "awaiting"], rows)
}

fn offsets(offsets: &GroupOffsetsResponse) -> String {
    let heading = ["topic", "partition", "offset", "log start", "high watermark", "lag at most", "owner"];
    let row = |offset: &GroupOffsetResponse| {
        vec![
            offset.topic.to_string(),
            offset.partition.to_string(),
            or_dash(offset.offset),
            offset.log_start_offset.to_string(),
            offset.high_watermark.to_string(),
            offset.lag.to_string(),
            or_dash(offset.owner.as_ref()),
        ]
    };
    format!("{}lag at most {}\n", table(&heading, offsets.offsets.iter().map(row)), offsets.lag)
}

fn phase(phase: GroupPhase) -> &'static str {
    match phase {
        GroupPhase::Empty => "empty",
        GroupPhase::Rebalancing => "rebalancing",
        GroupPhase::Stable => "stable",
    }
}

/// Partitions in the form `topic/0-3,7 other/1`.
fn partitions(topics: &[AssignedTopic]) -> String {
    let topic = |topic: &AssignedTopic| format!("{}/{}", topic.topic, ranges(&topic.partitions));
    or_dash(Some(topics.iter().map(topic).collect::<Vec<_>>().join(" ")).filter(|text| !text.is_empty()))
}

/// Ascending numbers, with consecutive ones as a range.
fn ranges(partitions: &[PartitionIndex]) -> String {
    let ranges = partitions.chunk_by(|previous, next| previous.0.checked_add(1) == Some(next.0));
    let ranges = ranges.map(|range| match range {
        [first, .., last] => format!("{first}-{last}"),
        single => single.iter().map(ToString::to_string).collect(),
    });
    ranges.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_partitions_are_shown_as_a_range() {
        let text = |numbers: &[u32]| ranges(&numbers.iter().copied().map(PartitionIndex).collect::<Vec<_>>());
        assert_eq!(text(&[]), "");
        assert_eq!(text(&[4]), "4");
        assert_eq!(text(&[0, 1, 2, 5, 7, 8]), "0-2,5,7-8");
    }

    #[test]
    fn an_offset_to_commit_names_its_topic_and_partition() {
        let entry = offset_entry("flights/3=41").unwrap();
        assert_eq!(entry.topic.as_str(), "flights");
        assert_eq!(entry.partition, PartitionIndex(3));
        assert_eq!(entry.offset, Some(Offset(41)));
        for invalid in ["flights=41", "flights/3", "flights/x=1", "flights/0=-1", "a b/0=1", "/0=1"] {
            assert!(offset_entry(invalid).is_err(), "{invalid}");
        }
    }
}
