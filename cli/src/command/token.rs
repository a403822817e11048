//! `carnax token`: access tokens.

pub(crate) mod acl;
mod explain;
pub(crate) mod principal;
pub(crate) mod user;

use std::time::Duration;

use carnax::admin::{AlterToken, Grant, NewToken, Quotas, TokenDescription};
use carnax::{Admin, Timestamp};
use carnax_core::time::Utc;
use carnax_platform::quantity;
use carnax_rpc::acl::USER_PREFIX;
use clap::{Args, Subcommand};
use serde_json::json;

use super::queue::TAKE_OVER_ADVICE;
use crate::exit::UsageError;
use crate::interrupt::Interrupts;
use crate::options::GlobalOptions;
use crate::output::{Output, message, printable, table};

const HEADING: [&str; 6] = ["id", "description", "grants", "created", "expires", "last used"];

#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Create an access token and print its secret, which is not shown again
    #[command(
        after_help = "Example: carnax token create --grant 'read,write:topic/orders*' --expires-in 30d"
    )]
    Create(Create),
    /// List tokens, without their secrets
    #[command(after_help = "Example: carnax token list")]
    List,
    /// Change the grants, quotas, expiry or description of a token
    #[command(
        after_help = "Example: carnax token alter 6m3vx0kq1a2b3c4d --grant 'read:topic/*' --never-expires"
    )]
    Alter(Alter),
    /// Revoke a token; all frontends reject it within 10 seconds
    #[command(after_help = "Example: carnax token revoke 6m3vx0kq1a2b3c4d")]
    Revoke {
        /// Id of the token: the part between the two underscores
        token: String,
    },
    /// Show why a JWT or an access token is refused, or as whom it is accepted; exits with 1 if it is refused
    #[command(after_help = "Example: carnax token explain --file token.jwt")]
    Explain(explain::Explain),
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Describe the owner and the purpose
    #[arg(long, value_name = "TEXT", default_value = "")]
    description: String,
    /// Grant operations, such as read,write:topic/orders*, group:group/billing, describe:cluster or admin; repeatable
    #[arg(long = "grant", value_name = "OPERATIONS:RESOURCE", required = true)]
    grants: Vec<Grant>,
    /// Expire after this time, such as 30d, 12h, 15m or 90s [default: never]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    expires_in: Option<Duration>,
    #[command(flatten)]
    quotas: QuotaOptions,
}

#[derive(Debug, Args)]
pub(crate) struct Alter {
    /// Id of the token: the part between the two underscores
    token: String,
    /// Replace the description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Replace all grants; repeatable
    #[arg(long = "grant", value_name = "OPERATIONS:RESOURCE")]
    grants: Vec<Grant>,
    /// Expire after this time from now, such as 30d
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, conflicts_with = "never_expires")]
    expires_in: Option<Duration>,
    /// Remove the expiry
    #[arg(long)]
    never_expires: bool,
    /// Remove all quotas
    #[arg(long)]
    no_quotas: bool,
    #[command(flatten)]
    quotas: QuotaOptions,
}

/// The quotas of a token or a user. They are replaced together, and each frontend enforces them separately.
#[derive(Debug, Args)]
pub(crate) struct QuotaOptions {
    /// Limit the appended bytes per second and frontend [default: none]
    #[arg(long, value_name = "BYTES")]
    produce_bytes_per_second: Option<u64>,
    /// Limit the append requests per second and frontend [default: none]
    #[arg(long, value_name = "REQUESTS")]
    produce_requests_per_second: Option<u64>,
    /// Limit the fetched bytes per second and frontend [default: none]
    #[arg(long, value_name = "BYTES")]
    fetch_bytes_per_second: Option<u64>,
    /// Limit the fetch requests per second and frontend [default: none]
    #[arg(long, value_name = "REQUESTS")]
    fetch_requests_per_second: Option<u64>,
}

impl Token {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::Create(Create { description, grants, expires_in, quotas }) => {
                let mut token = NewToken::new(grants).description(description).quotas(quotas.into());
                if let Some(time) = expires_in {
                    token = token.expires_in(time);
                }
                if admin.whoami().await.is_ok_and(|caller| caller.provider.is_none()) {
                    message("waiting about 4 s until all frontends require a token");
                }
                // The first token exists seconds before the response, and the cluster is closed without its secret.
                let _ignored = Interrupts::new()?;
                let created = admin.create_token(&token).await?;
                out.document(&created, |created| format!("{}\n", created.token))?;
                message(&format!("created token {}; its secret is not shown again", created.description.id));
            }
            Self::List => {
                let tokens = admin.tokens().await?;
                out.list(&HEADING, &tokens, row)?;
                out.flush()?;
                for disabled in admin.disabled_principals().await? {
                    let id = disabled.principal.strip_prefix(USER_PREFIX);
                    if let Some(token) = tokens.iter().find(|token| Some(token.id.as_str()) == id) {
                        message(&format!("token {} is disabled: see `carnax principal list`", token.id));
                    }
                }
            }
            Self::Alter(alter) => {
                let token = alter.token.clone();
                let altered = admin.alter_token(&token, &alter.change()?).await?;
                out.document(&altered, |token| table(&HEADING, [row(token)]))?;
            }
            Self::Explain(explain) => explain.run(&admin, out).await?,
            Self::Revoke { token } => {
                admin.revoke_token(&token).await?;
                let text = format!("revoked {token}; all frontends reject it within 10 seconds\n");
                out.document(&json!({ "id": token }), |_| text)?;
                warn_about_dead_letters(&admin).await;
            }
        }
        Ok(())
    }
}

impl Alter {
    fn change(self) -> Result<AlterToken, UsageError> {
        let quotas = Quotas::from(self.quotas);
        let sets_quotas = self.no_quotas || quotas != Quotas::default();
        let sets_expiry = self.never_expires || self.expires_in.is_some();
        if self.description.is_none() && self.grants.is_empty() && !sets_expiry && !sets_quotas {
            return Err(UsageError("no change given: see --help"));
        }
        let mut change = AlterToken::default();
        if let Some(description) = self.description {
            change = change.description(description);
        }
        if !self.grants.is_empty() {
            change = change.grants(self.grants);
        }
        if sets_expiry {
            change = change.expires_in(self.expires_in);
        }
        if sets_quotas {
            change = change.quotas(quotas);
        }
        Ok(change)
    }
}

impl From<QuotaOptions> for Quotas {
    fn from(options: QuotaOptions) -> Self {
        Self {
            produce_bytes_per_second: options.produce_bytes_per_second,
            produce_requests_per_second: options.produce_requests_per_second,
            fetch_bytes_per_second: options.fetch_bytes_per_second,
            fetch_requests_per_second: options.fetch_requests_per_second,
        }
    }
}

/// Names the queues whose dead letters have stopped. The caller may have ended its own access, so a failure is ignored.
async fn warn_about_dead_letters(admin: &Admin) {
    for details in admin.list_queue_details("").await.unwrap_or_default() {
        if let Some(reason) = &details.dead_letters_stopped {
            let (queue, reason) = (&details.queue.name, printable(reason));
            message(&format!(
                "warning: the dead letters of queue {queue} wait: {reason}; {TAKE_OVER_ADVICE}"
            ));
        }
    }
}

fn row(token: &TokenDescription) -> Vec<String> {
    let time = |time: Option<Timestamp>| time.map_or("never".to_owned(), |time| Utc(time).to_string());
    vec![
        token.id.to_string(),
        token.description.clone(),
        token.grants.iter().map(Grant::to_string).collect::<Vec<_>>().join(" "),
        Utc(token.created).to_string(),
        time(token.expires),
        time(token.last_used),
    ]
}
