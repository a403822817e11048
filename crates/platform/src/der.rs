//! Reads the few types of ASN.1 that certificates and key stores use, in DER.

pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTETS: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const UTC_TIME: u8 = 0x17;
pub const GENERALIZED_TIME: u8 = 0x18;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// The tag `[0]` in place of that of octets.
pub const IMPLICIT: u8 = 0x80;
/// The tag `[0]` around another element.
pub const EXPLICIT: u8 = 0xa0;

/// An element is truncated, or has another tag than expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid DER")]
pub struct InvalidDer;

/// The remaining elements of a sequence.
#[derive(Clone, Copy)]
#[allow(missing_debug_implementations, reason = "the bytes may be a private key")]
pub struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    pub fn is_at(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// The content of the next element, which must have this tag.
    pub fn take(&mut self, tag: u8) -> Result<&'a [u8], InvalidDer> {
        let (_, content, rest) = element(self.0).filter(|_| self.is_at(tag)).ok_or(InvalidDer)?;
        self.0 = rest;
        Ok(content)
    }

    pub fn enter(&mut self, tag: u8) -> Result<Self, InvalidDer> {
        self.take(tag).map(Der)
    }

    /// Enters a sequence that starts with an object identifier, such as an algorithm with its parameters.
    pub fn typed(&mut self) -> Result<(&'a [u8], Self), InvalidDer> {
        let mut sequence = self.enter(SEQUENCE)?;
        Ok((sequence.take(OID)?, sequence))
    }

    /// Reads an integer, which saturates.
    pub fn number(&mut self) -> Result<u32, InvalidDer> {
        let bytes = self.take(INTEGER)?;
        Ok(bytes.iter().fold(0_u32, |number, byte| number.saturating_mul(256).saturating_add((*byte).into())))
    }
}

/// Returns tag and content of the first DER element, and the remaining bytes.
pub fn element(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = bytes.split_first_chunk()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}
