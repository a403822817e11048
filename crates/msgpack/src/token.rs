//! Splits MessagePack into tokens. No length in the input causes an allocation.

use rmp::Marker;
use serde::de::{Error as _, Unexpected};

use crate::error::Error;

/// A scalar, or the start of an array or a map with its number of items.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    /// Text whose encoding is not checked yet.
    Text(&'de [u8]),
    Binary(&'de [u8]),
    Array(u32),
    Map(u32),
}

impl<'de> Token<'de> {
    /// Removes one token from the start of the input.
    pub(crate) fn read(input: &mut &'de [u8]) -> Result<Self, Error> {
        let [marker] = fixed(input)?;
        Ok(match Marker::from_u8(marker) {
            Marker::Null => Self::Nil,
            Marker::False => Self::Bool(false),
            Marker::True => Self::Bool(true),
            Marker::FixPos(value) => Self::Unsigned(value.into()),
            Marker::U8 => Self::Unsigned(read_u8(input)?.into()),
            Marker::U16 => Self::Unsigned(read_u16(input)?.into()),
            Marker::U32 => Self::Unsigned(read_u32(input)?.into()),
            Marker::U64 => Self::Unsigned(u64::from_be_bytes(fixed(input)?)),
            Marker::FixNeg(value) => Self::Signed(value.into()),
            Marker::I8 => Self::Signed(i8::from_be_bytes(fixed(input)?).into()),
            Marker::I16 => Self::Signed(i16::from_be_bytes(fixed(input)?).into()),
            Marker::I32 => Self::Signed(i32::from_be_bytes(fixed(input)?).into()),
            Marker::I64 => Self::Signed(i64::from_be_bytes(fixed(input)?)),
            Marker::F32 => Self::Float(f32::from_be_bytes(fixed(input)?).into()),
            Marker::F64 => Self::Float(f64::from_be_bytes(fixed(input)?)),
            Marker::FixStr(length) => Self::Text(take(length.into(), input)?),
            Marker::Str8 => Self::Text(take(read_u8(input)?, input)?),
            Marker::Str16 => Self::Text(take(read_u16(input)?, input)?),
            Marker::Str32 => Self::Text(take(read_u32(input)?, input)?),
            Marker::Bin8 => Self::Binary(take(read_u8(input)?, input)?),
            Marker::Bin16 => Self::Binary(take(read_u16(input)?, input)?),
            Marker::Bin32 => Self::Binary(take(read_u32(input)?, input)?),
            Marker::FixArray(items) => Self::Array(items.into()),
            Marker::Array16 => Self::Array(read_u16(input)?),
            Marker::Array32 => Self::Array(read_u32(input)?),
            Marker::FixMap(items) => Self::Map(items.into()),
            Marker::Map16 => Self::Map(read_u16(input)?),
            Marker::Map32 => Self::Map(read_u32(input)?),
            _ => return Err(Error::custom(format_args!("unsupported marker {marker:#04x}"))),
        })
    }

    /// The error for this token in the place of another. It omits texts and bytes, which may be secret.
    #[cold]
    pub(crate) fn instead_of(self, expected: &str) -> Error {
        let actual = match self {
            Self::Nil => Unexpected::Unit,
            Self::Bool(value) => Unexpected::Bool(value),
            Self::Unsigned(value) => Unexpected::Unsigned(value),
            Self::Signed(value) => Unexpected::Signed(value),
            Self::Float(value) => Unexpected::Float(value),
            Self::Text(_) => Unexpected::Other("text"),
            Self::Binary(_) => Unexpected::Other("bytes"),
            Self::Array(_) => Unexpected::Seq,
            Self::Map(_) => Unexpected::Map,
        };
        Error::invalid_type(actual, &expected)
    }
}

fn read_u8(input: &mut &[u8]) -> Result<u32, Error> {
    Ok(u8::from_be_bytes(fixed(input)?).into())
}

fn read_u16(input: &mut &[u8]) -> Result<u32, Error> {
    Ok(u16::from_be_bytes(fixed(input)?).into())
}

fn read_u32(input: &mut &[u8]) -> Result<u32, Error> {
    Ok(u32::from_be_bytes(fixed(input)?))
}

fn fixed<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Error> {
    let (bytes, rest) = input.split_first_chunk().ok_or_else(truncated)?;
    *input = rest;
    Ok(*bytes)
}

fn take<'de>(length: u32, input: &mut &'de [u8]) -> Result<&'de [u8], Error> {
    input.split_off(..length as usize).ok_or_else(truncated)
}

#[cold]
fn truncated() -> Error {
    Error::custom("unexpected end of the data")
}
