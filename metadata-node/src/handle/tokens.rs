//! Access tokens and their permissions.

use carnax_core::metadata::{FindScramKeys, FindToken, ListTokens, ScramKeysFound, TokenFound, TokenPage};
use carnax_core::problem::Problem;
use carnax_metadata_state::answer;

use super::Handle;

impl Handle {
    pub(crate) async fn list_tokens(&self, request: ListTokens) -> Result<TokenPage, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::list_tokens(&view.state, &request))
    }

    pub(crate) async fn find_scram_keys(&self, request: FindScramKeys) -> Result<ScramKeysFound, Problem> {
        let view = self.linearizable().await?;
        Ok(answer::find_scram_keys(&view.state, &request))
    }

    pub(crate) async fn find_token(&self, request: FindToken) -> Result<TokenFound, Problem> {
        let view = self.linearizable().await?;
        // The state's log time does not advance without new entries, but tokens expire all the same.
        let found = answer::find_token(&view.state, &request);
        Ok(TokenFound { log_time: found.log_time.max(self.wall_clock()), ..found })
    }
}
