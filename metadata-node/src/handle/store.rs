//! What the leader finds out about its object store.
//!
//! Design: `docs/dev/design/object-stores.md`.

use bytes::Bytes;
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

    /// Writes the marks even if the store refuses every compare-and-swap. A lost update only makes a frontend ask again.
    pub(super) async fn replace_marks(
        &self,
        version: Option<Version>,
        marks: Bytes,
    ) -> Result<(), ObjectStoreError> {
        let store = self.store();
        match store.compare_and_swap(MARKS, version, marks.clone()).await {
            Err(error @ ObjectStoreError::Diagnosed { cause: FailureCause::BrokenConditions, .. }) => {
                self.findings().contract_failure.get_or_insert_with(|| error.to_string());
            }
            swapped => return swapped.map(drop),
        }

        // Such a store may ignore the other condition too. Then no frontend finds the document missing.
        match store.put_if_absent(MARKS, marks.clone().into()).await {
            Err(ObjectStoreError::AlreadyExists { .. }) => {}
            put => return put,
        }
        store.delete_many(&[MARKS.to_owned()]).await.into_iter().collect::<Result<(), _>>()?;
        store.put_if_absent(MARKS, marks.into()).await
    }

    pub(super) fn store_concerns(&self) -> Vec<Concern> {
        let findings = self.findings();
        let contract = findings.contract_failure.as_ref();
        Vec::from_iter(
            contract.map(|failure| store_concern("the metadata leader's check of its store fails", failure)),
        )
    }
}
