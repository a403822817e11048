//! The comparison of a queue's lists and counts with the model.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use futures::future::try_join3;
use serde_json::Value as Json;

use super::api;
use super::model::{DAY, JOBS, JobState, LETTERS, QUEUE, RETENTION, RETENTION_WAIT, Removal};
use super::user::User;
use crate::history::Value;
use crate::world;

/// The description of the queue, and its lists at that time.
struct Lists {
    counts: QueueCounts,
    unfinished: Vec<Json>,
    dead: Vec<Json>,
}

#[derive(Debug, PartialEq, Eq)]
struct QueueCounts {
    waiting: usize,
    leased: usize,
    dead: usize,
    /// `expired` and `forgotten`
    expired: usize,
    /// An upper bound.
    skipped: usize,
}

impl User {
    /// Each unfinished or dead job is listed, or its record was removed after the wait, and the queue has counted it.
    pub(super) async fn check_jobs(&mut self) -> anyhow::Result<()> {
        if self.plan.queue.is_none() {
            return Ok(());
        }

        let lists = self.read_lists().await?;
        for (state, messages) in [(JobState::Unfinished, &lists.unfinished), (JobState::Dead, &lists.dead)] {
            let mut missing = self.model.jobs_in(state);
            for message in messages {
                let job = self.expect_job(message, state)?;
                ensure!(missing.remove(&job), "job {job} is listed twice: {messages:?}");
            }
            self.accept_losses(missing).await?;
        }
        self.judge_counts(&lists)
    }

    /// Returns the job of a message, which must have this state in the model.
    pub(super) fn expect_job(&self, message: &Json, state: JobState) -> anyhow::Result<Value> {
        let value = api::value(message)?.with_context(|| format!("job lost: {message} has no value"))?;
        match self.model.jobs.get(&value) {
            Some(job) if job.is_erased => bail!("erased data returned: the queue has {message}"),
            Some(job) if job.state == state => Ok(value),
            job => bail!("job returned: the queue has {message} as {state:?}, expected {job:?}"),
        }
    }

    pub(super) async fn list(&self, state: &str) -> anyhow::Result<Vec<Json>> {
        let mut messages = Vec::new();
        let mut after = String::new();
        loop {
            let page = api::get(format!("/v1/queues/{QUEUE}/messages?state={state}{after}")).await?;
            messages.extend_from_slice(api::items(&page, "messages")?);
            let Some(next) = page["next_after"].as_str() else { return Ok(messages) };
            after = format!("&after={next}");
        }
    }

    /// Repeats the reads if maintenance or the end of a lease has changed the queue meanwhile.
    async fn read_lists(&self) -> anyhow::Result<Lists> {
        let mut before = read_counts().await?;
        loop {
            let (waiting, leased, dead) =
                try_join3(self.list("waiting"), self.list("leased"), self.list("dead")).await?;
            let counts = read_counts().await?;
            if counts == before {
                return Ok(Lists { counts, unfinished: [waiting, leased].concat(), dead });
            }
            before = counts;
        }
    }

    /// Requires a reason for the removal of each job.
    pub(super) async fn accept_losses(&mut self, missing: BTreeSet<Value>) -> anyhow::Result<()> {
        for topic in [JOBS, LETTERS] {
            if !missing.is_empty() && self.model.has_topic(topic) {
                self.check_log(topic).await?;
            }
        }

        for job in missing {
            let state = self.model.jobs[&job].state;
            let (topic, record) = self.model.record_of_job(job);
            let age = record.age();
            // Retention waits for a kept job only for a day after its death.
            let is_kept = state == JobState::Dead && !self.model.has_topic(LETTERS);
            let has_waited = age >= RETENTION + RETENTION_WAIT
                || (is_kept && world::wall().since(self.model.jobs[&job].settled) >= DAY);
            let loss = match record.removal {
                Some(_) if topic.is_replaced(record) && age >= RETENTION_WAIT => JobState::Skipped,
                Some(Removal::Expired) if has_waited => JobState::Expired,
                Some(Removal::Trimmed) => JobState::Expired,
                _ => bail!("job lost: {state:?} job {job} is gone after {age:?}: {record:?}"),
            };

            self.model.set_state(job, loss);
            self.count(if state == JobState::Dead { "dead jobs removed" } else { "unfinished jobs removed" });
        }
        Ok(())
    }

    /// The counts are exact, except that a skipped job can be in any one of them.
    fn judge_counts(&self, lists: &Lists) -> anyhow::Result<()> {
        let counts = &lists.counts;
        let expired = self.model.jobs_in(JobState::Expired).len();
        let skipped = self.model.jobs_in(JobState::Skipped).len();
        let actual = format!(
            "{} jobs are unfinished, {} dead, {expired} expired and {skipped} skipped, but the queue has {counts:?}",
            lists.unfinished.len(),
            lists.dead.len()
        );

        let surpluses = [
            (counts.waiting + counts.leased).checked_sub(lists.unfinished.len()),
            counts.dead.checked_sub(lists.dead.len()),
            counts.expired.checked_sub(expired),
        ];
        let surplus = surpluses.into_iter().sum::<Option<usize>>();
        let uncounted =
            self.model.jobs.values().filter(|job| job.state == JobState::Skipped && !job.is_erased);
        // An erasure counts its jobs itself.
        let is_counted = |surplus: &usize| surplus + counts.skipped >= uncounted.count();
        let surplus = surplus.filter(is_counted).with_context(|| format!("job lost: {actual}"))?;
        ensure!(surplus <= skipped, "wrong count: {actual}");
        Ok(())
    }
}

async fn read_counts() -> anyhow::Result<QueueCounts> {
    let queue = api::get(format!("/v1/queues/{QUEUE}")).await?;
    Ok(QueueCounts {
        waiting: api::number(&queue["counts"], "waiting")?,
        leased: api::number(&queue["counts"], "leased")?,
        dead: api::number(&queue["counts"], "dead")?,
        expired: api::number::<usize>(&queue["totals"], "expired")?
            + api::number::<usize>(&queue, "forgotten")?,
        skipped: api::number(&queue, "skipped")?,
    })
}
