//! The variable-length integers of Kafka, Avro and Protobuf: seven bits per byte, lowest first. Signed numbers use the
//! zigzag encoding. This module is internal to Carnax.

/// Maximum length of a 64-bit number.
pub(super) const BYTES_MAX: usize = 10;

/// Appends a number in 1 to 10 bytes.
#[inline]
pub fn write(out: &mut Vec<u8>, value: i64) {
    write_unsigned(zigzag(value), |byte| out.push(byte));
}

#[inline]
pub fn write_unsigned(mut value: u64, mut push: impl FnMut(u8)) {
    while value >= 0x80 {
        push(low_bits(value) | 0x80);
        value >>= 7;
    }
    push(low_bits(value));
}

/// Number of bytes that [`write`] appends.
pub(super) fn length(value: i64) -> usize {
    let bits = 64 - (zigzag(value) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

/// Reads a 64-bit number from the front; `None` if it is truncated or out of range.
#[inline]
pub fn read(input: &mut &[u8]) -> Option<i64> {
    let (raw, length) = read_unsigned(input.iter().copied())?;
    *input = &input[length..];
    Some(unzigzag(raw))
}

/// Returns a number and its length, and takes no further bytes; `None` if it is truncated or out of range.
#[inline]
pub fn read_unsigned(mut bytes: impl Iterator<Item = u8>) -> Option<(u64, usize)> {
    let mut raw = 0u64;
    for index in 0..BYTES_MAX {
        let byte = bytes.next()?;
        let bits = u64::from(byte & 0x7f);
        if index == BYTES_MAX - 1 && bits > 1 {
            return None;
        }
        raw |= bits << (7 * index);
        if byte & 0x80 == 0 {
            return Some((raw, index + 1));
        }
    }
    None
}

/// Reads a 32-bit number from the front.
pub(super) fn read_i32(input: &mut &[u8]) -> Option<i32> {
    read(input).and_then(|value| i32::try_from(value).ok())
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

fn unzigzag(raw: u64) -> i64 {
    (raw >> 1).cast_signed() ^ -((raw & 1).cast_signed())
}

fn low_bits(value: u64) -> u8 {
    value.to_le_bytes()[0] & 0x7f
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_length_round_trip_and_truncated_ones_are_rejected() {
        let edges = (0..64).flat_map(|shift| [1i64 << shift, (1i64 << shift).wrapping_sub(1)]);
        for value in edges.flat_map(|edge| [edge, edge.wrapping_neg()]).chain([i64::MIN, i64::MAX]) {
            let mut bytes = Vec::new();
            write(&mut bytes, value);
            assert_eq!(bytes.len(), length(value), "{value}");
            assert_eq!(read(&mut bytes.as_slice()), Some(value));
            for end in 0..bytes.len() {
                assert_eq!(read(&mut &bytes[..end]), None, "{value} cut at {end}");
            }
        }
        assert_eq!(read(&mut [0xff; 11].as_slice()), None);
        assert_eq!(read_i32(&mut [0xfe, 0xff, 0xff, 0xff, 0x1f].as_slice()), None);
        assert_eq!(read_i32(&mut [0xff, 0xff, 0xff, 0xff, 0x0f].as_slice()), Some(i32::MIN));
    }
}
