//! What the leader finds out about its object store.
//!
//! Design: `docs/dev/design/object-stores.md`.

use carnax_object_store::{ContractError, ContractPart, check_contract};
use carnax_rpc::concern::Concern;

use super::Handle;
use crate::local::concerns::store_concern;

impl Handle {
    pub(crate) async fn check_store(&self, part: ContractPart) -> Result<(), ContractError> {
        check_contract(self.store(), part, self.0.parts.entropy.next_u128()).await
    }

    pub(super) fn store_concerns(&self) -> Vec<Concern> {
        let findings = self.findings();
        let contract = findings.contract_failure.as_ref();
        Vec::from_iter(
            contract.map(|failure| store_concern("the metadata leader's check of its store fails", failure)),
        )
    }
}
