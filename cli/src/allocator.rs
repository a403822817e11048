//! The settings of glibc's allocator, which reads them only when a program starts.

use std::os::unix::process::CommandExt;
use std::process::Command;

const MMAP_THRESHOLD: &str = "MALLOC_MMAP_THRESHOLD_";
/// The value of the deployment templates (`docs/reference/limits.md`).
const MMAP_THRESHOLD_BYTES: &str = "1048576";

/// Replaces this program with itself, so that the memory of large requests returns to the system when they are done.
/// By default, a server keeps much of it.
///
/// Returns if the variable is set or has no effect, or if the program cannot be replaced. It then only needs more memory.
pub(crate) fn return_large_buffers() {
    let is_glibc = cfg!(all(target_os = "linux", target_env = "gnu"));
    if !is_glibc || std::env::var_os(MMAP_THRESHOLD).is_some() {
        return;
    }
    let mut arguments = std::env::args_os();
    if let (Ok(program), Some(name)) = (std::env::current_exe(), arguments.next()) {
        let _ =
            Command::new(program).arg0(name).args(arguments).env(MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES).exec();
    }
}
