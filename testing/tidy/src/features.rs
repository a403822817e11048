//! No command in the repository builds a program of the product with features that only tests may use.

use std::collections::BTreeMap;
use std::process::Command;

use crate::tree::{TextFile, Violation, assert_none, files_ending, root};

const PRODUCT: [&str; 4] = ["carnax-cli", "carnax-frontend", "carnax-lambda", "carnax-metadata-node"];
/// Features with the start of the names of their crates. `aws-config` always enables a `test-util` of other AWS crates.
const TEST_FEATURES: [(&str, &str); 2] = [("carnax", "deliberate-bugs"), ("tokio ", "test-util")];
const COMMANDS: [&str; 3] = ["cargo build", "cargo install", "cargo run"];

fn check_commands(files: &[TextFile]) -> Vec<Violation> {
    let mut features = BTreeMap::new();
    let mut violations = Vec::new();
    for file in files {
        for (at, _) in COMMANDS.iter().flat_map(|command| file.text.match_indices(command)) {
            let Some(selection) = selection(&file.text[at..]) else { continue };
            for feature in features.entry(selection).or_insert_with_key(|selection| test_features(selection))
            {
                let message =
                    format!("the command builds the product with `{feature}`: select fewer packages");
                violations.push(Violation::new(&file.path, file.text[..=at].lines().count(), message));
            }
        }
    }
    violations
}

/// The arguments of `cargo tree` that select what the command at the start of the text builds. `None` if that is no
/// program of the product.
fn selection(text: &str) -> Option<Vec<String>> {
    let text = text.replace("\\\n", " ");
    let command = text.split(['\n', '`', '"', '#']).next().unwrap_or_default();
    let mut words = command.split_whitespace().take_while(|word| *word != "--");
    let mut arguments = vec!["--edges=normal".to_owned()];
    let mut packages = Vec::new();
    while let Some(word) = words.next() {
        match word {
            // Scripts name the package with a variable.
            "-p" | "--package" => packages.push(words.next().unwrap_or("carnax-lambda")),
            // This profile is for tests and benchmarks, and its programs are not shipped.
            "optimized" => return None,
            "--features" => arguments.push(format!("--features={}", words.next().unwrap_or_default())),
            "--workspace" | "--all-features" => arguments.push(word.to_owned()),
            "--all-targets" | "--benches" | "--example" | "--examples" | "--tests" => {
                arguments.push("--edges=dev".to_owned());
            }
            _ => {}
        }
    }
    arguments.extend(packages.iter().map(|package| format!("--package={package}")));
    (packages.is_empty() || packages.iter().any(|package| PRODUCT.contains(package))).then_some(arguments)
}

/// The packages that these arguments of `cargo tree` select, each on a line with its features.
///
/// Cargo may download crates for this, so the tests that call it are not in tier 1.
pub(crate) fn packages(selection: &[String]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} {f}"])
        .args(selection)
        .current_dir(root())
        .output()
        .expect("cargo runs this test");
    assert!(output.status.success(), "cargo tree {selection:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).replace(" (*)", "")
}

fn test_features(selection: &[String]) -> Vec<&'static str> {
    let tree = packages(selection);
    let is_enabled = |(name, feature): &(&str, &str)| {
        tree.lines().any(|line| line.starts_with(name) && line.split([',', ' ']).any(|word| word == *feature))
    };
    TEST_FEATURES.into_iter().filter(is_enabled).map(|(_, feature)| feature).collect()
}

#[test]
#[ignore = "heavy"]
fn heavy_commands_that_include_test_tools_are_found() {
    let count = |text| check_commands(&[TextFile::new("a.md", text)]).len();
    assert_eq!(count("cargo build --release \\\n  --workspace --bins\n"), TEST_FEATURES.len());
    assert_eq!(count("cargo build -p carnax-frontend --examples"), TEST_FEATURES.len());
    assert_eq!(count("`cargo run -p carnax-simulation` --workspace"), 0);
}

#[test]
#[ignore = "heavy"]
fn heavy_documented_commands_build_the_product_without_test_features() {
    let mut files = files_ending(&[".md", ".sh", ".yml", "Dockerfile", "justfile", "src/binaries.rs"]);
    // Upgrade steps name commands of earlier versions, and the programs of the checks are not shipped.
    files.retain(|file| file.path != "CHANGELOG.md" && !file.path.starts_with(".ci/"));
    assert_none(&check_commands(&files));
}
