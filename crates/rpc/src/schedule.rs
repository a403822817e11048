//! Records that queues deliver at a time.
//!
//! Design: `docs/dev/design/scheduled-jobs.md`.

mod block;

use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::name::GroupName;
use carnax_core::record::{DELIVER_AT_HEADER, Header};
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

pub use self::block::{DeliveryTime, ScheduleBlock};

/// How far ahead a record can be scheduled.
pub const AHEAD_MAX: Duration = Duration::from_secs(366 * 24 * 60 * 60);
/// Blocks of an append unit.
pub const UNIT_BLOCKS_MAX: usize = 1_200;
/// Blocks of a partition, counted once for each queue of its topic.
pub const PARTITION_BLOCKS_MAX: u64 = 20_000;
/// Blocks of all partitions.
pub const BLOCKS_MAX: u64 = 100_000;

/// The times that a refill keeps. More than an append does: a block is needed again only once its first jobs have run.
const REFILLED_TIMES_MIN: usize = 128;
/// A refill keeps further times if they are this close, so that a burst needs few reads.
const BURST: Duration = Duration::from_secs(10);
const BURST_TIMES_MAX: usize = 256;

/// A block of a queue whose next times must be read from the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadBlock {
    pub topic: TopicName,
    pub on: TopicPartition,
    pub block: ScheduleBlock,
    /// The log time.
    pub now: Timestamp,
}

/// Gives a queue the next times of an [`UnreadBlock`]. Idempotent, and harmless if it arrives late.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefillSchedule {
    pub queue: GroupName,
    pub on: TopicPartition,
    /// The records that were looked for.
    pub read: ScheduleBlock,
    /// The records that still exist.
    pub found: ScheduleBlock,
}

/// The reply to [`RefillSchedule`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRefilled {}

calls! {
    made by Frontends:
    RefillSchedule => ScheduleRefilled;
}

impl UnreadBlock {
    /// The command for the times and the size of the records that the log has at the offsets of the block.
    pub fn refill(self, queue: GroupName, times: Vec<DeliveryTime>, bytes: u64) -> RefillSchedule {
        let mut found = ScheduleBlock::new(self.block.base(), times, bytes);
        let soon = self.now.max(found.earliest()).saturating_add(BURST);
        let burst = found.known().partition_point(|record| record.time <= soon);
        found.keep_times(found.capacity().max(burst.clamp(REFILLED_TIMES_MIN, BURST_TIMES_MAX)));
        RefillSchedule { queue, on: self.on, read: self.block, found }
    }
}

/// The delivery time of a record. As in Kafka's clients, the last header with a name counts.
///
/// # Errors
/// The value of the header, if it is not a whole number.
pub fn delivery_time(headers: &[Header]) -> Result<Option<Timestamp>, &[u8]> {
    let Some(header) = headers.iter().rfind(|header| header.key == DELIVER_AT_HEADER) else {
        return Ok(None);
    };
    let value = header.value.as_deref().unwrap_or_default();
    let millis = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
    Ok(Some(Timestamp::from_millis(millis.ok_or(value)?)))
}
