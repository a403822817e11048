//! The attempts of one receive call. A client numbers them, so that a lost response does not use up deliveries.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

use carnax_frontend_base::access::Caller;
use carnax_rpc::{KeyHashes, LeaseId, RETURNED_LEASES_MAX};

const CALL_BYTES_MAX: usize = 128;

/// One attempt. Its lease id follows from the call and its number, so later attempts know it.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// With the caller, so that one client cannot name the leases of another.
    call: String,
    number: u32,
}

impl Attempt {
    /// Parses `CALL/NUMBER`, where the call has 1 to 128 bytes.
    pub fn parse(text: &str, caller: &Caller) -> Option<Self> {
        let (call, number) =
            text.rsplit_once('/').filter(|(call, _)| (1..=CALL_BYTES_MAX).contains(&call.len()))?;
        let account = caller.account().map(ToString::to_string).unwrap_or_default();
        Some(Self { call: format!("{account} {call}"), number: number.parse().ok()? })
    }

    pub(super) fn lease(&self) -> LeaseId {
        self.lease_of(self.number)
    }

    /// The leases of the attempts before it. Of too many, the first ones precede an outage, and the last ones follow it.
    pub(super) fn earlier_leases(&self) -> Vec<LeaseId> {
        let mut earlier = 0..self.number;
        let first: Vec<u32> = earlier.by_ref().take(RETURNED_LEASES_MAX / 2).collect();
        let numbers = first.into_iter().chain(earlier.rev().take(RETURNED_LEASES_MAX / 2));
        numbers.map(|number| self.lease_of(number)).collect()
    }

    fn lease_of(&self, number: u32) -> LeaseId {
        LeaseId(KeyHashes::hash(format!("{}/{number}", self.call).as_bytes()))
    }
}
