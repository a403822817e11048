//! Frees the once key of a job whose record an erasure or key compaction has removed.
//!
//! The metadata nodes do not know which records exist. So when an append or a lookup meets a held key, the frontend reads the
//! records in which its job waits.
//!
//! Design: `docs/dev/design/deduplication.md`.

use carnax_core::id::{MessageId, TopicId};
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::topics::TopicsByName;
use carnax_rpc::{FindOnceRecords, LeasedRange, OnceKey, level};
use futures::future::BoxFuture;

use super::QueueEngine;
use super::page::{BYTES_MAX, containing};
use super::read::read_leased;
use crate::append::Appended;
use crate::append::accept::deduplication::Deduplication;
use crate::append::accept::{Accept, AppendRequest};
use crate::fetch::respond::ResponseLimit;

impl QueueEngine {
    /// As [`Accept::append`], for a request that can have a once key. Refuses records that do not fit into a response with
    /// this limit.
    pub fn append<'a>(
        &'a self,
        accept: &'a Accept,
        mut request: AppendRequest,
        limit: Option<ResponseLimit>,
    ) -> BoxFuture<'a, Result<(Appended, TopicsByName), Problem>> {
        Box::pin(async move {
            let (appended, topics) = accept.append_readable(&request, limit).await?;
            if let Deduplication::Once { once, lost, .. } = &mut request.deduplication
                && let Some(first) = appended.slices.first().filter(|_| appended.duplicate)
            {
                *lost = self.lost_records(first.topic, *once).await?;
                if !lost.is_empty() {
                    return accept.append_readable(&request, limit).await;
                }
            }
            Ok((appended, topics))
        })
    }

    /// The records in which the holder of a key waits, if all of them are gone. The caller learns nothing of their contents.
    pub(super) fn lost_records(
        &self,
        topic: TopicId,
        once: OnceKey,
    ) -> BoxFuture<'_, Result<Vec<MessageId>, Problem>> {
        Box::pin(async move {
            let (client, mut lost) = (&self.components.client, Vec::new());
            if !client.has_level(level::JOB_IDENTITY).await? {
                return Ok(lost);
            }
            for messages in client.query(FindOnceRecords { topic, digest: once.digest }).await?.records {
                let range = messages.range;
                let leased = vec![LeasedRange { messages, deliveries: 0 }];
                let read = read_leased(&self.components.fetch, leased, BYTES_MAX as u64, None).await?;
                if containing(&read.holes, range).is_none() {
                    return read.error.filter(|problem| problem.code.retryable()).map_or(Ok(Vec::new()), Err);
                }
                lost.push(MessageId::new(range.on, range.from));
            }
            Ok(lost)
        })
    }
}
