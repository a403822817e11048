//! What only the clients of combined seeds record.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::{Value, Wait};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CombinedHistory {
    /// The values in all objects that were ever stored, by key.
    pub(crate) contents: BTreeMap<String, BTreeSet<Value>>,
    /// Whether the erasure has ended, or its deadline has passed.
    pub(crate) is_erasure_due: bool,
    /// The values that the guest has sent. It may read no others.
    pub(crate) guest_values: BTreeSet<Value>,
    pub(crate) guest_reads: Vec<Sighting>,
    /// When each value of the recreated topic was acknowledged.
    pub(crate) recreated_values: BTreeMap<Value, Duration>,
    /// The successful requests to delete that topic.
    pub(crate) deletions: Vec<Range<Duration>>,
    pub(crate) recreated_reads: Vec<Sighting>,
    /// The operations of a modest client beside a greedy one, in the healed cluster.
    pub(crate) modest_waits: Vec<Wait>,
}

/// A value in a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(crate) value: Value,
    /// The kind of the request.
    pub(crate) source: &'static str,
    pub(crate) requested: Duration,
}

impl Sighting {
    pub(crate) fn all(
        values: Vec<Value>,
        source: &'static str,
        requested: Duration,
    ) -> impl Iterator<Item = Self> {
        values.into_iter().map(move |value| Self { value, source, requested })
    }
}
