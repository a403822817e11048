//! The Kafka producers of a state, or the two facts that a [view](crate::State::view) keeps of them.
//!
//! Design: `docs/dev/design/state-machine.md`.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use carnax_core::time::Timestamp;

use super::kafka::KafkaProducers;

const OMITTED: &str = "a view of the state has no Kafka producers: use the full state";

/// Dereferencing the table of a view panics. An empty table would give wrong answers, and accept batches twice.
#[derive(Debug, Clone)]
pub(crate) enum KafkaTable {
    Full(KafkaProducers),
    Omitted { partition_count: usize, oldest_seen: Option<Timestamp> },
}

impl KafkaTable {
    pub(crate) fn omit(&mut self) {
        if let Self::Full(producers) = self {
            let oldest_seen = producers.watch().get_min().map(|(seen, _)| *seen);
            *self = Self::Omitted { partition_count: producers.partition_count(), oldest_seen };
        }
    }

    pub(crate) fn full(&self) -> Result<&KafkaProducers, &'static str> {
        if let Self::Full(producers) = self { Ok(producers) } else { Err(OMITTED) }
    }

    pub(crate) fn partition_count(&self) -> usize {
        match self {
            Self::Full(producers) => producers.partition_count(),
            Self::Omitted { partition_count, .. } => *partition_count,
        }
    }

    /// Whether a producer has expired.
    pub(crate) fn due(&self, window: Duration, now: Timestamp) -> bool {
        match self {
            Self::Full(producers) => producers.due(window, now),
            Self::Omitted { oldest_seen, .. } => oldest_seen.is_some_and(|seen| now.since(seen) >= window),
        }
    }
}

impl Deref for KafkaTable {
    type Target = KafkaProducers;

    fn deref(&self) -> &KafkaProducers {
        if let Self::Full(producers) = self { producers } else { panic!("{OMITTED}") }
    }
}

impl DerefMut for KafkaTable {
    fn deref_mut(&mut self) -> &mut KafkaProducers {
        if let Self::Full(producers) = self { producers } else { panic!("{OMITTED}") }
    }
}
