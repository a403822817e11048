//! Avro container files with one uncompressed block.
//!
//! The schemas are constant text, so that their field ids reach readers unchanged, and equal input gives equal bytes.

use bytes::Bytes;
use carnax_core::record::varint;
use carnax_schema::AvroWriter;

use crate::error::Error;

const MAGIC: &[u8] = b"Obj\x01";
/// Readers search for the marker only to split a file into blocks, so it need not be random.
const SYNC_MARKER: &[u8; 16] = b"\xffcarnax-table-1\xfe";

pub(super) fn encode_file<T>(
    header: &[(&str, &str)],
    records: &[T],
    record: impl Fn(&mut AvroWriter, &T),
) -> Bytes {
    let mut file = AvroWriter(MAGIC.to_vec());
    let header = [header, &[("avro.codec", "null"), ("format-version", "2")]].concat();
    file.array(&header, |file, (key, value)| _ = file.bytes(key).bytes(value));
    file.0.extend(SYNC_MARKER);
    if !records.is_empty() {
        let mut block = AvroWriter::default();
        records.iter().for_each(|item| record(&mut block, item));
        file.count(records.len() as u64).bytes(block.0).0.extend(SYNC_MARKER);
    }
    file.0.into()
}

/// Reads what [`encode_file`] wrote. Every item takes at least one byte, so a claimed count allocates nothing.
#[derive(Debug)]
pub(super) struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    /// Returns a decoder for the records, and the value of `key` in the header.
    pub(super) fn open(file: &'a [u8], key: &str) -> Result<(Self, &'a str), Error> {
        let mut file = Self(file);
        file.constant(MAGIC)?;
        let header = file.array(|file| Ok((file.text()?, file.text()?)))?;
        file.constant(SYNC_MARKER)?;
        let entry = header.into_iter().find(|(name, _)| *name == key);
        Ok((file, entry.ok_or_else(|| Error::invalid(format!("Avro header without {key}")))?.1))
    }

    pub(super) fn records<T>(
        mut self,
        mut record: impl FnMut(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        if self.0.is_empty() {
            return Ok(Vec::new());
        }
        let count: u64 = self.number()?;
        let mut block = Self(self.bytes()?);
        let records = (0..count).map(|_| record(&mut block)).collect::<Result<_, _>>()?;
        if !block.0.is_empty() || self.0 != SYNC_MARKER {
            return Err(Error::invalid("wrong end of Avro block"));
        }
        Ok(records)
    }

    pub(super) fn long(&mut self) -> Result<i64, Error> {
        varint::read(&mut self.0).ok_or_else(|| Error::invalid("unterminated Avro number"))
    }

    pub(super) fn number<T: TryFrom<i64>>(&mut self) -> Result<T, Error> {
        T::try_from(self.long()?).map_err(|_| Error::invalid("Avro number out of range"))
    }

    pub(super) fn some(&mut self) -> Result<&mut Self, Error> {
        self.constant(&[2]).map(|()| self)
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let length = self.number()?;
        self.0.split_off(..length).ok_or_else(|| Error::invalid("truncated Avro file"))
    }

    pub(super) fn text(&mut self) -> Result<&'a str, Error> {
        str::from_utf8(self.bytes()?).map_err(Error::invalid)
    }

    pub(super) fn array<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, Error>) -> Result<Vec<T>, Error> {
        let mut items = Vec::new();
        while let count @ 1.. = self.number::<u64>()? {
            for _ in 0..count {
                items.push(item(self)?);
            }
        }
        Ok(items)
    }

    fn constant(&mut self, expected: &[u8]) -> Result<(), Error> {
        self.0 =
            self.0.strip_prefix(expected).ok_or_else(|| Error::invalid("unexpected bytes in Avro file"))?;
        Ok(())
    }
}
