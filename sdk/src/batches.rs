//! Encodes records as concatenated record batches.

use std::mem;

use bytes::Bytes;
use carnax_core::record::{BatchBuilder, Compression, NewRecord, RecordRefused};

/// The records of one partition, in batches of at most `batch_bytes` before compression. A larger record gets its own
/// batch of at most `batch_bytes_max`. Without compression, records with a delivery time get small batches, because
/// queues read them one by one. The result can be appended with [`Raw`](crate::raw::Raw).
#[derive(Debug)]
pub struct Batches {
    batch_bytes: usize,
    batch_bytes_max: usize,
    compression: Compression,
    current: BatchBuilder,
    complete: Vec<Bytes>,
}

impl Batches {
    /// Creates an empty sequence of batches.
    pub fn new(batch_bytes: usize, batch_bytes_max: usize, compression: Compression) -> Self {
        Self {
            batch_bytes,
            batch_bytes_max,
            compression,
            current: new_builder(batch_bytes, compression),
            complete: Vec::new(),
        }
    }

    /// Adds a record.
    ///
    /// # Errors
    /// The record does not fit into an empty batch either. The other records are kept.
    pub fn push(&mut self, record: &NewRecord<'_>) -> Result<(), RecordRefused> {
        match self.current.push(record) {
            Err(RecordRefused::Full) => {
                self.complete_current();
                self.current.push(record)
            }
            Err(RecordRefused::TooLong { .. }) => {
                let mut own = BatchBuilder::new(self.batch_bytes_max);
                own.push(record)?;
                self.complete_current();
                self.complete.push(own.build(self.compression));
                Ok(())
            }
            result => result,
        }
    }

    fn complete_current(&mut self) {
        let current = mem::replace(&mut self.current, new_builder(self.batch_bytes, self.compression));
        if !current.is_empty() {
            self.complete.push(current.build(self.compression));
        }
    }

    /// Returns the batches, which are empty if there are no records.
    pub fn finish(mut self) -> Bytes {
        self.complete_current();
        match self.complete.as_slice() {
            [only] => only.clone(),
            several => several.concat().into(),
        }
    }
}

/// Small batches compress badly, so a request could become a hundred times larger.
fn new_builder(bytes: usize, compression: Compression) -> BatchBuilder {
    let builder = BatchBuilder::new(bytes);
    if compression == Compression::None { builder.isolating_scheduled() } else { builder }
}

#[cfg(test)]
mod tests {
    use carnax_core::record::{Batch, DELIVER_AT_HEADER, Header};
    use carnax_core::time::Timestamp;

    use super::*;

    #[test]
    fn only_uncompressed_scheduled_records_get_small_batches() {
        let scheduled = [Header { key: DELIVER_AT_HEADER.into(), value: Some("1800000000000".into()) }];
        for (compression, expected) in
            [(Compression::None, &[100, 15, 1, 15, 169][..]), (Compression::Lz4, &[300][..])]
        {
            let mut batches = Batches::new(1 << 20, 1 << 20, compression);
            for index in 0..300 {
                let headers = if (100..130).contains(&index) { &scheduled[..] } else { &[] };
                let value = vec![0; if index == 115 { 50_000 } else { 1_000 }];
                batches
                    .push(&NewRecord { timestamp: Timestamp::EPOCH, key: None, value: Some(&value), headers })
                    .unwrap();
            }
            let counts: Vec<u32> =
                Batch::parse_all(batches.finish()).unwrap().iter().map(Batch::record_count).collect();
            assert_eq!(counts, expected);
        }
    }
}
