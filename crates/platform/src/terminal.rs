//! Questions to the user of a command.

use std::io::{self, BufRead, IsTerminal, Write};

/// Whether a user can answer a question. Scripts are never asked.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks a question, and returns whether the answer is yes. Needs a runtime with several threads.
///
/// # Errors
/// The terminal is gone.
pub fn confirms(question: &str) -> io::Result<bool> {
    write!(io::stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    tokio::task::block_in_place(|| io::stdin().lock().read_line(&mut answer))?;
    Ok(["y", "yes"].iter().any(|yes| answer.trim().eq_ignore_ascii_case(yes)))
}
