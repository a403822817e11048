//! UTF-16 as UTF-8.

use std::io::{self, Read};

const READ_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ByteOrder {
    LittleEndian,
    BigEndian,
}

impl ByteOrder {
    pub(super) fn units(self, bytes: &[u8]) -> impl Iterator<Item = u16> + Clone + '_ {
        bytes.as_chunks().0.iter().map(move |&unit| match self {
            Self::LittleEndian => u16::from_le_bytes(unit),
            Self::BigEndian => u16::from_be_bytes(unit),
        })
    }
}

/// Reads UTF-16 and returns UTF-8.
pub(super) struct Utf16Reader<R> {
    input: R,
    order: ByteOrder,
    /// Bytes of an incomplete character.
    incomplete: Vec<u8>,
    decoded: Vec<u8>,
    /// The number of decoded bytes that were returned.
    returned: usize,
    /// Is returned after the text before it.
    error: Option<io::Error>,
}

impl<R: Read> Utf16Reader<R> {
    pub(super) fn new(input: R, order: ByteOrder) -> Self {
        let (incomplete, decoded) = (Vec::new(), Vec::new());
        Self { input, order, incomplete, decoded, returned: 0, error: None }
    }

    /// Decodes the next bytes. Returns false at the end of the input.
    fn fill(&mut self) -> io::Result<bool> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        let mut bytes = std::mem::take(&mut self.incomplete);
        let start = bytes.len();
        bytes.resize(start + READ_BYTES, 0);
        let count = self.input.read(&mut bytes[start..])?;
        bytes.truncate(start + count);
        if count == 0 {
            let is_complete = bytes.is_empty();
            return if is_complete { Ok(false) } else { Err(invalid("the last character is incomplete")) };
        }
        let mut complete = bytes.len() / 2 * 2;
        // The second half of a pair may be in the next read.
        if self.order.units(&bytes[..complete]).last().is_some_and(|unit| (0xd800..0xdc00).contains(&unit)) {
            complete -= 2;
        }
        self.incomplete = bytes.split_off(complete);
        self.decoded.clear();
        self.returned = 0;
        for character in char::decode_utf16(self.order.units(&bytes)) {
            let Ok(character) = character else {
                self.error = Some(invalid("unpaired surrogate"));
                break;
            };
            self.decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        Ok(true)
    }
}

impl<R: Read> Read for Utf16Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.returned == self.decoded.len() {
            if !self.fill()? {
                return Ok(0);
            }
        }
        let count = buffer.len().min(self.decoded.len() - self.returned);
        buffer[..count].copy_from_slice(&self.decoded[self.returned..self.returned + count]);
        self.returned += count;
        Ok(count)
    }
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid UTF-16: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one byte per read, so that every character is split.
    struct SingleBytes<'a>(&'a [u8]);

    impl Read for SingleBytes<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.read(&mut buffer[..1])
        }
    }

    fn decode(units: &[u16], bytes: usize) -> io::Result<String> {
        let encoded: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).take(bytes).collect();
        let mut text = String::new();
        let mut reader = Utf16Reader::new(SingleBytes(&encoded), ByteOrder::BigEndian);
        reader.read_to_string(&mut text).map(|_| text)
    }

    #[test]
    fn characters_are_decoded_across_reads_and_invalid_ones_are_reported() {
        let text = "aé€😀\n";
        let units: Vec<u16> = text.encode_utf16().collect();
        assert_eq!(decode(&units, usize::MAX).unwrap(), text);
        for (units, bytes) in
            [(&[0x61, 0xd83d, 0x61][..], 9), (&[0xdc00], 9), (&[0x61, 0x62], 3), (&[0xd83d], 2)]
        {
            let error = decode(units, bytes).unwrap_err();
            assert!(error.to_string().starts_with("invalid UTF-16"), "{units:x?}: {error}");
        }
    }
}
