//! Finds the lifecycle rules that delete or archive the objects of a store.
//!
//! The rules themselves take precedence over the headers of objects. They also show transitions and rules for other objects than
//! the sample, and some versions of Ceph send the header for rules that only delete noncurrent versions.
//!
//! Design: `docs/dev/design/concerns.md`.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::Bytes;

use super::RemoteStore;
use crate::error::ObjectStoreError;
use crate::store::RuleSample;
use crate::verb::Verb;
use crate::{contract, expiration_header};

impl RemoteStore {
    /// Dropping the future can leave the object of a probe.
    pub(super) async fn harmful_rules(
        &self,
        sample: RuleSample<'_>,
    ) -> Result<Vec<String>, ObjectStoreError> {
        let read = self.with_retries(0, || self.service.harmful_rules()).await;
        if let Some(rules) = read.into_result(Verb::Get, "?lifecycle")? {
            return Ok(rules);
        }

        match sample {
            RuleSample::Folders(folders) => self.rules_of_folders(folders).await,
            RuleSample::Probe(seed) => Ok(Vec::from_iter(self.rule_of_probe(seed).await?)),
        }
    }

    async fn rules_of_folders(&self, folders: &[String]) -> Result<Vec<String>, ObjectStoreError> {
        let mut rules = BTreeSet::new();
        for folder in folders {
            if let Some(first) = self.page(folder, "", 1).await?.objects.first() {
                rules.extend(self.rule_of_object(&first.key).await?);
            }
        }
        Ok(rules.into_iter().collect())
    }

    async fn rule_of_probe(&self, seed: u128) -> Result<Option<String>, ObjectStoreError> {
        // A node with the narrowest permissions may delete in this folder.
        let key = format!("{}/{seed:032x}-lifecycle", contract::CHECK_FOLDER);
        self.create(&key, Bytes::from_static(b"probe").into()).await?;
        let rule = self.rule_of_object(&key).await;

        contract::clean_up(self, &[key]).await;
        rule
    }

    async fn rule_of_object(&self, key: &str) -> Result<Option<String>, ObjectStoreError> {
        let (head, rule) = expiration_header::capture(self.describe(key)).await;
        head.map(|_| rule)
    }
}
