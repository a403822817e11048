//! What workers and operators do with jobs.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use serde_json::{Value as Json, json};

use super::api::{self, Deadline};
use super::model::{JOBS, JobState, LETTERS, QUEUE};
use super::user::User;
use crate::history::Value;
use crate::http::Call;
use crate::world;

/// The default of `deliveries.max`. The last delivery is settled for good, so that the model knows of each death.
const DELIVERIES_MAX: u64 = 5;

impl User {
    pub(super) async fn create_queue(&self) -> anyhow::Result<()> {
        let Some(plan) = self.plan.queue else { return Ok(()) };
        let mut config = json!({"order": plan.order.as_str()});
        if plan.letters.is_some() {
            config["dead.letter.topic"] = LETTERS.into();
        }

        let body = json!({"topics": [JOBS], "start": "earliest", "config": config});
        api::send(&Call::put(format!("/v1/queues/{QUEUE}"), &body)?).await.map(drop)
    }

    /// Receives a few jobs, and acknowledges, rejects, releases or abandons each of them.
    pub(super) async fn work(&mut self) -> anyhow::Result<()> {
        let request = json!({"max": 1 + self.random.below(4), "wait_ms": 200});
        let response = api::post(format!("/v1/queues/{QUEUE}/receive"), request).await?;
        let mut received = Vec::new();
        for message in api::items(&response, "messages")? {
            let job = self.expect_job(message, JobState::Unfinished)?;
            self.check_order(job).await?;
            received.push((job, message));
        }

        for (job, message) in received {
            self.settle(job, message).await?;
        }
        Ok(())
    }

    /// Sends all dead jobs back.
    pub(super) async fn redrive(&mut self) -> anyhow::Result<()> {
        self.check_jobs().await?;
        let sent = world::wall();
        let mut request = json!({"all": true});
        let mut reported = 0;
        loop {
            let response = api::post(format!("/v1/queues/{QUEUE}/redrive"), request).await?;
            ensure!(api::items(&response, "skipped")?.is_empty(), "job lost: a redrive says {response}");
            reported += api::number::<usize>(&response, "redriven")?;
            if response["more"] != true {
                break;
            }
            request = json!({"all": true, "after": response["next_after"]});
        }

        if reported < self.model.jobs_in(JobState::Dead).len() && !self.model.has_topic(LETTERS) {
            // Maintenance may have removed a kept job since the last check.
            let mut missing = self.model.jobs_in(JobState::Dead);
            for message in self.list("waiting").await? {
                missing.retain(|job| api::value(&message).ok().flatten() != Some(*job));
            }
            self.accept_losses(missing).await?;
        }

        let dead: Vec<_> = self.model.jobs_in(JobState::Dead).into_iter().collect();
        let mut redriven = dead.clone();
        // The report may include kept jobs whose records are gone.
        let mut surplus_max = self.model.jobs_in(JobState::Skipped).len();
        if self.model.has_topic(LETTERS) {
            redriven = self.add_copies(JOBS, sent).await?;
            redriven.sort_unstable();
            surplus_max = 0;
        }
        ensure!(
            redriven == dead && (dead.len()..=dead.len() + surplus_max).contains(&reported),
            "wrong redrive: it reports {reported} jobs, and has sent {redriven:?} of {dead:?}"
        );

        for job in self.model.jobs.values_mut().filter(|job| job.state == JobState::Dead) {
            job.state = JobState::Unfinished;
            job.is_redriven = true;
            self.cluster.recorder.count("jobs redriven");
        }
        Ok(())
    }

    /// Cancels a waiting job, or discards a dead one.
    pub(super) async fn give_up_job(&mut self) -> anyhow::Result<()> {
        let (list, state, action) = self
            .random
            .pick(&[("waiting", JobState::Unfinished, "cancel"), ("dead", JobState::Dead, "discard")]);
        let messages = self.list(list).await?;
        let Some(message) = messages.get(self.random.index(messages.len())) else { return Ok(()) };
        let job = self.expect_job(message, state)?;

        let response =
            api::post(format!("/v1/queues/{QUEUE}/{action}"), json!({"ids": [message["id"]]})).await?;
        if response["results"][0]["changed"] == true {
            self.model.set_state(job, JobState::Finished);
            self.count("jobs given up");
        }
        Ok(())
    }

    async fn settle(&mut self, job: Value, message: &Json) -> anyhow::Result<()> {
        let sent = world::wall();
        let known = self.model.jobs.get_mut(&job).context("unknown job")?;
        known.id = message["id"].as_str().map(str::to_owned);
        known.settled = sent;

        let is_last = api::number::<u64>(message, "deliveries")? >= DELIVERIES_MAX;
        let failure = json!([{"receipt": message["receipt"], "error": format!("job {job} has failed")}]);
        let (request, state) = match self.random.below(if is_last { 8 } else { 10 }) {
            0..=3 => (json!({"ack": [message["receipt"]]}), JobState::Finished),
            4..=7 => (json!({"reject": failure}), JobState::Dead),
            8 => (json!({"release": failure}), JobState::Unfinished),
            _ => return Ok(()),
        };

        let response = api::post(format!("/v1/queues/{QUEUE}/settle"), request).await?;
        if response["results"][0]["result"] != "done" {
            self.count("leases lost");
            return Ok(());
        }
        self.model.set_state(job, state);
        self.count(if state == JobState::Dead { "jobs rejected" } else { "jobs settled" });
        if state != JobState::Dead || !self.model.has_topic(LETTERS) {
            return Ok(());
        }

        let deadline = Deadline::new();
        while api::get(format!("/v1/queues/{QUEUE}")).await?["dead"] != 0 {
            deadline.pause(|| format!("job {job} gets no dead letter")).await?;
        }
        let letters = self.add_copies(LETTERS, sent).await?;
        ensure!(letters == [job], "job lost: the death of {job} has caused the letters {letters:?}");
        self.count("dead letters");
        Ok(())
    }

    /// With `order=key`, no earlier job of the key is unfinished, in any partition. A redriven job has lost its place.
    async fn check_order(&mut self, job: Value) -> anyhow::Result<()> {
        if self.orders_by_key(JOBS) && !self.overtaken_by(job).is_empty() {
            // They may have been removed since the last check.
            self.check_jobs().await?;
            let overtaken = self.overtaken_by(job);
            ensure!(overtaken.is_empty(), "wrong order: job {job} is delivered before {overtaken:?}");
        }
        Ok(())
    }

    fn overtaken_by(&self, value: Value) -> BTreeSet<Value> {
        let key = self.model.jobs[&value].key;
        let earlier = self.model.jobs.range(..value).filter(|(_, job)| job.key == key && !job.is_redriven);
        earlier.filter(|(_, job)| job.state == JobState::Unfinished).map(|(value, _)| *value).collect()
    }
}
