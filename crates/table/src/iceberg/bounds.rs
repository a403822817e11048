//! The bounds of text columns, which are shortened so that manifests stay small.

use crate::limits::TEXT_BOUND_BYTES_MAX;

/// A text that is at most `least`.
pub(crate) fn lower(least: &str) -> &str {
    &least[..least.floor_char_boundary(TEXT_BOUND_BYTES_MAX)]
}

/// A text that is at least `greatest`; `None` if no short one is.
pub(crate) fn upper(greatest: &str) -> Option<String> {
    let start = lower(greatest);
    if start.len() == greatest.len() {
        return Some(start.to_owned());
    }
    // A range of characters skips the surrogates.
    start
        .char_indices()
        .rev()
        .find_map(|(at, last)| Some(format!("{}{}", &start[..at], (last..=char::MAX).nth(1)?)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    proptest! {
        #[test]
        fn bounds_enclose_their_text(text in "[a\u{7f}é\u{d7ff}\u{ffff}\u{10ffff}]{0,60}") {
            prop_assert!(lower(&text) <= text.as_str() && lower(&text).len() <= TEXT_BOUND_BYTES_MAX);
            prop_assert!(upper(&text).is_none_or(|upper| upper >= text && upper.len() <= TEXT_BOUND_BYTES_MAX + 1));
        }
    }

    #[test]
    fn an_upper_bound_increases_the_last_character_that_has_a_successor() {
        let greatest = char::MAX.to_string().repeat(TEXT_BOUND_BYTES_MAX);
        assert_eq!(upper("abc").as_deref(), Some("abc"));
        assert_eq!(upper(&format!("a\u{d7ff}{greatest}")).as_deref(), Some("a\u{e000}"));
        assert_eq!(upper(&greatest), None);
    }
}
