//! Only `apply` knows the rules of feature levels up to the floor. Other code names the levels of this build, and the gates above the
//! floor, which stop compiling when the floor reaches them.
//!
//! Rust's visibility cannot express this, because `apply` is spread over the modules of the state.

use crate::source::without_comments_and_literals;
use crate::tree::{TextFile, Violation, assert_none, file, files_ending};

const STATE: &str = "metadata-node/state/src/";
const GATES: &str = "metadata-node/state/src/feature_level/gates.rs";
/// The parts of the state that `apply` never calls.
const SERVING_STATE: [&str; 2] = ["answer", "command/hints.rs"];
/// The constants that are no rules.
const BOUNDS: [&str; 3] = ["CURRENT", "FLOOR", "UNRECORDED"];

fn only_serves(path: &str) -> bool {
    if path.starts_with("testing/") || path.contains("/tests") || path.contains("/benches/") {
        return false;
    }
    path.strip_prefix(STATE).is_none_or(|path| SERVING_STATE.iter().any(|part| path.starts_with(part)))
}

fn check_source(source: &TextFile, gates: &str) -> Vec<Violation> {
    let bare = without_comments_and_literals(&source.text);
    let mut violations = Vec::new();
    for (index, line) in bare.lines().take_while(|line| *line != "mod tests {").enumerate() {
        for rest in line.split("FeatureLevel::").skip(1) {
            let name =
                rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default();
            let is_constant = name.starts_with(char::is_uppercase);
            if is_constant && !BOUNDS.contains(&name) && !gates.contains(&format!("\n    {name} = ")) {
                let message = format!("`{name}` is checked outside `apply`, but is no row of {GATES}");
                violations.push(Violation::new(&source.path, index + 1, message));
            }
        }
    }
    violations
}

#[test]
fn an_old_rule_outside_apply_is_found() {
    let text = "FeatureLevel::NEW; FeatureLevel::FLOOR;\nFeatureLevel::from(1); FeatureLevel::OLD\nmod tests {\nFeatureLevel::OLD";
    let violations = check_source(&TextFile::new("a.rs", text), "gates! {\n    NEW = V0_8;\n}");
    assert_eq!(violations.iter().map(|violation| violation.line).collect::<Vec<_>>(), [2]);

    assert!(only_serves("metadata-node/src/run.rs") && only_serves("metadata-node/state/src/answer/job.rs"));
    assert!(!only_serves("metadata-node/state/src/queue/lease.rs"));
}

#[test]
fn only_apply_knows_the_rules_up_to_the_floor() {
    let gates = file(GATES).text;
    let mut sources = files_ending(&[".rs"]);
    sources.retain(|source| only_serves(&source.path));

    let violations: Vec<_> = sources.iter().flat_map(|source| check_source(source, &gates)).collect();
    assert_none(&violations);
}
