//! Member and instance ids of Kafka clients, which can be any text, as the names that the metadata nodes store.

use carnax_core::name::{InstanceId, MemberId};
use carnax_kafka::KafkaError;

/// Characters of the client id at the start of a member id.
const PREFIX_MAX: usize = 64;
/// Begins a byte in hexadecimal notation.
const ESCAPE: char = ':';

/// A member id that was never used before. It starts with the id of the instance or client, for operators.
pub(super) fn new_member(client: &str, random: [u64; 2]) -> MemberId {
    let prefix: String = client.chars().filter(|c| is_literal(*c)).take(PREFIX_MAX).collect();
    let member = format!("{prefix}-{:016x}{:016x}", random[0], random[1]);
    member.parse().expect("the characters are allowed, and the length is limited")
}

/// The name of a member whose id a client has sent. Bytes that a name cannot have are escaped.
pub(super) fn known_member(id: &str) -> Result<MemberId, KafkaError> {
    id.parse().or_else(|_| escape(id).parse()).map_err(|_| KafkaError::UnknownMemberId)
}

/// The id that the client of a member has sent.
pub(super) fn sent_id(member: &MemberId) -> String {
    let unescaped = unescape(member.as_str()).filter(|id| known_member(id).as_ref() == Ok(member));
    unescaped.unwrap_or_else(|| member.to_string())
}

/// The name of an instance. If the id is none, it is escaped.
pub(super) fn instance(id: Option<&str>) -> Result<Option<InstanceId>, KafkaError> {
    id.map(|id| id.parse().or_else(|_| escape(id).parse()))
        .transpose()
        .map_err(|_| KafkaError::InvalidRequest)
}

/// The id that the client of an instance has sent.
pub(super) fn sent_instance(name: &InstanceId) -> String {
    let unescaped = unescape(name.as_str())
        .filter(|id| instance(Some(id)).is_ok_and(|again| again.as_ref() == Some(name)));
    unescaped.unwrap_or_else(|| name.to_string())
}

fn escape(id: &str) -> String {
    let escaped = |byte: u8| match char::from(byte) {
        literal if is_literal(literal) => literal.to_string(),
        _ => format!("{ESCAPE}{byte:02X}"),
    };
    id.bytes().map(escaped).collect()
}

fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split(ESCAPE);
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}

fn is_literal(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_ids_are_valid_for_any_client() {
        for client in ["", "rdkafka", "consumer 1 (ü)/x", &"x".repeat(1_000)] {
            let member = new_member(client, [u64::MAX, 1]);
            assert!(member.as_str().ends_with("-ffffffffffffffff0000000000000001"), "{member}");
        }
        assert_ne!(new_member("a", [0, 1]), new_member("a", [0, 2]));
    }

    #[test]
    fn an_id_is_returned_as_it_was_sent() {
        for id in ["plain", "host:41", "a:b", "q0-_Zw==", "a+/", "ü :3D\n"] {
            assert_eq!(sent_id(&known_member(id).unwrap()), id);
            assert_eq!(sent_instance(&instance(Some(id)).unwrap().unwrap()), id);
        }
        assert!(known_member("").is_err() && known_member(&"=".repeat(43)).is_err());
    }
}
