//! Access tokens and their permissions.

use carnax_core::problem::Problem;
use carnax_metadata_state::{FeatureLevel, answer};
use carnax_rpc::{FindToken, TokenFound};

use super::Handle;

impl Handle {
    pub(crate) async fn find_token(&self, request: FindToken) -> Result<TokenFound, Problem> {
        let view = self.latest_state().await?;
        // Lambda functions report nothing, so only this call reveals one from before version 0.4.
        if !request.checks_acls {
            self.check_frontend(FeatureLevel::V0_3)?;
        }
        // If log time stays behind, an operator must still be able to sign in.
        let _ = Box::pin(self.wait_for_time()).await;
        // The state's log time does not advance without new entries, but tokens expire all the same.
        let found = answer::find_token(&view.state, &request);
        Ok(TokenFound { log_time: self.estimated_log_time(), ..found })
    }
}
