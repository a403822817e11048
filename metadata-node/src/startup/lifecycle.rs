//! The lifecycle rules with which a bucket would lose the records of a cluster.
//!
//! Design: `docs/dev/design/concerns.md`.

use carnax_object_store::{ObjectStore, ObjectStoreError, RuleSample};

/// A bucket can have 1,000 rules.
const NAMED_RULES_MAX: usize = 5;

/// The descriptions of one or more lifecycle rules that delete or archive current objects.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the lifecycle rules of the bucket would lose records: {}", .0.join(", "))]
pub struct HarmfulRules(Vec<String>);

impl HarmfulRules {
    pub(crate) const REMEDY: &str =
        "remove the rule or limit it to another prefix, and set retention.ms of the topics instead";

    /// Returns `None` if there are no rules.
    pub(crate) fn new(mut rules: Vec<String>) -> Option<Self> {
        rules.truncate(NAMED_RULES_MAX);
        (!rules.is_empty()).then_some(Self(rules))
    }

    /// Finds the rules of a bucket that has no objects yet. `seed` must be a new random number.
    pub(crate) async fn probe(store: &dyn ObjectStore, seed: u128) -> Result<Option<Self>, ObjectStoreError> {
        Ok(Self::new(store.find_harmful_rules(RuleSample::Probe(seed)).await?))
    }
}
