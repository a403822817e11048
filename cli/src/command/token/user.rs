//! `carnax user`: the principals that are not access tokens.

use std::io;

use anyhow::{Context, bail, ensure};
use carnax::admin::Quotas;
use carnax_core::time::Utc;
use carnax_rpc::acl::USER_PREFIX;
use clap::Subcommand;
use serde_json::json;

use super::{QuotaOptions, warn_about_dead_letters};
use crate::exit::UsageError;
use crate::options::GlobalOptions;
use crate::output::{Output, message};
use crate::records::read_first_line;

const HEADING: [&str; 8] =
    ["name", "password", "quotas", "last used", "bytes in", "bytes out", "groups", "disabled"];
/// More than a frontend accepts.
const LINE_BYTES_MAX: usize = 4_096;

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// List the users that have a password or quotas or have logged in, with their traffic in this month
    #[command(after_help = "Example: carnax user list")]
    List,
    /// Set the password or the quotas of a user; use `carnax acl` for its permissions
    #[command(after_help = "Example: carnax user set billing --password-stdin")]
    Set {
        /// Name of the user
        #[arg(value_parser = name)]
        user: String,
        /// Read the password from the first line of standard input
        #[arg(long)]
        password_stdin: bool,
        /// Remove all quotas
        #[arg(long)]
        no_quotas: bool,
        #[command(flatten)]
        quotas: QuotaOptions,
    },
    /// Delete the password and the quotas of a user; its ACLs stay
    #[command(after_help = "Example: carnax user delete billing")]
    Delete {
        /// Name of the user
        #[arg(value_parser = name)]
        user: String,
    },
}

impl User {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::List => out.list(&HEADING, &admin.users().await?, row)?,
            Self::Set { user, password_stdin, no_quotas, quotas } => {
                let quotas =
                    Some(Quotas::from(quotas)).filter(|quotas| no_quotas || *quotas != Quotas::default());
                if !password_stdin && quotas.is_none() {
                    bail!(UsageError("no change given: see --help"));
                }
                if password_stdin {
                    let password =
                        read_first_line(io::stdin(), LINE_BYTES_MAX).context("cannot read the password")?;
                    admin.set_user_password(&user, &password).await?;
                    if password.trim() != password {
                        message("warning: the password begins or ends with white space");
                    }
                    if user.contains(':') {
                        message("warning: a name with a colon can log in with SASL, but not with HTTP Basic");
                    }
                }
                if let Some(quotas) = quotas {
                    admin.set_user_quotas(&user, quotas).await?;
                }
                out.document(&json!({ "name": user }), |_| format!("changed user {user}\n"))?;
            }
            Self::Delete { user } => {
                let is_stored = |known: &carnax::admin::acl::User| {
                    known.name == user && (!known.mechanisms.is_empty() || known.quotas != Quotas::default())
                };
                ensure!(
                    admin.users().await?.iter().any(is_stored),
                    "user {user} has no password and no quotas: to lock it out, use `carnax principal disable`"
                );
                admin.delete_user(&user).await?;
                let text =
                    format!("deleted user {user}; all frontends reject its password within 10 seconds\n");
                out.document(&json!({ "name": user }), |_| text)?;
                warn_about_dead_letters(&admin).await;
            }
        }
        Ok(())
    }
}

/// Parses a user name, with or without the prefix `User:`.
fn name(text: &str) -> anyhow::Result<String> {
    let name = text.strip_prefix(USER_PREFIX).unwrap_or(text);
    ensure!(!name.is_empty(), "expected a name");
    Ok(name.to_owned())
}

fn row(user: &carnax::admin::acl::User) -> Vec<String> {
    let yes_if = |is_set| if is_set { "yes" } else { "no" }.to_owned();
    vec![
        user.name.clone(),
        yes_if(!user.mechanisms.is_empty()),
        yes_if(!user.quotas.is_unlimited()),
        user.last_used.map_or("never".to_owned(), |time| Utc(time).to_string()),
        user.this_month.bytes_in.to_string(),
        user.this_month.bytes_out.to_string(),
        user.groups.join(" "),
        yes_if(user.disabled),
    ]
}
