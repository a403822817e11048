//! The zigzag integers of Avro and of Protobuf's message indexes.

use prost_reflect::prost::encoding::{decode_varint, encode_varint};

use crate::error::ValueError;

pub(crate) fn read(input: &mut &[u8]) -> Result<i64, ValueError> {
    let bits = decode_varint(input).map_err(|_| ValueError::invalid("truncated or overlong integer"))?;
    Ok((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
}

pub(crate) fn read_size(input: &mut &[u8]) -> Result<usize, ValueError> {
    usize::try_from(read(input)?).map_err(|_| ValueError::invalid("negative length or index"))
}

pub(crate) fn write(number: i64, output: &mut Vec<u8>) {
    encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), output);
}

pub(crate) fn write_size(size: usize, output: &mut Vec<u8>) {
    encode_varint((size as u64) << 1, output);
}
