//! Changes of ACLs and principals for both protocols, which apply to this frontend at once, and their explanation.

use carnax_core::access::{Token, TokenId};
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::FindToken;
use carnax_rpc::acl::{
    self, ALL_USERS, ChangeAcls, DISABLED_REASON_BYTES_MAX, FindRights, GROUP_PREFIX, Permission,
    Permissions, REQUEST_ACLS_MAX, SetDisabled, USER_PREFIX,
};
use carnax_rpc::user::{AlterUsers, REQUEST_USERS_MAX, UserChange, UserRefusal};
use futures::future::BoxFuture;

use crate::access::Access;
use crate::access::caller::Caller;
use crate::iam;
use crate::metadata_client::{BackupState, CommandError};

/// What applies to a principal now.
#[derive(Debug)]
pub struct Standing {
    /// They include those of its groups.
    pub permissions: Permissions,
    /// The groups of its last login.
    pub groups: Vec<String>,
    /// The disabled principal that locks it out: itself, or a group.
    pub disabled: Option<String>,
}

/// The outcome of a change of users.
#[derive(Debug)]
pub struct ChangedUsers {
    /// One for each change, in their order.
    pub refusals: Vec<Option<UserRefusal>>,
    pub backup: BackupState,
}

impl Access {
    /// # Errors
    /// `forbidden` if it would not be enforced, `invalid_value`, `too_large`, and those of a command.
    pub fn change_acls<'a>(
        &'a self,
        caller: &'a Caller,
        command: ChangeAcls,
    ) -> BoxFuture<'a, Result<BackupState, Problem>> {
        Box::pin(async move {
            if !command.add.is_empty() {
                self.check_enforced(caller)?;
            }
            check_count("ACLs", command.add.len() + command.remove.len(), REQUEST_ACLS_MAX)?;
            let checked = command.add.iter().chain(&command.remove).try_for_each(acl::Acl::check);
            checked.map_err(|error| Problem::new(ErrorCode::InvalidValue, error))?;
            command.add.iter().try_for_each(|acl| check_iam_name(&acl.principal))?;
            let mut denies = command.add.iter().filter(|acl| acl.permission == Permission::Deny);
            denies.try_for_each(|acl| self.check_restrictable(&acl.principal))?;

            let changed = self.client.idempotent_command(command).await.map_err(refusal)?;
            self.rights.note_change(changed.revision);
            Ok(self.client.wait_for_backup().await)
        })
    }

    /// # Errors
    /// `forbidden` if it would not be enforced, `invalid_value`, `too_large`, and those of a command.
    pub fn alter_users<'a>(
        &'a self,
        caller: &'a Caller,
        command: AlterUsers,
    ) -> BoxFuture<'a, Result<ChangedUsers, Problem>> {
        Box::pin(async move {
            check_count("users", command.changes.len(), REQUEST_USERS_MAX)?;
            command
                .changes
                .iter()
                .try_for_each(|(principal, change)| self.check_change(caller, principal, change))?;

            let altered = self.client.command(command).await.map_err(refusal)?;
            self.rights.note_change(altered.revision);
            Ok(ChangedUsers { refusals: altered.refusals, backup: self.client.wait_for_backup().await })
        })
    }

    /// Disables a principal, or without a reason, enables it.
    ///
    /// # Errors
    /// `forbidden` if it would not be enforced, `invalid_value`, `conflict` for the last administrator, and those of a
    /// command.
    pub async fn set_disabled(
        &self,
        caller: &Caller,
        principal: &str,
        reason: Option<String>,
    ) -> Result<BackupState, Problem> {
        check_disabled(principal, reason.as_deref())?;
        if reason.is_some() {
            self.check_enforced(caller)?;
            self.check_restrictable(principal)?;
        }

        let names = caller.principal().into_iter().flat_map(|own| own.groups.iter().chain([&own.name]));
        let command =
            SetDisabled { principal: principal.to_owned(), reason, caller: names.cloned().collect() };
        let changed = self.client.idempotent_command(command).await.map_err(refusal)?;
        self.rights.note_change(changed.revision);
        Ok(self.client.wait_for_backup().await)
    }

    /// # Errors
    /// `invalid_value`, `no_quorum`.
    pub async fn permissions_of(&self, principal: &str) -> Result<Standing, Problem> {
        check_iam_name(principal)?;
        let mut found = self.client.query(FindRights { principals: vec![principal.to_owned()] }).await?;
        let groups =
            found.rights.pop().and_then(|rights| rights.login).map_or_else(Vec::new, |login| login.groups);
        let (rules, disabled) = self.rights.rules(principal, &groups, found.revision).await?;
        let id = principal.strip_prefix(USER_PREFIX).and_then(|name| name.parse::<TokenId>().ok());
        let token = self.client.query(FindToken::new(id)).await?.token;
        let mut grants = token.map_or_else(Vec::new, |token| token.description.grants);
        grants.extend(self.configured_grant(principal));
        Ok(Standing { permissions: Permissions { grants, rules }, groups, disabled })
    }

    /// Deletions are always allowed.
    fn check_change(&self, caller: &Caller, principal: &str, change: &UserChange) -> Result<(), Problem> {
        match change {
            UserChange::SetCredential(_) if iam::is_reserved(principal) => Err(Problem::new(
                ErrorCode::InvalidValue,
                format!("invalid user for a password: {principal:.300} is reserved for an IAM caller"),
            )),
            UserChange::SetCredential(_) => self.check_enforced(caller),
            UserChange::SetQuotas(quotas) if !quotas.is_unlimited() => {
                self.check_enforced(caller)?;
                check_iam_name(principal)?;
                self.check_restrictable(principal)
            }
            _ => Ok(()),
        }
    }
}

fn refusal(error: CommandError) -> Problem {
    match error.into_problem() {
        problem if problem.code == ErrorCode::Conflict => Problem::new(
            ErrorCode::Conflict,
            "the change may lock out the last administrator: first create an administrator token that is valid for \
             more than a day, or ask another administrator",
        ),
        problem => problem,
    }
}

fn check_disabled(principal: &str, reason: Option<&str>) -> Result<(), Problem> {
    let invalid = |detail: &str| Err(Problem::new(ErrorCode::InvalidValue, detail));
    let has_type = [USER_PREFIX, GROUP_PREFIX].iter().any(|prefix| principal.starts_with(prefix));
    if !has_type || principal == ALL_USERS || acl::check_principal(principal).is_err() {
        return invalid("invalid principal: expected User:NAME or Group:NAME, and not User:*");
    }
    // It would match no principal, and the list would show the secret.
    if principal.strip_prefix(USER_PREFIX).is_some_and(|name| name.parse::<Token>().is_ok()) {
        return invalid("invalid principal: expected the id of the token, between its two underscores");
    }
    match reason.map(str::len) {
        Some(bytes) if bytes > DISABLED_REASON_BYTES_MAX => {
            invalid(&format!("reason too long: {bytes} bytes, limit {DISABLED_REASON_BYTES_MAX}"))
        }
        Some(_) => check_iam_name(principal),
        None => Ok(()),
    }
}

fn check_iam_name(principal: &str) -> Result<(), Problem> {
    iam::check_principal(principal).map_err(|reason| Problem::new(ErrorCode::InvalidValue, reason))
}

fn check_count(name: &str, count: usize, max: usize) -> Result<(), Problem> {
    if count <= max {
        return Ok(());
    }
    let problem =
        Problem::new(ErrorCode::TooLarge, format!("too many {name} in a request: {count}, limit {max}"));
    Err(problem.with(|facts| facts.limit = Some(max as u64)))
}
