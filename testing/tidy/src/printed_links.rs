//! The pages and sections of the manual that programs name in their messages exist.

use crate::tree::{TextFile, Violation, assert_none, files_ending};

/// The pages and sections that a line names. The section is empty if the line has none, or inserts it at run time.
fn links(line: &str) -> Vec<(&str, &str)> {
    let mut found = Vec::new();
    for (start, _) in line.match_indices("docs/") {
        let mut words = line[start..].split(|c: char| !c.is_ascii_alphanumeric() && !"/._-#".contains(c));
        let link = words.next().unwrap_or_default().trim_end_matches('.');
        let (path, section) = link.split_once('#').unwrap_or((link, ""));
        if path.rsplit('.').next() == Some("md") {
            found.push((path, section));
        }
    }
    found
}

fn has_section(page: &TextFile, section: &str) -> bool {
    let mut headings = page.text.lines().filter(|line| line.starts_with('#'));
    section.is_empty()
        || page.text.contains(&format!("<a id=\"{section}\">"))
        || headings.any(|heading| anchor(heading) == section)
}

/// The name by which GitHub and the site link to a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-");
    title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
}

fn check_links(source: &TextFile, pages: &[TextFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (number, line) in source.lines() {
        for (path, section) in links(line) {
            if !pages.iter().any(|page| page.path == path && has_section(page, section)) {
                let message = format!("the manual lacks `{path}#{section}`");
                violations.push(Violation::new(&source.path, number, message));
            }
        }
    }
    violations
}

#[test]
fn missing_pages_and_sections_are_found() {
    let pages = [TextFile::new("docs/a.md", "# A\n\n## The `first` step\n\n<a id=\"no_quorum\"></a>\n")];
    let good =
        "see docs/a.md. (docs/a.md#the-first-step), docs/a.md#no_quorum, docs/a.md#{kind}, docs/site.sh";
    assert_eq!(check_links(&TextFile::new("a.rs", good), &pages), []);

    for bad in ["see docs/b.md", "see docs/a.md#the-first.", "https://example.com/docs/a.md#quorum"] {
        assert_eq!(check_links(&TextFile::new("a.rs", bad), &pages).len(), 1, "{bad}");
    }
}

#[test]
fn links_of_programs_lead_to_the_manual() {
    let mut sources = files_ending(&[".rs", ".py", ".js", ".ts", ".sh", ".tf", ".yaml", ".env"]);
    // These checks have wrong examples.
    sources.retain(|source| !source.path.starts_with("testing/tidy/"));

    let pages = files_ending(&[".md"]);
    let violations: Vec<_> = sources.iter().flat_map(|source| check_links(source, &pages)).collect();
    assert_none(&violations);
}
