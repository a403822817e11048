//! What every change of access guarantees: it is enforced or refused, and a restore keeps it.
//!
//! Design: `docs/dev/design/access.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{CreateToken, FindToken, TokenDescription};
use tokio::time::sleep;

use super::caller::Caller;
use super::token_cache::CACHE_TTL;
use super::{Access, unauthenticated};
use crate::iam::{self, IamPolicy};
use crate::metadata_client::{BackupState, CommandError};

/// How long other frontends may still assume that the cluster has no token. The margin covers the drift of their clocks.
const CLOSING_TIME: Duration = CACHE_TTL.saturating_add(Duration::from_millis(100));

impl Access {
    /// Creates a token. After the first one, it returns only when no frontend admits anonymous callers.
    ///
    /// # Errors
    /// `unauthenticated` if the caller is anonymous and the cluster has a token; the errors of the command.
    pub async fn create_token(
        &self,
        caller: &Caller,
        command: CreateToken,
    ) -> Result<(TokenDescription, BackupState), Problem> {
        // The cache may have admitted the caller after the first token was created, so the state machine decides.
        let only_without_admin = self.is_admitted_as_open(caller);
        let is_first = self.client.query(FindToken::new(None)).await?.count == 0;
        let created = self.client.idempotent_command(CreateToken { only_without_admin, ..command }).await;
        let created = match created.map_err(CommandError::into_problem) {
            Err(problem) if only_without_admin && problem.code == ErrorCode::Conflict => {
                return Err(unauthenticated("access token required: the first token has just been created"));
            }
            created => created?,
        };
        if !is_first {
            // A restore that loses this token gives no access to anything.
            return Ok((created, BackupState::Complete));
        }

        let (backup, ()) = tokio::join!(self.client.wait_for_backup(), sleep(CLOSING_TIME));
        Ok((created, backup))
    }

    /// Refuses a change of access on a frontend that is open, and would therefore ignore it.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn check_enforced(&self, caller: &Caller) -> Result<(), Problem> {
        if !self.is_admitted_as_open(caller) {
            return Ok(());
        }
        Err(not_enforced(
            "this server admits requests without credentials, so it would not enforce the change: first run \
             `carnax token create --grant admin`, then repeat the request with that token",
        ))
    }

    /// Refuses a deny, lock-out or quota for an IAM caller on a frontend where such callers are unrestricted.
    pub(super) fn check_restrictable(&self, principal: &str) -> Result<(), Problem> {
        if self.iam != IamPolicy::Unrestricted || !iam::is_reserved(principal) {
            return Ok(());
        }
        Err(not_enforced(
            "IAM callers may do everything on this frontend, so it would not enforce the restriction: first set \
             CARNAX_ACCESS=iam (in Terraform, `access`)",
        ))
    }

    /// Whether a caller was admitted only because the cluster had no token.
    fn is_admitted_as_open(&self, caller: &Caller) -> bool {
        caller.is_anonymous() && !self.is_unrestricted(caller)
    }
}

fn not_enforced(detail: &str) -> Problem {
    Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::AccessNotEnforced)
}
