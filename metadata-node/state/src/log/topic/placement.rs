//! Follows where the keys of a topic are, through appends and added partitions.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::sync::Arc;

use carnax_core::id::PartitionIndex;
use carnax_rpc::keys::KeyModulus;

use super::Topic;

impl Topic {
    /// Notes the keys of the records that a partition gets next.
    pub(crate) fn note_keys(&mut self, index: PartitionIndex, modulus: KeyModulus, is_conditional: bool) {
        let count = self.partition_count();
        // A single partition has no strays. Its default is also what they are after a growth.
        if count == 1 {
            return;
        }

        let stray_appends = self.stray_appends;
        let partition = self.partition_mut(index).expect("the caller has found the partition");
        let strays = &mut partition.strays;
        if !modulus.fits(count) {
            strays.extend(partition.log_start..partition.end, modulus);
            self.stray_appends = stray_appends.saturating_add(1);
            return;
        }

        strays.until = strays.until.min(partition.end);
        // A condition covers only this partition. If the record counted as the newest one, it would hide a stray value that
        // has arrived between the writer's read and its append.
        let may_be_overtaken = is_conditional && stray_appends > 0;
        if !may_be_overtaken && strays.newer.is_none_or(|(appends, _)| appends != stray_appends) {
            strays.newer = Some((stray_appends, partition.end));
        }
    }

    /// Adds empty partitions, which moves most keys.
    pub(super) fn add_partitions(&mut self, added: u32) {
        if added == 0 {
            return;
        }

        let former_count = self.partition_count();
        for partition in self.partitions.iter_mut() {
            let strays = partition.strays.after_growth(partition.log_start..partition.end, former_count);
            if strays != partition.strays {
                Arc::make_mut(partition).strays = strays;
            }
        }
        self.partitions.extend((0..added).map(|_| Arc::default()));
    }
}
