//! Whether the disk of this node has room for more log entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::startup::identity::Space;

/// The default of `--disk-free-min`: this many bytes, or this fraction of the disk if that is less.
const FREE_MIN_BYTES: u64 = 1 << 30;
const FREE_MIN_SHARE: u64 = 20;
/// A full disk has room again when this fraction of the minimum is free in addition, so that the state does not flap.
const RECOVERY_SHARE: u64 = 8;

/// The free space at the last measurement. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct DiskSpace(Arc<Measured>);

#[derive(Debug, Default)]
struct Measured {
    full: AtomicBool,
    free: AtomicU64,
    required: AtomicU64,
}

impl DiskSpace {
    pub(crate) fn is_full(&self) -> bool {
        self.0.full.load(Ordering::Relaxed)
    }

    /// The free and the required space; none if there is enough space.
    pub(crate) fn shortage(&self) -> Option<String> {
        let free = self.0.free.load(Ordering::Relaxed);
        let required = self.0.required.load(Ordering::Relaxed);
        self.is_full().then(|| format!("{free} bytes free, {required} required (--disk-free-min)"))
    }

    /// Stores a measurement and returns whether the disk became full or has room again.
    pub(crate) fn update(&self, space: Space, free_min: Option<u64>) -> bool {
        let minimum = free_min.unwrap_or(FREE_MIN_BYTES.min(space.total / FREE_MIN_SHARE));
        let was_full = self.is_full();
        let required = if was_full { minimum.saturating_add(minimum / RECOVERY_SHARE) } else { minimum };
        let full = space.free < required;
        self.0.free.store(space.free, Ordering::Relaxed);
        self.0.required.store(required, Ordering::Relaxed);
        self.0.full.store(full, Ordering::Relaxed);
        full != was_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_full_below_the_minimum_until_there_is_clearly_more() {
        const GIB: u64 = 1 << 30;
        let disk = DiskSpace::default();
        let is_full_with = |free, total, free_min| {
            disk.update(Space { free, total }, free_min);
            disk.is_full()
        };
        assert!(!is_full_with(GIB, 100 * GIB, None));
        assert!(is_full_with(GIB - 1, 100 * GIB, None));
        assert!(disk.shortage().unwrap().contains("--disk-free-min"));
        assert!(is_full_with(GIB + GIB / 8 - 1, 100 * GIB, None), "no flapping");
        assert!(!is_full_with(GIB + GIB / 8, 100 * GIB, None));
        assert_eq!(disk.shortage(), None);
        assert!(!is_full_with(GIB / 20, GIB, None), "a twentieth of a small disk");
        assert!(is_full_with(GIB / 20 - 1, GIB, None));
        assert!(!is_full_with(0, GIB, Some(0)), "check disabled");
    }
}
