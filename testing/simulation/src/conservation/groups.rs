//! Quiet consumer groups: they have no members, and commit only now and then.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use serde_json::json;

use super::api;
use super::model::{Commit, OFFSETS_RETENTION};
use super::user::User;
use crate::http::Call;
use crate::world;

const GROUPS: [&str; 2] = ["billing", "reports"];

impl User {
    /// Commits the ends of some partitions of a topic.
    pub(super) async fn commit_offsets(&mut self) -> anyhow::Result<()> {
        let group = self.random.pick(&GROUPS);
        let name = self.random.pick(&self.model.topic_names());
        let topic = &self.model.topics[name];
        let sent = world::wall();
        let commits: Vec<_> = (0..topic.plan.partitions)
            .filter(|partition| topic.end(*partition) > 0 && self.random.chance(800))
            .map(|partition| ((name, partition), Commit { offset: topic.end(partition), sent }))
            .collect();
        if commits.is_empty() {
            return Ok(());
        }

        let offsets: Vec<_> = commits
            .iter()
            .map(|((_, partition), commit)| json!({"topic": name, "partition": partition, "offset": commit.offset}))
            .collect();
        api::post(format!("/v1/groups/{group}/offsets"), json!({"offsets": offsets})).await?;
        self.model.groups.entry(group).or_default().extend(commits);
        self.count("offset commits");
        Ok(())
    }

    pub(super) async fn delete_group(&mut self) -> anyhow::Result<()> {
        let group = self.random.pick(&GROUPS);
        match api::try_send(&Call::delete(format!("/v1/groups/{group}"))).await? {
            Ok(_) => {
                self.model.groups.insert(group, BTreeMap::new());
                self.count("groups deleted");
            }
            // The next check decides whether it may have expired.
            Err(problem) if problem.status == 404 => {}
            Err(problem) => bail!("refused: the deletion of group {group}: {}", problem.detail),
        }
        Ok(())
    }

    /// An offset may expire only when no record is left that its group would read again.
    pub(super) async fn check_groups(&mut self) -> anyhow::Result<()> {
        for (name, commits) in self.model.groups.clone() {
            let response = api::get(format!("/v1/groups/{name}/offsets")).await?;
            let mut found = BTreeMap::<(&str, u32), u64>::new();
            for row in api::items(&response, "offsets")?.iter().filter(|row| !row["offset"].is_null()) {
                let topic = row["topic"].as_str().unwrap_or_default();
                found.insert((topic, api::number(row, "partition")?), api::number(row, "offset")?);
            }

            for ((topic, partition), commit) in commits {
                if let Some(offset) = found.remove(&(topic, partition)) {
                    ensure!(offset == commit.offset, "offset changed: {name} has {offset} after {commit:?}");
                    continue;
                }

                self.judge_expiry(topic, partition, commit)
                    .await
                    .with_context(|| format!("offset lost: {name}"))?;
                self.model.groups.entry(name).or_default().remove(&(topic, partition));
                self.count("offsets expired");
            }
            ensure!(found.is_empty(), "removed offset returned: {name} has {found:?}");
        }
        Ok(())
    }

    async fn judge_expiry(
        &mut self,
        topic: &'static str,
        partition: u32,
        commit: Commit,
    ) -> anyhow::Result<()> {
        self.check_log(topic).await?;
        let idle = world::wall().since(commit.sent);
        let mut stored = self.model.topics[topic].records.iter().filter(|record| record.removal.is_none());
        let repeated = stored.find(|record| record.partition == partition && record.offset < commit.offset);
        ensure!(
            idle >= OFFSETS_RETENTION && repeated.is_none(),
            "{commit:?} in {topic} is gone after {idle:?}, and the group would read {repeated:?} again"
        );
        Ok(())
    }
}
