//! Detects how an input is stored, and decodes it: compression, byte order marks, UTF-16 and line ends.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;

use super::utf16::{ByteOrder, Utf16Reader};

const READ_BUFFER_BYTES: usize = 256 * 1024;
/// The start of the input that determines its format.
const HEAD_BYTES: usize = 64 * 1024;

const GZIP: &[u8] = &[0x1f, 0x8b, 8];
const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];
const UTF16_LE_MARK: &[u8] = &[0xff, 0xfe];
const UTF16_BE_MARK: &[u8] = &[0xfe, 0xff];

/// Formats without lines, by their first bytes.
const REFUSED: [(&[u8], &str); 8] = [
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet: extract it, or save it as text"),
    (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "a spreadsheet or document: save it as text"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd: decompress it first"),
    (b"\xfd7zXZ\0", "compressed with xz: decompress it first"),
    (b"BZh91AY&SY", "compressed with bzip2: decompress it first"),
    (b"\x04\x22\x4d\x18", "compressed with lz4: decompress it first"),
    (b"\xff\xfe\0\0", "UTF-32 text: convert it to UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32 text: convert it to UTF-8"),
];

/// The kind of an input, which determines how it is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    File {
        /// Whether the name ends in `.gz`.
        is_named_gzip: bool,
    },
    /// Can pause at any byte, so that only the available ones determine the format.
    Stream,
}

/// Decoded text.
pub(super) struct Text<'a> {
    pub(super) reader: BufReader<Box<dyn Read + 'a>>,
    /// The last byte of a line end: a line feed, or a carriage return if the text has no line feeds.
    pub(super) line_end: u8,
}

impl<'a> Text<'a> {
    pub(super) fn decode(input: impl Read + 'a, source: Source) -> io::Result<Self> {
        let (mut head, mut reader) = read_head(Box::new(input), source);
        if head.starts_with(GZIP) {
            let compressed = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
            (head, reader) = read_head(Box::new(MultiGzDecoder::new(compressed)), source);
        } else if source == (Source::File { is_named_gzip: true }) && !is_text(&head) {
            return Err(refused("not compressed with gzip, although its name ends in .gz"));
        }
        if let Some((_, reason)) = REFUSED.iter().find(|(start, _)| head.starts_with(start)) {
            return Err(refused(reason));
        }
        let (mark, order) = if head.starts_with(UTF8_MARK) {
            (UTF8_MARK, None)
        } else if head.starts_with(UTF16_LE_MARK) {
            (UTF16_LE_MARK, Some(ByteOrder::LittleEndian))
        } else if head.starts_with(UTF16_BE_MARK) {
            (UTF16_BE_MARK, Some(ByteOrder::BigEndian))
        } else {
            (&[][..], utf16_without_mark(&head))
        };
        reader.read_exact(&mut vec![0; mark.len()])?;
        if let Some(order) = order {
            (head, reader) = read_head(Box::new(Utf16Reader::new(reader, order)), source);
        }
        let reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
        Ok(Self { reader, line_end: if has_only_carriage_returns(&head) { b'\r' } else { b'\n' } })
    }
}

/// Returns the start of the input, and a reader of the whole input.
fn read_head<'a>(mut input: Box<dyn Read + 'a>, source: Source) -> (Vec<u8>, Box<dyn Read + 'a>) {
    let mut head = vec![0; HEAD_BYTES];
    let mut length = 0;
    let mut error = None;
    while length < HEAD_BYTES {
        let count = match input.read(&mut head[length..]) {
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(failure) => {
                error = Some(failure);
                break;
            }
        };
        length += count;
        if count == 0 || (source == Source::Stream && !is_start_of_signature(&head[..length])) {
            break;
        }
    }
    head.truncate(length);
    (head.clone(), Box::new(Cursor::new(head).chain(FailOnce(error)).chain(input)))
}

/// Returns the error after the text that precedes it.
struct FailOnce(Option<io::Error>);

impl Read for FailOnce {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.0.take().map_or(Ok(0), Err)
    }
}

/// Whether more bytes can show that the input has a signature.
fn is_start_of_signature(head: &[u8]) -> bool {
    let signatures = REFUSED.iter().map(|(start, _)| *start).chain([GZIP, UTF8_MARK]);
    signatures.into_iter().any(|signature| signature.len() > head.len() && signature.starts_with(head))
}

fn is_text(head: &[u8]) -> bool {
    let is_utf8 = match std::str::from_utf8(head) {
        Ok(_) => true,
        // The last character may be incomplete.
        Err(error) => error.error_len().is_none(),
    };
    (is_utf8 && !head.contains(&0)) || head.starts_with(UTF16_LE_MARK) || head.starts_with(UTF16_BE_MARK)
}

/// Detects UTF-16 by its zero bytes, which are mostly in the same half of the characters. All characters must be valid.
fn utf16_without_mark(head: &[u8]) -> Option<ByteOrder> {
    let zeros = |half: usize| head.iter().skip(half).step_by(2).filter(|byte| **byte == 0).count();
    let order = match (zeros(0), zeros(1)) {
        (first, second @ 2..) if second >= 2 * first => ByteOrder::LittleEndian,
        (first @ 2.., second) if first >= 2 * second => ByteOrder::BigEndian,
        _ => return None,
    };
    let is_character = |unit: char| !unit.is_control() || matches!(unit, '\t' | '\r' | '\n');
    let units = order.units(head);
    let line_feeds = head.iter().filter(|byte| **byte == b'\n').count();
    let is_utf16 =
        char::decode_utf16(units.clone()).take(head.len() / 2 - 1).all(|unit| unit.is_ok_and(is_character))
            && (line_feeds == 0 || units.clone().any(|unit| unit == u16::from(b'\n')));
    is_utf16.then_some(order)
}

fn has_only_carriage_returns(head: &[u8]) -> bool {
    let has_one = head.windows(2).any(|pair| pair[0] == b'\r' && pair[1] != b'\n');
    has_one && !head.contains(&b'\n')
}

fn refused(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("input is {reason}"))
}

/// Reads a whole input, with line feeds as its line ends.
pub(crate) fn read_document(input: impl Read, bytes_max: usize) -> io::Result<String> {
    let text = Text::decode(input, Source::File { is_named_gzip: false })?;
    let mut bytes = Vec::new();
    if text.reader.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        return Err(refused(&format!("too large: limit {bytes_max} bytes")));
    }
    let text = std::str::from_utf8(&bytes).map_err(|error| {
        let line = bytes[..error.valid_up_to()].split(|byte| *byte == text.line_end).count();
        refused(&format!("not UTF-8 in line {line}: save it as UTF-8"))
    })?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Reads one line without waiting for the end of the input.
pub(crate) fn read_first_line(input: impl Read, bytes_max: usize) -> io::Result<String> {
    let line = read_line(&mut Text::decode(input, Source::Stream)?, bytes_max)?.unwrap_or_default();
    let line = String::from_utf8(line).map_err(|_| refused("not UTF-8: save it as UTF-8"))?;
    Ok(line.trim_end_matches('\r').to_owned())
}

/// Reads the next line without its line end; none at the end of the input.
pub(super) fn read_line(text: &mut Text<'_>, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let limit = bytes_max as u64;
    if text.reader.by_ref().take(limit + 2).read_until(text.line_end, &mut line)? == 0 {
        return Ok(None);
    }
    if line.last() == Some(&text.line_end) {
        line.pop();
        if text.line_end == b'\n' && line.last() == Some(&b'\r') {
            line.pop();
        }
    }
    if line.len() > bytes_max {
        return Err(io::Error::other(format!("line too large: limit {bytes_max} bytes")));
    }
    Ok(Some(line))
}

#[cfg(test)]
mod tests;
