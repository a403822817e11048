//! Appends what mirrors have copied. The source has accepted the records, so topic limits, schemas and quotas do not apply.

use std::sync::Arc;

use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::segment::PartitionBatches;
use carnax_platform::requests::Cause;
use carnax_rpc::mirror::UnitCopy;
use carnax_rpc::{Condition, ConditionKind, UnitCommit};
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::{Accept, no_result};
use crate::append::submission::{Content, Submission};
use crate::append::unit::Unit;
use crate::append::writer::PendingRequest;

#[derive(Debug)]
pub struct PartitionCopy {
    pub part: PartitionBatches,
    /// The offset of the first batch at the source.
    pub base: Offset,
    pub copy: UnitCopy,
    pub has_delivery_times: bool,
}

impl Accept {
    /// Submits a unit for each partition, and returns their pending results. Waits while the queue of the pipeline is full.
    pub fn submit_copies(
        &self,
        copies: Vec<PartitionCopy>,
        memory: OwnedSemaphorePermit,
    ) -> BoxFuture<'_, Vec<impl Future<Output = Result<(), Problem>> + use<>>> {
        Box::pin(async move {
            let memory = Arc::new(memory);
            let (mut submissions, mut results) = (Vec::new(), Vec::new());
            for PartitionCopy { part, base, copy, has_delivery_times } in copies {
                let conditions =
                    vec![Condition { on: part.on, kind: ConditionKind::ExpectedNextOffset(base) }];
                let commit = UnitCommit { conditions, copy: Some(Box::new(copy)), ..UnitCommit::default() };
                let mut unit =
                    Box::new(Unit { parts: vec![part], commit, quorum: false, has_delivery_times });
                let (reply, result) = oneshot::channel();
                let marked = self.mark_scheduled(&mut unit).await;
                if marked.is_ok() {
                    let (content, memory) = (Content::Unit(unit), Arc::clone(&memory));
                    submissions.push(Submission {
                        content,
                        reply,
                        memory,
                        token: None,
                        cause: Cause::current(),
                        request: PendingRequest::default(),
                    });
                }
                results.push(async move {
                    marked?;
                    result.await.unwrap_or_else(|_| Err(no_result())).map(drop)
                });
            }
            if !submissions.is_empty() {
                // If the pipeline has stopped, each result says so.
                let _ = self.submissions.send(submissions).await;
            }
            results
        })
    }
}
