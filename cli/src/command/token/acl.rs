//! `carnax acl`: access control lists.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use carnax::admin::acl::AccessExplanation;
use carnax::admin::{DryRun, Grant};
use carnax_rpc::acl::{
    self, CLUSTER_NAME, GROUP_PREFIX, Operation, Pattern, Permission, ResourceType, USER_PREFIX,
};
use clap::{ArgGroup, Args, Subcommand};
use serde::Serialize;

use super::warn_about_dead_letters;
use crate::confirm::Confirmation;
use crate::exit::UsageError;
use crate::options::GlobalOptions;
use crate::output::{Output, message};

const HEADING: [&str; 4] = ["principal", "permission", "operation", "resource"];
/// ACLs with the longest names that fit into a request.
const REQUEST_ACLS: usize = 500;

#[derive(Debug, Subcommand)]
pub(crate) enum Acl {
    /// Allow or deny operations; all frontends apply this within 10 seconds
    #[command(after_help = "Example: carnax acl add Group:payments 'read,write:topic/pay.*'")]
    Add(Selection),
    /// List ACLs
    #[command(after_help = "Example: carnax acl list --resource topic/orders")]
    List {
        /// List only the ACLs that name this principal
        principal: Option<String>,
        /// List only the ACLs that apply to this resource, including those that match by prefix
        #[arg(long, value_parser = single_resource)]
        resource: Option<Resources>,
    },
    /// Remove the ACLs that `add` creates from the same arguments, or all ACLs of a principal
    #[command(after_help = "Example: carnax acl remove Group:payments 'write:topic/pay.*'")]
    Remove {
        #[command(flatten)]
        selection: Selection,
        /// Remove all ACLs of the principal, including those that deny
        #[arg(long, group = "what", conflicts_with_all = ["grants", "operations", "deny"])]
        all: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Show the ACL or grant that allows or denies an operation
    #[command(after_help = "Example: carnax acl explain User:billing Read topic/orders")]
    Explain {
        /// User:NAME, with the groups of its last login, or Group:NAME
        principal: String,
        /// One of Kafka's operations, such as Read or AlterConfigs, or Admin
        operation: Operation,
        /// topic/NAME, group/NAME, transactional-id/NAME or cluster
        #[arg(value_parser = single_resource)]
        resource: Resources,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").required(true).multiple(true)))]
pub(crate) struct Selection {
    /// User:NAME, Group:NAME, or User:* for everyone who has logged in; the name of an access token is its id
    principal: String,
    /// Grants as for tokens, such as read,write:topic/orders*, group:group/billing or admin; each may stand for several ACLs
    #[arg(group = "what")]
    grants: Vec<Grant>,
    /// Specify a Kafka operation instead of grants, such as AlterConfigs or All; repeatable
    #[arg(
        long = "operation",
        value_name = "OPERATION",
        value_delimiter = ',',
        requires = "resource",
        group = "what"
    )]
    operations: Vec<Operation>,
    /// Apply --operation to topic/NAME, group/NAME, transactional-id/NAME or cluster; NAME* is a prefix
    #[arg(long, value_parser = resources, requires = "operations")]
    resource: Option<Resources>,
    /// Deny the operations; a deny overrides every permission except admin
    #[arg(long)]
    deny: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Resources {
    resource_type: ResourceType,
    pattern: Pattern,
    name: String,
}

impl Acl {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let admin = global.client()?.admin();
        match self {
            Self::Add(selection) => {
                // The cluster stores any type, like Kafka. A deny for `user:bob` would have no effect.
                if ![USER_PREFIX, GROUP_PREFIX].iter().any(|prefix| selection.principal.starts_with(prefix)) {
                    bail!(UsageError("invalid principal: expected User:NAME or Group:NAME"));
                }
                let acls = Vec::from_iter(selection.acls()?);
                admin.add_acls(&acls).await?;
                out.list(&HEADING, &acls, row)?;
                out.flush()?;
                if selection.principal.contains('*') && selection.principal != acl::ALL_USERS {
                    message(
                        "warning: the * in this principal is an ordinary character; only User:* matches several",
                    );
                }
                if selection.deny {
                    warn_about_dead_letters(&admin).await;
                }
            }
            Self::List { principal, resource } => {
                let mut acls = admin.acls(principal.as_deref()).await?;
                acls.retain(|acl| resource.as_ref().is_none_or(|resource| resource.is_covered_by(acl)));
                out.list(&HEADING, &acls, row)?;
            }
            Self::Remove { selection, all, confirmation } => {
                let (principal, named) = (&selection.principal, selection.acls()?);
                let mut acls = admin.acls(Some(principal)).await?;
                acls.retain(|acl| all || named.contains(acl));
                ensure!(!acls.is_empty(), "no such ACL: see `carnax acl list '{principal}'`");
                let mut counts = DryRun::default();
                counts.removes.insert("acls".to_owned(), acls.len() as u64);
                if (all || confirmation.dry_run)
                    && !confirmation
                        .allows_counted(&admin, &counts, &format!("remove ACLs of {principal}"), out)
                        .await?
                {
                    return Ok(());
                }
                // Denies go last, so that an interruption leaves no more access than before.
                acls.sort_by_key(|acl| acl.permission == "deny");
                for part in acls.chunks(REQUEST_ACLS) {
                    admin.remove_acls(part).await?;
                }
                out.list(&HEADING, &acls, row)?;
                message("removed; all frontends apply this within 10 seconds");
                warn_about_dead_letters(&admin).await;
            }
            Self::Explain { principal, operation, resource } => {
                let (operation, kind) = (text(operation), text(resource.resource_type));
                out.document(
                    &admin.explain_access(&principal, &operation, &kind, &resource.name).await?,
                    explanation,
                )?;
            }
        }
        Ok(())
    }
}

impl Selection {
    fn acls(&self) -> anyhow::Result<BTreeSet<carnax::admin::acl::Acl>> {
        let Self { principal, grants, operations, resource, deny } = self;
        let permission = if *deny { Permission::Deny } else { Permission::Allow };
        let mut rows: Vec<_> = grants.iter().flat_map(|grant| acl::rows_of_grant(grant, principal)).collect();
        if let Some(Resources { resource_type, pattern, name }) = resource.clone() {
            let exact = |&operation| acl::Acl {
                principal: principal.clone(),
                resource_type,
                pattern,
                name: name.clone(),
                operation,
                permission,
            };
            rows.extend(operations.iter().map(exact));
        }
        // Both types have the JSON of the API.
        let convert =
            |row| Ok(serde_json::from_value(serde_json::to_value(acl::Acl { permission, ..row })?)?);
        rows.into_iter().map(convert).collect()
    }
}

impl Resources {
    fn is_covered_by(&self, acl: &carnax::admin::acl::Acl) -> bool {
        let has_name = match acl.pattern.as_str() {
            "prefixed" => self.name.starts_with(&acl.name),
            _ => acl.name == self.name || acl.name == acl::WILDCARD,
        };
        has_name && acl.resource_type == text(self.resource_type)
    }
}

fn resources(text: &str) -> anyhow::Result<Resources> {
    let (kind, name) = match text.split_once('/') {
        Some(parts) => parts,
        None if text == "cluster" => (text, CLUSTER_NAME),
        None => bail!("expected topic/NAME, group/NAME, transactional-id/NAME or cluster"),
    };
    let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    ensure!(name == acl::WILDCARD || !prefix.unwrap_or(name).contains('*'), "* is allowed only at the end");
    let pattern = if prefix.is_some() { Pattern::Prefixed } else { Pattern::Literal };
    Ok(Resources { resource_type: kind.parse()?, pattern, name: prefix.unwrap_or(name).to_owned() })
}

fn single_resource(text: &str) -> anyhow::Result<Resources> {
    ensure!(!text.ends_with('*'), "expected one resource, not a prefix");
    resources(text)
}

/// The name of a value in the API.
fn text(value: impl Serialize) -> String {
    serde_json::json!(value).as_str().unwrap_or_default().to_owned()
}

fn row(acl: &carnax::admin::acl::Acl) -> Vec<String> {
    let star = if acl.pattern == "prefixed" { "*" } else { "" };
    let resource = match acl.resource_type.as_str() {
        "cluster" => "cluster".to_owned(),
        // A literal `pay*` from Kafka's tools is a common mistake, and must not look like a prefix.
        kind if acl.name.len() > 1 && acl.name.ends_with('*') => {
            format!("{}/{:?}{star}", kind.replace('_', "-"), acl.name)
        }
        kind => format!("{}/{}{star}", kind.replace('_', "-"), acl.name),
    };
    let operation = acl.operation.parse::<Operation>().map_or(acl.operation.as_str(), |known| known.as_str());
    vec![acl.principal.clone(), acl.permission.clone(), operation.to_owned(), resource]
}

fn explanation(found: &AccessExplanation) -> String {
    let decision = if found.allowed { "allowed" } else { "refused" };
    let mut text = match (&found.acl, &found.grant) {
        (Some(acl), _) => format!("{decision} by the ACL: {}\n", row(acl).join(" ")),
        (None, Some(grant)) => format!("{decision} by the grant of the token: {grant}\n"),
        (None, None) => match &found.disabled {
            Some(principal) => format!("{decision}: {principal} is disabled\n"),
            None => format!("{decision}: no ACL or grant applies\n"),
        },
    };
    if !found.groups.is_empty() {
        text += &format!("groups at the last login: {}\n", found.groups.join(" "));
    }
    text
}
