//! Writes the subject of a certificate as Java does (RFC 2253), so that the ACLs of a Kafka cluster still match.
//!
//! The parser of `x509-cert` would rename or refuse some users: it sorts the attributes of a set, and supports neither
//! UniversalString nor identifiers with numbers above 32 bits.

use carnax_platform::der;

const COMMON_NAME: &str = "2.5.4.3";
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
/// The tags of UTF8String, PrintableString, TeletexString and IA5String.
const STRINGS: [u8; 4] = [0x0c, 0x13, 0x14, 0x16];

/// `subject` is the content of a sequence of sets of attributes. `None` if it is malformed.
pub(super) fn rfc_2253(subject: &[u8]) -> Option<String> {
    let mut parts = map_elements(subject, |set| Some(map_elements(set, attribute)?.join("+")))?;
    parts.reverse();
    Some(parts.join(","))
}

/// The text of the attribute CN, without escapes. `None` unless there is exactly one.
pub(super) fn common_name(subject: &[u8]) -> Option<&str> {
    let attributes = map_elements(subject, |set| map_elements(set, der::element))?.concat();
    let mut names = attributes.into_iter().filter(|(_, id, _)| dotted(id).as_deref() == Some(COMMON_NAME));
    let (Some((_, _, value)), None) = (names.next(), names.next()) else { return None };
    let (tag, content, _) = der::element(value)?;
    str::from_utf8(content).ok().filter(|_| STRINGS.contains(&tag))
}

fn map_elements<'a, T>(mut bytes: &'a [u8], write: impl Fn(&'a [u8]) -> Option<T>) -> Option<Vec<T>> {
    let mut texts = Vec::new();
    while !bytes.is_empty() {
        let (_, content, rest) = der::element(bytes)?;
        texts.push(write(content)?);
        bytes = rest;
    }
    Some(texts)
}

fn attribute(bytes: &[u8]) -> Option<String> {
    let (_, id, value) = der::element(bytes)?;
    let (tag, content, _) = der::element(value)?;
    let id = dotted(id)?;
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id).map(|(_, keyword)| *keyword);
    Some(match (keyword, str::from_utf8(content)) {
        (Some(keyword), Ok(text)) if STRINGS.contains(&tag) => format!("{keyword}={}", escaped(text)),
        _ => {
            let digits: String = value.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{digits}", keyword.unwrap_or(&id))
        }
    })
}

/// An object identifier has numbers in base 128. The first of them stands for two.
fn dotted(id: &[u8]) -> Option<String> {
    let number = |digits: &[u8]| {
        digits.iter().try_fold(0_u128, |sum, digit| Some(sum.checked_mul(128)? | u128::from(digit & 0x7f)))
    };
    let mut numbers = id.split_inclusive(|digit| *digit < 0x80).map(number);
    let first = numbers.next()??;
    let root = (first / 40).min(2);
    numbers.try_fold(format!("{root}.{}", first - 40 * root), |text, number| {
        Some(text + "." + &number?.to_string())
    })
}

fn escaped(text: &str) -> String {
    let between_spaces = text.len() - text.trim_start_matches(' ').len()..text.trim_end_matches(' ').len();
    let mut escaped = String::new();
    for (index, character) in text.char_indices() {
        if ",=+<>#;\"\\".contains(character) || !between_spaces.contains(&index) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusual_subjects_keep_their_names() {
        let unsorted = b"\x31\x14\x30\x08\x06\x03\x55\x04\x0a\x0c\x01b\x30\x08\x06\x03\x55\x04\x03\x0c\x01a";
        assert_eq!(rfc_2253(unsorted).unwrap(), "O=b+CN=a");
        let universal_string = b"\x31\x0d\x30\x0b\x06\x03\x55\x04\x03\x1c\x04\x00\x00\x00a";
        assert_eq!(rfc_2253(universal_string).unwrap(), "CN=#1c0400000061");
        let large_number = b"\x31\x0d\x30\x0b\x06\x06\x69\x90\x80\x80\x80\x00\x0c\x01a";
        assert_eq!(rfc_2253(large_number).unwrap(), "2.25.4294967296=#0c0161");
    }
}
