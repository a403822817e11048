//! The limits of SQS, checked before each request for precise error messages.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::error::Failure;
use crate::message::{OutgoingMessage, Receipt, Receive};

/// Maximum number of entries per batch, and of messages per receive call.
pub const BATCH_ENTRIES_MAX: usize = 10;
/// Maximum size of a message, and of all messages in a batch, in bytes: bodies, and names, types and values of
/// attributes. The limit of a queue can be lower.
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of attributes per message.
pub const MESSAGE_ATTRIBUTES_MAX: usize = 10;
/// Maximum wait of a receive call.
pub const RECEIVE_WAIT_MAX: Duration = Duration::from_secs(20);
/// Maximum visibility timeout.
pub const VISIBILITY_MAX: Duration = Duration::from_hours(12);

const ID_BYTES_MAX: usize = 80;
const GROUP_BYTES_MAX: usize = 128;
const ATTRIBUTE_NAME_BYTES_MAX: usize = 256;
const QUEUE_NAME_BYTES_MAX: usize = 80;
const FIFO_SUFFIX: &str = ".fifo";

/// Whether a queue name or URL refers to a FIFO queue.
pub(crate) fn is_fifo(queue: &str) -> bool {
    queue.ends_with(FIFO_SUFFIX)
}

pub(crate) fn check_queue_name(name: &str) -> Result<(), Failure> {
    let stem = name.strip_suffix(FIFO_SUFFIX).unwrap_or(name);
    let is_good = !stem.is_empty() && name.len() <= QUEUE_NAME_BYTES_MAX && stem.bytes().all(is_word);
    or_invalid(is_good, || {
        format!(
            "invalid queue name {name:?}, expected 1 to 80 characters of A-Z a-z 0-9 - _, optionally ending in .fifo"
        )
    })
}

pub(crate) fn check_send(messages: &[OutgoingMessage], is_fifo: bool) -> Result<(), Failure> {
    check_entries(messages.len())?;
    let mut ids = BTreeSet::new();
    for message in messages {
        check_message(message, is_fifo)?;
        or_invalid(ids.insert(&message.id), || format!("duplicate message id in batch: {:?}", message.id))?;
    }
    let bytes: usize = messages.iter().map(OutgoingMessage::bytes).sum();
    or_invalid(bytes <= BATCH_BYTES_MAX, || {
        format!("batch too large: {bytes} bytes, limit {BATCH_BYTES_MAX}")
    })
}

pub(crate) fn check_receive(request: Receive) -> Result<(), Failure> {
    let count = request.messages_max;
    or_invalid((1..=BATCH_ENTRIES_MAX).contains(&count), || {
        format!("invalid number of messages to receive: {count}, expected 1 to {BATCH_ENTRIES_MAX}")
    })?;
    or_invalid(request.wait <= RECEIVE_WAIT_MAX, || {
        format!("receive wait too long: {:?}, limit {RECEIVE_WAIT_MAX:?}", request.wait)
    })?;
    check_visibility(request.visibility)
}

pub(crate) fn check_receipts<'a>(
    receipts: impl ExactSizeIterator<Item = &'a Receipt>,
) -> Result<(), Failure> {
    check_entries(receipts.len())?;
    let mut seen = BTreeSet::new();
    for receipt in receipts {
        or_invalid(!receipt.as_str().is_empty(), || "empty receipt".to_owned())?;
        or_invalid(seen.insert(receipt), || format!("duplicate receipt in batch: {receipt}"))?;
    }
    Ok(())
}

pub(crate) fn check_extensions(extensions: &[(Receipt, Duration)]) -> Result<(), Failure> {
    check_receipts(extensions.iter().map(|(receipt, _)| receipt))?;
    extensions.iter().try_for_each(|(_, visibility)| check_visibility(*visibility))
}

fn check_visibility(visibility: Duration) -> Result<(), Failure> {
    or_invalid(visibility <= VISIBILITY_MAX, || {
        format!("visibility timeout too long: {visibility:?}, limit {VISIBILITY_MAX:?}")
    })
}

/// Rounds up to whole seconds, because a shorter timeout would make messages visible too early.
pub(crate) fn whole_seconds(duration: Duration) -> u64 {
    duration.as_secs() + u64::from(duration.subsec_nanos() > 0)
}

fn check_entries(count: usize) -> Result<(), Failure> {
    or_invalid((1..=BATCH_ENTRIES_MAX).contains(&count), || {
        format!("invalid number of batch entries: {count}, expected 1 to {BATCH_ENTRIES_MAX}")
    })
}

fn check_message(message: &OutgoingMessage, is_fifo: bool) -> Result<(), Failure> {
    let id = &message.id;
    let id_is_good = (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_word);
    or_invalid(id_is_good, || {
        format!("invalid message id {id:?}, expected 1 to {ID_BYTES_MAX} characters of A-Z a-z 0-9 - _")
    })?;
    check_text("body", id, &message.body)?;
    check_token("group", id, message.group.as_deref(), is_fifo)?;
    or_invalid(is_fifo || message.deduplication.is_none(), || {
        format!("deduplication id is only allowed for FIFO queues: message {id:?}")
    })?;
    check_token("deduplication id", id, message.deduplication.as_deref(), is_fifo)?;
    let count = message.attributes.len();
    or_invalid(count <= MESSAGE_ATTRIBUTES_MAX, || {
        format!("too many attributes in message {id:?}: {count}, limit {MESSAGE_ATTRIBUTES_MAX}")
    })?;
    for (name, attribute) in &message.attributes {
        or_invalid(is_attribute_name(name), || format!("invalid attribute name {name:?} in message {id:?}"))?;
        or_invalid(attribute.has_valid_type(), || {
            format!(
                "invalid type {:?} for the value of attribute {name:?} in message {id:?}",
                attribute.data_type
            )
        })?;
        or_invalid(!attribute.as_bytes().is_empty(), || format!("empty attribute in message {id:?}"))?;
        attribute.text().map_or(Ok(()), |text| check_text("attribute", id, text))?;
    }
    Ok(())
}

fn check_text(what: &str, id: &str, text: &str) -> Result<(), Failure> {
    or_invalid(!text.is_empty(), || format!("empty {what} in message {id:?}"))?;
    match text.char_indices().find(|(_, character)| !is_allowed(*character)) {
        None => Ok(()),
        Some((at, character)) => Err(Failure::invalid(format!(
            "invalid character {character:?} at byte {at} of {what} in message {id:?}"
        ))),
    }
}

fn check_token(what: &str, id: &str, token: Option<&str>, is_required: bool) -> Result<(), Failure> {
    let Some(token) = token else {
        return or_invalid(!is_required, || {
            format!("missing {what}, required for FIFO queues: message {id:?}")
        });
    };
    let is_good =
        (1..=GROUP_BYTES_MAX).contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic());
    or_invalid(is_good, || {
        format!("invalid {what} of message {id:?}, expected 1 to {GROUP_BYTES_MAX} visible ASCII characters")
    })
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

/// Whether XML 1.0 allows the character.
fn is_allowed(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..)
}

fn is_attribute_name(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    (1..=ATTRIBUTE_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| is_word(byte) || byte == b'.')
        && !lower.starts_with("aws.")
        && !lower.starts_with("amazon.")
        && name.split('.').all(|part| !part.is_empty())
}

fn or_invalid(is_good: bool, reason: impl FnOnce() -> String) -> Result<(), Failure> {
    if is_good { Ok(()) } else { Err(Failure::invalid(reason())) }
}
