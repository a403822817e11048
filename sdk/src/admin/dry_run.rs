//! Counts what a call would destroy.

use std::collections::BTreeMap;

use carnax_core::http::AlterSettingsRequest;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::group::group_request;
use super::mirror::mirror_request;
use super::queue::queue_request;
use super::table::{confirmation, table_request};
use super::transaction::transaction_request;
use super::{Admin, AlterTopic, ConfirmedColumn, QueuePosition, TableRepairStep, topic_request};
use crate::error::RequestError;
use crate::registry::deletion_path;
use crate::transport::{ApiRequest, parse};

/// A call that can destroy data. The first value is the name of its topic, group, queue, mirror, subject or transactional id.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Destruction<'a> {
    /// [`Admin::delete_topic`].
    DeleteTopic(&'a str),
    /// [`Admin::purge_topic`].
    PurgeTopic(&'a str, TopicId),
    /// [`Admin::alter_topic`], which can shorten the retention or turn key compaction on.
    AlterTopic(&'a str, &'a AlterTopic),
    /// The deletion of a partition's records before an offset.
    TrimPartition(&'a str, PartitionIndex, Offset),
    /// [`Admin::alter_settings`], which can purge deleted topics.
    AlterSettings(&'a AlterSettingsRequest),
    /// [`Admin::delete_group`].
    DeleteGroup(&'a str),
    /// [`Admin::abort_transaction`].
    AbortTransaction(&'a str, u64),
    /// [`Admin::delete_queue`].
    DeleteQueue(&'a str),
    /// [`Admin::purge_queue`].
    PurgeQueue(&'a str),
    /// [`Admin::reset_queue`].
    ResetQueue(&'a str, QueuePosition),
    /// [`Admin::drop_table`].
    DropTable(&'a str),
    /// [`Admin::rebuild_table`].
    RebuildTable(&'a str),
    /// [`Admin::repair_table`].
    RepairTable(&'a str, TableRepairStep),
    /// [`Admin::skip_damaged_table_records`].
    SkipDamagedTableRecords(&'a str),
    /// [`Admin::delete_mirror`].
    DeleteMirror(&'a str),
    /// [`Registry::delete`](crate::registry::Registry::delete), of one version or of all.
    DeleteSchemas(&'a str, Option<u32>),
    /// [`Registry::delete_permanently`](crate::registry::Registry::delete_permanently).
    DeleteSchemasPermanently(&'a str, Option<u32>),
    /// [`Admin::confirm_table_columns`], which can replace values.
    ConfirmTableColumns(&'a str, &'a [ConfirmedColumn]),
}

/// What a call would destroy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DryRun {
    /// The numbers, under names such as `records`, `bytes` or `rows`. Numbers of records are upper bounds.
    pub removes: BTreeMap<String, u64>,
    /// What the numbers do not say; for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl Admin {
    /// Counts what a call would destroy, and changes nothing. It needs the permission of that call.
    ///
    /// # Errors
    /// The error of the call if its resource does not exist; any other [`RequestError`].
    pub async fn dry_run(&self, call: Destruction<'_>) -> Result<DryRun, RequestError> {
        let mut request = call.request()?;
        // Unlike the parameter `dry_run`, a path cannot be ignored by a server that lacks the feature.
        request.path.insert_str(0, "/dry-run");
        self.send(&request, true).await?.json()
    }
}

impl Destruction<'_> {
    fn request(self) -> Result<ApiRequest, RequestError> {
        let delete = |path: String| Ok(ApiRequest::new(Method::DELETE, path));
        match self {
            Self::DeleteTopic(topic) => topic_request(Method::DELETE, topic, ""),
            Self::PurgeTopic(topic, id) => {
                delete(format!("/v1/deleted-topics/{}/{id}", parse::<TopicName>(topic)?))
            }
            Self::AlterTopic(topic, change) => topic_request(Method::PATCH, topic, "")?.json(&change.request),
            Self::TrimPartition(topic, partition, before) => topic_request(
                Method::DELETE,
                topic,
                &format!("/partitions/{partition}/records?before={before}"),
            ),
            Self::AlterSettings(change) => {
                ApiRequest::new(Method::PATCH, "/v1/cluster/settings").json(change)
            }
            Self::DeleteGroup(group) => group_request(Method::DELETE, group, ""),
            Self::AbortTransaction(id, number) => {
                transaction_request(Method::POST, id, "/abort")?.json(&json!({ "number": number }))
            }
            Self::DeleteQueue(queue) => queue_request(Method::DELETE, queue, ""),
            Self::PurgeQueue(queue) => queue_request(Method::POST, queue, "/purge"),
            Self::ResetQueue(queue, to) => {
                queue_request(Method::POST, queue, "/reset")?.json(&json!({ "to": to }))
            }
            Self::DropTable(topic) => table_request(Method::DELETE, topic, ""),
            Self::RebuildTable(topic) => table_request(Method::POST, topic, "/rebuild"),
            Self::ConfirmTableColumns(topic, columns) => confirmation(topic, columns),
            Self::RepairTable(topic, step) => table_request(Method::POST, topic, "/repair")?.json(&step),
            Self::SkipDamagedTableRecords(topic) => table_request(Method::POST, topic, "/skip-damaged"),
            Self::DeleteMirror(name) => Ok(mirror_request(Method::DELETE, name, "")),
            Self::DeleteSchemas(subject, version) => {
                delete(format!("/registry{}", deletion_path(subject, version)))
            }
            Self::DeleteSchemasPermanently(subject, version) => {
                delete(format!("/registry{}?permanent=true", deletion_path(subject, version)))
            }
        }
    }
}
