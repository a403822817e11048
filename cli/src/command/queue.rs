//! `carnax queue`: manages queues and their messages.

mod listing;
mod messages;
mod redrive;
mod settings;

use std::time::Duration;

use carnax::{QueueDetails, QueueResponse, QueueTotals};
use clap::Subcommand;
use serde_json::json;

use crate::confirm::Confirmation;
use crate::options::GlobalOptions;
use crate::output::{Output, or_dash, table};

#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// Create a queue whose messages are the records of topics; succeeds if an identical one exists
    #[command(after_help = "Example: carnax queue create work --topic jobs --config dead.letter.topic=dead")]
    Create(settings::Create),
    /// Change the configuration or the topics of a queue
    #[command(after_help = "Example: carnax queue alter work --config deliveries.max=3 --reset lease.ms")]
    Alter(settings::Alter),
    /// List queues with their numbers of messages
    #[command(after_help = "Example: carnax queue list --prefix wo")]
    List {
        /// List only names with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Show the configuration of a queue and its position in each partition
    #[command(after_help = "Example: carnax queue describe work")]
    Describe {
        /// Name of the queue
        queue: String,
    },
    /// Delete a queue, but not its topics; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax queue delete work")]
    Delete {
        /// Name of the queue
        queue: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Stop deliveries; workers can still settle the messages that they have
    #[command(after_help = "Example: carnax queue pause work")]
    Pause {
        /// Name of the queue
        queue: String,
    },
    /// Continue the deliveries of a paused queue
    #[command(after_help = "Example: carnax queue resume work")]
    Resume {
        /// Name of the queue
        queue: String,
    },
    /// List waiting, scheduled, leased or dead messages with their errors, without leasing them
    #[command(after_help = "Example: carnax queue messages work --state dead")]
    Messages(listing::Listing),
    /// Lease messages and print them with their receipts
    #[command(after_help = "Example: carnax queue receive work --max 10 --wait 20s")]
    Receive(messages::Receive),
    /// Acknowledge, release, postpone, renew or reject leased messages; fails if a lease is lost
    #[command(after_help = "Example: carnax queue settle work --ack RECEIPT --release OTHER --delay 5s")]
    Settle(messages::Settle),
    /// Send the dead messages of a queue back for delivery, without duplicates; continues an interrupted run
    #[command(after_help = "Example: carnax queue redrive work")]
    Redrive(redrive::Redrive),
}

impl Queue {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let client = global.client()?;
        let admin = client.admin();
        match self {
            Self::Create(create) => out.document(&create.run(&admin).await?, summary)?,
            Self::Alter(alter) => out.document(&alter.run(&admin).await?, summary)?,
            Self::List { prefix } => {
                let heading = [
                    "queue",
                    "topics",
                    "backlog",
                    "leased",
                    "waiting",
                    "dead",
                    "oldest",
                    "scheduled",
                    "kept",
                    "paused",
                ];
                out.list(&heading, &admin.list_queue_details(&prefix).await?, |details| {
                    let QueueDetails { queue, scheduled, kept, paused, .. } = details;
                    let counts = [queue.backlog, queue.leased, queue.waiting, queue.dead];
                    let mut row = vec![queue.name.to_string(), topics(queue)];
                    row.extend(counts.iter().map(ToString::to_string));
                    row.push(or_dash(oldest(queue)));
                    row.extend([scheduled.to_string(), kept.to_string(), or_dash(paused.then_some("yes"))]);
                    row
                })?;
            }
            Self::Describe { queue } => out.document(&admin.queue_details(&queue).await?, description)?,
            Self::Delete { queue, confirmation } => {
                if confirmation.is_needed() {
                    let QueueDetails { queue: counts, scheduled, kept, .. } =
                        admin.queue_details(&queue).await?;
                    let messages =
                        counts.backlog + counts.leased + counts.waiting + counts.dead + scheduled + kept;
                    confirmation
                        .ask(&format!("delete queue {queue} with {messages} unfinished messages?"))?;
                }
                admin.delete_queue(&queue).await?;
                out.document(&json!({ "name": queue }), |_| format!("deleted {queue}\n"))?;
            }
            Self::Pause { queue } => out.document(&admin.pause_queue(&queue).await?, summary)?,
            Self::Resume { queue } => out.document(&admin.resume_queue(&queue).await?, summary)?,
            Self::Messages(listing) => listing.run(&admin, out).await?,
            Self::Receive(receive) => receive.run(&client, out).await?,
            Self::Settle(settle) => settle.run(&client, out).await?,
            Self::Redrive(redrive) => Box::pin(redrive.run(&client, out)).await?,
        }
        Ok(())
    }
}

fn topics(queue: &QueueResponse) -> String {
    let names: Vec<_> = queue.topics.iter().map(|topic| topic.as_str()).collect();
    or_dash(Some(names.join(",")).filter(|names| !names.is_empty()))
}

/// The age of the oldest unfinished message.
fn oldest(queue: &QueueResponse) -> Option<String> {
    queue.oldest_age_ms.map(|millis| format!("{} s", Duration::from_millis(millis).as_secs()))
}

fn summary(QueueDetails { queue, scheduled, kept, paused, .. }: &QueueDetails) -> String {
    let QueueResponse { name, backlog, leased, waiting, dead, .. } = queue;
    let oldest = oldest(queue).map(|age| format!(", oldest {age}")).unwrap_or_default();
    let topics = topics(queue);
    let paused = if *paused { ", paused" } else { "" };
    format!(
        "{name}: topics {topics}, backlog {backlog}, leased {leased}, waiting {waiting}, dead {dead}, \
         scheduled {scheduled}, kept {kept}{oldest}{paused}\n"
    )
}

fn description(details: &QueueDetails) -> String {
    let QueueDetails { queue, forgotten, .. } = details;
    let QueueTotals { delivered, acknowledged, dead_lettered, dropped, expired } = queue.totals;
    let mut text = summary(details);
    text.push_str(&format!(
        "in total: {delivered} deliveries, {acknowledged} acknowledged, {dead_lettered} dead letters, {dropped} dropped, \
         {expired} expired, {forgotten} forgotten\n"
    ));
    for (name, value) in &queue.config {
        text.push_str(&format!("  {name}={value}\n"));
    }
    let rows = queue.partitions.iter().map(|position| {
        vec![
            position.topic.to_string(),
            position.partition.to_string(),
            position.start_offset.to_string(),
            position.next_offset.to_string(),
            position.high_watermark.to_string(),
        ]
    });
    text + &table(&["topic", "partition", "first unfinished", "first new", "high watermark"], rows)
}
