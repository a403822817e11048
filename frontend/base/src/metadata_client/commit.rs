//! Sends a segment commit in its most compact form: `CommitColumns` if most units are plain, otherwise `CommitSegments`.
//!
//! Design: `docs/dev/design/rpc.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_platform::rpc::CallError;
use carnax_rpc::{CommitColumns, CommitSegments, SegmentsCommitted};

use super::MetadataClient;

impl MetadataClient {
    /// Makes one attempt to commit segments.
    ///
    /// # Errors
    /// As [`try_command`](Self::try_command).
    pub async fn try_commit(
        &self,
        commit: CommitSegments,
        timeout: Duration,
    ) -> Result<SegmentsCommitted, CallError> {
        let Some(columns) = CommitColumns::of(&commit) else {
            return self.try_command(commit, timeout).await;
        };

        let reply = self.try_command(columns, timeout).await?;
        SegmentsCommitted::try_from(reply)
            .map_err(|error| CallError::Refused(Problem::new(ErrorCode::OutcomeUnknown, error)))
    }
}
