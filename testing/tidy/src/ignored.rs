//! Tests that need other programs are in a module `external`, so that `cargo test -- --ignored external::` runs them.
//! The other tests that a tier runs have their reason as a prefix: `heavy_` in tier 2, and `slow_` in tier 3.

use crate::tree::{TextFile, Violation, assert_none, files_ending};

fn check_ignored(file: &TextFile) -> Vec<Violation> {
    let mut is_external = file.path.ends_with("/external.rs");
    let mut is_in_module = false;
    let mut violations = Vec::new();
    for (number, line) in file.lines() {
        if line == "mod external {" || (is_in_module && line == "}") {
            is_in_module = !is_in_module;
            is_external = is_in_module;
        }
        let Some(reason) = line.trim_start().strip_prefix("#[ignore") else { continue };
        for kind in ["heavy", "slow"].into_iter().filter(|kind| reason.starts_with(&format!(" = \"{kind}"))) {
            let function = file.text.lines().skip(number).find(|line| line.contains("fn "));
            if !function.is_some_and(|line| line.contains(&format!("fn {kind}_"))) {
                let message = format!("the name of a {kind} test starts with `{kind}_`");
                violations.push(Violation::new(&file.path, number, message));
            }
        }
        if reason.starts_with(" = \"needs ") != is_external {
            let message = "a test is in `mod external` if, and only if, its reason starts with `needs`";
            violations.push(Violation::new(&file.path, number, message));
        }
    }
    violations
}

#[test]
fn a_test_that_no_command_runs_is_found() {
    let count = |text: &str| check_ignored(&TextFile::new("a.rs", text)).len();
    let needs = "#[ignore = \"needs Java\"]";
    assert_eq!(count(&format!("mod external {{\n    {needs}\n}}\n#[ignore = \"writes a file\"]\n")), 0);
    assert_eq!(count(&format!("mod external {{\n}}\n{needs}\n")), 1);
    assert_eq!(count("mod external {\n    #[ignore]\n}\n"), 1);
    assert_eq!(count("#[ignore = \"slow\"]\nasync fn slow_restore() {}\n"), 0);
    assert_eq!(count("#[ignore = \"slow\"]\nfn restore() {}\n"), 1);
    assert_eq!(count("#[ignore = \"heavy\"]\nfn slow_restore() {}\n"), 1);
}

#[test]
fn tests_that_need_other_programs_are_in_their_module() {
    let violations: Vec<_> = files_ending(&[".rs"]).iter().flat_map(check_ignored).collect();
    assert_none(&violations);
}
