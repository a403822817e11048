//! Names chosen by clients: groups, members, producers, idempotency keys, fencing tokens.
//!
//! All have a maximum length and no control characters, so that they can be used in logs unescaped. Except for groups
//! and transactional ids, they are ASCII without spaces.

mod classes;

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits;

/// An invalid name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {kind}: expected 1 to {bytes_max} {characters}, actual {text:?}")]
pub struct InvalidName {
    kind: &'static str,
    bytes_max: usize,
    characters: &'static str,
    text: String,
}

macro_rules! name {
    ($(#[$meta:meta])* $name:ident, $kind:literal, $bytes_max:expr, $characters:literal, $allowed:expr) => {
        $(#[$meta])*
        // Omitted from the OpenAPI document.
        #[cfg_attr(doc, doc = "\nCloning shares the text.")]
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
        #[serde(try_from = "String", into = "String")]
        #[cfg_attr(feature = "openapi", schema(value_type = String))]
        pub struct $name(Arc<str>);

        impl $name {
            /// The name as a string slice.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = InvalidName;

            fn from_str(text: &str) -> Result<Self, InvalidName> {
                let allowed: fn(&str) -> bool = $allowed;
                if (1..=$bytes_max).contains(&text.len()) && allowed(text) {
                    return Ok(Self(text.into()));
                }
                let text = text.chars().take(100).collect();
                Err(InvalidName { kind: $kind, bytes_max: $bytes_max, characters: $characters, text })
            }
        }

        impl TryFrom<String> for $name {
            type Error = InvalidName;

            fn try_from(text: String) -> Result<Self, InvalidName> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.0.as_ref().to_owned()
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

name! {
    /// The name of a consumer group. It must be percent-encoded in URLs.
    GroupName, "group name", limits::GROUP_NAME_BYTES_MAX, "bytes of text without control characters",
    |text| !text.chars().any(char::is_control)
}

impl GroupName {
    /// Whether the name has only the characters `A-Z a-z 0-9 . _ : -`. Feature level 12 introduced the others.
    pub fn is_plain(&self) -> bool {
        is_plain(&self.0)
    }
}

pub(crate) fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b':' | b'-'))
}

name! {
    /// Identifies a member of a group; chosen by the client, unique per running process.
    MemberId, "member id", limits::MEMBER_ID_BYTES_MAX, "characters of A-Z a-z 0-9 . _ : -",
    is_plain
}

name! {
    /// Identifies a static member of a classic group across restarts (Kafka's `group.instance.id`).
    InstanceId, "instance id", limits::GROUP_NAME_BYTES_MAX, "visible ASCII characters",
    |text| text.bytes().all(|byte| byte.is_ascii_graphic())
}

name! {
    /// Identifies a producer; chosen by the client. Two running producers with the same id fence each other.
    ProducerId, "producer id", limits::PRODUCER_ID_BYTES_MAX, "visible ASCII characters",
    |text| text.bytes().all(|byte| byte.is_ascii_graphic())
}

name! {
    /// Identifies a transactional Kafka producer across restarts (`transactional.id`). It must be percent-encoded in URLs.
    TransactionalId, "transactional id", limits::TRANSACTIONAL_ID_BYTES_MAX, "bytes of text without control characters",
    |text| !text.chars().any(char::is_control)
}

name! {
    /// Identifies a request, so that a retry is recognized.
    IdempotencyKey, "idempotency key", limits::IDEMPOTENCY_KEY_BYTES_MAX, "visible ASCII characters",
    |text| text.bytes().all(|byte| byte.is_ascii_graphic())
}

name! {
    /// Identifies the current writer of a partition. Appends that carry another token are rejected.
    FencingToken, "fencing token", limits::FENCING_TOKEN_BYTES_MAX, "visible ASCII characters",
    |text| text.bytes().all(|byte| byte.is_ascii_graphic())
}

name! {
    /// The name under which the versions of a schema are registered. It must be percent-encoded in URLs.
    SubjectName, "subject", limits::SUBJECT_NAME_BYTES_MAX, "bytes of text without control characters",
    |text| !text.chars().any(char::is_control)
}

name! {
    /// The name of a wake-up of a topic.
    WakeupName, "wake-up name", limits::WAKEUP_NAME_BYTES_MAX, "characters of A-Z a-z 0-9 . _ -",
    |text| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'))
}

name! {
    /// The public part of an access token.
    TokenId, "token id", limits::TOKEN_ID_BYTES_MAX, "characters of a-z 0-9",
    |text| text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

name! {
    /// A pattern for topic names: `*` matches any number of characters, `?` matches one. Those of Kafka clients can have
    /// classes: `[a-z_]` matches one of its characters, `[a-z_]+` one or more.
    ///
    /// Regular expressions are not supported: the result must be the same in every build, at bounded cost.
    TopicPattern, "topic pattern", limits::TOPIC_NAME_BYTES_MAX, "characters of A-Z a-z 0-9 . _ - * ?",
    classes::is_pattern
}

impl TopicPattern {
    /// Whether the pattern matches the whole name.
    pub fn matches(&self, name: &str) -> bool {
        if self.has_classes() { classes::matches(&self.0, name) } else { pattern_matches(&self.0, name) }
    }

    /// Whether the pattern has classes, which feature level 12 introduced.
    pub fn has_classes(&self) -> bool {
        self.0.contains('[')
    }
}

/// Whether a pattern matches a whole name: `*` stands for any characters, `?` for one. Takes at most `pattern length × name
/// length` steps.
pub fn pattern_matches(pattern: &str, name: &str) -> bool {
    let pattern = pattern.as_bytes();
    let name = name.as_bytes();
    let mut p = 0;
    let mut n = 0;
    // Position of the last star in the pattern, and the end of the part of the name that it matches so far.
    let mut star: Option<(usize, usize)> = None;
    while n < name.len() {
        match pattern.get(p) {
            Some(b'*') => {
                star = Some((p, n));
                p += 1;
            }
            Some(byte) if *byte == b'?' || *byte == name[n] => {
                p += 1;
                n += 1;
            }
            _ => match star {
                Some((at, covered)) => {
                    star = Some((at, covered + 1));
                    p = at + 1;
                    n = covered + 1;
                }
                None => return false,
            },
        }
    }
    pattern[p..].iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_invalid_characters_or_length_are_rejected() {
        assert!("orders.v1:eu_west-1".parse::<GroupName>().unwrap().is_plain());
        for other in ["a b", "a/b", "ä", "$Default"] {
            assert!(!other.parse::<GroupName>().unwrap().is_plain(), "{other}");
        }
        for wrong in ["", "a\n", "\u{1b}[2J", "\u{9b}", &"ä".repeat(125)] {
            assert!(wrong.parse::<GroupName>().is_err(), "{wrong:?}");
        }
        assert!("arn:aws:sqs:eu:1:q.fifo/{g}~!".parse::<ProducerId>().is_ok());
        assert!("a b".parse::<ProducerId>().is_err());
        let longest = "x".repeat(limits::MEMBER_ID_BYTES_MAX);
        assert!(longest.parse::<MemberId>().is_ok());
        assert!(format!("{longest}x").parse::<MemberId>().is_err());
        assert!(serde_json::from_str::<MemberId>("\"a b\"").is_err());
    }

    #[test]
    fn a_pattern_matches_whole_names() {
        let matches = |pattern: &str, name: &str| pattern.parse::<TopicPattern>().unwrap().matches(name);
        assert!(matches("orders-*", "orders-eu") && matches("orders-*", "orders-"));
        assert!(!matches("orders-*", "orders") && !matches("orders", "orders-eu"));
        assert!(matches("*.dlq", "a.b.dlq") && matches("*a*b*", "xxaxxbxx") && !matches("*a*b", "ba"));
        assert!(matches("a?c", "abc") && !matches("a?c", "ac") && matches("*", "x"));
        assert!(!matches("*a*a*a*a*a*a*a*b", &"a".repeat(200)));
    }
}
