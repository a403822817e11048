//! The links of the units of one segment. Hashes gain nothing from differences, so they are not part of the rows.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | 0 for a unit without a link, which has no further bytes. Otherwise the predecessor: 1 none, 2 unknown, 3 named, 8 restart; plus 4 for `sends_ahead` |
//! | 4 | the content, big-endian |
//! | 4 | the content of a named predecessor |
//! | 8 | the offset of a restart, big-endian |

use std::num::NonZeroU32;

use bytes::Bytes;
use carnax_core::offset::Offset;

use crate::{BatchLink, Predecessor, UnitCommit};

const ABSENT: u8 = 0;
const NONE: u8 = 1;
const UNKNOWN: u8 = 2;
const NAMED: u8 = 3;
const SENDS_AHEAD: u8 = 4;
const RESTART: u8 = 8;

/// Returns no bytes if no unit has a link.
pub(super) fn encode(links: impl Iterator<Item = Option<BatchLink>>) -> Bytes {
    let mut bytes = Vec::new();
    for link in links {
        let Some(BatchLink { content, predecessor, sends_ahead }) = link else {
            bytes.push(ABSENT);
            continue;
        };

        let kind = match predecessor {
            Predecessor::None => NONE,
            Predecessor::Unknown => UNKNOWN,
            Predecessor::Named(_) => NAMED,
            Predecessor::Restart(_) => RESTART,
        };
        bytes.push(if sends_ahead { kind | SENDS_AHEAD } else { kind });
        bytes.extend(content.get().to_be_bytes());

        match predecessor {
            Predecessor::None | Predecessor::Unknown => {}
            Predecessor::Named(named) => bytes.extend(named.get().to_be_bytes()),
            Predecessor::Restart(end) => bytes.extend(end.0.to_be_bytes()),
        }
    }
    if bytes.iter().all(|byte| *byte == ABSENT) { Bytes::new() } else { bytes.into() }
}

/// Adds the links to the units. Returns `None` unless the bytes are empty, or valid and used up.
pub(super) fn decode(mut bytes: &[u8], units: &mut [UnitCommit]) -> Option<()> {
    if bytes.is_empty() {
        return Some(());
    }

    for unit in units {
        let kind = *bytes.split_off_first()?;
        if kind == ABSENT {
            continue;
        }

        let content = read_hash(&mut bytes)?;
        let predecessor = match kind & !SENDS_AHEAD {
            NONE => Predecessor::None,
            UNKNOWN => Predecessor::Unknown,
            NAMED => Predecessor::Named(read_hash(&mut bytes)?),
            RESTART => Predecessor::Restart(Offset(u64::from_be_bytes(read_bytes(&mut bytes)?))),
            _ => return None,
        };
        unit.link = Some(BatchLink { content, predecessor, sends_ahead: kind & SENDS_AHEAD != 0 });
    }
    bytes.is_empty().then_some(())
}

fn read_hash(bytes: &mut &[u8]) -> Option<NonZeroU32> {
    NonZeroU32::new(u32::from_be_bytes(read_bytes(bytes)?))
}

fn read_bytes<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_keeps_its_offset() {
        let predecessor = Predecessor::Restart(Offset(258));
        let link = Some(BatchLink { content: NonZeroU32::MIN, predecessor, sends_ahead: false });
        let bytes = encode([link].into_iter());
        assert_eq!(bytes[..], [8, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, 2]);

        let mut units = [UnitCommit::default()];
        assert_eq!(decode(&bytes, &mut units), Some(()));
        assert_eq!(units[0].link, link);
    }

    #[test]
    fn truncated_surplus_and_invalid_bytes_are_refused() {
        let link = BatchLink {
            content: NonZeroU32::MIN,
            predecessor: Predecessor::Named(NonZeroU32::MAX),
            sends_ahead: true,
        };
        let bytes = encode([None, Some(link)].into_iter());
        assert_eq!(bytes[..], [0, 7, 0, 0, 0, 1, 255, 255, 255, 255]);

        let mut units = [UnitCommit::default(), UnitCommit::default()];
        assert_eq!(decode(&bytes, &mut units), Some(()));
        assert_eq!([units[0].link, units[1].link], [None, Some(link)]);

        let truncated = (1..bytes.len()).map(|length| &bytes[..length]);
        let invalid: [&[u8]; 4] = [&[0, 0, 0], &[0, 1, 0, 0, 0, 0], &[0, 4, 0, 0, 0, 1], &[0, 9, 0, 0, 0, 1]];
        for bytes in truncated.chain(invalid) {
            assert_eq!(decode(bytes, &mut units), None, "{bytes:?}");
        }
    }
}
