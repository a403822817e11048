//! Lets workers and followers continue where a call would fail.
//!
//! Design: `docs/dev/design/sdks.md`.

use std::error::Error;
use std::time::Duration;

use crate::client::Client;
use crate::error::RequestError;

/// The client does not wait after its last attempt, which can be the only one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// A gateway can ask for hours, and be back in a minute.
const PAUSE_MAX: Duration = Duration::from_secs(30);

impl Client {
    /// Logs a temporary failure, and waits until the request should be repeated.
    ///
    /// # Errors
    /// The same error, if it is final. It is also final if no server has ever responded, because the address may be wrong.
    pub(crate) async fn outlast(&self, error: RequestError) -> Result<(), RequestError> {
        if !error.retryable() || !self.has_response() {
            return Err(error);
        }
        tracing::warn!(error = &error as &dyn Error, "request failed, continuing");
        tokio::time::sleep(error.retry_after().unwrap_or_default().clamp(PAUSE_MIN, PAUSE_MAX)).await;
        Ok(())
    }
}
