//! Marks where the sequences of Kafka producers in a topic may be outdated.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

use std::sync::Arc;

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::Topic;
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;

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
    /// The ends at the last change of the name, if an earlier interruption has made that change. They are kept from level 16 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ends_at_rename: Option<Vec<u64>>,
}

impl Topic {
    pub(crate) fn note_undeletion(&mut self, at: Moment, is_renamed: bool) {
        let includes_restore = self.interruption.as_ref().is_some_and(|last| last.includes_restore);
        self.interruption = Some(Arc::new(Interruption {
            time: at.time,
            ends: self.ends(),
            includes_undeletion: true,
            includes_restore,
            ends_at_rename: self.kept_ends_at_rename(at).filter(|_| !is_renamed),
        }));
    }

    pub(crate) fn note_restore(&mut self, at: Moment) {
        let includes_undeletion = self.interruption.as_ref().is_some_and(|last| last.includes_undeletion);
        self.interruption = Some(Arc::new(Interruption {
            time: at.time,
            ends: self.ends(),
            includes_undeletion,
            includes_restore: true,
            ends_at_rename: self.kept_ends_at_rename(at),
        }));
    }

    /// Whether the record at an offset was appended under another name.
    pub(crate) fn precedes_rename(&self, partition: PartitionIndex, offset: Offset) -> bool {
        self.ends_at_rename()
            .and_then(|ends| ends.get(partition.0 as usize))
            .is_some_and(|end| offset.0 < *end)
    }

    fn ends_at_rename(&self) -> Option<&[u64]> {
        let last = self.interruption.as_ref().filter(|_| self.closed_before.is_some())?;
        Some(last.ends_at_rename.as_ref().unwrap_or(&last.ends))
    }

    fn kept_ends_at_rename(&self, at: Moment) -> Option<Vec<u64>> {
        self.ends_at_rename().filter(|_| at.level >= FeatureLevel::BATCH_LINKS).map(<[u64]>::to_vec)
    }

    fn ends(&self) -> Vec<u64> {
        self.partitions.iter().map(|partition| partition.end.0).collect()
    }
}
