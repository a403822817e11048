//! Builds the records for the dead-letter topic.

use bytes::Bytes;
use carnax_core::http::dead_letter_header;
use carnax_core::id::{MessageId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::record::{BatchBuilder, Header, NewRecord, Record};
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::Budget;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_log::append::json_body::atomic::AtomicRecord;
use carnax_frontend_log::append::json_body::{RequestRecord, ValueKind};
use carnax_frontend_log::append::packed_headers::PackedHeaders;
use carnax_frontend_log::queue::read::{LeasedRead, damaged_until};
use carnax_rpc::{DEAD_LETTER_ERROR, DeadLetters, DeadRange, MessageRange};

use super::BYTES_MAX;

/// The copies of dead messages.
pub(super) struct Copies<'a> {
    letters: &'a DeadLetters,
    topic: &'a Topic,
    bytes: usize,
    pub(super) records: Vec<AtomicRecord>,
    /// The message of each record.
    pub(super) originals: Vec<Option<MessageId>>,
    /// The messages that have a record.
    pub(super) copied: Vec<MessageRange>,
    /// The number of records without the content of their message.
    pub(super) omitted: u64,
    /// The messages that the queue keeps instead: damaged ones, and those for which the topic accepts no record at all.
    pub(super) dropped: Vec<MessageRange>,
    /// The messages for a later append.
    pub(super) left: Vec<MessageRange>,
}

impl<'a> Copies<'a> {
    /// A damaged message gets no letter: an operator can repair damage, but a letter without content can never be redriven.
    pub(super) fn of(
        letters: &'a DeadLetters,
        topic: &'a Topic,
        read: &LeasedRead,
        budget: &mut Budget,
    ) -> Self {
        let mut copies = Self {
            letters,
            topic,
            bytes: 0,
            records: Vec::new(),
            originals: Vec::new(),
            copied: Vec::new(),
            omitted: 0,
            dropped: read.damaged.clone(),
            left: Vec::new(),
        };
        for records in &read.partitions {
            let taken = records.for_each(budget, |offset, _, record| {
                let has_space = copies.bytes < BYTES_MAX;
                if has_space {
                    copies.add(records.on, offset, record);
                }
                has_space
            });
            let taken = taken.unwrap_or_else(|problem| {
                let end = damaged_until(&problem);
                copies.dropped.extend(records.within(Offset::ZERO..end));
                end
            });
            copies.left.extend(records.within(taken..Offset::MAX));
        }
        copies
    }

    fn add(&mut self, on: TopicPartition, offset: Offset, record: &Record) {
        let ranges = &self.letters.ranges;
        let dead = &ranges
            [ranges.partition_point(|dead| (dead.messages.range.on, dead.messages.range.to) <= (on, offset))];
        let mut origin = self.origin(dead, offset);
        // A compacted topic needs a key. This one replaces no other dead letter.
        let own_key = self
            .topic
            .compacted
            .then(|| format!("{}/{}/{}/{offset}", self.letters.queue, dead.messages.topic, on.partition));
        let own_key = own_key.as_deref().map(str::as_bytes);
        let error = self.letters.errors.get(on, offset).map(|text| header(DEAD_LETTER_ERROR, text));
        // The error text is the first to be left out.
        let build = |key, value, headers: &[Header]| {
            self.record(key, value, &[headers, error.as_slice()].concat())
                .or_else(|| self.record(key, value, headers))
        };
        let headers = [record.headers.as_slice(), origin.as_slice()].concat();
        let whole = build(record.key.as_deref().or(own_key), record.value.as_deref(), &headers);
        let is_whole = whole.is_some();
        let copy = whole.or_else(|| {
            origin.push(header(dead_letter_header::OMITTED, "too_large"));
            // Not a tombstone, which compaction would remove.
            build(own_key, Some(b"".as_slice()), &origin)
        });
        let ranges = if copy.is_some() { &mut self.copied } else { &mut self.dropped };
        let to = Offset(offset.0 + 1);
        match ranges.last_mut() {
            Some(last) if (last.on, last.to) == (on, offset) => last.to = to,
            _ => ranges.push(MessageRange { on, from: offset, to }),
        }
        if let Some(record) = copy {
            self.bytes += record.bytes();
            self.omitted += u64::from(!is_whole);
            self.originals.push(Some(MessageId::new(on, offset)));
            self.records.push(AtomicRecord {
                topic: self.topic.name.clone(),
                topic_id: Some(self.topic.id),
                record,
            });
        }
    }

    fn origin(&self, dead: &DeadRange, offset: Offset) -> Vec<Header> {
        vec![
            header(dead_letter_header::QUEUE, self.letters.queue.as_str()),
            header(dead_letter_header::TOPIC, dead.messages.topic.as_str()),
            header(dead_letter_header::PARTITION, &dead.messages.range.on.partition.to_string()),
            header(dead_letter_header::OFFSET, &offset.to_string()),
            header(dead_letter_header::DELIVERIES, &dead.deliveries.to_string()),
            header(dead_letter_header::REASON, dead.reason.as_str()),
        ]
    }

    /// A record that shares no memory with its batch; `None` if it exceeds a limit of the topic. It gets the time of the
    /// append, so that retention starts then.
    fn record(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> Option<RequestRecord> {
        let new = NewRecord { timestamp: Timestamp::EPOCH, key, value, headers };
        BatchBuilder::new(self.topic.message_bytes_max).push(&new).ok()?;
        Some(RequestRecord {
            partition: None,
            timestamp: None,
            key: key.map(Bytes::copy_from_slice),
            value: value.map(Bytes::copy_from_slice),
            kind: ValueKind::DeadLetter,
            headers: PackedHeaders::new(headers),
        })
    }
}

fn header(name: &'static str, value: &str) -> Header {
    Header { key: Bytes::from_static(name.as_bytes()), value: Some(Bytes::copy_from_slice(value.as_bytes())) }
}
