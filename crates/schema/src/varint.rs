//! The zigzag integers of Avro and of Protobuf's message indexes.

use carnax_core::record::varint;

use crate::error::ValueError;

pub(crate) fn read(input: &mut &[u8]) -> Result<i64, ValueError> {
    varint::read(input).ok_or_else(|| ValueError::invalid("truncated or overlong integer"))
}

pub(crate) fn read_size(input: &mut &[u8]) -> Result<usize, ValueError> {
    usize::try_from(read(input)?).map_err(|_| ValueError::invalid("negative length or index"))
}
