//! The smallest and the largest requests. A gateway in front of a store often limits the size of bodies.

use bytes::Bytes;
use carnax_core::limits::MERGED_BYTES_TARGET;
use carnax_core::offset::ByteRange;

use super::{ContractError, accepted, clean_up, delete, ensure};
use crate::error::ObjectStoreError;
use crate::payload::Payload;
use crate::store::{DELETE_BATCH_KEYS_MAX, GetRange, LIST_PAGE_KEYS_MAX, ObjectStore};
use crate::verb::Verb;

/// The large object repeats one chunk. Its odd size shows bytes that are moved by a block.
const CHUNK_BYTES: usize = 1024 * 1024 + 1;
/// A merged object exceeds its target by its footer.
pub(super) const LARGEST_CHUNKS: u64 = MERGED_BYTES_TARGET / (1024 * 1024) + 1;

struct Objects {
    prefix: String,
    /// Its key comes first.
    empty: String,
    large: String,
    chunk: Bytes,
    chunks: u64,
}

pub(super) async fn check(store: &dyn ObjectStore, prefix: &str, chunks: u64) -> Result<(), ContractError> {
    let objects = Objects {
        prefix: format!("{prefix}-"),
        empty: format!("{prefix}-empty"),
        large: format!("{prefix}-large"),
        chunk: (0..=250_u8).cycle().take(CHUNK_BYTES).collect(),
        chunks,
    };

    for verb in Verb::ALL {
        if let Err(error) = objects.check_verb(store, verb).await {
            clean_up(store, &[objects.empty, objects.large]).await;
            return Err(error);
        }
    }
    Ok(())
}

impl Objects {
    async fn check_verb(&self, store: &dyn ObjectStore, verb: Verb) -> Result<(), ContractError> {
        let size = self.chunks * CHUNK_BYTES as u64;
        match verb {
            Verb::PutIfAbsent => {
                store.put_if_absent(&self.empty, Bytes::new().into()).await?;
                let content = (0..self.chunks).map(|_| self.chunk.clone()).collect();
                Ok(store.put_if_absent(&self.large, Payload::new(content)).await?)
            }
            Verb::CompareAndSwap => {
                let (bytes, version) = store.get(&self.empty, GetRange::WholeUpTo(1)).await?;
                ensure(bytes.is_empty(), Verb::Get, "an empty object has content")?;
                accepted(store.compare_and_swap(&self.empty, Some(version), self.chunk.clone()).await)
                    .map(drop)
            }
            Verb::Get => {
                let buffers =
                    store.get_buffers(&self.large, ByteRange { start: 0, length: size }, CHUNK_BYTES).await?;
                ensure(
                    buffers.iter().all(|buffer| *buffer == self.chunk),
                    verb,
                    "a large object has other bytes",
                )?;

                match store.get(&self.large, ByteRange { start: size - 1, length: 2 }.into()).await {
                    Err(ObjectStoreError::ShortRead { .. }) => Ok(()),
                    Err(error) => Err(error.into()),
                    Ok(_) => ensure(false, verb, "a byte range continues after the end of its object"),
                }
            }
            Verb::Head => {
                ensure(store.head(&self.large).await?.size == size, verb, "a large object has another size")
            }
            Verb::List => {
                let first = store.list(&self.prefix, "", 1).await?;
                let rest = store.list(&self.prefix, &self.empty, LIST_PAGE_KEYS_MAX).await?;

                let keys = first.objects.iter().chain(&rest.objects).map(|object| &object.key);
                let is_ordered = keys.eq([&self.empty, &self.large]);
                ensure(
                    is_ordered && first.more,
                    verb,
                    "the pages are incomplete, or not in the order of the keys",
                )
            }
            Verb::DeleteMany => {
                let absent = (2..DELETE_BATCH_KEYS_MAX).map(|number| format!("{}{number}", self.prefix));
                let keys: Vec<String> = absent.chain([self.empty.clone(), self.large.clone()]).collect();
                delete(store, &keys).await?;

                let left = store.list(&self.prefix, "", 1).await?.objects;
                ensure(left.is_empty(), verb, "objects remain after the largest deletion")
            }
        }
    }
}
