//! `carnax queue show`, `cancel`, `reschedule` and `discard`: messages that their ids or once keys name.

use anyhow::{Context, ensure};
use carnax::Admin;
use carnax::admin::{JobChange, JobDetails, JobState};
use carnax_core::time::Timestamp;
use clap::Args;
use serde_json::json;

use super::listing::{HEADING, line, row};
use crate::output::{Output, table};
use crate::parse;
use crate::records::Encoding;
use crate::words::counted;

#[derive(Debug, Args)]
pub(crate) struct Show {
    /// Name of the queue
    queue: String,
    /// Id of the message, or TOPIC/PARTITION/OFFSET
    #[arg(required_unless_present = "once")]
    id: Option<String>,
    /// Show the job that holds this once key
    #[arg(long, value_name = "KEY", conflicts_with = "id")]
    once: Option<String>,
    /// Set the encoding of the key and the value (JSON output, which has them in full)
    #[arg(long, value_enum, default_value = "text")]
    encoding: Encoding,
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// Name of the queue
    queue: String,
    /// Ids of up to 1000 messages, or TOPIC/PARTITION/OFFSET as `carnax queue messages` lists them
    #[arg(value_name = "ID", required_unless_present = "once")]
    ids: Vec<String>,
    /// Choose the job that holds this once key
    #[arg(long, value_name = "KEY", conflicts_with = "ids")]
    once: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Reschedule {
    #[command(flatten)]
    messages: Named,
    /// Deliver them at this time, or after a duration such as 1h [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse::future_time)]
    at: Option<Timestamp>,
}

impl Show {
    pub(super) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let JobDetails { id, state, message, .. } = match &self.once {
            Some(once) => holder(admin, &self.queue, once).await?,
            None => admin.job(&self.queue, self.id.as_deref().unwrap_or_default()).await?,
        };
        let fields = json!({ "id": id, "state": state });
        match message {
            Some(message) if out.is_json() => out.bytes(&line(fields, &message, self.encoding))?,
            Some(message) => {
                out.bytes(format!("{state}\n{}", table(&HEADING, [row(&message)])).as_bytes())?
            }
            None => out.document(&fields, |_| format!("{state}\n"))?,
        }
        Ok(())
    }
}

impl Named {
    pub(super) async fn cancel(mut self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        self.resolve_key(admin).await?;
        let results = admin.cancel_jobs(&self.queue, &self.ids()).await?;
        report(out, &results, &[JobState::Cancelled], "cancelled in time")
    }

    pub(super) async fn discard(mut self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        self.resolve_key(admin).await?;
        let results = admin.discard_jobs(&self.queue, &self.ids()).await?;
        report(out, &results, &[JobState::Discarded], "discarded: they are not in the list of dead messages")
    }

    async fn resolve_key(&mut self, admin: &Admin) -> anyhow::Result<()> {
        if let Some(once) = &self.once {
            self.ids.push(holder(admin, &self.queue, once).await?.id.to_string());
        }
        Ok(())
    }

    fn ids(&self) -> Vec<&str> {
        self.ids.iter().map(String::as_str).collect()
    }
}

impl Reschedule {
    pub(super) async fn run(mut self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        self.messages.resolve_key(admin).await?;
        let results = admin.reschedule_jobs(&self.messages.queue, &self.messages.ids(), self.at).await?;
        report(out, &results, &[JobState::Scheduled, JobState::Waiting], "rescheduled")
    }
}

async fn holder(admin: &Admin, queue: &str, once: &str) -> anyhow::Result<JobDetails> {
    let job = admin.find_job(queue, once, None).await?;
    job.with_context(|| format!("no job of queue {queue} holds the once key {once:?}"))
}

/// Prints the results, and fails unless all have one of the wanted states.
fn report(out: &mut Output, results: &[JobChange], wanted: &[JobState], action: &str) -> anyhow::Result<()> {
    out.list(&["id", "state", "changed"], results, |JobChange { id, state, changed, .. }| {
        vec![id.to_string(), state.to_string(), if *changed { "yes" } else { "no" }.to_owned()]
    })?;
    out.flush()?;
    let failed = results.iter().filter(|result| !wanted.contains(&result.state)).count();
    ensure!(failed == 0, "{failed} of {} not {action}", counted(results.len(), "message"));
    Ok(())
}
