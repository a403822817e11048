//! The settings of glibc's allocator, which reads them only when a program starts.

use std::os::unix::process::CommandExt;
use std::process::Command;

/// The values of the deployment templates (`docs/dev/design/frontend-memory.md`).
const SETTINGS: [(&str, &str); 2] =
    [("MALLOC_MMAP_THRESHOLD_", "1048576"), ("MALLOC_TRIM_THRESHOLD_", "4194304")];

/// Replaces this program with itself, so that the memory of large requests returns to the system when they are done.
/// By default, a server keeps much of it.
///
/// Returns if the variables are set or have no effect, or if the program cannot be replaced. It then only needs more memory.
pub(crate) fn return_large_buffers() {
    let is_glibc = cfg!(all(target_os = "linux", target_env = "gnu"));
    let missing: Vec<_> = SETTINGS.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()).collect();
    if !is_glibc || missing.is_empty() {
        return;
    }

    let mut arguments = std::env::args_os();
    if let (Ok(program), Some(name)) = (std::env::current_exe(), arguments.next()) {
        let _ = Command::new(program).arg0(name).args(arguments).envs(missing).exec();
    }
}
