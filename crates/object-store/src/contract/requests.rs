//! The cheap part of the check: each operation on one small object.

use std::time::Duration;

use bytes::Bytes;
use carnax_core::checksum;
use carnax_core::offset::ByteRange;

use super::{
    ContractError, IF_MATCH, IF_NONE_MATCH, accepted, clean_up, delete, ensure, rejected, timed_out,
};
use crate::error::ObjectStoreError;
use crate::store::{GetRange, ListedObject, ObjectStore};
use crate::verb::Verb;

const FIRST: Bytes = Bytes::from_static(b"first content");
const SECOND: Bytes = Bytes::from_static(b"second content");
const REJECTED: Bytes = Bytes::from_static(b"rejected");
/// Time limit for each operation, including retries.
const VERB_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) async fn check(store: &dyn ObjectStore, key: &str) -> Result<(), ContractError> {
    for verb in Verb::ALL {
        let checked = tokio::time::timeout(VERB_TIME_MAX, check_verb(store, key, verb)).await;
        let checked = checked.unwrap_or_else(|_| Err(timed_out(verb, VERB_TIME_MAX).into()));

        // Even a failed put may have stored the object.
        if checked.is_err() && verb != Verb::DeleteMany {
            clean_up(store, &[key.to_owned()]).await;
        }
        checked?;
    }
    Ok(())
}

/// Each operation finds the object as the earlier ones have left it.
async fn check_verb(store: &dyn ObjectStore, key: &str, verb: Verb) -> Result<(), ContractError> {
    let size = SECOND.len() as u64;
    match verb {
        Verb::PutIfAbsent => {
            store.put_if_absent(key, FIRST.into()).await?;
            let again = store.put_if_absent(key, REJECTED.into()).await;
            rejected(again, IF_NONE_MATCH, "an existing object was replaced")
        }
        Verb::CompareAndSwap => {
            let first = store.head(key).await?.version;
            accepted(store.compare_and_swap(key, Some(first.clone()), SECOND).await)?;
            let late = store.compare_and_swap(key, Some(first), REJECTED).await;
            rejected(late, IF_MATCH, "a write with an outdated version was accepted")
        }
        Verb::Get => {
            let (whole, _) = store.get(key, GetRange::WholeUpTo(u64::MAX)).await?;
            ensure(whole == SECOND, verb, "the content is not that of the last write")?;

            let (part, _) = store.get(key, ByteRange { start: 3, length: 4 }.into()).await?;
            ensure(part == SECOND.slice(3..7), verb, "a byte range has other bytes")
        }
        Verb::Head => {
            let head = store.head(key).await?;
            let has_checksum = head.crc32c.is_none_or(|stored| stored == checksum::crc32c(&SECOND));
            ensure(
                head.size == size && has_checksum,
                verb,
                "the size or checksum is not that of the last write",
            )
        }
        Verb::List => {
            let listed = store.list(key, "", 2).await?.objects;
            ensure(listed == [ListedObject { key: key.to_owned(), size }], verb, "the last write is missing")
        }
        Verb::DeleteMany => {
            delete(store, &[key.to_owned()]).await?;
            match store.head(key).await {
                Err(ObjectStoreError::NotFound { .. }) => Ok(()),
                Err(error) => Err(error.into()),
                Ok(_) => ensure(false, verb, "a deleted object still exists"),
            }
        }
    }
}
