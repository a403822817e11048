//! What the leader finds out about its object store.
//!
//! Design: `docs/dev/design/object-stores.md`.

use std::sync::Arc;

use bytes::Bytes;
use carnax_metadata_state::answer::Expendable;
use carnax_object_store::{
    ContractError, ContractPart, FailureCause, ObjectStoreError, Version, check_contract,
};
use carnax_rpc::bucket::MARKS;
use carnax_rpc::concern::Concern;

use super::Handle;
use crate::local::concerns::store_concern;

impl Handle {
    pub(crate) async fn check_store(&self, part: ContractPart) -> Result<(), ContractError> {
        check_contract(self.store(), part, self.0.parts.entropy.next_u128()).await
    }

    /// A store that refuses every compare-and-swap may replace the marks without one. A lost update only makes a frontend ask again.
    pub(super) async fn replace_marks(
        &self,
        version: Option<Version>,
        marks: Bytes,
    ) -> Result<(), ObjectStoreError> {
        let broken = match self.store().compare_and_swap(MARKS, version, marks.clone()).await {
            Err(error @ ObjectStoreError::Diagnosed { cause: FailureCause::BrokenConditions, .. }) => error,
            swapped => return swapped.map(drop),
        };
        self.findings().contract_failure.get_or_insert_with(|| broken.to_string());

        // The document is never deleted: with suspended versioning, Ceph 16 would refuse to create it again.
        match self.store().put_if_absent(MARKS, marks.into()).await {
            Err(ObjectStoreError::AlreadyExists { .. }) => Err(broken),
            put => put,
        }
    }

    /// Failures without a named cause become a concern only when the backup is overdue.
    pub(crate) fn note_backup_failure(&self, error: &anyhow::Error) {
        let failure = format!("{error:#}");
        self.findings().backup_failure = FailureCause::find_in(&failure).map(|_| failure);
    }

    pub(crate) fn forget_backup_failure(&self) {
        let mut findings = self.findings();
        findings.backup_failure = None;
        findings.expendable = Arc::default();
    }

    /// Whether the last write to the backup has found the store full.
    pub(crate) fn is_store_full(&self) -> bool {
        self.findings().backup_failure.as_deref().and_then(FailureCause::find_in) == Some(FailureCause::Full)
    }

    pub(super) fn expendable(&self) -> Arc<Expendable> {
        Arc::clone(&self.findings().expendable)
    }

    /// One cause usually fails both the backup and the check, and is reported once.
    pub(super) fn store_concerns(&self) -> Vec<Concern> {
        let findings = self.findings();
        let failures = [
            ("the metadata leader cannot write the backup", &findings.backup_failure),
            ("the metadata leader's check of its store fails", &findings.contract_failure),
        ];

        let found = failures
            .into_iter()
            .filter_map(|(problem, failure)| Some(store_concern(problem, failure.as_ref()?)));
        let mut concerns: Vec<Concern> = found.collect();
        concerns.dedup_by(|later, first| later.remedy == first.remedy);
        concerns
    }
}
