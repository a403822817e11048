//! A cache of segment footers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use carnax_core::object_key::SegmentKey;
use carnax_core::segment::Footer;

/// Maximum number of bytes of all cached footers. The oldest ones are removed first.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The footers of recently read or written objects.
#[derive(Debug, Default)]
pub(crate) struct FooterCache(Mutex<Footers>);

#[derive(Debug, Default)]
struct Footers {
    by_key: BTreeMap<SegmentKey, CachedFooter>,
    /// In the order of insertion.
    keys: VecDeque<SegmentKey>,
    bytes: usize,
}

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
        let cached = self.footers().by_key.get(key).cloned()?;
        match cached {
            CachedFooter::Parsed(footer) => Some(footer),
            CachedFooter::Encoded { tail, size } => {
                Footer::parse(&tail, size).ok().map(|footer| self.insert(*key, footer))
            }
        }
    }

    pub(crate) fn insert(&self, key: SegmentKey, footer: Footer) -> Arc<Footer> {
        let footer = Arc::new(footer);
        self.footers().insert(key, CachedFooter::Parsed(Arc::clone(&footer)));
        footer
    }

    /// Caches the footer of an object of `size` bytes that ends with `tail`.
    pub(super) fn insert_tail(&self, key: SegmentKey, tail: Bytes, size: u64) {
        self.footers().insert(key, CachedFooter::Encoded { tail, size });
    }

    fn footers(&self) -> MutexGuard<'_, Footers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Footers {
    fn insert(&mut self, key: SegmentKey, footer: CachedFooter) {
        self.bytes += footer.bytes();
        match self.by_key.insert(key, footer) {
            Some(previous) => self.bytes -= previous.bytes(),
            None => self.keys.push_back(key),
        }
        while self.bytes > BYTES_MAX && self.keys.len() > 1 {
            let oldest = self.keys.pop_front().and_then(|oldest| self.by_key.remove(&oldest));
            self.bytes -= oldest.map_or(0, |oldest| oldest.bytes());
        }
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
