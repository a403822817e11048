//! A cache of the indexes of large batches.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use carnax_core::object_key::SegmentKey;
use carnax_platform::cache::Cache;

/// Maximum number of bytes of all indexes, which describe 1 to 4 GB of batches.
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// What an index needs besides its parts.
const OVERHEAD_BYTES: usize = 256;

/// Divides a verified batch into parts that can be read and verified alone.
#[derive(Debug)]
pub(crate) struct BatchIndex {
    pub(crate) header: Bytes,
    /// Adjacent. The first one starts after the header, with the first record.
    pub(crate) parts: Vec<BatchPart>,
}

/// Whole records of a batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchPart {
    /// The number of records up to its end.
    pub(crate) records_end: u32,
    /// The bytes of the batch up to its end.
    pub(crate) bytes_end: u32,
    pub(crate) crc32c: u32,
}

/// An object, and the position of a batch in it.
type Key = (SegmentKey, u64);

#[derive(Debug)]
pub(crate) struct IndexCache(Mutex<Cache<Key, Arc<BatchIndex>>>);

impl IndexCache {
    pub(crate) fn get(&self, key: Key) -> Option<Arc<BatchIndex>> {
        self.indexes().get(&key).cloned()
    }

    pub(crate) fn insert(&self, key: Key, index: BatchIndex) {
        let bytes = OVERHEAD_BYTES + index.parts.capacity() * size_of::<BatchPart>();
        self.indexes().insert(key, Arc::new(index), bytes);
    }

    fn indexes(&self) -> MutexGuard<'_, Cache<Key, Arc<BatchIndex>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for IndexCache {
    fn default() -> Self {
        Self(Mutex::new(Cache::new(BYTES_MAX)))
    }
}
