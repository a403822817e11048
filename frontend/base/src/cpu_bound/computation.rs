//! Runs long computations, such as the rewriting of slices, while the frontend continues to serve requests.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs a computation that may take seconds. The other tasks continue on another thread, unless the runtime is
/// single-threaded.
///
/// It does not count towards the limit of blocking tasks in [`cpu_bound`](crate::cpu_bound): requests would wait for it.
pub fn compute<T>(work: impl FnOnce() -> T) -> T {
    let is_multi_threaded =
        Handle::try_current().is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread);
    if is_multi_threaded { tokio::task::block_in_place(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::cpu_bound::run_blocking;

    /// The computation waits for a request, which needs the only worker thread.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn requests_continue_during_a_computation() {
        let (sender, receiver) = mpsc::channel();
        let computation = tokio::spawn(async move { compute(|| receiver.recv()) });
        let request = tokio::spawn(async move { run_blocking(|| sender.send(7)) });
        request.await.unwrap().unwrap();
        assert_eq!(computation.await.unwrap(), Ok(7));
    }
}
