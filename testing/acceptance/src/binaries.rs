//! Paths of the binaries under test.
//!
//! They are taken from the folder in `CARNAX_BIN_DIR`. Without it, the first use of a binary builds the workspace,
//! because `cargo test -p` does not build the binaries of other packages.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};

/// A relative path starts at the root of the repository, because Cargo runs each test in the folder of its package.
const FOLDER_VARIABLE: &str = "CARNAX_BIN_DIR";
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The folder of the binaries, once it is chosen or built.
static FOLDER: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Takes all binaries from this folder, and builds none.
pub fn use_folder(folder: PathBuf) {
    *FOLDER.lock().unwrap_or_else(PoisonError::into_inner) = Some(folder);
}

/// The two servers.
#[derive(Debug, Clone)]
pub struct Binaries {
    /// `carnax-metadata-node`
    pub node: PathBuf,
    /// `carnax-frontend`
    pub frontend: PathBuf,
}

impl Binaries {
    /// Uses the binaries in a folder.
    ///
    /// # Errors
    /// A binary is missing.
    pub fn in_folder(folder: &Path) -> Result<Self> {
        Ok(Self { node: find(folder, "carnax-metadata-node")?, frontend: find(folder, "carnax-frontend")? })
    }

    /// Uses the given binaries, or those next to the running program.
    ///
    /// # Errors
    /// The build fails.
    pub fn of_this_build() -> Result<Self> {
        Self::in_folder(&folder()?)
    }
}

/// The command line tool `carnax`.
///
/// # Errors
/// The build fails.
pub fn command_line() -> Result<PathBuf> {
    find(&folder()?, "carnax")
}

/// The frontend as a Lambda function.
///
/// # Errors
/// The build fails.
pub fn lambda() -> Result<PathBuf> {
    find(&folder()?, "carnax-lambda")
}

/// The example of a consumer as a Lambda function.
///
/// # Errors
/// The build fails.
pub fn woken_consumer() -> Result<PathBuf> {
    find(&folder()?, "carnax-woken-consumer")
}

/// An example of the SDK.
///
/// # Errors
/// The build fails.
pub fn example(name: &str) -> Result<PathBuf> {
    find(&folder()?.join("examples"), name)
}

fn find(folder: &Path, name: &str) -> Result<PathBuf> {
    let path = folder.join(name);
    ensure!(path.is_file(), "missing binary: {}; build it or use another folder", path.display());
    Ok(path)
}

fn folder() -> Result<PathBuf> {
    let mut known = FOLDER.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = match (known.take(), std::env::var_os(FOLDER_VARIABLE)) {
        (Some(folder), _) => folder,
        (None, Some(given)) => Path::new(ROOT).join(given),
        (None, None) => build()?,
    };
    Ok(known.insert(folder).clone())
}

/// Builds the binaries with the profile of the running program, and returns their folder.
fn build() -> Result<PathBuf> {
    let program = std::env::current_exe().context("failed to get the path of this program")?;
    let folder = program.parent().context("program without a parent folder")?;
    // Cargo puts tests in `build/PACKAGE/HASH/out` below the programs.
    let folder = folder.ancestors().nth(4).filter(|_| folder.ends_with("out")).unwrap_or(folder);
    let profile = folder.file_name().unwrap_or_default().to_string_lossy();
    if profile == "debug" {
        run_cargo("cargo test --quiet --workspace --no-run")?;
    } else if profile == "optimized" {
        run_cargo("cargo build --quiet --profile optimized --workspace --bins --examples")?;
    } else {
        // Users may install these programs, so they are built apart from the examples, which have test features.
        run_cargo(&format!("cargo build --quiet --profile {profile}"))?;
        run_cargo(&format!(
            "cargo build --quiet --profile {profile} -p carnax -p carnax-woken-consumer --bins --examples"
        ))?;
    }
    Ok(folder.to_owned())
}

fn run_cargo(line: &str) -> Result<()> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(line.split(' ').skip(1)).current_dir(ROOT);
    // Cargo describes the package of a running test in these variables. Build scripts would notice the difference, and
    // most crates would be compiled again.
    for (name, _) in std::env::vars_os() {
        let is_package = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        if name.to_str().is_some_and(is_package) {
            command.env_remove(name);
        }
    }
    let status = command.status().context("failed to run cargo")?;
    ensure!(status.success(), "{line} failed: {status}");
    Ok(())
}
