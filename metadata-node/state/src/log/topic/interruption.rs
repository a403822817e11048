//! Marks where the sequences of Kafka producers in a topic may be outdated.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

use std::sync::Arc;

use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::Topic;

/// The last undeletion or restore of a topic. The names of the fields are part of the snapshot format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Interruption {
    pub(crate) time: Timestamp,
    /// The end offset of each partition. A producer whose last batch is below it has not resumed.
    pub(crate) ends: Vec<u64>,
    /// Whether this or an earlier interruption was an undeletion.
    pub(crate) includes_undeletion: bool,
    /// Whether this or an earlier interruption was a restore.
    pub(crate) includes_restore: bool,
}

impl Topic {
    pub(crate) fn note_undeletion(&mut self, time: Timestamp) {
        let includes_restore = self.interruption.as_ref().is_some_and(|last| last.includes_restore);
        let interruption =
            Interruption { time, ends: self.ends(), includes_undeletion: true, includes_restore };
        self.interruption = Some(Arc::new(interruption));
    }

    pub(crate) fn note_restore(&mut self, time: Timestamp) {
        let includes_undeletion = self.interruption.as_ref().is_some_and(|last| last.includes_undeletion);
        let interruption =
            Interruption { time, ends: self.ends(), includes_undeletion, includes_restore: true };
        self.interruption = Some(Arc::new(interruption));
    }

    fn ends(&self) -> Vec<u64> {
        self.partitions.iter().map(|partition| partition.end.0).collect()
    }
}
