//! Damages the sources of wide merge rounds and erasures after a worker has read them. The bucket stays intact, so all
//! promises hold unless a worker writes or drops a damaged slice.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The damage must end, because an erasure waits for the repair of a damaged object.
const DAMAGED_READS_MAX: u64 = 3;

/// The number of damaged reads, by the checksum of the slice.
static DAMAGED: Mutex<BTreeMap<u32, u64>> = Mutex::new(BTreeMap::new());

/// Changes the last record in one of eight slices, in its first reads.
pub(crate) fn flip_bit(slice: &mut Bytes) {
    let checksum = crc32c::crc32c(slice);
    if !checksum.is_multiple_of(8) {
        return;
    }

    let mut damaged = damaged();
    let reads = damaged.entry(checksum).or_default();
    if *reads < DAMAGED_READS_MAX {
        *reads += 1;
        let mut bytes = slice.to_vec();
        bytes[slice.len() - 2] ^= 1;
        *slice = bytes.into();
    }
}

pub(crate) fn count() -> u64 {
    damaged().values().sum()
}

fn damaged() -> MutexGuard<'static, BTreeMap<u32, u64>> {
    DAMAGED.lock().unwrap_or_else(PoisonError::into_inner)
}
