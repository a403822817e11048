//! Atomic appends to many topics and partitions, with conditions, group offsets and acknowledgements of queue messages.

mod appended;
mod expiring_key;
mod request;
mod send;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use carnax_core::id::PartitionIndex;
use carnax_core::name::{IdempotencyKey, MemberId};
use carnax_core::offset::Offset;
use carnax_core::record::Compression;
use carnax_core::topic::TopicName;

use crate::client::Client;
use crate::error::RequestError;
use crate::record::Record;
use crate::transport::parse;

pub use carnax_core::http::{
    AppendCondition, AppendGroupOffsets, AppendHead, AppendPart, AtomicAppendResponse, AtomicAppendResult,
    OffsetMove,
};
pub use carnax_core::name::FencingToken;

pub use appended::Appended;
pub(crate) use request::append_request;

/// The receipt of a message that a test has made up.
pub(crate) const TEST_RECEIPT: &str = "test-message";

/// An append of records to any topics and partitions. It succeeds or fails as a whole. It can have conditions, and can
/// commit offsets of a group or acknowledge messages of a queue.
///
/// Records with a key go to the same partitions as those of a producer. All records of a topic that have neither a key
/// nor a partition go to one partition. Records of a partition are stored contiguously, in the order in which they were
/// added.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// use carnax::error::ErrorCode;
/// use carnax::record::{Offset, PartitionIndex};
/// use carnax::Record;
///
/// let result = client
///     .append()
///     .to("orders", Record::new("paid").with_key("order-7"))
///     .to("audit", Record::new("order 7 was paid"))
///     .expect_next_offset("ledger", PartitionIndex(0), Offset(41))
///     .send()
///     .await;
/// match result {
///     Ok(response) => println!("stored in {} partitions", response.results.len()),
///     Err(error) if error.is(ErrorCode::ConditionFailed) => println!("the next offset is {:?}", error.actual()),
///     Err(error) => return Err(error),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "records are appended only by `send`"]
pub struct AtomicAppend {
    client: Client,
    records: Vec<TopicRecord>,
    conditions: BTreeMap<(TopicName, PartitionIndex), AppendCondition>,
    group: Option<AppendGroupOffsets>,
    /// Receipts of queue messages.
    ack: Vec<String>,
    idempotency: Idempotency,
    once: Option<String>,
    once_for: Option<Duration>,
    once_until_start: bool,
    /// The queue that must read the records.
    reader: Option<String>,
    compression: Compression,
    /// The error of the first invalid argument, which `send` returns.
    invalid: Option<RequestError>,
}

#[derive(Debug, Clone)]
struct TopicRecord {
    topic: TopicName,
    record: Record,
}

#[derive(Debug, Clone)]
enum Idempotency {
    RandomKey,
    Key(IdempotencyKey),
    /// A repeated request fails because the group offsets have moved.
    GroupOffsets,
}

impl Client {
    /// Starts an atomic append to any topics and partitions.
    pub fn append(&self) -> AtomicAppend {
        AtomicAppend {
            client: self.clone(),
            records: Vec::new(),
            conditions: BTreeMap::new(),
            group: None,
            ack: Vec::new(),
            idempotency: Idempotency::RandomKey,
            once: None,
            once_for: None,
            once_until_start: false,
            reader: None,
            compression: Compression::None,
            invalid: None,
        }
    }
}

impl AtomicAppend {
    /// Adds a record.
    pub fn to(mut self, topic: impl AsRef<str>, record: Record) -> Self {
        if let Some(topic) = self.parse(topic.as_ref()) {
            self.records.push(TopicRecord { topic, record });
        }
        self
    }

    /// Adds a record for a partition, regardless of its key.
    pub fn to_partition(self, topic: impl AsRef<str>, partition: PartitionIndex, record: Record) -> Self {
        self.to(topic, record.to_partition(partition))
    }

    /// Requires that the next record of a partition gets this offset. Otherwise, the append fails with
    /// `condition_failed` and the actual offset. The append need not write to this partition. A later call for the same
    /// partition replaces the offset.
    pub fn expect_next_offset(
        self,
        topic: impl AsRef<str>,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Self {
        self.condition(topic.as_ref(), partition, |condition| condition.expected_next_offset = Some(offset))
    }

    /// Requires that a partition has this fencing token. Otherwise, the append fails with `condition_failed` and the
    /// actual token.
    pub fn fencing_token(
        mut self,
        topic: impl AsRef<str>,
        partition: PartitionIndex,
        token: impl AsRef<str>,
    ) -> Self {
        match self.parse(token.as_ref()) {
            Some(token) => {
                self.condition(topic.as_ref(), partition, |condition| condition.fencing_token = Some(token))
            }
            None => self,
        }
    }

    /// Commits offsets of a group together with the records. A later call replaces the offsets.
    ///
    /// The append fails with `condition_failed` unless each offset has its expected value. It fails with
    /// `unknown_member`, `fenced` or `not_owner` unless the member owns the partitions in this epoch; without a member,
    /// the partitions must have no owner.
    ///
    /// Members of a group use [`GroupConsumer::process`](crate::GroupConsumer::process) instead. Other callers, such as
    /// a function that runs when new records arrive, get exactly-once results as follows:
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    ///
    /// use carnax::append::OffsetMove;
    /// use carnax::consumer::Start;
    /// use carnax::error::ErrorCode;
    /// use carnax::record::PartitionIndex;
    /// use carnax::Record;
    ///
    /// let partition = PartitionIndex(3);
    /// let offsets = client.admin().group_offsets("billing", &["orders"]).await?.offsets;
    /// let committed = offsets.iter().find(|offset| offset.partition == partition).ok_or("partition not found")?;
    /// let start = committed.offset.unwrap_or(committed.log_start_offset);
    /// let mut consumer = client.consumer("orders").partitions([partition]).start(Start::Offset(start)).build().await?;
    /// let orders = consumer.poll(500, Duration::ZERO).await?;
    /// if let (false, Some(to)) = (orders.is_empty(), consumer.position(partition)) {
    ///     let topic = committed.topic.clone();
    ///     let topic_id = Some(committed.topic_id);
    ///     let offset = OffsetMove { topic, topic_id, partition, from: committed.offset, to };
    ///     let mut append = client.append().commit_offsets("billing", None, [offset]);
    ///     for order in orders {
    ///         append = append.to("invoices", Record::new(order.value.unwrap_or_default()));
    ///     }
    ///     match append.send().await {
    ///         Ok(_) => println!("invoices stored, orders before offset {to} complete"),
    ///         // Another call, or an earlier attempt of this one, has committed the offset: start again.
    ///         Err(error) if error.is(ErrorCode::ConditionFailed) => println!("no invoice stored"),
    ///         Err(error) => return Err(error.into()),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn commit_offsets(
        mut self,
        group: impl AsRef<str>,
        member: Option<(MemberId, u32)>,
        moves: impl IntoIterator<Item = OffsetMove>,
    ) -> Self {
        if let Some(group) = self.parse(group.as_ref()) {
            let (member, epoch) = member.unzip();
            let offsets = moves.into_iter().collect();
            self.group = Some(AppendGroupOffsets { group, member, epoch, offsets });
        }
        self
    }

    /// Acknowledges up to 1,000 messages of one queue together with the records, which therefore exist exactly once.
    /// The append fails with `lease_lost` if one of the messages is finished, was released, was cancelled, or was leased again. It
    /// needs no records.
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
    /// for order in client.queue("billing").receive().send().await?.messages {
    ///     let invoice = carnax::Record::new(order.value.unwrap_or_default());
    ///     client.append().to("invoices", invoice).ack([order.receipt]).send().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn ack<T: Into<String>>(mut self, receipts: impl IntoIterator<Item = T>) -> Self {
        self.ack.extend(receipts.into_iter().map(Into::into));
        self
    }

    /// Sets the idempotency key (default: a random one, for the retries of this call). Within the idempotency window of the cluster (by default one hour),
    /// only one append with this key is accepted, from any client.
    ///
    /// A repeated append must be identical: the same records in the same order, each with a timestamp
    /// ([`Record::with_time`]) and without [`Record::deliver_after`], and an unchanged partition count. A different request
    /// with the same key fails with `body_mismatch`.
    pub fn idempotency_key(mut self, key: impl AsRef<str>) -> Self {
        if let Some(key) = self.parse(key.as_ref()) {
            self.idempotency = Idempotency::Key(key);
        }
        self
    }

    /// Stores the only record of the append unless its topic has had one with this key, from any client. A repeat gets
    /// the first response, with `duplicate` set, even if its record differs.
    ///
    /// The key has 1 to 1,024 bytes.
    pub fn once(mut self, key: impl AsRef<str>) -> Self {
        self.once = Some(key.as_ref().to_owned());
        self
    }

    /// Sets how long the key of [`once`](Self::once) lasts after the record is due: 1 s to 366 days (default: 24 hours).
    /// It always lasts while its job is pending, and ends if the job is given up. With zero, it ends with the job.
    pub fn once_for(mut self, duration: Duration) -> Self {
        self.once_for = Some(duration);
        self
    }

    /// Ends the key of [`once`](Self::once) when its job starts. This cannot be combined with [`once_for`](Self::once_for).
    pub fn once_until_start(mut self) -> Self {
        self.once_until_start = true;
        self
    }

    /// Lets the append fail unless a queue reads its topics.
    pub(crate) fn read_by(mut self, queue: &str) -> Self {
        self.reader = Some(queue.to_owned());
        self
    }

    /// Omits the idempotency key, which the cluster would have to store. The caller must commit group offsets, and must
    /// handle the error of a repeated request.
    pub(crate) fn idempotent_by_group_offsets(mut self) -> Self {
        self.idempotency = Idempotency::GroupOffsets;
        self
    }

    /// Sets the compression of record batches (default: none).
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    fn parse<T: FromStr<Err: std::fmt::Display>>(&mut self, text: &str) -> Option<T> {
        match parse(text) {
            Ok(value) => Some(value),
            Err(error) => {
                self.invalid.get_or_insert(error);
                None
            }
        }
    }

    fn condition(
        mut self,
        topic: &str,
        partition: PartitionIndex,
        set: impl FnOnce(&mut AppendCondition),
    ) -> Self {
        if let Some(topic) = self.parse::<TopicName>(topic) {
            let empty = AppendCondition {
                topic: topic.clone(),
                topic_id: None,
                partition,
                expected_next_offset: None,
                fencing_token: None,
            };
            set(self.conditions.entry((topic, partition)).or_insert(empty));
        }
        self
    }
}
