//! Receives that have failed or were dropped. The next one continues their numbers, so that the server gives back their messages.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::client::Client;
use crate::transport::NumberedCall;

/// At most one for each receive that was in flight at the same time.
#[derive(Debug, Clone, Default)]
pub(super) struct AbandonedCalls(Arc<Mutex<Vec<Arc<NumberedCall>>>>);

/// A receive in flight. It is abandoned if it is dropped before it [ends](Self::end).
pub(super) struct OpenCall<'a> {
    calls: &'a AbandonedCalls,
    pub(super) call: Option<Arc<NumberedCall>>,
}

impl AbandonedCalls {
    pub(super) fn continue_or_begin(&self, client: &Client) -> OpenCall<'_> {
        let call = self.lock().pop().unwrap_or_else(|| Arc::new(NumberedCall::new(client.unique_id())));
        OpenCall { calls: self, call: Some(call) }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<NumberedCall>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenCall<'_> {
    /// The caller has its messages.
    pub(super) fn end(mut self) {
        self.call = None;
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        self.calls.lock().extend(self.call.take());
    }
}
