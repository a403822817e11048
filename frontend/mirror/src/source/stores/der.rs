//! Reads the few types of ASN.1 that stores use, in DER.

use super::entries::StoreError;

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTETS: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
/// The tag `[0]` in place of that of octets.
pub(super) const IMPLICIT: u8 = 0x80;
/// The tag `[0]` around another element.
pub(super) const EXPLICIT: u8 = 0xa0;

/// The remaining elements of a sequence.
#[derive(Clone, Copy)]
pub(super) struct Der<'a>(pub(super) &'a [u8]);

impl<'a> Der<'a> {
    pub(super) fn is_at(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// The content of the next element, which must have this tag.
    pub(super) fn take(&mut self, tag: u8) -> Result<&'a [u8], StoreError> {
        let (length, rest) = match self.0 {
            [found, length @ ..=0x7f, rest @ ..] if *found == tag => (usize::from(*length), rest),
            [found, size @ 0x81..=0x84, rest @ ..] if *found == tag => {
                let (length, rest) =
                    rest.split_at_checked(usize::from(size & 0x7f)).ok_or(StoreError::Format)?;
                (length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
            }
            _ => return Err(StoreError::Format),
        };
        let content;
        (content, self.0) = rest.split_at_checked(length).ok_or(StoreError::Format)?;
        Ok(content)
    }

    pub(super) fn enter(&mut self, tag: u8) -> Result<Self, StoreError> {
        self.take(tag).map(Der)
    }

    /// Enters a sequence that starts with an object identifier, such as an algorithm with its parameters.
    pub(super) fn typed(&mut self) -> Result<(&'a [u8], Self), StoreError> {
        let mut sequence = self.enter(SEQUENCE)?;
        Ok((sequence.take(OID)?, sequence))
    }

    /// Reads an integer, which saturates.
    pub(super) fn number(&mut self) -> Result<u32, StoreError> {
        let bytes = self.take(INTEGER)?;
        Ok(bytes.iter().fold(0_u32, |number, byte| number.saturating_mul(256).saturating_add((*byte).into())))
    }
}
