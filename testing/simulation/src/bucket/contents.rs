//! Finds the values in an object of any kind, without its index: that need not list the bytes that are dead.

use std::collections::BTreeSet;

use bytes::Bytes;
use carnax_core::record::Batch;

use crate::history::Value;
use crate::history::tables::TableFile;

/// The position of the format version in a batch, and its value.
const MAGIC: (usize, u8) = (16, 2);

/// Decodes the rows of a table, and the batches at any position of other objects, such as segments and backups.
pub(super) fn values(bytes: &Bytes, file: Option<&TableFile>) -> BTreeSet<Value> {
    if let Some(TableFile::Data(rows)) = file {
        return rows.iter().map(|row| row.record.value).collect();
    }
    let starts = bytes.iter().skip(MAGIC.0).enumerate().filter(|(_, byte)| **byte == MAGIC.1);
    let mut values = BTreeSet::new();
    for (start, _) in starts {
        if let Ok(Some(batch)) = Batch::parse_next(&mut bytes.slice(start..)) {
            let records = batch.records().into_iter().flatten().map_while(Result::ok);
            values.extend(records.filter_map(|record| parse(record.value.as_deref()?)));
        }
    }
    values
}

/// A value has eight bytes, or is the id of an event.
fn parse(value: &[u8]) -> Option<Value> {
    match value.try_into() {
        Ok(bytes) => Some(Value::from_be_bytes(bytes)),
        Err(_) => serde_json::from_slice::<serde_json::Value>(value).ok()?["id"].as_u64(),
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::record::Compression;

    use super::*;
    use crate::clients::keyed;
    use crate::history::pipeline::Record;

    #[test]
    fn values_are_found_in_compressed_batches_between_other_bytes() {
        let batch = |value, compression| keyed::compress(&[Record { key: 0, value }; 50], compression);
        let other = Bytes::from_static(&[2; 40]);
        let parts = [other.clone(), batch(1, Compression::Zstd), other, batch(2, Compression::None)];
        assert_eq!(values(&parts.concat().into(), None), [1, 2].into());
    }
}
