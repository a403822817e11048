//! Seeded random numbers (SplitMix64).

use std::cell::Cell;
use std::ops::RangeInclusive;

/// Draws through a shared reference, so that draws can be nested in one expression.
#[derive(Debug)]
pub(crate) struct Random(Cell<u64>);

impl Random {
    /// One of the independent streams of a seed.
    pub(crate) fn new(seed: u64, stream: u64) -> Self {
        let first = Self(Cell::new(seed)).number();
        Self(Cell::new(Self(Cell::new(first ^ stream)).number()))
    }

    pub(crate) fn number(&self) -> u64 {
        let mut mixed = self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.0.set(mixed);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn within(&self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.number() % (range.end() - range.start() + 1)
    }

    pub(crate) fn small(&self, range: RangeInclusive<u32>) -> u32 {
        self.within((*range.start()).into()..=(*range.end()).into()).try_into().unwrap()
    }

    pub(crate) fn chance(&self, percent: u64) -> bool {
        self.number() % 100 < percent
    }

    pub(crate) fn maybe<T>(&self, percent: u64, value: impl FnOnce() -> T) -> Option<T> {
        self.chance(percent).then(value)
    }

    pub(crate) fn one_of<T: Clone>(&self, items: &[T]) -> T {
        self.pick(items).unwrap().clone()
    }

    pub(crate) fn pick<T>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items = Vec::from_iter(items);
        let index = self.number().checked_rem(items.len() as u64)?;
        Some(items.swap_remove(index.try_into().unwrap()))
    }

    /// Each item with a probability.
    pub(crate) fn some_of<T>(&self, percent: u64, items: impl IntoIterator<Item = T>) -> Vec<T> {
        items.into_iter().filter(|_| self.chance(percent)).collect()
    }
}
