//! `carnax topic delete`, `undelete`, `purge` and `list --deleted`.

use std::collections::BTreeSet;

use anyhow::bail;
use carnax::admin::acl::Acl;
use carnax::admin::{DeletedTopic, Destruction, TopicResponse};
use carnax::{Admin, RequestError};
use carnax_core::id::TopicId;
use carnax_core::time::Utc;
use clap::Args;
use indicatif::HumanBytes;
use serde_json::json;

use crate::confirm::Confirmation;
use crate::output::{Output, message, table};

const COLUMNS: &[&str] = &["topic", "partitions", "size", "deleted", "expires", "id"];
/// How often `--replace` deletes a topic that producers keep creating.
const REPLACED_MAX: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the topic
    topic: String,
    /// Purge the topic as well, so that it cannot be undeleted
    #[arg(long)]
    purge: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct Undelete {
    #[command(flatten)]
    selection: Selection,
    /// Recover the topic under this name instead of its former one
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Delete the topic that has the name now; it can be undeleted under another name
    #[arg(long, conflicts_with = "new_name")]
    replace: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Purge {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
struct Selection {
    /// Name that the topic had
    topic: String,
    /// Choose among several deleted topics of this name
    #[arg(long)]
    id: Option<TopicId>,
}

impl Delete {
    pub(super) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let Self { topic, purge, confirmation } = self;
        let finality = if purge { " for good" } else { "" };
        if !confirmation
            .allows(admin, Destruction::DeleteTopic(&topic), &format!("delete topic {topic}{finality}"), out)
            .await?
        {
            return Ok(());
        }
        let topic_id =
            if purge { delete_and_purge(admin, &topic).await? } else { admin.delete_topic(&topic).await? };
        let document = json!({ "name": topic, "topic_id": topic_id });
        out.document(&document, |_| format!("deleted {topic} ({topic_id})\n"))?;
        // The deletion has succeeded, even if this request fails.
        let deleted = admin.list_deleted_topics(Some(&topic)).await.unwrap_or_default();
        if let Some(kept) = deleted.iter().find(|kept| kept.topic_id == topic_id) {
            message(&format!("`carnax topic undelete {topic}` brings it back until {}", Utc(kept.expires)));
        }
        Ok(())
    }
}

impl Undelete {
    pub(super) async fn run(self, admin: &Admin) -> anyhow::Result<TopicResponse> {
        let DeletedTopic { name, topic_id, .. } = self.selection.find(admin).await?;
        if let Some(new_name) = self.new_name.as_ref().filter(|new_name| *new_name != name.as_str()) {
            warn_about_denies(admin, name.as_str(), new_name).await;
        }
        let undelete = || admin.undelete_topic(name.as_str(), topic_id, self.new_name.as_deref());
        for _ in 0..REPLACED_MAX {
            match undelete().await {
                Err(error) if error.code() == Some("topic_exists") && self.new_name.is_none() => {
                    if !self.replace {
                        message("note: Kafka producers create missing topics; use --replace or --as NAME");
                        return Err(error.into());
                    }
                }
                result => return Ok(result?),
            }
            let replaced = admin.delete_topic(name.as_str()).await?;
            message(&format!(
                "deleted the newer {name}; to keep its records, run `carnax topic undelete {name} --id {replaced} --as NAME`"
            ));
        }
        Ok(undelete().await?)
    }
}

impl Purge {
    pub(super) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let DeletedTopic { name, topic_id, .. } = self.selection.find(admin).await?;
        if !self
            .confirmation
            .allows(
                admin,
                Destruction::PurgeTopic(name.as_str(), topic_id),
                &format!("purge the deleted topic {name} for good"),
                out,
            )
            .await?
        {
            return Ok(());
        }
        admin.purge_topic(name.as_str(), topic_id).await?;
        out.document(&json!({ "name": name, "topic_id": topic_id }), |_| {
            format!("purged {name} ({topic_id})\n")
        })?;
        Ok(())
    }
}

impl Selection {
    async fn find(&self, admin: &Admin) -> anyhow::Result<DeletedTopic> {
        let Self { topic, id } = self;
        let named = admin.list_deleted_topics(Some(topic)).await?;
        if named.is_empty() {
            bail!(
                "no deleted topic is named {topic}: deleted topics are purged after the cluster setting topic.undelete.ms"
            );
        }
        let chosen: Vec<_> =
            named.iter().filter(|deleted| id.is_none_or(|id| id == deleted.topic_id)).collect();
        let [only] = chosen[..] else {
            bail!(
                "choose one of the deleted topics named {topic} with --id:\n{}",
                table(COLUMNS, named.iter().map(row)).trim_end()
            );
        };
        Ok(only.clone())
    }
}

pub(super) async fn list(admin: &Admin, prefix: &str, out: &mut Output) -> anyhow::Result<()> {
    let mut topics = admin.list_deleted_topics(None).await?;
    topics.retain(|topic| topic.name.as_str().starts_with(prefix));
    out.list(COLUMNS, &topics, row)?;
    Ok(())
}

/// Deletes a topic permanently.
pub(crate) async fn delete_and_purge(admin: &Admin, topic: &str) -> Result<TopicId, RequestError> {
    let id = admin.delete_topic(topic).await?;
    admin.purge_topic(topic, id).await?;
    Ok(id)
}

/// ACLs apply to names, so another name can open the records to a principal that was denied them.
async fn warn_about_denies(admin: &Admin, name: &str, new_name: &str) {
    let Ok(acls) = admin.acls(None).await else {
        return message(&format!(
            "warning: ACLs that deny {name} may not apply to {new_name}; an administrator can list them"
        ));
    };
    let denies = |acl: &Acl, topic: &str| {
        let has_name =
            if acl.is_prefixed() { topic.starts_with(&acl.name) } else { [topic, "*"].contains(&&*acl.name) };
        acl.is_deny()
            && acl.resource_type == "topic"
            && ["read", "all"].contains(&&*acl.operation)
            && has_name
    };
    let denied = |topic| acls.iter().filter(|acl| denies(acl, topic)).map(|acl| &*acl.principal).collect();
    let (before, after): (BTreeSet<&str>, BTreeSet<&str>) = (denied(name), denied(new_name));
    for principal in before.difference(&after) {
        message(&format!(
            "warning: {principal} is denied reading {name}, but not {new_name}; to keep the deny, run `carnax acl add \
             '{principal}' --deny read:topic/{new_name}`"
        ));
    }
}

fn row(topic: &DeletedTopic) -> Vec<String> {
    vec![
        topic.name.to_string(),
        topic.partitions.to_string(),
        HumanBytes(topic.bytes).to_string(),
        Utc(topic.deleted).to_string(),
        Utc(topic.expires).to_string(),
        topic.topic_id.to_string(),
    ]
}
