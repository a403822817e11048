//! The attributes of a message.

const STRING_TYPE: &str = "String";
const BINARY_TYPE: &str = "Binary";
const NUMBER_TYPE: &str = "Number";

/// The type and the value of an attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attribute {
    /// `String`, `Number` or `Binary`, optionally with a custom label: `Number.float`.
    pub data_type: String,
    pub value: AttributeValue,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttributeValue {
    /// The value of a `String` or a `Number`.
    Text(String),
    Binary(Vec<u8>),
}

impl Attribute {
    /// An attribute of the type `String`.
    pub fn string(text: impl Into<String>) -> Self {
        Self { data_type: STRING_TYPE.to_owned(), value: AttributeValue::Text(text.into()) }
    }

    /// An attribute from the two value fields of SQS; `None` if both are missing.
    pub fn from_fields(data_type: String, text: Option<String>, binary: Option<Vec<u8>>) -> Option<Self> {
        let value = text.map(AttributeValue::Text).or_else(|| binary.map(AttributeValue::Binary))?;
        Some(Self { data_type, value })
    }

    /// Whether the type is `String`, without a label.
    pub fn is_plain_string(&self) -> bool {
        self.data_type == STRING_TYPE
    }

    /// The value, unless it is binary.
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            AttributeValue::Text(text) => Some(text),
            AttributeValue::Binary(_) => None,
        }
    }

    /// The value, with text as UTF-8.
    pub fn as_bytes(&self) -> &[u8] {
        match &self.value {
            AttributeValue::Text(text) => text.as_bytes(),
            AttributeValue::Binary(bytes) => bytes,
        }
    }

    /// The size of the type and the value, which count towards the size of the message.
    pub fn size(&self) -> usize {
        self.data_type.len() + self.as_bytes().len()
    }

    /// Whether SQS knows the type, and the value is of its kind.
    pub(crate) fn has_valid_type(&self) -> bool {
        let base = self.data_type.split('.').next().unwrap_or_default();
        match self.value {
            AttributeValue::Text(_) => base == STRING_TYPE || base == NUMBER_TYPE,
            AttributeValue::Binary(_) => base == BINARY_TYPE,
        }
    }
}
