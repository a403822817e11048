//! Why a table may differ from its source, and why its export has stopped. Both follow from its metadata file.

use crate::columns::Pin;
use crate::keyed::placement::{Placement, SharedKey};
use crate::stop::Stop;
use crate::table::Table;

/// A reason why rows may be wrong or missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    /// A stable name in snake case.
    pub kind: &'static str,
    /// The name in queries; `None` if whole rows are in doubt.
    pub column: Option<String>,
    /// What has happened, without names or values from the records.
    pub message: String,
    /// The command that removes the doubt.
    pub repair: String,
}

impl Table {
    /// The reasons why the table may differ from its source, the most important first. `pins` are its `table.types`.
    pub fn doubts(&self, topic: &str, pins: &[Pin]) -> Vec<Doubt> {
        let mut doubts = self.change_doubts(topic);
        doubts.extend(self.key_doubt(topic));
        doubts.extend(self.value_doubts(topic, pins));
        doubts.sort_by_key(|doubt: &Doubt| doubt.column.is_some());
        doubts
    }

    /// Whether the table of a compacted topic with so many partitions may have lost rows to
    /// [seeded hashes](Self::has_seeded_hashes).
    pub fn has_confused_keys(&self, partitions: usize) -> bool {
        !self.progress.accepts_keys
            && (self.progress.has_confused_keys || partitions > 1 && self.has_seeded_hashes())
    }

    /// Whether a data file of a compacted topic has an index of version 0.4 or 0.5, whose hashes have the partition as their
    /// seed. XXH3 only XORs its seed into a short key, so similar keys of different partitions can have the same hash.
    pub fn has_seeded_hashes(&self) -> bool {
        let mut contents = self.progress.manifests.iter().map(|manifest| &manifest.contents);
        contents.any(|files| files.key_index.is_some() && !files.hashes_partition)
    }

    /// Keeps that doubt when the files with such hashes are gone. A rebuild ends it.
    pub fn note_confused_keys(&mut self) {
        self.progress.has_confused_keys = true;
    }

    /// What the exports know about the partitions of keys. A release before 0.8 has not stored it.
    pub fn placement(&self) -> Option<&Placement> {
        self.progress.placement.as_ref()
    }

    /// Stores what an export has found out about the partitions of keys.
    pub fn set_placement(&mut self, placement: Placement) {
        self.progress.placement = Some(placement);
    }

    /// The doubt that a key is or may be in several partitions, so that its rows may be stale or duplicates. Queries are
    /// refused with it.
    pub fn key_doubt(&self, topic: &str) -> Option<Doubt> {
        match self.placement()? {
            Placement::Shared(key) => Some(shared_keys(topic, *key)),
            Placement::Separate(keys) => keys.may_lack_tombstones.then(|| missed_tombstones(topic)),
            Placement::Accepted { .. } => None,
        }
    }

    /// Returns this table without its doubts about keys. Only its owner knows the lengths of the keys whose rows may be gone,
    /// and whether each partition has keys of its own.
    pub fn with_accepted_keys(&self, partition_count: u32) -> Self {
        let mut table = self.clone();
        table.progress.accepts_keys = true;
        match &mut table.progress.placement {
            Some(Placement::Separate(keys)) => {
                if std::mem::take(&mut keys.may_lack_tombstones) {
                    keys.early_tombstones.retain(|early| early.keys.is_some());
                }
            }
            Some(placement) => *placement = Placement::Accepted { partition_count },
            None => {}
        }
        table
    }

    /// The record at which the export has stopped.
    pub fn stop(&self) -> Option<&Stop> {
        self.progress.stop.as_ref()
    }

    /// Notes or ends a stop.
    pub fn set_stop(&mut self, stop: Option<Stop>) {
        self.progress.stop = stop;
    }
}

fn shared_keys(topic: &str, SharedKey { partition, offset, other }: SharedKey) -> Doubt {
    Doubt {
        kind: "shared_keys",
        column: None,
        message: format!(
            "a key has records in several partitions, which have no order, so it may have several rows or a row after its \
             deletion: the key at offset {offset} of partition {partition} is also in partition {other}; partitions were \
             added, or not all producers use the partitioner murmur2"
        ),
        repair: format!(
            "let all producers use the partitioner murmur2, move each such key (docs/log/one-key.md#keys-in-other-partitions), \
             wait for compaction, and run `carnax table rebuild {topic}`; if each partition has keys of its own, run \
             `carnax table repair {topic} --accept` instead"
        ),
    }
}

fn missed_tombstones(topic: &str) -> Doubt {
    Doubt {
        kind: "shared_keys",
        column: None,
        message: "a row may have been deleted by a tombstone in another partition: partitions were added or not all producers \
                  use the partitioner murmur2, and records have left the log, or too many tombstones were ahead of a backlog"
            .to_owned(),
        repair: format!(
            "if each key was deleted in the partition of its value, run `carnax table repair {topic} --accept`; otherwise \
             first delete these keys in the partitions of their rows"
        ),
    }
}
