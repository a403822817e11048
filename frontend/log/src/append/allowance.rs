//! The savings that a new frontend gets before it has saved any PUT budget.
//!
//! A frontend has no state, so it would get them again after each crash. The bucket therefore lists the allowances of
//! the last day, and a frontend uses one only after it has added it to that list.
//!
//! Design: `docs/dev/design/put-budget.md`.

use std::time::Duration;

use carnax_core::time::Timestamp;
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError};
use serde::{Deserialize, Serialize};

/// The key of the list.
pub const PUT_ALLOWANCES: &str = "cluster/put-allowances.json";
const FORMAT_VERSION: u32 = 1;
const DOCUMENT_BYTES_MAX: u64 = 4_096;
const DAY: Duration = Duration::from_hours(24);
/// The limit for all frontends of a cluster together.
const ALLOWANCES_PER_DAY: usize = 3;

#[derive(Serialize, Deserialize)]
struct Allowances {
    format_version: u32,
    claimed_at: Vec<Timestamp>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ClaimError {
    #[error("too many allowances in the last 24 hours: limit {ALLOWANCES_PER_DAY} per cluster")]
    Exhausted,
    #[error("unknown format of {PUT_ALLOWANCES}; the object can be deleted")]
    Format,
    #[error(transparent)]
    Store(#[from] ObjectStoreError),
}

/// Claims one allowance. If it fails or is dropped, the allowance may be counted without being used.
pub(super) async fn claim(store: &dyn ObjectStore, now: Timestamp) -> Result<(), ClaimError> {
    // Each conflict means that another frontend has claimed one.
    for _ in 0..ALLOWANCES_PER_DAY {
        let (mut claimed_at, version) =
            match store.get(PUT_ALLOWANCES, GetRange::WholeUpTo(DOCUMENT_BYTES_MAX)).await {
                Ok((bytes, version)) => (decode(&bytes)?, Some(version)),
                Err(ObjectStoreError::NotFound { .. }) => (Vec::new(), None),
                Err(error) => return Err(error.into()),
            };
        claimed_at.retain(|&time| now.since(time) < DAY);
        if claimed_at.len() >= ALLOWANCES_PER_DAY {
            break;
        }
        claimed_at.push(now);
        let document = Allowances { format_version: FORMAT_VERSION, claimed_at };
        let bytes = serde_json::to_vec(&document).expect("numbers can be written as JSON");
        match store.compare_and_swap(PUT_ALLOWANCES, version, bytes.into()).await {
            Ok(_) => return Ok(()),
            Err(ObjectStoreError::VersionMismatch { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ClaimError::Exhausted)
}

fn decode(bytes: &[u8]) -> Result<Vec<Timestamp>, ClaimError> {
    match serde_json::from_slice(bytes) {
        Ok(Allowances { format_version: FORMAT_VERSION, claimed_at }) => Ok(claimed_at),
        _ => Err(ClaimError::Format),
    }
}

#[cfg(test)]
mod tests {
    use carnax_object_store::MemoryStore;

    use super::*;

    #[tokio::test]
    async fn a_frontend_that_starts_every_minute_gets_three_allowances_a_day() {
        let (store, mut granted) = (MemoryStore::new(), Vec::new());
        for minute in 0..2 * 1_440 {
            if claim(&store, Timestamp::from_millis(minute * 60_000)).await.is_ok() {
                granted.push(minute);
            }
        }
        assert_eq!(granted, [0, 1, 2, 1_440, 1_441, 1_442]);
        assert!(claim(&store, Timestamp::from_millis(0)).await.is_err(), "a clock that is behind");
    }

    #[test]
    fn only_the_known_format_is_read() {
        assert_eq!(decode(br#"{"format_version":1,"claimed_at":[7]}"#).unwrap(), [Timestamp::from_millis(7)]);
        assert!(decode(br#"{"format_version":2,"claimed_at":[]}"#).is_err());
        assert!(decode(b"").is_err());
    }
}
