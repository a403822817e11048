//! `carnax queue redrive`: sends dead messages back. The jobs keep their ids.

use anyhow::{Context, ensure};
use carnax::Client;
use carnax::admin::Redriven;
use carnax_core::id::MessageId;
use carnax_rpc::QueueConfig;
use clap::Args;
use serde::Serialize;

use super::listing::{parse_position, position_name};
use crate::output::{Output, message};
use crate::words::counted;

#[derive(Debug, Args)]
pub(crate) struct Redrive {
    /// Name of the queue; the progress is stored in the queue QUEUE.redrive
    queue: String,
    /// Append dead letters to this topic, so that other readers of the original topic do not get the records again
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Send only this message: its id or TOPIC/PARTITION/OFFSET from `carnax queue messages --state dead`; repeatable
    #[arg(long, value_name = "MESSAGE", value_parser = parse_message, conflicts_with = "to")]
    message: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
struct Counts {
    sent: u64,
    /// Dead letters without the contents of their messages.
    incomplete: u64,
    /// Dead letters that their destination does not accept.
    refused: u64,
}

impl Redrive {
    pub(super) async fn run(self, client: &Client, out: &mut Output) -> anyhow::Result<()> {
        let admin = client.admin();
        let details = admin.queue_details(&self.queue).await?;
        let topic =
            details.queue.config.get(QueueConfig::DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty());
        ensure!(
            topic.is_some() || self.to.is_none(),
            "--to needs dead letters, but queue {} has no dead.letter.topic",
            self.queue
        );

        let redriven = if self.message.is_empty() {
            match admin.redrive_all(&self.queue, self.to.as_deref()).await {
                Err(error) if error.retryable() => {
                    return Err(error).context("redrive stopped; run the same command again to continue");
                }
                result => result?,
            }
        } else {
            let ids: Vec<&str> = self.message.iter().map(String::as_str).collect();
            admin.redrive_jobs(&self.queue, &ids).await?
        };

        for skipped in &redriven.skipped {
            message(&format!(
                "warning: {} was not sent: {}",
                position_name(&skipped.position),
                skipped.reason
            ));
        }
        if details.kept > 0 && self.to.is_some() {
            let kept = counted(details.kept, "message");
            message(&format!("warning: run again without --to for {kept} without a dead letter"));
        }

        let counts = Counts::from(&redriven);
        out.document(&counts, |counts| {
            format!("sent back {} of {}\n", counted(counts.sent, "dead letter"), self.queue)
        })?;
        ensure!(
            counts.refused == 0,
            "{} refused and skipped: correct the cause and run the command again, or use `carnax queue discard`",
            counted(counts.refused, "dead letter")
        );
        Ok(())
    }
}

impl From<&Redriven> for Counts {
    fn from(redriven: &Redriven) -> Self {
        let incomplete = redriven.skipped.iter().filter(|skipped| skipped.incomplete).count() as u64;
        Self { sent: redriven.redriven, incomplete, refused: redriven.skipped.len() as u64 - incomplete }
    }
}

/// The server accepts a position in place of an id.
fn parse_message(text: &str) -> anyhow::Result<String> {
    if text.parse::<MessageId>().is_ok() {
        return Ok(text.to_owned());
    }
    parse_position(text).map(|position| position_name(&position))
}
