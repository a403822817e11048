//! Finds the parts of an encoded message that its decoded value lacks.
//!
//! Protobuf lets a reader decode what a later schema has written, and silently drops or cuts what does not fit its own. This is
//! found in the encoding, because the library keeps no trace of most of it.

use std::collections::BTreeSet;

use prost_reflect::prost::encoding::decode_varint;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// The characters of a name in a description.
const NAME_CHARS_MAX: usize = 100;

/// Describes the first omission in the fields of one message. A description has no content of the record.
pub(super) struct OmissionFinder<'a> {
    /// `None` in a group that is itself an omission.
    message: Option<&'a MessageDescriptor>,
    /// The numbers of the singular fields that have a value. The first field of a `oneof` stands for all.
    filled: BTreeSet<u32>,
    first: Option<String>,
}

impl<'a> OmissionFinder<'a> {
    pub(super) fn new(message: Option<&'a MessageDescriptor>) -> Self {
        Self { message, filled: BTreeSet::new(), first: None }
    }

    /// Examines a field. `content` starts after its tag and length, and `nested` is the omission in its own message.
    pub(super) fn add(
        &mut self,
        number: u32,
        field: Option<&FieldDescriptor>,
        content: &[u8],
        nested: Option<String>,
    ) {
        let Some(message) = self.message.filter(|_| self.first.is_none()) else { return };
        let reason = match field {
            None if message.get_extension(number).is_some() => "extension is not decoded",
            None => "field is not in the schema",
            Some(field) if !self.fill(field) => "field has several values, but the schema allows one",
            Some(field) if is_cut(&field.kind(), content) => "number is too large for its type in the schema",
            Some(_) => {
                self.first = nested;
                return;
            }
        };
        self.first = Some(format!("{reason}: field {number} of {:.NAME_CHARS_MAX$}", message.full_name()));
    }

    pub(super) fn finish(self) -> Option<String> {
        self.first
    }

    /// Returns false if this value can replace an earlier one.
    fn fill(&mut self, field: &FieldDescriptor) -> bool {
        if field.is_list() || field.is_map() {
            return true;
        }
        let first_choice = field.containing_oneof().and_then(|oneof| oneof.fields().next());
        self.filled.insert(first_choice.as_ref().unwrap_or(field).number())
    }
}

/// Whether one of these varints is outside the range of its type.
fn is_cut(kind: &Kind, mut varints: &[u8]) -> bool {
    let fits: fn(u64) -> bool = match kind {
        Kind::Bool => |number| number <= 1,
        Kind::Uint32 | Kind::Sint32 => |number| u32::try_from(number).is_ok(),
        Kind::Int32 | Kind::Enum(_) => |number| i32::try_from(number.cast_signed()).is_ok(),
        _ => return false,
    };
    while !varints.is_empty()
        && let Ok(number) = decode_varint(&mut varints)
    {
        if !fits(number) {
            return true;
        }
    }
    false
}
