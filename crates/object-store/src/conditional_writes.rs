//! Checks that a store implements conditional writes, before a cluster is created in it.
//!
//! Some servers with an S3 API ignore `If-None-Match: *`, or check for the object when a request starts but write it
//! only after the body has arrived. Two nodes could then both create a cluster in the same bucket. The check lets
//! several writers create the same object concurrently, like such nodes, and then sends writes whose condition does not
//! hold:
//!
//! ```text
//! each key   3 × put      ──▶ put       ──▶ get                   ──▶ swap      ──▶ swap with old version
//!            one succeeds     rejected      returns that object       succeeds      rejected
//! ```
//!
//! A store that passes can still fail in rarer races; a store that fails is not usable.
//!
//! Design: `docs/dev/design/object-stores.md`.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use crate::error::{ErrorMessage, ObjectStoreError};
use crate::payload::Payload;
use crate::store::{GetRange, ObjectStore};
use crate::verb::Verb;

/// Number of keys.
const KEYS: usize = 16;
/// Keys that are tested concurrently. More keys would reduce the concurrency per key.
const KEYS_AT_ONCE: usize = 4;
/// Writers per key, like the usual number of nodes. Some servers delay more concurrent writers for seconds.
const WRITERS: usize = 3;
/// Size of each object. Servers that check too early fail more reliably with longer bodies.
const OBJECT_BYTES: usize = 64 * 1024;
/// Minimum number of keys with a result if requests fail.
const RESULTS_MIN: usize = KEYS / 4;
/// Time limit for all writes, including retries.
const RACES_TIME_MAX: Duration = Duration::from_secs(60);
/// Time limit for deleting the objects.
const DELETE_TIME_MAX: Duration = Duration::from_secs(20);

/// Prefix of the keys, after the prefix of the store.
pub(crate) const FOLDER: &str = "conditional-write-check";

#[derive(Debug, Clone, thiserror::Error)]
pub enum ConditionalWriteError {
    /// The store applied a write whose condition did not hold, or rejected one whose condition held.
    #[error(
        "object store does not honor {header}: {finding}; use a store with atomic conditional writes (Google Cloud Storage has them only with gs://)"
    )]
    NotHonored {
        /// The HTTP header with the condition.
        header: &'static str,
        finding: String,
    },
    /// Too many requests failed.
    #[error("failed to check conditional writes of the object store")]
    ObjectStore(#[from] ObjectStoreError),
}

/// Checks that exactly one of several writers creates an object, and that later and outdated writes are rejected.
///
/// Sends at most 113 requests, plus retries, within 80 s. Keys and contents depend on `seed`, which must be a new
/// random number for each call. The objects are deleted afterwards. Some can remain if deleting fails, if a write
/// outlasts the check, or if the future is dropped.
///
/// # Errors
/// See [`ConditionalWriteError`].
pub async fn check_conditional_writes(
    store: &dyn ObjectStore,
    seed: u128,
) -> Result<(), ConditionalWriteError> {
    let keys: Vec<String> = (0..KEYS).map(|key| format!("{FOLDER}/{seed:032x}-{key}")).collect();
    let mut results = Vec::with_capacity(KEYS);
    let races = async {
        for keys in keys.chunks(KEYS_AT_ONCE) {
            results.extend(join_all(keys.iter().map(|key| race(store, key))).await);
        }
    };
    if tokio::time::timeout(RACES_TIME_MAX, races).await.is_err() {
        let reason = ErrorMessage::shared(format!("no result within {RACES_TIME_MAX:?}"));
        results.push(Err(ObjectStoreError::unavailable(Verb::PutIfAbsent, FOLDER, reason).into()));
    }
    delete(store, &keys).await;
    conclude(results)
}

/// Creates one object with several writers, then tries writes that must be rejected.
async fn race(store: &dyn ObjectStore, key: &str) -> Result<(), ConditionalWriteError> {
    let contents: Vec<Bytes> = (0..WRITERS).map(|writer| content(key, writer)).collect();
    let puts = contents.iter().map(|bytes| store.put_if_absent(key, Payload::from(bytes.clone())));
    let creator = only_creator(join_all(puts).await)?;

    let late = store.put_if_absent(key, Payload::from(Bytes::from_static(b"late"))).await;
    rejected(late, IF_NONE_MATCH, "an existing object was replaced")?;
    let (stored, version) = match store.get(key, GetRange::WholeUpTo(2 * OBJECT_BYTES as u64)).await {
        Ok(found) => found,
        Err(ObjectStoreError::NotFound { .. }) => {
            return not_honored(IF_NONE_MATCH, "a created object does not exist");
        }
        Err(error) => return Err(error.into()),
    };
    if stored != contents[creator] {
        return not_honored(IF_NONE_MATCH, "the content of an object differs from that of its creator");
    }

    let swap = |bytes| store.compare_and_swap(key, Some(version.clone()), Bytes::from_static(bytes));
    match swap(b"second").await {
        Ok(_) => {}
        Err(ObjectStoreError::VersionMismatch { .. }) => {
            return not_honored(IF_MATCH, "a write with the current version was rejected");
        }
        Err(error) => return Err(error.into()),
    }
    rejected(swap(b"third").await, IF_MATCH, "a write with an outdated version was accepted")
}

const IF_NONE_MATCH: &str = "If-None-Match";
const IF_MATCH: &str = "If-Match";

/// The content of one writer, unique across writers and checks.
fn content(key: &str, writer: usize) -> Bytes {
    let line = format!("{key} {writer}\n");
    line.repeat(OBJECT_BYTES.div_ceil(line.len())).into()
}

pub(crate) async fn delete(store: &dyn ObjectStore, keys: &[String]) {
    let deleted = tokio::time::timeout(DELETE_TIME_MAX, store.delete_many(keys)).await;
    let failure = match deleted {
        Ok(results) => results.into_iter().find_map(Result::err).map(|error| error.to_string()),
        Err(_) => Some(format!("timeout after {DELETE_TIME_MAX:?}")),
    };
    if let Some(error) = failure {
        tracing::warn!(folder = FOLDER, %error, "failed to delete the objects of the conditional write check");
    }
}

/// Returns the writer that created the object, if exactly one succeeded.
fn only_creator(answers: Vec<Result<(), ObjectStoreError>>) -> Result<usize, ConditionalWriteError> {
    let writers = answers.len();
    let created: Vec<usize> = (0..writers).filter(|writer| answers[*writer].is_ok()).collect();
    let (rejections, failures): (Vec<_>, Vec<_>) = answers
        .into_iter()
        .filter_map(Result::err)
        .partition(|error| matches!(error, ObjectStoreError::AlreadyExists { .. }));
    match (&created[..], failures.into_iter().next()) {
        ([creator], _) if !rejections.is_empty() => Ok(*creator),
        // A writer with an unknown outcome may have created the object. With only one writer left, there was no race.
        ([] | [_], Some(error)) => Err(error.into()),
        ([], None) => {
            not_honored(IF_NONE_MATCH, format!("none of {writers} writers could create a new object"))
        }
        (several, _) => {
            let finding = format!("{} of {writers} writers created the same object", several.len());
            not_honored(IF_NONE_MATCH, finding)
        }
    }
}

/// Checks that a write was rejected because of its condition.
fn rejected<T>(
    answer: Result<T, ObjectStoreError>,
    header: &'static str,
    violation: &str,
) -> Result<(), ConditionalWriteError> {
    match answer {
        Ok(_) => not_honored(header, violation),
        Err(ObjectStoreError::AlreadyExists { .. } | ObjectStoreError::VersionMismatch { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn not_honored<T>(header: &'static str, finding: impl Into<String>) -> Result<T, ConditionalWriteError> {
    Err(ConditionalWriteError::NotHonored { header, finding: finding.into() })
}

/// Combines the results of all keys: a single violation is an error, single failed requests are not.
fn conclude(results: Vec<Result<(), ConditionalWriteError>>) -> Result<(), ConditionalWriteError> {
    let honored = results.iter().filter(|result| result.is_ok()).count();
    let mut failure = Ok(());
    for result in results {
        match result {
            Err(ConditionalWriteError::NotHonored { .. }) => return result,
            Err(ConditionalWriteError::ObjectStore(_)) => failure = result,
            Ok(()) => {}
        }
    }
    if honored >= RESULTS_MIN { Ok(()) } else { failure }
}

#[cfg(test)]
mod tests;
