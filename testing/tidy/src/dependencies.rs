//! Crates depend only on the crates that the table in `docs/dev/internals.md` allows.

use std::collections::{BTreeMap, BTreeSet};

use crate::manifest::{self, Manifest};
use crate::tables::{Row, code_spans, rows_under};
use crate::tree::{TextFile, Violation, assert_none, file};

const DOCUMENT: &str = "docs/dev/internals.md";
const TABLE: &[&str] = &["folder", "crate", "may depend on"];

/// One row of the table.
struct Allowed {
    line: usize,
    folder: String,
    /// `None`: all crates.
    crates: Option<BTreeSet<String>>,
}

fn read_table(document: &TextFile) -> BTreeMap<String, Allowed> {
    let read_row = |row: Row| {
        let [folder, name, targets] = [0, 1, 2].map(|cell| code_spans(&row.cells[cell]));
        let crates = (row.cells[2].trim() != "any").then(|| targets.into_iter().collect());
        let folder = folder.into_iter().next().unwrap_or_default();
        (name.into_iter().next().unwrap_or_default(), Allowed { line: row.line, folder, crates })
    };
    rows_under(document, TABLE).into_iter().map(read_row).collect()
}

fn check_dependencies(document: &TextFile, manifests: &[Manifest]) -> Vec<Violation> {
    let table = read_table(document);
    let workspace: BTreeSet<&str> = manifests.iter().map(|manifest| manifest.package.as_str()).collect();
    let mut violations = Vec::new();
    for manifest in manifests {
        let Some(row) = table.get(&manifest.package) else {
            let message = format!(
                "`{}` is missing in the table of {}: add a row, and its reason in docs/dev/design/",
                manifest.package, document.path
            );
            violations.push(Violation::new(&manifest.path, 1, message));
            continue;
        };
        if row.folder != manifest.folder() {
            let message =
                format!("`{}` is in `{}`, not in `{}`", manifest.package, manifest.folder(), row.folder);
            violations.push(Violation::new(&document.path, row.line, message));
        }
        let Some(allowed) = &row.crates else { continue };
        for dependency in manifest.dependencies.iter().filter(|dependency| !dependency.is_for_tests) {
            if workspace.contains(dependency.name.as_str()) && !allowed.contains(&dependency.name) {
                let message = format!(
                    "`{}` must not depend on `{}` according to {}: remove the dependency, or explain it in docs/dev/design/ and change the table",
                    manifest.package, dependency.name, document.path
                );
                violations.push(Violation::new(&manifest.path, dependency.line, message));
            }
        }
    }
    violations.extend(check_rows(document, &table, &workspace));
    violations
}

/// Checks that every name in the table is a crate.
fn check_rows(
    document: &TextFile,
    table: &BTreeMap<String, Allowed>,
    workspace: &BTreeSet<&str>,
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (name, row) in table {
        let targets = row.crates.iter().flatten();
        for unknown in targets.chain([name]).filter(|name| !workspace.contains(name.as_str())) {
            let message = format!("`{unknown}` is not a crate of the workspace: remove it from the table");
            violations.push(Violation::new(&document.path, row.line, message));
        }
    }
    violations
}

#[test]
fn a_forbidden_dependency_a_missing_row_and_a_stale_row_are_found() {
    let table = "| folder | crate | may depend on |\n|---|---|---|\n| `core/` | `a-core` | – |\n\
                 | `front/` | `a-front` | `a-core` |\n| `gone/` | `a-gone` | `a-core` |\n| `all/` | `a-all` | any |\n";
    let crate_of = |folder: &str, name: &str, dependencies: &str| {
        let text =
            format!("[package]\nname = \"{name}\"\n[dependencies]\nserde.workspace = true\n{dependencies}\n");
        Manifest::read(&TextFile::new(&format!("{folder}/Cargo.toml"), &text))
    };
    let manifests = [
        crate_of("core", "a-core", "a-front.workspace = true"),
        crate_of("front", "a-front", "a-core.workspace = true\n[dev-dependencies]\na-all.workspace = true"),
        crate_of("all", "a-all", "a-front.workspace = true"),
        crate_of("new", "a-new", ""),
    ];
    let violations = check_dependencies(&TextFile::new("docs/a.md", table), &manifests);
    let places: Vec<(&str, usize)> = violations.iter().map(|v| (v.path.as_str(), v.line)).collect();
    assert_eq!(places, [("core/Cargo.toml", 5), ("new/Cargo.toml", 1), ("docs/a.md", 5)]);
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let manifests = manifest::all();
    assert!(manifests.len() >= 12, "only {} crates were found", manifests.len());
    assert_none(&check_dependencies(&file(DOCUMENT), &manifests));
}
