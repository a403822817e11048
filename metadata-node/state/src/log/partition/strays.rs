//! The offsets of a partition that may have stray values: values and tombstones whose key belongs into another partition.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::ops::Range;

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::keys::{CheckedKeys, KeyModulus};

/// No readable record outside of `from..until` is a stray value. The default knows nothing, as below level 16.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Strays {
    pub(crate) from: Offset,
    /// [`Offset::MAX`] until keys in the right partition follow.
    pub(crate) until: Offset,
    /// The modulus of the stray values.
    pub(crate) modulus: KeyModulus,
    /// Whether the record at `from` was a stray value when it was checked.
    pub(crate) is_confirmed: bool,
    /// A count of the topic's stray appends, and an offset from which on all records are newer than these appends.
    pub(crate) newer: Option<(u64, Offset)>,
}

/// What is known about the possible stray values that retention or a trim has deleted. Feature level 17.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LostStrays {
    /// None of them was appended later.
    pub(crate) appended: Timestamp,
    /// The modulus of their keys.
    pub(crate) modulus: KeyModulus,
}

impl LostStrays {
    /// Adds the records that were lost earlier.
    pub(crate) fn and(self, earlier: Option<Self>) -> Self {
        earlier.map_or(self, |earlier| Self {
            appended: self.appended.max(earlier.appended),
            modulus: self.modulus.and(earlier.modulus),
        })
    }
}

impl Default for Strays {
    fn default() -> Self {
        Self {
            from: Offset::ZERO,
            until: Offset::MAX,
            modulus: KeyModulus::UNKNOWN,
            is_confirmed: false,
            newer: None,
        }
    }
}

impl Strays {
    /// The part of some offsets that may have stray values.
    pub(crate) fn within(&self, offsets: Range<Offset>) -> Range<Offset> {
        self.from.max(offsets.start)..self.until.min(offsets.end)
    }

    /// Notes that records with stray values may follow the `stored` offsets.
    pub(crate) fn extend(&mut self, stored: Range<Offset>, modulus: KeyModulus) {
        let from = stored.end;
        if self.within(stored).is_empty() {
            *self = Self { from, modulus, ..Self::default() };
        } else {
            self.until = Offset::MAX;
            self.modulus = self.modulus.and(modulus);
        }
    }

    /// The strays after partitions were added to the `former_count`, when any of the `stored` records can be one.
    pub(crate) fn after_growth(&self, stored: Range<Offset>, former_count: u32) -> Self {
        if stored.is_empty() {
            return Self::default();
        }
        let of_strays = if self.within(stored).is_empty() { KeyModulus::NO_KEYS } else { self.modulus };
        Self { modulus: of_strays.and(KeyModulus(former_count)), ..Self::default() }
    }

    /// Moves the start beyond checked offsets, unless they leave a gap or are outdated.
    pub(crate) fn note_check(&mut self, stored: Range<Offset>, checked: &CheckedKeys) {
        let CheckedKeys { from, until, ends_at_stray, .. } = *checked;
        let is_adjacent = from <= self.from.max(stored.start) && until <= stored.end;
        if is_adjacent && (until, ends_at_stray) > (self.from, self.is_confirmed) {
            self.from = until;
            self.is_confirmed = ends_at_stray;
        }
    }

    /// Whether it refers only to offsets that a partition with this end has assigned.
    pub(crate) fn is_valid_for(&self, end: Offset) -> bool {
        self.from <= end
            && (self.until <= end || self.until == Offset::MAX)
            && self.newer.is_none_or(|(_, offset)| offset <= end)
    }
}
