//! Frees the once key of a job whose record an erasure or key compaction has removed.
//!
//! The metadata nodes do not know which records exist. So when an append or a lookup meets a held key, the frontend reads the
//! records in which its job waits.
//!
//! Design: `docs/dev/design/deduplication.md`.

use carnax_core::id::{MessageId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::topics::TopicsByName;
use carnax_rpc::{FindOnceRecords, LeasedRange, OnceKey, ReadableRange};
use futures::FutureExt;
use futures::future::BoxFuture;

use super::QueueEngine;
use super::page::{BYTES_MAX, containing};
use super::read::{READ_TIME_MAX, read_within};
use crate::append::Appended;
use crate::append::accept::deduplication::Deduplication;
use crate::append::accept::{Accept, AppendRequest};
use crate::fetch::respond::ResponseLimit;
use crate::fetch::selected::ReadLimits;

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
                let on = TopicPartition { topic: first.topic, partition: first.partition };
                if let Some(records) = self.lost_key(MessageId::new(on, first.base_offset), *once).await? {
                    *lost = records;
                    return accept.append_readable(&request, limit).await;
                }
            }
            Ok((appended, topics))
        })
    }

    /// `None` if a job still holds its key. Otherwise, the missing records that an append must name to get the key. There are none
    /// if the key was freed or taken over in the meantime.
    pub(super) fn lost_key(
        &self,
        job: MessageId,
        once: OnceKey,
    ) -> BoxFuture<'_, Result<Option<Vec<MessageId>>, Problem>> {
        Box::pin(async move {
            let client = &self.components.client;
            let found = client.query(FindOnceRecords { topic: job.on.topic, digest: once.digest }).await?;
            let lost = self.lost_records(found.records).await?;
            Ok((found.job != Some(job) || !lost.is_empty()).then_some(lost))
        })
    }

    /// The ids of some records, if all of them are gone. The caller learns nothing of their contents.
    fn lost_records(&self, records: Vec<ReadableRange>) -> BoxFuture<'_, Result<Vec<MessageId>, Problem>> {
        Box::pin(async move {
            let mut lost = Vec::new();
            for messages in records {
                if is_as_appended(&messages) {
                    return Ok(Vec::new());
                }
                let range = messages.range;
                let leased = vec![LeasedRange { messages, deliveries: 0 }];
                // Readers that use up the quota of the topic must not stop its writers.
                let limits = ReadLimits {
                    max_bytes: BYTES_MAX as u64,
                    time: READ_TIME_MAX,
                    token: None,
                    obeys_quotas: false,
                };
                let read =
                    read_within(&self.components.fetch, leased, limits, |_, _| Offset::ZERO..Offset::ZERO);
                let read = read.boxed().await?;
                if containing(&read.holes, range).is_none() {
                    return read.error.filter(|problem| problem.code.retryable()).map_or(Ok(Vec::new()), Err);
                }
                lost.push(MessageId::new(range.on, range.from));
            }
            Ok(lost)
        })
    }
}

/// Whether the slice of a record was never rewritten, so that it still has all its records.
fn is_as_appended(ReadableRange { range, plan, .. }: &ReadableRange) -> bool {
    let slice = plan.as_ref().and_then(|plan| plan.slices.first());
    slice.is_some_and(|slice| !slice.rewritten && slice.base_offset <= range.from)
}
