//! Finds the offsets without records in what was read.

use carnax_core::offset::Offset;
use carnax_frontend_base::cpu_bound::with_records;

use super::SliceRead;
use crate::fetch::FetchedBatch;

impl SliceRead {
    /// Removes the batches without records. The first batch is removed too if it is the only one left, and all its
    /// records are before `start`.
    pub(super) fn remove_holes(&mut self, start: Offset) {
        self.batches.retain(|fetched| fetched.batch.record_count() > 0);
        if let [only] = &self.batches[..]
            && only.base_offset < start
            && only.records_end() <= start
        {
            self.batches.clear();
        }
    }
}

impl FetchedBatch {
    /// One past the last record, which is before the end of the batch if records were removed there. Only such batches
    /// are decompressed. For one with invalid records, returns its end.
    pub fn records_end(&self) -> Offset {
        if self.batch.record_count() == self.batch.header().offset_count() {
            return self.end_offset();
        }
        let last_record = with_records(|budget| {
            let batch = self.batch.to_batch().ok()?;
            budget.records(&batch).ok()?.map(|record| record.map(|record| record.offset_delta)).last()?.ok()
        });
        last_record.map_or(self.end_offset(), |delta| Offset(self.base_offset.0 + u64::from(delta) + 1))
    }
}
