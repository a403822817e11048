//! Avro's binary encoding, for the values of records and the manifests of tables.

use carnax_core::record::varint;

/// Appends Avro values to its bytes. The caller follows the schema.
#[derive(Debug, Default)]
pub struct AvroWriter(pub Vec<u8>);

impl AvroWriter {
    /// Writes an `int` or a `long`.
    pub fn long(&mut self, value: i64) -> &mut Self {
        varint::write(&mut self.0, value);
        self
    }

    /// Writes a length, an index, or another number without a sign.
    pub fn count(&mut self, value: u64) -> &mut Self {
        self.long(value.cast_signed())
    }

    /// Selects the second branch of a union with null.
    pub fn some(&mut self) -> &mut Self {
        self.long(1)
    }

    /// Writes `bytes` or a `string`.
    pub fn bytes(&mut self, value: impl AsRef<[u8]>) -> &mut Self {
        self.count(value.as_ref().len() as u64).0.extend(value.as_ref());
        self
    }

    /// Writes an `array` or a `map` as one block.
    pub fn array<T>(&mut self, items: &[T], item: impl Fn(&mut Self, &T)) {
        if !items.is_empty() {
            self.count(items.len() as u64);
            items.iter().for_each(|value| item(self, value));
        }
        self.long(0);
    }
}
