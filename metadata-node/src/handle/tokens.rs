//! Access tokens and their permissions.

use std::sync::atomic::Ordering;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer;
use carnax_rpc::{FindToken, TokenFound};

use super::Handle;

impl Handle {
    pub(crate) async fn find_token(&self, request: FindToken) -> Result<TokenFound, Problem> {
        // Read before the state, which then has the token if it is no longer pending.
        let is_admin_pending = self.0.admin_token_pending.load(Ordering::Acquire);
        let view = self.state_behind_fence().await?;
        // If log time stays behind, an operator must still be able to sign in.
        let _ = Box::pin(self.wait_for_time()).await;
        // The state's log time does not advance without new entries, but tokens expire all the same.
        let found = answer::find_token(&view.state, &request);
        // With this answer, a frontend would admit requests without a token until its cache expires.
        if is_admin_pending && request.id.is_none() && found.count == 0 {
            return self.counted(Err(self.admin_token_not_created()));
        }
        Ok(TokenFound { log_time: self.estimated_log_time(), ..found })
    }

    /// The error while the token is pending. A follower refers to the leader, whose settings may have no token.
    fn admin_token_not_created(&self) -> Problem {
        if self.raft().leadership().leads {
            Problem::new(ErrorCode::Unavailable, "the configured administrator token is not created yet")
        } else {
            self.not_leading()
        }
    }
}
