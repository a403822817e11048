//! Tells the workers of this process which messages their handlers have settled themselves.
//!
//! The server refuses the renewal of a finished message like that of a lost one. The table belongs to the process, because a
//! handler can use any client and any task. It has one entry for each running handler.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use carnax_core::error_code::SideEffects;

use crate::error::RequestError;

static HELD: Mutex<BTreeMap<String, Entry>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Entry {
    /// Two clusters can issue the same receipt.
    holders: usize,
    own_settlements: usize,
}

/// The lease of a message whose handler runs.
pub(crate) struct HeldLease(String);

/// A request that ends held leases. It counts unless it is known to have failed, so also if its future is dropped.
pub(crate) struct OwnSettlement(Vec<String>);

impl HeldLease {
    pub(crate) fn new(receipt: String) -> Self {
        held().entry(receipt.clone()).or_default().holders += 1;
        Self(receipt)
    }

    pub(crate) fn may_be_settled(&self) -> bool {
        held().get(&self.0).is_some_and(|entry| entry.own_settlements > 0)
    }
}

impl Drop for HeldLease {
    fn drop(&mut self) {
        let mut held = held();
        let Some(entry) = held.get_mut(&self.0) else { return };
        entry.holders -= 1;
        if entry.holders == 0 {
            held.remove(&self.0);
        }
    }
}

impl OwnSettlement {
    pub(crate) fn begin<'a>(receipts: impl IntoIterator<Item = &'a String>) -> Self {
        let mut counted = Vec::new();
        for receipt in receipts {
            if let Some(entry) = held().get_mut(receipt) {
                entry.own_settlements += 1;
                counted.push(receipt.clone());
            }
        }
        Self(counted)
    }

    pub(crate) fn end<T>(self, result: Result<T, RequestError>) -> Result<T, RequestError> {
        if result.as_ref().is_err_and(|error| error.side_effects() == SideEffects::None) {
            for receipt in &self.0 {
                if let Some(entry) = held().get_mut(receipt) {
                    entry.own_settlements = entry.own_settlements.saturating_sub(1);
                }
            }
        }
        result
    }
}

fn held() -> MutexGuard<'static, BTreeMap<String, Entry>> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_settlement_that_may_have_succeeded_counts_and_no_entry_remains() {
        let receipt = "receipt of this test".to_owned();
        let lease = HeldLease::new(receipt.clone());
        let settlement = OwnSettlement::begin([&receipt]);
        assert!(lease.may_be_settled());
        settlement.end::<()>(Err(RequestError::invalid("refused"))).unwrap_err();
        assert!(!lease.may_be_settled());
        let unknown = RequestError::invalid("lost").with_side_effects(SideEffects::Possible);
        OwnSettlement::begin([&receipt]).end::<()>(Err(unknown)).unwrap_err();
        assert!(lease.may_be_settled());
        drop(lease);
        assert!(!held().contains_key(&receipt));
    }
}
