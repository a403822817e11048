//! Regular expressions. They match in linear time, so look-around and backreferences are not supported.

use regex_automata::meta::Regex;
use regex_automata::util::syntax;

use crate::error::SchemaError;
use crate::limits::PATTERNS_BYTES_MAX;

const TEXT_BYTES_MAX: usize = 16 << 10;
const NESTING_MAX: u32 = 64;
const AUTOMATON_BYTES_MAX: usize = 4 << 20;

/// Adds the pattern's memory to `used_bytes`. Returns `None` if the validator does not support it.
pub(super) fn compile(pattern: &str, used_bytes: &mut usize) -> Result<Option<Regex>, SchemaError> {
    SchemaError::check_limit(pattern.len(), TEXT_BYTES_MAX, "bytes in a pattern")?;
    let config = Regex::config().nfa_size_limit(Some(AUTOMATON_BYTES_MAX));
    let compiled = Regex::builder()
        .configure(config)
        .syntax(syntax::Config::new().nest_limit(NESTING_MAX))
        .build(&translate(pattern));
    *used_bytes += match &compiled {
        Ok(regex) => regex.memory_usage(),
        Err(error) => error.size_limit().unwrap_or(0),
    };
    SchemaError::check_limit(*used_bytes, PATTERNS_BYTES_MAX, "bytes of compiled patterns")?;
    Ok(compiled.ok())
}

/// Spells out the classes that mean something else in JavaScript than in Rust.
pub(super) fn translate(pattern: &str) -> String {
    let (mut translated, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        match (character == '\\').then(|| characters.next()).flatten() {
            Some('d') => translated += "[0-9]",
            Some('D') => translated += "[^0-9]",
            Some('w') => translated += "[0-9A-Za-z_]",
            Some('W') => translated += "[^0-9A-Za-z_]",
            Some('s') => translated += r"[\t-\r\p{Z}\x{feff}]",
            Some('S') => translated += r"[^\t-\r\p{Z}\x{feff}]",
            Some(literal @ ('<' | '>')) => translated.push(literal),
            Some(escaped) => translated.extend([character, escaped]),
            None => translated.push(character),
        }
    }
    translated
}
