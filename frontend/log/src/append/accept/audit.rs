//! Appends the frontend's own records to the audit log.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord};
use carnax_core::segment::PartitionBatches;
use carnax_platform::requests::Cause;
use carnax_rpc::{UnitCommit, audit_topic_id};
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::{Accept, no_result};
use crate::append::context::draining;
use crate::append::submission::{Content, Submission};
use crate::append::unit::Unit;
use crate::append::writer::PendingRequest;

impl Accept {
    /// Appends at least one value. It needs no quota, waits for room in the queue, and also works during a shutdown.
    ///
    /// Cancellation: the records may still be committed.
    pub fn append_audit<'a>(
        &'a self,
        values: &'a [String],
        memory: OwnedSemaphorePermit,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(async move {
            let timestamp = self.context.now().await?;
            let mut builder = BatchBuilder::new(limits::BATCH_BYTES_MAX);
            for value in values {
                let record = NewRecord { timestamp, key: None, value: Some(value.as_bytes()), headers: &[] };
                builder.push(&record).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
            }
            let batch = Batch::parse_next(&mut builder.build(Compression::None));
            let part = PartitionBatches {
                on: TopicPartition { topic: audit_topic_id(), partition: PartitionIndex(0) },
                batches: vec![batch.ok().flatten().expect("the builder returns a valid batch")],
                encoded_by_frontend: true,
            };
            let commit = UnitCommit { audit: true, ..UnitCommit::default() };
            let content = Content::Unit(Box::new(Unit {
                parts: vec![part],
                commit,
                quorum: true,
                has_delivery_times: false,
            }));
            let (reply, result) = oneshot::channel();
            let submission = Submission {
                content,
                reply,
                memory: Arc::new(memory),
                token: None,
                cause: Cause::current(),
                request: PendingRequest::default(),
            };
            self.submissions.send(vec![submission]).await.map_err(|_| draining())?;
            result.await.unwrap_or_else(|_| Err(no_result())).map(drop)
        })
    }
}
