//! Reads the delivery times that the metadata nodes have not kept.
//!
//! Design: `docs/dev/design/scheduled-jobs.md`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::with_records;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_platform::log_repeated;
use carnax_rpc::schedule::{DeliveryTime, UnreadBlock, delivery_time};
use carnax_rpc::{LeasedRange, MessageRange, ReadableRange};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, select_ok};

use super::QueueEngine;
use super::read::{damaged_until, read_leased};
use crate::append::accept::delivery_times::OpenBlock;
use crate::fetch::Fetch;

type Refill = Shared<BoxFuture<'static, Result<(), Problem>>>;
/// The running refills by queue, partition and block, so that concurrent receives share them.
pub(super) type Refills = Arc<Mutex<BTreeMap<(GroupName, TopicPartition, Offset), Refill>>>;

impl QueueEngine {
    /// Starts to refill blocks, which continues without the caller. The result is ready when one has succeeded, or all have
    /// failed.
    pub(super) fn refill(
        &self,
        queue: &GroupName,
        blocks: Vec<UnreadBlock>,
    ) -> impl Future<Output = Result<(), Problem>> + use<> {
        let refills: Vec<Refill> = blocks.into_iter().map(|block| self.start_refill(queue, block)).collect();
        async move { if refills.is_empty() { Ok(()) } else { select_ok(refills).await.map(drop) } }
    }

    fn start_refill(&self, queue: &GroupName, unread: UnreadBlock) -> Refill {
        let key = (queue.clone(), unread.on, unread.block.base());
        let mut running = self.refills.lock().unwrap_or_else(PoisonError::into_inner);
        let start = || {
            let (fetch, client) = (Arc::clone(&self.components.fetch), Arc::clone(&self.components.client));
            let (refills, key, queue) = (Arc::clone(&self.refills), key.clone(), queue.clone());
            let task = self.tasks.spawn(async move {
                let refill = async {
                    let Some(OpenBlock { times, bytes }) = read_times(&fetch, &unread).await? else { return Ok(()) };
                    let command = unread.refill(queue.clone(), times, bytes);
                    client.idempotent_command(command).await.map(drop).map_err(CommandError::into_problem)
                };
                let result = Box::pin(refill).await;
                refills.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
                if let Err(error) = &result {
                    log_repeated!(warn, %error, %queue, "failed to read the times of scheduled messages, retrying");
                }
                result
            });
            task.map(|result| result.map_err(|error| Problem::new(ErrorCode::Internal, error))?)
                .boxed()
                .shared()
        };
        running.entry(key.clone()).or_insert_with(start).clone()
    }
}

/// The times of all records of a block that still exist; `None` if a trim or a deletion has changed the block.
async fn read_times(
    fetch: &Fetch,
    UnreadBlock { topic, on, block, .. }: &UnreadBlock,
) -> Result<Option<OpenBlock>, Problem> {
    let (mut found, mut next) = (OpenBlock::default(), block.bounds().start);
    while let Some(first) = block.ranges(next).next() {
        let ranges = block.ranges(next).map(|offsets| {
            let range = MessageRange { on: *on, from: offsets.start, to: offsets.end };
            LeasedRange { messages: ReadableRange { topic: topic.clone(), range, plan: None }, deliveries: 0 }
        });
        let read = read_leased(fetch, ranges.collect(), 4 * limits::FETCH_BYTES_DEFAULT, None).await?;
        let mut damaged = Vec::new();
        // Each round continues directly after what it has seen: a record that is left out would never be delivered.
        if let Some(records) = read.partitions.first() {
            let before = (found.times.len(), found.bytes);
            let taken = with_records(|budget| {
                found.times.truncate(before.0);
                found.bytes = before.1;
                records.for_each(budget, |offset, _, record| {
                    found.add(
                        offset,
                        delivery_time(&record.headers).ok().flatten().unwrap_or(block.latest()),
                        record,
                    );
                    true
                })
            });
            next = taken.unwrap_or_else(|problem| {
                damaged.extend(records.within(Offset::ZERO..damaged_until(&problem)));
                Offset::ZERO
            });
        } else {
            next = read.unread.first().map_or(Offset::MAX, |unread| unread.from);
            damaged = read.damaged;
        }
        // Damaged records end as dead letters, but not before their time.
        for offset in damaged.iter().flat_map(|range| range.from.0..range.to.0) {
            found.times.push(DeliveryTime { time: block.latest(), offset: Offset(offset), key: None });
            next = Offset(offset + 1);
        }
        if next <= first.start {
            return read.error.map_or(Ok(None), Err);
        }
    }
    Ok(Some(found))
}
