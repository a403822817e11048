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
    pub(crate) key_erasure: KeyErasure,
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
    pub(crate) jobs: Vec<ScheduledJob>,
    pub(crate) mirror_faults: Vec<String>,
    /// Some of the successful requests that an audit log must have.
    pub(crate) changes: Vec<Change>,
    /// The audit log at the end, if there is one.
    pub(crate) audit_log: Option<Vec<AuditRecord>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) action: &'static str,
    pub(crate) resource: String,
    /// Includes the retries.
    pub(crate) request: Range<Duration>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AuditRecord {
    pub(crate) time: Duration,
    pub(crate) id: String,
    pub(crate) action: String,
    pub(crate) resource: String,
    pub(crate) outcome: String,
}

/// The acknowledged values of the topic of which a key is erased.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KeyErasure {
    pub(crate) erased: BTreeSet<Value>,
    pub(crate) kept: BTreeSet<Value>,
    /// What was wrong when the erasure was reported as done.
    pub(crate) faults: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScheduledJob {
    pub(crate) due: Duration,
    /// Whether it is due when the cluster has recovered from all faults.
    pub(crate) is_after_recovery: bool,
    /// The request, if it has succeeded.
    pub(crate) append: Option<Range<Duration>>,
    /// The first delivery.
    pub(crate) received: Option<Duration>,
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
