//! A cache of segment footers.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use carnax_core::object_key::SegmentKey;
use carnax_core::segment::Footer;
use carnax_platform::cache::Cache;

/// Maximum number of bytes of all cached footers.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The footers of recently read or written objects.
#[derive(Debug)]
pub(crate) struct FooterCache(Mutex<Cache<SegmentKey, CachedFooter>>);

#[derive(Debug, Clone)]
enum CachedFooter {
    Parsed(Arc<Footer>),
    /// The end of an object that this frontend wrote. Most objects are never read through their footer, so it is parsed
    /// at the first use.
    Encoded {
        tail: Bytes,
        size: u64,
    },
}

impl FooterCache {
    pub(crate) fn get(&self, key: &SegmentKey) -> Option<Arc<Footer>> {
        let cached = self.footers().get(key).cloned()?;
        match cached {
            CachedFooter::Parsed(footer) => Some(footer),
            CachedFooter::Encoded { tail, size } => {
                Footer::parse(&tail, size).ok().map(|footer| self.insert(*key, footer))
            }
        }
    }

    pub(crate) fn insert(&self, key: SegmentKey, footer: Footer) -> Arc<Footer> {
        let footer = Arc::new(footer);
        self.put(key, CachedFooter::Parsed(Arc::clone(&footer)));
        footer
    }

    /// Caches the footer of an object of `size` bytes that ends with `tail`.
    pub(super) fn insert_tail(&self, key: SegmentKey, tail: Bytes, size: u64) {
        self.put(key, CachedFooter::Encoded { tail, size });
    }

    fn put(&self, key: SegmentKey, footer: CachedFooter) {
        let bytes = footer.bytes();
        self.footers().insert(key, footer, bytes);
    }

    fn footers(&self) -> MutexGuard<'_, Cache<SegmentKey, CachedFooter>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for FooterCache {
    fn default() -> Self {
        Self(Mutex::new(Cache::new(BYTES_MAX)))
    }
}

impl CachedFooter {
    fn bytes(&self) -> usize {
        match self {
            Self::Parsed(footer) => size_of_val(footer.batches()) + size_of_val(footer.slices()),
            Self::Encoded { tail, .. } => tail.len(),
        }
    }
}
