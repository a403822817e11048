//! Folders that other users of the machine cannot enter.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Creates a folder for its owner alone. An existing folder keeps its permissions, and missing parents get the usual ones.
///
/// # Errors
/// As [`std::fs::create_dir_all`].
pub fn create(path: &Path) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}
