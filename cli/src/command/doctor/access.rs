//! Users, ACLs and lock-outs that an open server ignores. Version 0.7 could store them there.

use anyhow::anyhow;

use super::findings::Findings;
use crate::options::GlobalOptions;

/// Failed requests are ignored: the server then requires credentials, or the other checks report the cause.
pub(super) async fn check(global: &GlobalOptions, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let admin = global.admin_for_diagnosis()?;
    let is_open =
        admin.whoami().await.is_ok_and(|caller| caller.principal.is_none() && caller.provider.is_none());
    if !is_open {
        return Ok(());
    }

    let has_rules = admin.acls(None).await.is_ok_and(|acls| !acls.is_empty())
        || admin.users().await.is_ok_and(|users| !users.is_empty())
        || admin.disabled_principals().await.is_ok_and(|disabled| !disabled.is_empty());
    if !has_rules {
        return Ok(());
    }
    let error = anyhow!(
        "users, ACLs or lock-outs are stored, but ignored: the server admits requests without credentials"
    );
    findings.add(
        "access",
        Err(error),
        "run `carnax token create --grant admin`, which closes the server, or remove them",
    )
}
