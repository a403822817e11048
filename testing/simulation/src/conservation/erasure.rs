//! The erasure of a key, and the search for its copies in the bucket.

use anyhow::{bail, ensure};
use serde_json::{Value as Json, json};

use super::api::{self, Deadline};
use super::model::{Erasure, JOBS, JobState, LETTERS, QUEUE, Removal};
use super::user::User;
use crate::http::Call;

impl User {
    /// Returns when the erasure says that the records are no longer readable.
    pub(super) async fn erase_key(&mut self) -> anyhow::Result<()> {
        let topics: Vec<_> = self.model.topic_names().into_iter().filter(|name| *name != LETTERS).collect();
        let topic = self.random.pick(&topics);
        let key = self.draw_used_key(topic);
        // Earlier removals need their reasons, which the erased records may be.
        self.check_log(topic).await?;
        self.check_jobs().await?;

        let mut erasure = api::post(format!("/v1/topics/{topic}/erasures"), json!({"keys": [key]})).await?;
        let id = api::number(&erasure, "id")?;
        let deadline = Deadline::new();
        while erasure["state"] == "log" || erasure["state"] == "table" {
            deadline.pause(|| format!("erasure in {topic}: {erasure}")).await?;
            erasure = describe(topic, id).await?;
        }

        let values = self.model.topics[topic].history(key).filter_map(|record| record.value).collect();
        self.model.erasures.push(Erasure { topic, id, values });
        self.mark_erased(topic, key);
        self.count("erasures");
        if topic == JOBS {
            self.mark_erased(LETTERS, key);
            self.erase_jobs(key).await?;
        }
        Ok(())
    }

    /// Requires that the bucket has no value of an erasure that is done.
    pub(super) async fn check_erasures(&mut self) -> anyhow::Result<()> {
        // A restore leaves the objects of the former cluster behind.
        if self.model.is_restored {
            return Ok(());
        }

        for erasure in std::mem::take(&mut self.model.erasures) {
            if describe(erasure.topic, erasure.id).await?["state"] != "done" {
                self.model.erasures.push(erasure);
                continue;
            }

            self.count("erasures done");
            let history = self.cluster.recorder.lock();
            for (object, values) in &history.combined.contents {
                if !values.is_disjoint(&erasure.values) && !history.deleted.contains_key(object) {
                    bail!("erased data returned: {object} has a value of {erasure:?}");
                }
            }
        }
        Ok(())
    }

    fn mark_erased(&mut self, topic: &str, key: &str) {
        let records = self.model.topics.get_mut(topic).into_iter().flat_map(|topic| &mut topic.records);
        records.filter(|record| record.key == key).for_each(|record| record.removal = Some(Removal::Erased));
    }

    /// Marks the jobs of a key, and requires that lookups show neither their values nor their error texts.
    async fn erase_jobs(&mut self, key: &str) -> anyhow::Result<()> {
        for job in self.model.jobs.values_mut().filter(|job| job.key == key) {
            job.is_erased = true;
            if matches!(job.state, JobState::Unfinished | JobState::Dead) {
                job.state = JobState::Skipped;
            }

            let Some(id) = &job.id else { continue };
            let call = Call::get(format!("/v1/queues/{QUEUE}/messages/{id}"));
            let found = api::try_send(&call).await?.unwrap_or_default();
            ensure!(
                found["value"].is_null() && found["error"].is_null(),
                "erased data returned: the lookup of a job has {found}"
            );
        }
        Ok(())
    }
}

async fn describe(topic: &str, id: u64) -> anyhow::Result<Json> {
    api::get(format!("/v1/topics/{topic}/erasures/{id}")).await
}
