//! Guesses from a batch how its client collects records, because a request does not name `batch.size`.

use std::ops::RangeInclusive;

use carnax_core::record::BatchHeader;
use carnax_frontend_log::append::Batching;

/// The sizes at which the Java client and kafka-python close a batch with their default `batch.size`.
const FULL_BYTES: RangeInclusive<usize> = 8 * 1024..=16 * 1024;
/// The milliseconds between the first and the last record of a batch that was collected during an earlier append. Longer
/// times are probably those of the application's events.
const COLLECTING_MS: RangeInclusive<i64> = 10..=2_000;

pub(super) fn of(batch: &[u8]) -> Batching {
    if FULL_BYTES.contains(&batch.len()) {
        return Batching::Full;
    }
    let Ok((header, _)) = BatchHeader::peek(batch) else { return Batching::Growing };
    // A record that is larger than `batch.size` gets a batch of its own.
    if batch.len() > *FULL_BYTES.end() && header.record_count == 1 {
        return Batching::Full;
    }
    let span = header.max_timestamp.millis().saturating_sub(header.base_timestamp.millis());
    if COLLECTING_MS.contains(&span) { Batching::Collected } else { Batching::Growing }
}

#[cfg(test)]
mod tests {
    use carnax_core::record::{BatchBuilder, Compression, NewRecord};
    use carnax_core::time::Timestamp;

    use super::*;

    #[test]
    fn a_batch_shows_whether_its_application_waits() {
        let cases = [
            (1, 100, 0, Batching::Growing),
            (5, 100, 1, Batching::Growing),
            (5, 100, 10, Batching::Collected),
            (5, 100, 60_000, Batching::Growing),
            (15, 1_000, 10, Batching::Full),
            (1, 50_000, 0, Batching::Full),
            (50, 1_000, 0, Batching::Growing),
        ];
        for (records, bytes, apart_ms, expected) in cases {
            let (mut batch, value) = (BatchBuilder::new(100_000), vec![0; bytes]);
            for number in 0..records {
                let timestamp = Timestamp::from_millis(number * apart_ms);
                batch.push(&NewRecord { timestamp, key: None, value: Some(&value), headers: &[] }).unwrap();
            }
            assert_eq!(of(&batch.build(Compression::None)), expected, "{records} of {bytes}, {apart_ms} ms");
        }
    }
}
