//! `carnax wakeup`: notifications of SQS queues about new records.

use std::time::Duration;

use carnax::admin::{QueueWakeupResponse, WakeupDescription};
use clap::Subcommand;
use serde_json::json;

use crate::options::GlobalOptions;
use crate::output::{Output, or_dash};
use crate::words::counted;

#[derive(Debug, Subcommand)]
pub(crate) enum Wakeup {
    /// Create or change a wake-up: an SQS queue gets an event for each new commit to a topic
    #[command(
        after_help = "Example: carnax wakeup put flights count --queue https://sqs.example.com/1/count"
    )]
    Put {
        /// Name of the topic
        topic: String,
        /// Name of the wake-up
        wakeup: String,
        /// Send events to this queue
        #[arg(long, value_name = "URL")]
        queue: String,
        /// Combine the commits of this many milliseconds into one event [default: 100]
        #[arg(long, value_name = "MS", value_parser = carnax_platform::quantity::whole_millis::<u32>)]
        window_ms: Option<u32>,
        /// Send additional events when messages of this Carnax queue become due again
        #[arg(long, value_name = "QUEUE")]
        for_queue: Option<String>,
    },
    /// List the wake-ups of a topic with their pending records
    #[command(after_help = "Example: carnax wakeup list flights")]
    List {
        /// Name of the topic
        topic: String,
    },
    /// Delete a wake-up
    #[command(after_help = "Example: carnax wakeup delete flights count")]
    Delete {
        /// Name of the topic
        topic: String,
        /// Name of the wake-up
        wakeup: String,
    },
}

impl Wakeup {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::Put { topic, wakeup, queue, window_ms, for_queue } => {
                let window = window_ms.map(|millis| Duration::from_millis(millis.into()));
                let details = match for_queue {
                    Some(for_queue) => {
                        admin.put_queue_wakeup(&topic, &wakeup, &queue, window, &for_queue).await?
                    }
                    None => {
                        let wakeup = admin.put_wakeup(&topic, &wakeup, &queue, window).await?;
                        QueueWakeupResponse { wakeup, for_queue: None }
                    }
                };
                out.document(&details, summary)?;
            }
            Self::List { topic } => {
                let wakeups = admin.wakeup_details(&topic).await?;
                let heading = ["wake-up", "queue", "window ms", "pending records", "for queue"];
                out.list(&heading, &wakeups, |QueueWakeupResponse { wakeup, for_queue }| {
                    vec![
                        wakeup.name.to_string(),
                        wakeup.queue.clone(),
                        wakeup.window_ms.to_string(),
                        wakeup.pending_records.to_string(),
                        or_dash(for_queue.as_ref()),
                    ]
                })?;
            }
            Self::Delete { topic, wakeup } => {
                admin.delete_wakeup(&topic, &wakeup).await?;
                out.document(&json!({ "name": wakeup }), |_| format!("deleted {wakeup} of {topic}\n"))?;
            }
        }
        Ok(())
    }
}

fn summary(details: &QueueWakeupResponse) -> String {
    let WakeupDescription { name, queue, window_ms, pending_records, .. } = &details.wakeup;
    let for_queue = details.for_queue.as_ref().map(|name| format!(", for queue {name}")).unwrap_or_default();
    format!(
        "{name}: queue {queue}, window {window_ms} ms, {} pending{for_queue}\n",
        counted(pending_records, "record")
    )
}
