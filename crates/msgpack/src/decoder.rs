//! Passes tokens to serde. The generic methods are compiled for each type, so they leave the work to the plain ones.

use rmp::Marker;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use crate::error::Error;
use crate::token::Token;

/// Maximum nesting of arrays and maps, which protects the stack. The messages of Carnax need about a dozen levels.
pub(crate) const DEPTH_MAX: u32 = 128;

/// A serde deserializer of MessagePack. It cannot be used again after an error.
#[derive(Debug)]
pub struct Decoder<'de> {
    rest: &'de [u8],
    depth: u32,
    /// The name of the field or variant that was read last.
    name: &'de str,
    unknown_field: Option<&'de str>,
}

impl<'de> Decoder<'de> {
    /// Creates a decoder at the start of `bytes`.
    pub fn new(bytes: &'de [u8]) -> Self {
        Self { rest: bytes, depth: 0, name: "", unknown_field: None }
    }

    /// The bytes that are not decoded yet.
    pub fn rest(&self) -> &'de [u8] {
        self.rest
    }

    /// The name of the first field that was skipped because its struct does not have it.
    pub fn unknown_field(&self) -> Option<&'de str> {
        self.unknown_field
    }

    fn token(&mut self) -> Result<Token<'de>, Error> {
        Token::read(&mut self.rest)
    }

    /// Removes the next byte if it is this marker.
    fn accept(&mut self, marker: Marker) -> bool {
        let is_next = self.rest.first() == Some(&marker.to_u8());
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    fn name(&mut self) -> Result<&'de str, Error> {
        self.name = match self.token()? {
            Token::Text(bytes) => text(bytes)?,
            other => return Err(other.instead_of("the name of a field or variant")),
        };
        Ok(self.name)
    }

    fn wide_integer(&mut self) -> Result<i128, Error> {
        match self.token()? {
            Token::Binary(bytes) if let Ok(bytes) = bytes.try_into() => Ok(i128::from_be_bytes(bytes)),
            Token::Unsigned(value) => Ok(value.into()),
            Token::Signed(value) => Ok(value.into()),
            other => Err(other.instead_of("an integer of 128 bits")),
        }
    }

    fn array(&mut self) -> Result<Items<'_, 'de>, Error> {
        match self.token()? {
            Token::Array(items) => self.enter(items),
            other => Err(other.instead_of("an array")),
        }
    }

    fn map(&mut self) -> Result<Items<'_, 'de>, Error> {
        match self.token()? {
            Token::Map(items) => self.enter(items),
            other => Err(other.instead_of("a map")),
        }
    }

    /// Enters a variant, whose only item is its content if it has any.
    fn variant(&mut self) -> Result<Items<'_, 'de>, Error> {
        let has_content = self.accept(Marker::FixMap(1));
        self.enter(has_content.into())
    }

    fn enter(&mut self, items: u32) -> Result<Items<'_, 'de>, Error> {
        if self.depth == DEPTH_MAX {
            return Err(Error::custom(format_args!("values nested too deeply: limit {DEPTH_MAX}")));
        }
        self.depth += 1;
        Ok(Items { decoder: self, left: items })
    }

    fn skip_field(&mut self) -> Result<(), Error> {
        self.unknown_field.get_or_insert(self.name);
        let mut left: u64 = 1;
        while left > 0 {
            let nested = match self.token()? {
                Token::Array(items) => u64::from(items),
                Token::Map(items) => 2 * u64::from(items),
                _ => 0,
            };
            left = (left - 1).saturating_add(nested);
        }
        Ok(())
    }
}

fn text(bytes: &[u8]) -> Result<&str, Error> {
    str::from_utf8(bytes).map_err(Error::custom)
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    serde::forward_to_deserialize_any! {
        bool u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 char str string bytes byte_buf unit
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::Float(value) => visitor.visit_f64(value),
            Token::Text(bytes) => visitor.visit_borrowed_str(text(bytes)?),
            Token::Binary(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::Array(items) => self.enter(items)?.visit_array(visitor),
            Token::Map(items) => self.enter(items)?.visit_map(visitor),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i128(self.wide_integer()?)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u128(self.wide_integer()?.cast_unsigned())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.accept(Marker::Null) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        self.array()?.leave()?;
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.array()?.visit_array(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.array()?.visit_array(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.array()?.visit_array(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.map()?.visit_map(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.map()?.visit_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        let mut variant = self.variant()?;
        let value = visitor.visit_enum(&mut variant);
        if value.is_ok() {
            variant.leave()?;
        }
        value
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.name()?)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.skip_field()?;
        visitor.visit_unit()
    }
}

/// The unread items of an array, a map or a variant.
struct Items<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: u32,
}

impl<'de> Items<'_, 'de> {
    fn visit_array<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let value = visitor.visit_seq(&mut self);
        if value.is_ok() {
            self.leave()?;
        }
        value
    }

    fn visit_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let value = visitor.visit_map(&mut self);
        if value.is_ok() {
            self.leave()?;
        }
        value
    }

    /// Counts one item as read, and returns the decoder for it.
    fn advance(&mut self) -> Option<&mut Decoder<'de>> {
        self.left = self.left.checked_sub(1)?;
        Some(self.decoder)
    }

    fn content(&mut self) -> Result<&mut Decoder<'de>, Error> {
        self.advance().ok_or_else(|| Error::custom("variant without its content"))
    }

    fn leave(self) -> Result<(), Error> {
        if self.left > 0 {
            return Err(Error::custom(format_args!("{} more items than expected", self.left)));
        }
        self.decoder.depth -= 1;
        Ok(())
    }
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(decoder) = self.advance() else { return Ok(None) };
        match seed.deserialize(decoder) {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(error),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        // Each item takes at least one byte.
        Some(self.decoder.rest.len().min(self.left as usize))
    }
}

impl<'de> MapAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.decoder)
    }
}

impl<'de> EnumAccess<'de> for &mut Items<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.decoder)?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Items<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.content()?.array()?.visit_array(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.content()?.map()?.visit_map(visitor)
    }
}
