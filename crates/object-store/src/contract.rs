//! Checks that a store fulfills the contract of [`ObjectStore`], with every kind and size of request that Carnax makes.
//!
//! | part | run by | requests, without retries |
//! |---|---|---|
//! | [`Requests`](ContractPart::Requests) | each new leader, `carnax doctor` | 11 |
//! | [`Races`](ContractPart::Races) | a new cluster or standby, `carnax doctor` | 113 |
//! | [`Sizes`](ContractPart::Sizes) | `carnax doctor` | 11, which move 129 MiB in each direction |
//!
//! Design: `docs/dev/design/object-stores.md`.

mod races;
mod requests;
mod sizes;
#[cfg(test)]
pub(crate) mod strict;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::error::{ErrorMessage, ObjectStoreError};
use crate::failure_cause::FailureCause;
use crate::store::ObjectStore;
use crate::verb::Verb;

/// The folder of the temporary objects. The policies of existing deployments name it.
pub const CHECK_FOLDER: &str = "conditional-write-check";

const DELETE_TIME_MAX: Duration = Duration::from_secs(20);
const IF_NONE_MATCH: &str = "If-None-Match";
const IF_MATCH: &str = "If-Match";

/// The parts of the check, from the cheapest to the most expensive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContractPart {
    /// Each operation on one small object.
    Requests,
    /// Concurrent conditional writes.
    Races,
    /// The smallest and the largest request of each operation.
    Sizes,
}

impl ContractPart {
    pub const ALL: [Self; 3] = [Self::Requests, Self::Races, Self::Sizes];
}

#[derive(Debug, Clone, thiserror::Error)]
pub enum ContractError {
    /// The store applied a write whose condition did not hold, or rejected one whose condition held.
    #[error("{cause} ({header}): {finding}; {remedy}", cause = FailureCause::BrokenConditions, remedy = FailureCause::BrokenConditions.remedy())]
    BrokenCondition {
        /// The HTTP header with the condition.
        header: &'static str,
        finding: String,
    },
    #[error("wrong result of the object store: {verb}: {finding}")]
    WrongResult { verb: Verb, finding: &'static str },
    /// A request has failed.
    #[error(transparent)]
    ObjectStore(#[from] ObjectStoreError),
}

/// Runs one part of the check. Keys and contents depend on `seed`, which must be a new random number for each call.
///
/// The objects are deleted afterwards. Some can remain if deleting fails, if a write outlasts the check, or if the future is dropped.
///
/// # Errors
/// The first failure.
pub async fn check_contract(
    store: &dyn ObjectStore,
    part: ContractPart,
    seed: u128,
) -> Result<(), ContractError> {
    let prefix = format!("{CHECK_FOLDER}/{seed:032x}");
    match part {
        ContractPart::Requests => Box::pin(requests::check(store, &prefix)).await,
        ContractPart::Races => Box::pin(races::check(store, &prefix)).await,
        ContractPart::Sizes => Box::pin(sizes::check(store, &prefix, sizes::LARGEST_CHUNKS)).await,
    }
}

/// Deletes temporary objects, and only logs a failure.
pub(crate) async fn clean_up(store: &dyn ObjectStore, keys: &[String]) {
    let deleted = tokio::time::timeout(DELETE_TIME_MAX, delete(store, keys)).await;
    if let Err(error) = deleted.unwrap_or_else(|_| Err(timed_out(Verb::DeleteMany, DELETE_TIME_MAX))) {
        tracing::warn!(folder = CHECK_FOLDER, %error, "failed to delete the temporary objects of a check");
    }
}

async fn delete(store: &dyn ObjectStore, keys: &[String]) -> Result<(), ObjectStoreError> {
    store.delete_many(keys).await.into_iter().collect()
}

fn timed_out(verb: Verb, limit: Duration) -> ObjectStoreError {
    ObjectStoreError::unavailable(
        verb,
        CHECK_FOLDER,
        ErrorMessage::shared(format!("no result within {limit:?}")),
    )
}

fn ensure(holds: bool, verb: Verb, finding: &'static str) -> Result<(), ContractError> {
    if holds { Ok(()) } else { Err(ContractError::WrongResult { verb, finding }) }
}

/// Checks that a write was rejected because of its condition.
fn rejected<T>(
    answer: Result<T, ObjectStoreError>,
    header: &'static str,
    violation: &str,
) -> Result<(), ContractError> {
    match answer {
        Ok(_) => not_honored(header, violation),
        Err(ObjectStoreError::AlreadyExists { .. } | ObjectStoreError::VersionMismatch { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Checks that a write with the current version was accepted.
fn accepted<T>(answer: Result<T, ObjectStoreError>) -> Result<T, ContractError> {
    match answer {
        Err(
            ObjectStoreError::VersionMismatch { .. }
            | ObjectStoreError::Diagnosed { cause: FailureCause::BrokenConditions, .. },
        ) => not_honored(IF_MATCH, "a write with the current version was rejected"),
        answer => Ok(answer?),
    }
}

fn not_honored<T>(header: &'static str, finding: impl Into<String>) -> Result<T, ContractError> {
    Err(ContractError::BrokenCondition { header, finding: finding.into() })
}
