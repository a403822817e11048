use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;

const FILE: Source = Source::File { is_named_gzip: false };

fn lines(input: &[u8], source: Source) -> io::Result<Vec<String>> {
    let mut text = Text::decode(input, source)?;
    let mut lines = Vec::new();
    while let Some(line) = read_line(&mut text, 1_000)? {
        lines.push(String::from_utf8(line).unwrap());
    }
    Ok(lines)
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn utf16(text: &str, encode: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(encode).collect()
}

#[test]
fn the_same_text_is_read_from_all_encodings_and_line_ends() {
    let text = "ada:2 Röcke\n\nbob:😀\n";
    let expected = ["ada:2 Röcke", "", "bob:😀"];
    let mut inputs: Vec<Vec<u8>> = Vec::new();
    for text in
        [text.to_owned(), text.trim_end().to_owned(), text.replace('\n', "\r\n"), text.replace('\n', "\r")]
    {
        let marked = format!("\u{feff}{text}");
        inputs.extend([text.as_bytes().to_vec(), marked.as_bytes().to_vec()]);
        inputs.extend([utf16(&text, u16::to_le_bytes), utf16(&text, u16::to_be_bytes)]);
        inputs.extend([utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)]);
    }
    for input in inputs {
        for source in [FILE, Source::Stream, Source::File { is_named_gzip: true }] {
            if source != (Source::File { is_named_gzip: true }) || is_text(&input) {
                assert_eq!(lines(&input, source).unwrap(), expected, "{input:?}");
            }
            assert_eq!(lines(&gzip(&input), source).unwrap(), expected, "compressed {input:?}");
        }
    }
}

#[test]
fn other_formats_are_refused_with_their_names() {
    for (input, source, expected) in [
        (&b"PK\x03\x04\x14\0"[..], FILE, "a ZIP archive or a spreadsheet"),
        (b"\x28\xb5\x2f\xfd\x24", Source::Stream, "compressed with zstd"),
        (b"\xff\xfe\0\0a\0\0\0", FILE, "UTF-32 text"),
        (b"\x01\x02\0\xff", Source::File { is_named_gzip: true }, "not compressed with gzip"),
    ] {
        let error = lines(input, source).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn other_bytes_are_unchanged() {
    for input in [&b"a\0b\0c"[..], b"\xfc\xff\x01", b"progress 1\r2", b"k\0v\0"] {
        let lines = [input, b"\nnext\n"].concat();
        let mut text = Text::decode(lines.as_slice(), FILE).unwrap();
        assert_eq!(read_line(&mut text, 100).unwrap().unwrap(), input);
        assert_eq!(read_line(&mut text, 100).unwrap().unwrap(), b"next");
    }
}

#[test]
fn the_text_before_an_error_is_returned_first() {
    let compressed = gzip(&b"line\n".repeat(3));
    let mut text = Text::decode(&compressed[..compressed.len() - 6], FILE).unwrap();
    for _ in 0..3 {
        assert_eq!(read_line(&mut text, 4).unwrap().unwrap(), b"line");
    }
    assert_eq!(read_line(&mut text, 4).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    let mut text = Text::decode(&b"1234\r\n12345\n"[..], FILE).unwrap();
    assert_eq!(read_line(&mut text, 4).unwrap().unwrap(), b"1234");
    assert!(read_line(&mut text, 4).unwrap_err().to_string().contains("limit 4 bytes"));
}

#[test]
fn the_first_line_keeps_its_spaces_but_no_mark_or_line_end() {
    for text in [" secret ", "\u{feff} secret \r\n", " secret \r", " secret \nnext\n"] {
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [text.as_bytes(), utf16.as_slice()] {
            assert_eq!(read_first_line(saved, 100).unwrap(), " secret ");
        }
    }
}
