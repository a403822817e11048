//! Quiet consumer groups: they have no members, and commit only now and then.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use serde_json::json;

use super::api;
use super::model::{Commit, EVENTS, OFFSETS_RETENTION};
use super::user::User;
use crate::http::Call;
use crate::world;

const GROUPS: [&str; 2] = ["billing", "reports"];

impl User {
    /// Commits the ends of some partitions.
    pub(super) async fn commit_offsets(&mut self) -> anyhow::Result<()> {
        let group = self.random.pick(&GROUPS);
        let topic = &self.model.topics[EVENTS];
        let sent = world::wall();
        let commits: Vec<_> = (0..topic.plan.partitions)
            .filter(|partition| topic.end(*partition) > 0 && self.random.chance(800))
            .map(|partition| (partition, Commit { offset: topic.end(partition), sent }))
            .collect();
        if commits.is_empty() {
            return Ok(());
        }

        let offsets: Vec<_> = commits
            .iter()
            .map(|(partition, commit)| json!({"topic": EVENTS, "partition": partition, "offset": commit.offset}))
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
            let mut found = BTreeMap::<u32, u64>::new();
            for row in api::items(&response, "offsets")?.iter().filter(|row| !row["offset"].is_null()) {
                found.insert(api::number(row, "partition")?, api::number(row, "offset")?);
            }

            for (partition, commit) in commits {
                match found.remove(&partition) {
                    Some(offset) => {
                        ensure!(
                            offset == commit.offset,
                            "offset changed: {name} has {offset} after {commit:?}"
                        );
                    }
                    None => self.accept_expiry(name, partition, commit).await?,
                }
            }
            ensure!(found.is_empty(), "removed offset returned: {name} has {found:?}");
        }
        Ok(())
    }

    async fn accept_expiry(
        &mut self,
        group: &'static str,
        partition: u32,
        commit: Commit,
    ) -> anyhow::Result<()> {
        self.check_log(EVENTS).await?;
        let idle = world::wall().since(commit.sent);
        let mut stored = self.model.topics[EVENTS].records.iter().filter(|record| record.removal.is_none());
        let repeated = stored.find(|record| record.partition == partition && record.offset < commit.offset);
        ensure!(
            idle >= OFFSETS_RETENTION && repeated.is_none(),
            "offset lost: {group} lacks {commit:?} after {idle:?}, and would read {repeated:?} again"
        );

        self.model.groups.entry(group).or_default().remove(&partition);
        self.count("offsets expired");
        Ok(())
    }
}
