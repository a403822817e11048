//! Reads of one key: fetches from its partition that leave out the records of other keys.
//!
//! There is no index of keys, so a read decodes all records of the partition after its start. A record with the
//! header `end` is the last one of its key.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::{Header, Record};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::FetchFrom;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::key_records::{KeyRecords, RecordsByKey, content_bytes};
use super::{Fetch, FetchRequest, Fetched};

/// The header of the last record of a key.
const END_HEADER: &[u8] = b"end";

/// The records of a key in the offsets that a fetch has read.
#[derive(Debug, Clone)]
pub struct KeyFilter {
    pub partition: PartitionIndex,
    /// Members of a JSON response about the other partitions that may have the key, each followed by a comma.
    pub(super) other_partitions: String,
    pub(super) records: KeyRecords,
    /// The bytes of the batches, with the records of all keys.
    pub(super) read_bytes: u64,
    /// The topic and the token for which delivered records count.
    topic: Arc<Topic>,
    token: Option<TokenId>,
}

impl KeyFilter {
    /// As [`Fetched::for_each_record`], for a fetch that has read these offsets.
    pub(super) fn for_each_record(
        &self,
        offsets: Range<Offset>,
        max_records: u32,
        mut take: impl FnMut(Offset, &Record) -> bool,
    ) -> Offset {
        let mut next_offset = offsets.start;
        for (taken, (offset, record)) in (0..).zip(self.records.iter()) {
            if taken == max_records {
                return next_offset;
            }
            next_offset = Offset(offset.0 + 1);
            if !take(*offset, record) {
                return next_offset;
            }
        }
        offsets.end
    }
}

/// The id of the events after which there is nothing to resume.
pub const END_EVENT_ID: &str = "end";

/// The header that ends the stream of a key, if the record has it.
pub(crate) fn end_header(record: &Record) -> Option<&Header> {
    record.headers.iter().find(|header| *header.key == *END_HEADER)
}

/// The last event of the stream of a key, with the value of the header as a JSON string.
pub(crate) fn end_event(header: &Header) -> String {
    let reason = header.value.as_ref().map(|value| String::from_utf8_lossy(value));
    let json = serde_json::to_string(&reason).expect("a string can always be written to memory");
    format!("id: {END_EVENT_ID}\nevent: end\ndata: {json}\n\n")
}

/// The position of an event stream of one key, used as event id. It contains the partition, because the partition of a
/// key changes when partitions are added.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyPosition {
    pub partition: PartitionIndex,
    pub next: Offset,
}

impl fmt::Display for KeyPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, self.next)
    }
}

impl FromStr for KeyPosition {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let parse = || {
            let (partition, next) = text.split_once(':')?;
            let next = next.parse().ok().map(Offset).filter(|next| *next <= Offset::MAX)?;
            Some(Self { partition: PartitionIndex(partition.parse().ok()?), next })
        };
        parse().ok_or_else(|| {
            Problem::new(ErrorCode::Malformed, "invalid Last-Event-ID: expected an event id of this stream")
        })
    }
}

impl Fetch {
    /// Fetches records with a key. Reads on until there is one, or until the wait time of the request is over.
    ///
    /// The records of the key are not counted before [`count_delivered`](Self::count_delivered).
    ///
    /// # Errors
    /// As [`fetch`](Self::fetch), unless earlier records were read without an error.
    pub fn fetch_key(&self, mut request: FetchRequest) -> BoxFuture<'_, Result<Fetched, Problem>> {
        Box::pin(async move {
            let end = Instant::now() + request.wait;
            let mut progress: Option<Fetched> = None;
            loop {
                let fetched = self.fetch_uncounted(request.clone()).await.and_then(|(fetched, topic)| {
                    let of_key =
                        fetched.of_key(&RecordsByKey::of_one_key(&fetched, &request)?, &request, topic);
                    Ok(Fetched { memory: fetched.memory, ..of_key })
                });
                let fetched = match fetched {
                    Ok(fetched) => fetched,
                    Err(problem) => return progress.ok_or(problem),
                };
                self.charge_search(&fetched);

                let now = Instant::now();
                if !fetched.key_records().is_empty() || now >= end || self.draining.is_cancelled() {
                    return Ok(fetched);
                }
                request.topic_id = Some(fetched.topic_id);
                request.from = FetchFrom::Offset(fetched.next_offset);
                request.wait = end - now;
                progress = Some(Fetched { start: fetched.next_offset, memory: None, ..fetched });
            }
        })
    }

    /// Counts the records of other keys for the byte quotas, which thus limit the work of reading a rare key.
    pub(super) fn charge_search(&self, fetched: &Fetched) {
        let Some(KeyFilter { records, read_bytes, topic, token, .. }) = &fetched.filter else { return };
        let own_bytes = records.iter().map(|(_, record)| content_bytes(record)).sum();
        self.quotas.charge_fetched_bytes(token.as_ref(), topic, read_bytes.saturating_sub(own_bytes));
    }

    /// Counts the records of a key below `next_offset` for metrics, quotas and usage. Other fetches were counted before.
    pub fn count_delivered(&self, fetched: &Fetched, next_offset: Offset) {
        let Some(KeyFilter { records, topic, token, .. }) = &fetched.filter else { return };
        let delivered = &records[..records.partition_point(|(offset, _)| *offset < next_offset)];
        if !delivered.is_empty() {
            let bytes = delivered.iter().map(|(_, record)| content_bytes(record)).sum();
            self.count_records(delivered.len() as u64, bytes, token.as_ref(), topic);
        }
    }
}

impl Fetched {
    /// The result for the key of a request, without reserved memory. `decoded` has the records of this fetch.
    pub(super) fn of_key(&self, decoded: &RecordsByKey, request: &FetchRequest, topic: Arc<Topic>) -> Self {
        let filter = KeyFilter {
            partition: request.partition,
            other_partitions: String::new(),
            records: request.key.as_ref().map(|key| decoded.get(key)).unwrap_or_default(),
            read_bytes: self.bytes(),
            topic,
            token: request.token.clone(),
        };
        Self {
            batches: Vec::new(),
            next_offset: decoded.next_offset,
            filter: Some(filter),
            memory: None,
            ..*self
        }
    }

    pub(super) fn key_records(&self) -> &[(Offset, Record)] {
        self.filter.as_ref().map_or(&[], |filter| &filter.records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_round_trip_and_invalid_ones_are_rejected() {
        let position = KeyPosition { partition: PartitionIndex(17), next: Offset(41) };
        assert_eq!(position.to_string().parse(), Ok(position));
        for invalid in ["", "41", ":", "1:", ":1", "1:-1", "1:2:3", "x:1", "1:99999999999999999999"] {
            assert!(invalid.parse::<KeyPosition>().is_err(), "{invalid}");
        }
    }
}
