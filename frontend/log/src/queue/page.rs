//! Reads the records of a page of messages, for a list or a redrive.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::dead_letter_header;
use carnax_core::id::MessageId;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::cpu_bound::{Budget, with_records};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    LeasedRange, ListedRange, MessageHistory, MessagePosition, MessageRange, MessageState, QueueConfig,
    QueueDescription, ReadableRange,
};
use futures::future::BoxFuture;

use crate::fetch::Fetch;
use crate::fetch::memory::MemoryPermit;
use crate::queue::read::{LeasedRead, damaged_until, read_leased};

/// A page ends with the record that reaches this size.
pub(super) const BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug)]
pub struct Page {
    /// One for each of the first offsets.
    pub entries: Vec<Entry>,
    /// Whether later offsets were not read.
    pub is_cut: bool,
    pub memory: Option<MemoryPermit>,
}

#[derive(Debug)]
pub struct Entry {
    pub position: MessagePosition,
    pub range: MessageRange,
    pub history: MessageHistory,
    pub content: Content,
}

#[derive(Debug)]
pub enum Content {
    Record(Record),
    Damaged,
    /// There is no record before this offset.
    Hole(Offset),
}

/// The topics with the messages of a state, sorted. As in a receive, the caller need not read those of share consumers.
///
/// # Errors
/// `forbidden`.
pub fn readable_topics(
    queue: &QueueDescription,
    state: MessageState,
    caller: &Caller,
) -> Result<Vec<TopicName>, Problem> {
    let check = |topic: &TopicName| caller.check(Operation::Read, Resource::Topic(topic.as_str()));
    let own = queue.topics.iter().filter(|topic| !topic.implicit || check(&topic.name).is_ok());
    let mut topics: Vec<TopicName> = own.map(|topic| topic.name.clone()).collect();
    if state == MessageState::Dead {
        topics.extend(queue.config.get(QueueConfig::DEAD_LETTER_TOPIC).and_then(|name| name.parse().ok()));
    }
    topics.iter().try_for_each(check)?;
    topics.sort_unstable();
    Ok(topics)
}

/// The single messages of a range.
pub(super) fn messages(
    ReadableRange { topic, range, .. }: &ReadableRange,
) -> impl Iterator<Item = (MessagePosition, MessageRange)> {
    (range.from.0..range.to.0).map(|offset| {
        let position =
            MessagePosition { topic: topic.clone(), partition: range.on.partition, offset: Offset(offset) };
        (position, MessageRange { on: range.on, from: Offset(offset), to: Offset(offset + 1) })
    })
}

pub(super) fn containing(ranges: &[MessageRange], message: MessageRange) -> Option<&MessageRange> {
    ranges.iter().find(|range| (range.from..range.to).contains(&message.from) && range.on == message.on)
}

impl Page {
    /// Counts as a fetch for quotas and usage.
    ///
    /// # Errors
    /// The errors of a fetch, if not even the first message can be read.
    pub fn read<'a>(
        fetch: &'a Fetch,
        ranges: &'a [ListedRange],
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<Self, Problem>> {
        Box::pin(async move {
            let Some(first) = ranges.first() else {
                return Ok(Self { entries: Vec::new(), is_cut: false, memory: None });
            };
            let topic = fetch.topics.get(&first.messages.topic).await?;
            fetch.quotas.charge_fetch_request(caller.account(), [&*topic])?;
            let leased =
                ranges.iter().map(|listed| LeasedRange { messages: listed.messages.clone(), deliveries: 0 });
            let read = read_leased(fetch, leased.collect(), BYTES_MAX as u64, caller.account()).await?;
            for records in &read.partitions {
                let count = records.within(Offset::ZERO..Offset::MAX).map(|range| range.count()).sum();
                fetch.count_records(count, records.fetched.bytes(), caller.account(), &records.topic);
            }
            let entries = with_records(|budget| entries(ranges, &read, budget));
            if entries.is_empty() {
                return Err(read.error.unwrap_or_else(|| {
                    Problem::new(
                        ErrorCode::TooManyRequests,
                        "messages deleted while they were read: try again",
                    )
                }));
            }
            let listed: u64 = ranges.iter().map(|listed| listed.messages.range.count()).sum();
            Ok(Self { is_cut: (entries.len() as u64) < listed, entries, memory: read.memory })
        })
    }
}

impl Entry {
    pub fn id(&self) -> MessageId {
        MessageId::new(self.range.on, self.range.from)
    }

    /// The position after which a list continues, which passes a whole hole.
    pub fn last_position(&self) -> MessagePosition {
        let offset =
            if let Content::Hole(end) = self.content { Offset(end.0 - 1) } else { self.position.offset };
        MessagePosition { offset, ..self.position.clone() }
    }

    pub fn record(&self) -> Option<&Record> {
        if let Content::Record(record) = &self.content { Some(record) } else { None }
    }

    /// A header that the last death has added. A message can be the dead letter of another queue.
    pub fn letter_header(&self, name: &str) -> Option<&str> {
        let headers = &self.record()?.headers;
        let first = headers.iter().rposition(|header| header.key == dead_letter_header::QUEUE)?;
        let header = headers[first..].iter().find(|header| header.key == name)?;
        std::str::from_utf8(header.value.as_deref()?).ok()
    }
}

fn entries(ranges: &[ListedRange], read: &LeasedRead, budget: &mut Budget) -> Vec<Entry> {
    let (mut found, mut damaged, mut bytes) = (BTreeMap::new(), read.damaged.clone(), 0);
    for records in &read.partitions {
        let taken = records.for_each(budget, |offset, _, record| {
            let headers = record.headers.iter().flat_map(|header| header.value.iter().chain([&header.key]));
            let fields = record.key.iter().chain(&record.value).chain(headers);
            bytes += fields.map(|field| size_of_val(field) + field.len()).sum::<usize>();
            found.insert((records.on, offset), detached(record));
            bytes < BYTES_MAX
        });
        if let Err(problem) = taken {
            damaged.extend(records.within(Offset::ZERO..damaged_until(&problem)));
        }
        if bytes >= BYTES_MAX {
            break;
        }
    }
    let mut entries = Vec::new();
    for listed in ranges {
        for (position, range) in messages(&listed.messages) {
            let content = match (found.remove(&(range.on, range.from)), containing(&read.holes, range)) {
                (Some(record), _) => Content::Record(record),
                (None, Some(hole)) => Content::Hole(hole.to),
                (None, None) if containing(&damaged, range).is_some() => Content::Damaged,
                (None, None) => return entries,
            };
            entries.push(Entry { position, range, history: listed.history, content });
        }
    }
    entries
}

/// A copy that does not keep its decompressed batch in memory.
fn detached(record: &Record) -> Record {
    let mut copy = record.clone();
    let headers = copy.headers.iter_mut().flat_map(|header| header.value.iter_mut().chain([&mut header.key]));
    for field in copy.key.iter_mut().chain(&mut copy.value).chain(headers) {
        *field = field.to_vec().into();
    }
    copy
}
