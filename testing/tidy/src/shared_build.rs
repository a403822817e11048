//! The demo and the test commands build each library with the same features, so that none is compiled twice.

use crate::features::packages;
use crate::manifest::Manifest;
use crate::tree::files_ending;

const UNIFIER: &str = "carnax-dev-features";

/// The libraries that have other features under these arguments than in the tests of the workspace.
fn variants(arguments: &str) -> Vec<String> {
    let workspace = packages(&["--workspace".to_owned()]);
    let selected = packages(&arguments.split(' ').map(str::to_owned).collect::<Vec<_>>());
    selected
        .lines()
        .filter(|line| !workspace.lines().any(|other| other == *line))
        .map(str::to_owned)
        .collect()
}

#[test]
#[ignore = "heavy"]
fn heavy_a_second_variant_is_found() {
    assert!(variants("--edges=no-dev").iter().any(|line| line.starts_with("tokio ")));
}

#[test]
#[ignore = "heavy"]
fn heavy_the_demo_and_the_tests_share_their_libraries() {
    let demo = "--edges=no-dev --features=carnax-dev-features/tests";
    for arguments in [
        demo,
        "--package=carnax-core",
        "--package=carnax-frontend-tests",
        "--package=carnax-acceptance",
        "--package=carnax-simulation",
    ] {
        let found = variants(arguments);
        assert!(
            found.is_empty(),
            "{arguments}: enable the features that these lack in {UNIFIER}: {found:#?}"
        );
    }
}

#[test]
fn the_tests_of_each_crate_use_the_shared_features() {
    for manifest in files_ending(&["/Cargo.toml"]).iter().map(Manifest::read) {
        let uses = manifest.dependencies.iter().any(|used| used.name == UNIFIER);
        assert!(uses || manifest.package == UNIFIER, "{}: add the dev-dependency {UNIFIER}", manifest.path);
    }
}
