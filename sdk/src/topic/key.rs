//! The handle of a key: its partition, and its newest record.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::partitioner::partition_of;

use super::elsewhere::{Known, Searched};
use super::scan::{Scanned, Scanner};
use crate::client::Client;
use crate::consumer::ConsumedRecord;
use crate::error::RequestError;
use crate::transport::parse;

/// The key is a part of the URL.
const KEY_BYTES_MAX: usize = 4_096;

/// The records of one key in a topic, from [`Topic::key`](crate::Topic::key).
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> anyhow::Result<()> {
/// use carnax::Record;
/// use carnax::error::ErrorCode;
///
/// let visits = client.topic("counters").key("visits");
/// loop {
///     let latest = visits.latest().await?;
///     let count: u64 = latest.as_ref().map_or(Ok(0), |record| record.json())?;
///     let since = latest.map(|record| record.offset);
///     match visits.append_if_unchanged([Record::json(&(count + 1))?], since).await {
///         Err(error) if error.is(ErrorCode::ConditionFailed) => continue,
///         result => break println!("stored at offset {}", result?),
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// **Cost.** There is no index: the server reads the partition of the key, and returns only its records. A handle and its
/// clones remember how far they have read, so keep them for keys that are used often.
///
/// **Other partitions.** Added partitions move most keys away from their records, and some Kafka clients choose partitions
/// in another way. A call that would miss a value in another partition fails with `stale_routing`, unless the handle
/// [names its partition](Self::in_partition). The topic setting `key.placement.enforced` prevents both causes. A handle
/// keeps the partition of its first request, and also fails once the key has moved, or with `topic_recreated`.
#[derive(Debug, Clone)]
pub struct Key {
    pub(super) client: Client,
    topic: String,
    bytes: Bytes,
    pub(super) named_partition: Option<PartitionIndex>,
    memory: Arc<Mutex<Memory>>,
}

/// Holds no contents of records, because they can be erased.
#[derive(Debug, Default)]
struct Memory {
    partition: Option<TopicPartition>,
    checkpoint: Option<Checkpoint>,
    searched: Searched,
}

/// The offset of the last record of the key before `end`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Checkpoint {
    pub(super) last: Option<Offset>,
    pub(super) end: Offset,
}

impl Key {
    pub(super) fn new(client: Client, topic: String, bytes: Bytes) -> Self {
        Self { client, topic, bytes, named_partition: None, memory: Arc::default() }
    }

    /// Returns a handle that reads and appends in this partition, whatever the number of partitions is.
    #[must_use]
    pub fn in_partition(self, partition: PartitionIndex) -> Self {
        Self { named_partition: Some(partition), memory: Arc::default(), ..self }
    }

    /// Returns the newest record, which can be a tombstone, or none if the key has no records or all were removed. Records
    /// behind an open transaction are not readable yet. Dropping the future has no effect.
    ///
    /// # Errors
    /// `topic_not_found`; `stale_routing` and `topic_recreated` as [described above](Self); any other [`RequestError`].
    pub async fn latest(&self) -> Result<Option<ConsumedRecord>, RequestError> {
        let scanner = self.scanner().await?;
        let last = self.find_latest(&scanner, None).await?.last;
        self.check_elsewhere(&scanner, last.as_ref().map(|record| record.offset)).await?;
        Ok(last)
    }

    /// Finds the partition with a current route: a cached one would read a partition that the key has left.
    pub(super) async fn scanner(&self) -> Result<Scanner, RequestError> {
        let (topic, bytes) = (parse(&self.topic)?, self.bytes.len());
        if bytes > KEY_BYTES_MAX {
            return Err(RequestError::invalid(format_args!(
                "key too long: {bytes} bytes, limit {KEY_BYTES_MAX}"
            )));
        }
        let route = Box::pin(self.client.refresh_route(&topic)).await?;
        let partition =
            self.named_partition.unwrap_or_else(|| partition_of(&self.bytes, route.partition_count));
        let current = TopicPartition { topic: route.topic_id, partition };
        let first = *self.memory().partition.get_or_insert(current);
        let scanner =
            Scanner { client: self.client.clone(), topic, key: self.bytes.clone(), route, partition };
        if first == current {
            return Ok(scanner);
        }
        if first.topic == current.topic {
            return Err(scanner.moved(first.partition, partition));
        }

        let detail = format!("topic {} was deleted and created again", scanner.topic);
        Err(self.client.refusal(ErrorCode::TopicRecreated, &detail, |document| {
            document.retryable = false;
            document.facts.topic = Some(scanner.topic.to_string());
            document.facts.partition = Some(partition);
        }))
    }

    /// Reads as little as the checkpoint allows. `likely` is the offset at which the caller expects the record.
    pub(super) async fn find_latest(
        &self,
        scanner: &Scanner,
        likely: Option<Offset>,
    ) -> Result<Scanned, RequestError> {
        let checkpoint = self.memory().checkpoint;
        let mut scanned = scanner.scan(checkpoint.map(|checkpoint| checkpoint.end).or(likely)).await?;
        let had_no_records = checkpoint.is_some_and(|checkpoint| checkpoint.last.is_none());
        if scanned.last.is_none() && !scanned.is_complete && !had_no_records {
            // Retention, compaction and erasure remove a record without an append.
            if let Some(offset) = checkpoint.and_then(|checkpoint| checkpoint.last) {
                scanned.last = scanner.record_at(offset).await?;
            }
            if scanned.last.is_none() {
                scanned = scanner.scan(None).await?;
            }
        }
        self.remember(Checkpoint::from(&scanned));
        Ok(scanned)
    }

    /// Fails if another partition has a value of the key that may be newer than the record at `last`. Returns none if the
    /// handle searches no other partitions.
    pub(super) async fn check_elsewhere(
        &self,
        scanner: &Scanner,
        last: Option<Offset>,
    ) -> Result<Option<Known>, RequestError> {
        if self.named_partition.is_some() || scanner.route.partition_count == 1 {
            return Ok(None);
        }

        let mut searched = self.memory().searched.clone();
        let result = Box::pin(scanner.search_elsewhere(last, &mut searched)).await;
        self.memory().searched = searched;
        result.map(Some)
    }

    pub(super) fn remember(&self, checkpoint: Checkpoint) {
        self.memory().checkpoint = Some(checkpoint);
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl From<&Scanned> for Checkpoint {
    fn from(scanned: &Scanned) -> Self {
        Self { last: scanned.last.as_ref().map(|record| record.offset), end: scanned.end }
    }
}
