//! The end of a segment object, unchanged and as a footer with a valid checksum and object size.

use carnax_core::offset::{ByteRange, Offset};
use carnax_core::segment::{Footer, HEADER_BYTES, TRAILER_BYTES};
use carnax_core::time::Timestamp;

pub(crate) fn fuzz(data: &[u8]) {
    for size in [data.len() as u64, data.len() as u64 + 1, u64::MAX] {
        if let Ok(footer) = Footer::parse(data, size) {
            check(&footer, size);
        }
    }
    // The input is the footer without its trailer. The object has the size of its batches.
    let batch_bytes = total_batch_bytes(data);
    let mut tail = data.to_vec();
    tail.extend_from_slice(&u32::try_from(data.len()).expect("inputs are small").to_be_bytes());
    let checksum = crc32c::crc32c(&tail);
    tail.extend_from_slice(&checksum.to_be_bytes());
    tail.extend_from_slice(b"CARNAX\x00\x01");
    let size = HEADER_BYTES as u64 + batch_bytes + tail.len() as u64;
    if let Ok(footer) = Footer::parse(&tail, size) {
        check(&footer, size);
    }
}

/// The sum of all batch lengths, or 0 if the number of slices does not match the input.
fn total_batch_bytes(footer: &[u8]) -> u64 {
    let slices = footer.get(..4).map_or(0, |count| u32::from_be_bytes(count.try_into().expect("four bytes")));
    let batches = usize::try_from(slices).ok().and_then(|slices| footer.get(8 + slices.checked_mul(44)?..));
    let lengths = batches.unwrap_or_default().as_chunks::<17>().0.iter();
    lengths.map(|batch| u64::from(u32::from_be_bytes(batch[..4].try_into().expect("four bytes")))).sum()
}

fn check(footer: &Footer, size: u64) {
    for slice in footer.slices() {
        let end = slice.bytes.end().expect("no overflow");
        assert!(slice.bytes.start >= HEADER_BYTES as u64 && end <= size - TRAILER_BYTES as u64);
        for base in [Offset::ZERO, Offset::MAX, Offset(u64::MAX)] {
            let view = footer.view(slice.on, slice.bytes, base).expect("the slice is in the footer");
            assert_eq!(view.batches().len(), footer.batches_of(slice).len());
            for batch in view.batches() {
                assert!(batch.bytes.end().expect("no overflow") <= end);
                if base == Offset::ZERO {
                    assert_eq!(view.at_offset(batch.base_offset), Some(batch));
                    let part = ByteRange { start: batch.bytes.start, length: end - batch.bytes.start };
                    let part = footer
                        .view(slice.on, part, batch.base_offset)
                        .expect("the range starts with a batch");
                    assert_eq!(part.end_offset(), view.end_offset());
                }
            }
            let _ = view.at_offset(Offset(u64::MAX));
            let _ = view.at_timestamp(Timestamp::EPOCH);
        }
    }
}
