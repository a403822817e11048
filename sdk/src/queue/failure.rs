//! The text that is stored with a failed message.

use std::error::Error;

use super::settlement::ERROR_BYTES_MAX;

const ERRORS_MAX: usize = 32;
const SEPARATOR: &str = ": ";

/// An error and its causes, the outermost first.
pub(super) fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

pub(super) fn messages(error: &(dyn Error + 'static)) -> Vec<String> {
    let message = |error: &(dyn Error + 'static)| match error.to_string() {
        text if text.is_empty() => format!("{error:?}"),
        text => text,
    };
    chain(error).take(ERRORS_MAX).map(message).collect()
}

/// Joins messages within the limit. Cuts the longest ones, so that a long message does not displace its causes.
pub(super) fn fitted(messages: &[String]) -> String {
    let mut parts: Vec<&str> = messages.iter().take(ERRORS_MAX).map(String::as_str).collect();
    let mut room = ERROR_BYTES_MAX - SEPARATOR.len() * parts.len().saturating_sub(1);
    let mut remaining = parts.len();
    let mut shortest_first: Vec<&mut &str> = parts.iter_mut().collect();
    shortest_first.sort_by_key(|part| part.len());
    for part in shortest_first {
        *part = &part[..part.floor_char_boundary(room / remaining)];
        room -= part.len();
        remaining -= 1;
    }
    parts.join(SEPARATOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(error: anyhow::Error) -> String {
        fitted(&messages(&*Box::<dyn Error + Send + Sync>::from(error)))
    }

    #[test]
    fn long_messages_do_not_displace_their_causes() {
        let cause = || anyhow::anyhow!("gateway is down");
        assert_eq!(text(cause().context("charge failed")), "charge failed: gateway is down");
        let long = text(cause().context("€".repeat(400)).context("x".repeat(2_000)));
        assert!(long.starts_with("xx") && long.ends_with("€: gateway is down"), "{long}");
        assert_eq!(long.len(), ERROR_BYTES_MAX);
    }

    #[test]
    fn an_error_without_a_message_is_named() {
        #[derive(Debug, thiserror::Error)]
        #[error("")]
        struct Silent;
        assert_eq!(messages(&Silent), ["Silent"]);
    }
}
