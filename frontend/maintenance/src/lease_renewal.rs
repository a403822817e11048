//! Renews the lease of a job or a table while its work runs, independently of the duration of its steps.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;

/// Calls `renew` three times per lease duration. Returns only on `lease_lost`: another worker has the work. After other
/// errors, the work continues, because it is safe even if another worker runs it too.
pub(super) async fn renew_until_lost<F>(expires_in_ms: u64, renew: impl Fn() -> F) -> Problem
where
    F: Future<Output = Result<(), Problem>>,
{
    loop {
        tokio::time::sleep(Duration::from_millis(expires_in_ms) / 3).await;
        match renew().await {
            Err(problem) if problem.code == ErrorCode::LeaseLost => return problem,
            Err(problem) => tracing::debug!(%problem, "failed to renew lease, retrying"),
            Ok(()) => {}
        }
    }
}
