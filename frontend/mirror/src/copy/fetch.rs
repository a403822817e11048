//! Fetches partitions from one broker, and submits their records to the append pipeline.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::segment::PartitionBatches;
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_frontend_log::append::accept::copy::PartitionCopy;
use carnax_kafka::KafkaError;
use carnax_kafka::client::records::FetchedPartition;
use carnax_rpc::mirror::UnitCopy;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::batches::{Copied, convert};
use super::cursor::{Cursor, Obstacle};
use crate::part::{Part, shortened};
use crate::source::{FetchLimits, Source};

const WAIT: Duration = Duration::from_millis(500);
/// For the responses that a frontend waits for.
const RESPONSES_BYTES: usize = 32 * 1024 * 1024;

/// The memory of all mirrors in a frontend.
#[derive(Debug)]
pub(crate) struct Memory {
    responses: Arc<Semaphore>,
    appends: Arc<Semaphore>,
    /// Leaves half of `appends` to clients.
    share: Arc<Semaphore>,
    share_bytes: usize,
}

/// What a fetch has found in a partition.
pub(super) struct Fetched {
    /// Behind the submitted records.
    pub(super) cursor: Cursor,
    /// A time, and an offset above all records that the source had acknowledged by then.
    pub(super) end: Option<(Timestamp, Offset)>,
    pub(super) bytes: usize,
    pub(super) obstacle: Option<Obstacle>,
    pub(super) commit: Option<BoxFuture<'static, Result<(), Problem>>>,
}

impl Memory {
    pub(crate) fn new(appends: Arc<Semaphore>) -> Self {
        let share_bytes = appends.available_permits() / 2;
        let [responses, share] = [RESPONSES_BYTES, share_bytes].map(|bytes| Arc::new(Semaphore::new(bytes)));
        Self { responses, appends, share, share_bytes }
    }
}

/// Cancellation: the records may still be committed.
pub(super) async fn fetch(part: &Part, broker: i32, cursors: Vec<Cursor>, bytes: usize) -> Vec<Fetched> {
    let memory = &part.mirrors.memory;
    let _response = acquire(&memory.responses, bytes).await;
    let positions = Vec::from_iter(cursors.iter().map(|cursor| cursor.position.clone()));
    let mut all = Vec::from_iter(cursors.into_iter().map(|cursor| Fetched {
        cursor,
        end: None,
        bytes: 0,
        obstacle: None,
        commit: None,
    }));
    let asked = part.now();
    let request = async {
        let source = part.source().await?;
        let response = source
            .fetch(broker, &positions, FetchLimits { wait: WAIT, bytes, partition_bytes: bytes })
            .await?;
        Ok::<_, Problem>((source, response))
    };
    let (source, response) = match request.await {
        Ok(answered) => answered,
        Err(problem) => {
            all.iter_mut().for_each(|one| one.obstacle = Some(Obstacle::Failure(problem.clone())));
            return all;
        }
    };
    all.iter_mut().zip(&response).for_each(|(one, partition)| one.note(&source, partition, asked));
    let bytes = all.iter().map(|one| one.bytes).sum::<usize>().min(memory.share_bytes);
    if bytes == 0 {
        return all;
    }
    let share = Arc::new(acquire(&memory.share, bytes).await);
    let permit = acquire(&memory.appends, bytes).await;
    let (mut copies, mut owners) = (Vec::new(), Vec::new());
    run_blocking(|| {
        for (rank, (one, partition)) in
            all.iter_mut().zip(&response).filter(|(one, _)| one.bytes > 0).enumerate()
        {
            match convert(partition, one.cursor.offset(), one.cursor.recent) {
                Ok(copied) if !copied.batches.is_empty() => {
                    copies.push(one.advance(part, partition, copied));
                    owners.push(one);
                }
                // Only the first partition with records is sure to get a whole batch.
                Ok(_) if rank > 0 => {}
                Ok(_) => {
                    one.obstacle = Some(Obstacle::Unreadable("no whole batch at this offset".to_owned()))
                }
                Err(reason) => one.obstacle = Some(Obstacle::Unreadable(shortened(reason))),
            }
        }
    });

    for (one, commit) in owners.into_iter().zip(part.mirrors.accept.submit_copies(copies, permit).await) {
        let share = Arc::clone(&share);
        one.commit = Some(commit.inspect(|_| drop(share)).boxed());
    }
    all
}

impl Fetched {
    /// Takes everything from a response except for its records.
    fn note(&mut self, source: &Source, partition: &FetchedPartition, asked: Timestamp) {
        let Cursor { position, replica, .. } = &mut self.cursor;
        // A follower may be behind.
        let is_leader = replica.is_none();
        if let Err(error) =
            source.check(partition.error, format_args!("{}/{}", position.topic, position.partition))
        {
            self.obstacle = Some(match partition.error.known() {
                Some(KafkaError::OffsetOutOfRange) if is_leader => Obstacle::OutOfRange,
                Some(KafkaError::CorruptMessage) if is_leader => {
                    Obstacle::Unreadable(shortened(error.to_string()))
                }
                _ => Obstacle::Failure(error.into()),
            });
            return;
        }
        self.bytes = partition.records.as_ref().map_or(0, |records| records.len());
        if is_leader {
            self.end = u64::try_from(partition.high_watermark).ok().map(|end| (asked, Offset(end)));
            *replica =
                (partition.preferred_read_replica >= 0).then_some((partition.preferred_read_replica, asked));
        }
    }

    fn advance(&mut self, part: &Part, partition: &FetchedPartition, copied: Copied) -> PartitionCopy {
        let (base, source_end) = (self.cursor.offset(), Offset(partition.high_watermark.unsigned_abs()));
        (self.cursor.position.offset, self.cursor.epoch) = (copied.next.as_i64(), copied.epoch);
        self.cursor.may_skip_to = Offset::ZERO;
        PartitionCopy {
            base,
            copy: UnitCopy {
                mirror: part.id.mirror,
                epoch: copied.epoch,
                source_end,
                batches: copied.stamps(),
                holes: copied.holes,
            },
            has_delivery_times: copied.schedule_blocks > 0,
            part: PartitionBatches {
                on: self.cursor.on,
                batches: copied.batches,
                encoded_by_frontend: false,
            },
        }
    }
}

async fn acquire(memory: &Arc<Semaphore>, bytes: usize) -> OwnedSemaphorePermit {
    let permit = Arc::clone(memory).acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX)).await;
    permit.expect("the semaphore is never closed")
}
