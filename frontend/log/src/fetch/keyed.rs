//! Reads of one key: fetches from its partition that leave out the records of other keys.
//!
//! There is no index of keys, so a read costs as much as all records of the partition after its start. A record with the
//! header `end` is the last one of its key.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::{Header, Record};
use carnax_frontend_base::cpu_bound::with_records;
use carnax_rpc::FetchFrom;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{Fetch, FetchRequest, Fetched};

/// The header of the last record of a key.
const END_HEADER: &[u8] = b"end";

/// The HTTP header with [`KeyFilter::warning`].
pub const WARNING_HEADER: &str = "carnax-warning";

/// A key and the partition with its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFilter {
    pub partition: PartitionIndex,
    pub key: Bytes,
    /// Why a response without records does not show that the topic has none. Needs no escaping in JSON.
    pub warning: Option<&'static str>,
}

impl KeyFilter {
    pub(crate) fn accepts(&self, record: &Record) -> bool {
        record.key.as_ref() == Some(&self.key)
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
    /// # Errors
    /// As [`fetch`](Self::fetch), unless earlier records were read without an error.
    pub fn fetch_key(&self, mut request: FetchRequest) -> BoxFuture<'_, Result<Fetched, Problem>> {
        Box::pin(async move {
            let end = Instant::now() + request.wait;
            let mut progress: Option<Fetched> = None;
            loop {
                let fetched = match self.fetch(request.clone()).await {
                    Ok(fetched) => fetched,
                    Err(problem) => return progress.ok_or(problem),
                };
                let now = Instant::now();
                let next_offset = match fetched.without_match() {
                    Some(next_offset) if now < end && !self.draining.is_cancelled() => next_offset,
                    _ => return Ok(fetched),
                };
                request.topic_id = Some(fetched.topic_id);
                request.from = FetchFrom::Offset(next_offset);
                request.wait = end - now;
                progress = Some(Fetched {
                    start: next_offset,
                    next_offset,
                    batches: Vec::new(),
                    memory: None,
                    ..fetched
                });
            }
        })
    }
}

impl Fetched {
    /// The start of the next fetch, if no record passes the filter. `None` also if a record is damaged.
    fn without_match(&self) -> Option<Offset> {
        let mut found = false;
        let next_offset = with_records(|budget| {
            self.for_each_record(budget, 1, |_, _| {
                found = true;
                false
            })
        });
        next_offset.ok().filter(|_| !found)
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
