//! `carnax principal`: locks out users, groups and access tokens.

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::{bail, ensure};
use carnax::Admin;
use carnax::admin::acl::{self, DisabledPrincipal};
use carnax_core::time::Utc;
use carnax_rpc::acl::{GROUP_PREFIX, USER_PREFIX};
use clap::Subcommand;
use serde_json::json;

use super::warn_about_dead_letters;
use crate::exit::UsageError;
use crate::options::GlobalOptions;
use crate::output::{Output, message, printable};
use crate::words::duration;

/// The open transactions that are named.
const TRANSACTIONS_MAX: usize = 5;
const HEADING: [&str; 3] = ["principal", "disabled since", "reason"];

#[derive(Debug, Subcommand)]
pub(crate) enum Principal {
    /// Lock a principal out; all frontends reject it and end its sessions within 10 seconds
    #[command(after_help = "Example: carnax principal disable User:ann --reason stolen")]
    Disable {
        /// User:NAME or Group:NAME; the name of an access token is its id
        principal: String,
        /// Store this note for other administrators
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Let a disabled principal log in again, with the credentials and permissions that it has
    #[command(after_help = "Example: carnax principal enable User:ann")]
    Enable {
        /// User:NAME or Group:NAME
        principal: String,
    },
    /// List the disabled principals
    #[command(after_help = "Example: carnax principal list")]
    List,
}

impl Principal {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::Disable { principal, reason } => {
                let parsed = parse(&principal)?;
                admin.disable_principal(parsed, &reason.unwrap_or_default()).await?;
                let text = format!("disabled {principal}; all frontends reject it within 10 seconds\n");
                out.document(&json!({ "principal": principal }), |_| text)?;
                // The caller may have disabled itself, so these requests can fail.
                if let Ok(known) = known_principals(&admin).await
                    && !known.contains(&principal)
                {
                    let similar = known.iter().find(|name| name.eq_ignore_ascii_case(principal.trim()));
                    let advice = similar.map_or("check the spelling".to_owned(), |name| {
                        format!("{} can still log in", printable(name))
                    });
                    message(&format!("warning: no token, user or recorded login is {principal:?}: {advice}"));
                }
                warn_about_dead_letters(&admin).await;
                warn_about_transactions(&admin).await;
            }
            Self::Enable { principal } => {
                let parsed = parse(&principal)?;
                let is_listed =
                    admin.disabled_principals().await?.iter().any(|row| row.principal == principal);
                ensure!(is_listed, "{principal} is not disabled: see `carnax principal list`");
                admin.enable_principal(parsed).await?;
                out.document(&json!({ "principal": principal }), |_| format!("enabled {principal}\n"))?;
            }
            Self::List => out.list(&HEADING, &admin.disabled_principals().await?, row)?,
        }
        Ok(())
    }
}

fn parse(text: &str) -> anyhow::Result<acl::Principal<'_>> {
    match (text.strip_prefix(USER_PREFIX), text.strip_prefix(GROUP_PREFIX)) {
        (Some(user), _) => Ok(acl::Principal::User(user)),
        (_, Some(group)) => Ok(acl::Principal::Group(group)),
        _ => bail!(UsageError("invalid principal: expected User:NAME or Group:NAME")),
    }
}

/// Names the oldest open transactions. The cluster does not record which principal has opened one, so it aborts none.
async fn warn_about_transactions(admin: &Admin) {
    let mut open = admin.open_transactions("", None).await.unwrap_or_default();
    open.sort_by_key(|transaction| Reverse(transaction.open_ms));
    for transaction in open.iter().take(TRANSACTIONS_MAX) {
        let id = printable(transaction.transactional_id.as_str());
        let left = transaction.timeout_ms.saturating_sub(transaction.open_ms.unwrap_or(0));
        let left = duration(Duration::from_millis(left));
        message(&format!(
            "warning: transactional id {id} has an open transaction. If it is this principal's, readers wait for at least {left}, \
             unless you run `carnax transaction abort {id}`"
        ));
    }
    if open.len() > TRANSACTIONS_MAX {
        message(&format!("warning: `carnax transaction list` shows all {} open transactions", open.len()));
    }
}

async fn known_principals(admin: &Admin) -> anyhow::Result<Vec<String>> {
    let mut names: Vec<_> =
        admin.tokens().await?.iter().map(|token| format!("{USER_PREFIX}{}", token.id)).collect();
    for user in admin.users().await? {
        names.push(format!("{USER_PREFIX}{}", user.name));
        names.extend(user.groups);
    }
    Ok(names)
}

fn row(disabled: &DisabledPrincipal) -> Vec<String> {
    vec![disabled.principal.clone(), Utc(disabled.since).to_string(), printable(&disabled.reason)]
}
