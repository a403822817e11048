//! Limits the length of files. Clippy's `too_many_lines` limits that of functions.

use crate::tree::{TextFile, Violation, assert_none, files_ending};

const FILE_LINES_MAX: usize = 500;
/// One macro call declares the enums of all commands and replies, so it cannot be split. It has no logic.
const COMMAND_TABLE: &str = "metadata-node/state/src/command.rs";

fn check_file_size(file: &TextFile) -> Vec<Violation> {
    let lines = file.text.lines().count();
    if lines <= FILE_LINES_MAX || file.path == COMMAND_TABLE {
        return Vec::new();
    }
    let message = format!(
        "file has {lines} lines, limit {FILE_LINES_MAX}: split it, or move its tests to <name>/tests.rs"
    );
    vec![Violation::new(&file.path, lines, message)]
}

#[test]
fn a_long_file_is_found() {
    let long = "x\n".repeat(FILE_LINES_MAX + 1);
    assert_eq!(check_file_size(&TextFile::new("a.rs", &long)).len(), 1);
    assert!(check_file_size(&TextFile::new("a.rs", &long[2..])).is_empty());
}

#[test]
fn files_are_within_the_limit() {
    let violations: Vec<_> = files_ending(&[".rs"]).iter().flat_map(check_file_size).collect();
    assert_none(&violations);
}
