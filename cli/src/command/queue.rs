//! `carnax queue`: manages queues and their messages.

mod listing;
mod messages;
mod redrive;
mod settings;
mod single;

use std::time::Duration;

use carnax::admin::{Destruction, MessageCounts, QueueDetails, QueuePosition, QueueResponse, QueueTotals};
use clap::Subcommand;
use serde_json::json;

use crate::confirm::Confirmation;
use crate::options::GlobalOptions;
use crate::output::{Output, message, or_dash, printable, table};
use crate::words::{counted, duration, number, setting};

pub(super) const TAKE_OVER_ADVICE: &str = "take them over with `carnax queue alter`; if that principal may still read \
    the dead-letter topic but not its source, first remove that permission";

#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// Create a queue whose messages are the records of topics; succeeds if an identical one exists
    #[command(after_help = "Example: carnax queue create work --partitions 256 --config rate.max=20")]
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
    /// Cancel all unfinished messages and discard all dead ones; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax queue purge work")]
    Purge {
        /// Name of the queue
        queue: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Move a queue to the start or end of its topics, and forget its progress; asks for confirmation on a terminal
    #[command(after_help = "Example: carnax queue reset work --to earliest")]
    Reset {
        /// Name of the queue
        queue: String,
        /// Set the new position; earliest delivers finished and cancelled messages again
        #[arg(long, value_enum)]
        to: settings::Start,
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
    /// Show the state of a message
    #[command(after_help = "Example: carnax queue show work 01JC3V5Z8Q0N6W2K7R4T9XBM1D-0-17")]
    Show(single::Show),
    /// Cancel unfinished messages; fails unless all were cancelled before a worker had them
    #[command(after_help = "Example: carnax queue cancel work 01JC3V5Z8Q0N6W2K7R4T9XBM1D-0-17")]
    Cancel(single::Named),
    /// Deliver scheduled or waiting messages now, or at another time
    #[command(after_help = "Example: carnax queue reschedule work 01JC3V5Z8Q0N6W2K7R4T9XBM1D-0-17 --at 1h")]
    Reschedule(single::Reschedule),
    /// Remove dead messages from the queue; their records stay
    #[command(after_help = "Example: carnax queue discard work 01JC3V5Z8Q0N6W2K7R4T9XBM1D-0-17")]
    Discard(single::Named),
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
            Self::Alter(alter) => out.document(&alter.run(&client).await?, summary)?,
            Self::List { prefix } => {
                let heading =
                    ["queue", "topics", "waiting", "scheduled", "leased", "dead", "oldest", "status"];
                out.list(&heading, &admin.list_queue_details(&prefix).await?, |details| {
                    let MessageCounts { waiting, scheduled, leased, dead, .. } = details.counts;
                    let mut row = vec![details.queue.name.to_string(), topics(&details.queue)];
                    row.extend([waiting, scheduled, leased, dead].map(|count| count.to_string()));
                    row.extend([oldest(&details.queue), status(details)].map(or_dash));
                    row
                })?;
            }
            Self::Describe { queue } => out.document(&admin.queue_details(&queue).await?, description)?,
            Self::Delete { queue, confirmation } => {
                if !confirmation
                    .allows(&admin, Destruction::DeleteQueue(&queue), &format!("delete queue {queue}"), out)
                    .await?
                {
                    return Ok(());
                }
                admin.delete_queue(&queue).await?;
                out.document(&json!({ "name": queue }), |_| format!("deleted {queue}\n"))?;
            }
            Self::Purge { queue, confirmation } => {
                if !confirmation
                    .allows(&admin, Destruction::PurgeQueue(&queue), &format!("purge queue {queue}"), out)
                    .await?
                {
                    return Ok(());
                }
                report_clearing(&admin.purge_queue(&queue).await?, out)?;
            }
            Self::Reset { queue, to, confirmation } => {
                let to = match to {
                    settings::Start::Earliest => QueuePosition::Earliest,
                    settings::Start::Latest => QueuePosition::Latest,
                };
                if !confirmation
                    .allows(&admin, Destruction::ResetQueue(&queue, to), &format!("reset queue {queue}"), out)
                    .await?
                {
                    return Ok(());
                }
                report_clearing(&admin.reset_queue(&queue, to).await?, out)?;
            }
            Self::Pause { queue } => out.document(&admin.pause_queue(&queue).await?, summary)?,
            Self::Resume { queue } => out.document(&admin.resume_queue(&queue).await?, summary)?,
            Self::Messages(listing) => listing.run(&admin, out).await?,
            Self::Show(show) => show.run(&admin, out).await?,
            Self::Cancel(messages) => messages.cancel(&admin, out).await?,
            Self::Reschedule(reschedule) => reschedule.run(&admin, out).await?,
            Self::Discard(messages) => messages.discard(&admin, out).await?,
            Self::Receive(receive) => receive.run(&client, out).await?,
            Self::Settle(settle) => settle.run(&client, out).await?,
            Self::Redrive(redrive) => Box::pin(redrive.run(&client, out)).await?,
        }
        Ok(())
    }
}

fn report_clearing(details: &QueueDetails, out: &mut Output) -> anyhow::Result<()> {
    out.document(details, summary)?;
    if let Some(warning) = &details.warning {
        out.flush()?;
        message(&format!("warning: {}", printable(warning)));
    }
    Ok(())
}

/// `None` if it is not known whether the queue has workers, and no limit holds it back.
fn status(details: &QueueDetails) -> Option<String> {
    let state = (details.status != "unknown").then(|| details.status.replace('_', " "));
    let limit = details.limited_by.as_deref().map(|name| format!("limited by {}", printable(name)));

    state.into_iter().chain(limit).reduce(|state, limit| format!("{state}, {limit}"))
}

fn topics(queue: &QueueResponse) -> String {
    let names: Vec<_> = queue.topics.iter().map(|topic| topic.as_str()).collect();
    or_dash(Some(names.join(",")).filter(|names| !names.is_empty()))
}

/// The age of the oldest unfinished message.
fn oldest(queue: &QueueResponse) -> Option<String> {
    queue.oldest_age_ms.map(|millis| duration(Duration::from_millis(millis)))
}

fn summary(details: &QueueDetails) -> String {
    let (queue, name) = (&details.queue, &details.queue.name);
    let MessageCounts { waiting, scheduled, leased, dead, .. } = details.counts;
    let oldest = oldest(queue).map(|age| format!(", oldest {age}")).unwrap_or_default();
    let topics = topics(queue);
    let status = status(details).map(|status| format!(", {status}")).unwrap_or_default();
    let stopped = details.dead_letters_stopped.as_deref().map(printable);
    let stopped =
        stopped.map(|why| format!("dead letters stopped: {why}; {TAKE_OVER_ADVICE}\n")).unwrap_or_default();
    format!(
        "{name}: topics {topics}, waiting {waiting}, scheduled {scheduled}, leased {leased}, dead {dead}\
         {oldest}{status}\n{stopped}"
    )
}

fn description(details: &QueueDetails) -> String {
    let QueueDetails { queue, forgotten, cancelled, discarded, skipped, .. } = details;
    let QueueTotals { delivered, acknowledged, dead_lettered, dropped, expired } = queue.totals;
    let mut text = summary(details);
    text.push_str(&format!(
        "in total: {}, {} acknowledged, {}, {dropped} dropped, {expired} expired, {forgotten} forgotten, \
         {cancelled} cancelled, {discarded} discarded, {skipped} skipped\n",
        counted(delivered, "delivery"),
        number(acknowledged),
        counted(dead_lettered, "dead letter")
    ));
    for (count, meaning) in [
        (dropped, "dropped: messages that died without a dead letter, and were kept for a redrive\n"),
        (expired, "expired: unfinished messages that retention or a trim removed\n"),
        (*forgotten, "forgotten: dead messages that retention, a trim or a limit removed before a redrive\n"),
        (*skipped, "skipped: at most this many messages were removed by key compaction or an erasure\n"),
    ] {
        if count > 0 {
            text.push_str(meaning);
        }
    }
    for (name, value) in &queue.config {
        text.push_str(&format!("  {}\n", setting(name, value)));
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
