//! Receipts: the text with which an HTTP worker settles one delivery of a message.
//!
//! It is URL-safe base64, without padding, of these bytes. Numbers are big-endian.
//!
//! | offset | size | field |
//! |---|---|---|
//! | 0 | 1 | version, 1 |
//! | 1 | 16 | topic id |
//! | 17 | 4 | partition |
//! | 21 | 8 | offset |
//! | 29 | 8 | lease id |
//! | 37 | n | queue name |
//! | 37 + n | 0 or 29 | if the job has the id of an earlier record: 255, and the topic id, partition and offset of that record |
//! | last | 4 | CRC-32C of the bytes before it, so that a damaged receipt names no other message |
//!
//! Design: `docs/dev/design/job-ids.md`.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Buf;
use carnax_core::checksum::crc32c;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{MessageId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::{LeaseId, MessageRange, UnitSettlement};

const VERSION: u8 = 1;
/// The bytes before the queue name.
const FIXED_BYTES: usize = 37;
/// Precedes the id of the job. UTF-8 does not have this byte.
const JOB_MARK: u8 = 255;
const JOB_BYTES: usize = 29;
const TEXT_BYTES_MAX: usize = 2 * (FIXED_BYTES + limits::GROUP_NAME_BYTES_MAX + JOB_BYTES + 4);

/// Receipts are ordered so that the messages of a lease follow each other.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    pub queue: GroupName,
    pub lease: LeaseId,
    pub on: TopicPartition,
    pub offset: Offset,
}

impl Receipt {
    /// `None` if the text is not a receipt.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        let decoded = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (mut bytes, checksum) = decoded.split_last_chunk::<4>()?;
        if bytes.len() < FIXED_BYTES || crc32c(bytes).to_be_bytes() != *checksum || bytes.get_u8() != VERSION
        {
            return None;
        }
        let topic = TopicId::from_bytes(bytes.get_u128().to_be_bytes());
        let on = TopicPartition { topic, partition: PartitionIndex(bytes.get_u32()) };
        let offset = Offset(bytes.get_u64());
        let lease = LeaseId(bytes.get_u64());
        let name = bytes.split(|byte| *byte == JOB_MARK).next()?;
        let queue = std::str::from_utf8(name).ok()?.parse().ok()?;
        (offset < Offset::MAX).then_some(Self { queue, lease, on, offset })
    }

    /// The text for a message that continues a job, whose id the Rust SDK reads from it.
    pub fn with_job(&self, job: MessageId) -> String {
        self.text(&[&[JOB_MARK], &position(job.on, job.offset)[..]].concat())
    }

    pub fn range(&self) -> MessageRange {
        MessageRange { on: self.on, from: self.offset, to: Offset(self.offset.0 + 1) }
    }

    /// Adds the message to a range of a lease, if it is in that range or the next after it.
    pub fn extends(&self, lease: LeaseId, range: &mut MessageRange) -> bool {
        let extends =
            lease == self.lease && range.on == self.on && (range.from..=range.to).contains(&self.offset);
        if extends {
            range.to = range.to.max(self.range().to);
        }
        extends
    }

    fn text(&self, job: &[u8]) -> String {
        let (position, lease) = (position(self.on, self.offset), self.lease.0.to_be_bytes());
        let mut bytes = [&[VERSION], &position[..], &lease, self.queue.as_str().as_bytes(), job].concat();
        bytes.extend(crc32c(&bytes).to_be_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(&[]))
    }
}

fn position(on: TopicPartition, offset: Offset) -> Vec<u8> {
    [&on.topic.to_bytes()[..], &on.partition.0.to_be_bytes(), &offset.0.to_be_bytes()].concat()
}

/// # Errors
/// `too_large` if a request has more receipts than a receive returns.
pub fn check_count(receipts: usize) -> Result<(), Problem> {
    let max = limits::RECEIVE_MESSAGES_MAX;
    if receipts <= max as usize {
        return Ok(());
    }
    let problem = Problem::new(ErrorCode::TooLarge, format!("too many receipts in one request: limit {max}"));
    Err(problem.with(|facts| facts.limit = Some(max.into())))
}

/// The messages that an append acknowledges; `None` without receipts.
///
/// # Errors
/// `too_large`, `lease_lost` for an invalid receipt, `invalid_value` for receipts of several queues.
pub fn unit_settlement(texts: &[String]) -> Result<Option<UnitSettlement>, Problem> {
    check_count(texts.len())?;
    let mut receipts = Vec::with_capacity(texts.len());
    for (index, text) in texts.iter().enumerate() {
        let invalid = || Problem::new(ErrorCode::LeaseLost, format!("ack {index}: invalid receipt"));
        receipts.push(Receipt::parse(text).ok_or_else(invalid)?);
    }
    receipts.sort_unstable();
    let (Some(first), Some(last)) = (receipts.first(), receipts.last()) else { return Ok(None) };
    if first.queue != last.queue {
        let detail = format!("receipts of several queues in one append: {} and {}", first.queue, last.queue);
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    let mut acknowledged: Vec<(LeaseId, MessageRange)> = Vec::new();
    for receipt in &receipts {
        if !acknowledged.last_mut().is_some_and(|(lease, range)| receipt.extends(*lease, range)) {
            acknowledged.push((receipt.lease, receipt.range()));
        }
    }
    Ok(Some(UnitSettlement { queue: first.queue.clone(), acknowledged }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receipt(queue: &str, lease: u64, offset: u64) -> Receipt {
        let on = TopicPartition { topic: TopicId::from_bytes([7; 16]), partition: PartitionIndex(3) };
        Receipt { queue: queue.parse().unwrap(), lease: LeaseId(lease), on, offset: Offset(offset) }
    }

    #[test]
    fn a_receipt_round_trips_and_a_changed_one_is_invalid() {
        for queue in ["work".to_owned(), "é".repeat(limits::GROUP_NAME_BYTES_MAX / 2)] {
            let receipt = receipt(&queue, u64::MAX, 9);
            let text = receipt.to_string();
            assert_eq!(Receipt::parse(&text).as_ref(), Some(&receipt));
            assert_eq!(
                Receipt::parse(&receipt.with_job(MessageId::new(receipt.on, Offset(3)))),
                Some(receipt)
            );
            for index in 0..text.len() {
                assert_eq!(Receipt::parse(&text[..index]), None, "cut at {index}");
                let other = if &text[index..=index] == "A" { "B" } else { "A" };
                let changed = [&text[..index], other, &text[index + 1..]].concat();
                assert_eq!(Receipt::parse(&changed), None, "changed at {index}");
            }
        }
        assert_eq!(Receipt::parse(&receipt("work", 1, u64::MAX).to_string()), None);
    }

    #[test]
    fn the_receipts_of_an_append_become_ranges_of_one_queue() {
        let texts = [(1, 6), (2, 7), (1, 5), (1, 6), (1, 9)]
            .map(|(lease, offset)| receipt("work", lease, offset).to_string());
        let acknowledged = unit_settlement(&texts).unwrap().unwrap().acknowledged;
        let ranges: Vec<_> =
            acknowledged.iter().map(|(lease, range)| (lease.0, range.from.0, range.to.0)).collect();
        assert_eq!(ranges, [(1, 5, 7), (1, 9, 10), (2, 7, 8)]);
        assert_eq!(unit_settlement(&[]), Ok(None));
        let mixed = ["work", "other"].map(|queue| receipt(queue, 1, 1).to_string());
        assert_eq!(unit_settlement(&mixed).unwrap_err().code, ErrorCode::InvalidValue);
    }
}
