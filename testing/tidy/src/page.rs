//! Generated pages in `docs/`.

use std::fs::File;
use std::path::Path;

/// Checks the content of a generated file. With `UPDATE_DOCS=1`, writes it instead.
#[track_caller]
pub fn check_file(path: &str, content: &str) {
    check(path, |_| content.to_owned());
}

/// Fails if `update` changes the page. With `UPDATE_DOCS=1`, writes the changed page instead.
#[track_caller]
pub(crate) fn check(path: &str, update: impl FnOnce(&str) -> String) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    // Several tests update sections of the same page.
    let _lock = File::open(&file).and_then(|lock| lock.lock().map(|()| lock));
    let page =
        std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("failed to read {path}: {error}"));
    let expected = update(&page);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&file, expected).expect("pages are writable");
        return;
    }
    let mut lines = page.lines();
    for (index, expected) in expected.lines().enumerate() {
        let actual = lines.next().unwrap_or_default();
        assert!(
            actual == expected,
            "{path}:{}: not current, run `just fix`\nexpected {expected}\nactual   {actual}",
            index + 1
        );
    }
    assert_eq!(lines.next(), None, "{path} is longer than the generated page, run `just fix`");
}

/// Replaces the text between `<!-- generated: NAME -->` and the next `<!-- end -->`.
pub(crate) fn replace_section(page: &str, name: &str, text: &str) -> String {
    let start = format!("<!-- generated: {name} -->\n");
    let (before, rest) = page.split_once(&start).unwrap_or_else(|| panic!("missing line {start}"));
    let (_, after) = rest.split_once("<!-- end -->").expect("each generated section has an end");
    format!("{before}{start}\n{}\n\n<!-- end -->{after}", text.trim())
}

#[test]
fn only_the_named_section_is_replaced() {
    let page = "a\n<!-- generated: x -->\nold\n<!-- end -->\nb\n<!-- generated: y -->\n<!-- end -->\n";
    let expected =
        "a\n<!-- generated: x -->\n\nnew\n\n<!-- end -->\nb\n<!-- generated: y -->\n<!-- end -->\n";
    assert_eq!(replace_section(page, "x", "new\n"), expected);
    assert_eq!(replace_section(expected, "x", "new\n"), expected);
}
