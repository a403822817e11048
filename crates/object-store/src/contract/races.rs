//! The check of concurrent conditional writes.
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

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use super::{ContractError, IF_MATCH, IF_NONE_MATCH, accepted, clean_up, not_honored, rejected, timed_out};
use crate::error::ObjectStoreError;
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

/// Checks that exactly one of several writers creates an object, and that later and outdated writes are rejected.
pub(super) async fn check(store: &dyn ObjectStore, prefix: &str) -> Result<(), ContractError> {
    let keys: Vec<String> = (0..KEYS).map(|key| format!("{prefix}-{key}")).collect();
    let mut results = Vec::with_capacity(KEYS);
    let races = async {
        for keys in keys.chunks(KEYS_AT_ONCE) {
            results.extend(join_all(keys.iter().map(|key| race(store, key))).await);
        }
    };
    if tokio::time::timeout(RACES_TIME_MAX, races).await.is_err() {
        results.push(Err(timed_out(Verb::PutIfAbsent, RACES_TIME_MAX).into()));
    }

    clean_up(store, &keys).await;
    conclude(results)
}

/// Creates one object with several writers, then tries writes that must be rejected.
async fn race(store: &dyn ObjectStore, key: &str) -> Result<(), ContractError> {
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
    accepted(swap(b"second").await)?;
    rejected(swap(b"third").await, IF_MATCH, "a write with an outdated version was accepted")
}

/// The content of one writer, unique across writers and checks.
fn content(key: &str, writer: usize) -> Bytes {
    let line = format!("{key} {writer}\n");
    line.repeat(OBJECT_BYTES.div_ceil(line.len())).into()
}

/// Returns the writer that created the object, if exactly one succeeded.
pub(super) fn only_creator(answers: Vec<Result<(), ObjectStoreError>>) -> Result<usize, ContractError> {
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

/// Combines the results of all keys: a single violation is an error, single failed requests are not.
fn conclude(results: Vec<Result<(), ContractError>>) -> Result<(), ContractError> {
    let honored = results.iter().filter(|result| result.is_ok()).count();
    let mut failure = Ok(());
    for result in results {
        match result {
            Err(ContractError::BrokenCondition { .. } | ContractError::WrongResult { .. }) => return result,
            Err(ContractError::ObjectStore(_)) => failure = result,
            Ok(()) => {}
        }
    }
    if honored >= RESULTS_MIN { Ok(()) } else { failure }
}
