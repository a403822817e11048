//! Names what the selection includes but a mirror does not copy.

use std::collections::BTreeSet;

use anyhow::ensure;
use carnax::admin::QueueDetails;
use carnax::topic::TopicName;
use carnax::{Client, ErrorCode};

use super::meter::Meter;
use super::selection::{self, GroupPattern};

/// Warns of the selected queues on these topics, and returns them.
pub(super) async fn report_queues(
    source: &Client,
    patterns: &[GroupPattern],
    topics: &BTreeSet<TopicName>,
    meter: &Meter,
) -> anyhow::Result<Vec<QueueDetails>> {
    let mut queues = selection::queues(source, patterns).await?;
    queues.retain(|details| details.queue.topics.iter().any(|topic| topics.contains(topic)));
    for details in &queues {
        meter.message(&format!(
            "warning: queue {} is not copied; it has {} unfinished messages",
            details.queue.name,
            unfinished(details)
        ));
    }
    Ok(queues)
}

/// # Errors
/// A queue has messages that no worker of the destination would get.
pub(super) fn check_finished(queues: &[QueueDetails]) -> anyhow::Result<()> {
    let names: Vec<&str> = queues
        .iter()
        .filter(|queue| unfinished(queue) > 0)
        .map(|details| details.queue.name.as_str())
        .collect();
    ensure!(
        names.is_empty(),
        "queues with unfinished messages are not copied: {}; let their workers finish in the source, or leave them out of --groups",
        names.join(", ")
    );
    Ok(())
}

/// Warns of records that cannot be read yet.
pub(super) async fn report_transactions(
    source: &Client,
    topics: &BTreeSet<TopicName>,
    meter: &Meter,
) -> anyhow::Result<()> {
    for topic in topics {
        let partitions = match source.admin().topic_details(topic.as_str()).await {
            Err(error) if error.is(ErrorCode::TopicNotFound) => continue,
            described => described?.partition_offsets,
        };
        if partitions.iter().any(|partition| partition.end_offset > Some(partition.bounds.high_watermark)) {
            meter.message(&format!("warning: records of {topic} behind an open transaction are not copied; run the command again after it"));
        }
    }
    Ok(())
}

fn unfinished(QueueDetails { queue, scheduled, .. }: &QueueDetails) -> u64 {
    queue.backlog + queue.leased + queue.waiting + queue.dead + scheduled
}
