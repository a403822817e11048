//! The failed deliveries that a flush reports.

use std::sync::{Mutex, PoisonError};

use super::error::ProduceError;

/// The number of failed deliveries and the latest error. Each clone of a producer compares the number with the one that it
/// has reported, so that the flush of one clone hides nothing from the others.
#[derive(Debug, Default)]
pub(super) struct FailureLog(Mutex<Failures>);

#[derive(Debug, Clone, Default)]
pub(super) struct Failures {
    pub(super) count: u64,
    pub(super) latest: Option<ProduceError>,
}

impl FailureLog {
    pub(super) fn add(&self, error: &ProduceError) {
        // Such a record is stored.
        if !matches!(error, ProduceError::OffsetUnknown { .. }) {
            let mut failures = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            *failures = Failures { count: failures.count + 1, latest: Some(error.clone()) };
        }
    }

    pub(super) fn get(&self) -> Failures {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
