//! Checks the delivery times of a unit, and marks its scheduled records in its commit.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits::CLOCK_AHEAD_MAX;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::{BatchError, DELIVER_AT_HEADER, Record};
use carnax_core::segment::PartitionBatches;
use carnax_core::time::{Timestamp, Utc};
use carnax_frontend_base::cpu_bound::{Budget, with_records};
use carnax_rpc::KeyHashes;
use carnax_rpc::schedule::{AHEAD_MAX, DeliveryTime, ScheduleBlock, UNIT_BLOCKS_MAX, delivery_time};

use super::Accept;
use super::timestamp::SECONDS;
use crate::append::unit::{UNIT_TIMES_MAX, Unit};

/// Bytes of an unreadable time that an error shows.
const SHOWN_BYTES_MAX: usize = 40;

type Blocks = Vec<(TopicPartition, ScheduleBlock)>;

impl Accept {
    /// # Errors
    /// `invalid_value`.
    pub(super) async fn mark_scheduled(&self, unit: &mut Unit) -> Result<(), Problem> {
        if !unit.has_delivery_times {
            return Ok(());
        }
        let now = self.context.now().await?;
        // Past times are marked too, because only the leader's clock decides.
        unit.commit.scheduled = with_records(|budget| blocks(unit, now, budget))?;
        Ok(())
    }
}

fn blocks(unit: &Unit, now: Timestamp, budget: &mut Budget) -> Result<Blocks, Problem> {
    let unreadable = |error: BatchError| Problem::new(error.code(), error);
    let mut blocks = Blocks::new();
    // A mirror can refuse nothing, and its history needs no marks.
    let time_of = |record: &Record| match unit.commit.copy {
        Some(_) => {
            Ok(checked_time(record, now).ok().flatten().filter(|time| now.since(*time) < CLOCK_AHEAD_MAX))
        }
        None => checked_time(record, now),
    };
    for PartitionBatches { on, batches, .. } in &unit.parts {
        let (mut open, mut base) = (OpenBlock::default(), Offset::ZERO);
        for batch in batches {
            for record in budget.records(batch).map_err(unreadable)? {
                let record = record.map_err(unreadable)?;
                if let Some(time) = time_of(&record)? {
                    let offset = Offset(base.0 + u64::from(record.offset_delta));
                    if open
                        .times
                        .first()
                        .is_some_and(|first| offset.since(first.offset) >= ScheduleBlock::OFFSETS)
                    {
                        blocks.extend(std::mem::take(&mut open).close().map(|block| (*on, block)));
                    }
                    open.add(offset, time, &record);
                }
            }
            base.0 += u64::from(batch.offset_count());
        }
        blocks.extend(open.close().map(|block| (*on, block)));
    }
    if blocks.len() > UNIT_BLOCKS_MAX {
        let detail = format!(
            "too many scheduled records in one append: limit {UNIT_BLOCKS_MAX} blocks of {}; send several requests",
            ScheduleBlock::OFFSETS
        );
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    let times_max = UNIT_TIMES_MAX / blocks.len().max(1);
    blocks.iter_mut().for_each(|(_, block)| block.keep_times(times_max));
    blocks.sort_by_key(|(on, _)| *on);
    Ok(blocks)
}

/// Collects the times of a block.
#[derive(Debug, Default)]
pub(crate) struct OpenBlock {
    pub(crate) times: Vec<DeliveryTime>,
    pub(crate) bytes: u64,
}

impl OpenBlock {
    pub(crate) fn add(&mut self, offset: Offset, time: Timestamp, record: &Record) {
        self.times.push(DeliveryTime { time, offset, key: record.key.as_deref().map(KeyHashes::hash) });
        let fields = record.headers.iter().map(|header| &header.value).chain([&record.key, &record.value]);
        self.bytes += fields.flatten().map(|field| field.len() as u64).sum::<u64>();
    }

    fn close(self) -> Option<ScheduleBlock> {
        let mut block = ScheduleBlock::new(self.times.first()?.offset, self.times, self.bytes);
        block.keep_times(block.capacity());
        Some(block)
    }
}

fn checked_time(record: &Record, now: Timestamp) -> Result<Option<Timestamp>, Problem> {
    match delivery_time(&record.headers) {
        Err(value) => {
            let shown = value[..value.len().min(SHOWN_BYTES_MAX)].escape_ascii();
            Err(invalid(&format!("unreadable: \"{shown}\"; send milliseconds since 1970 as decimal digits")))
        }
        Ok(time) => time.map(|time| check_delivery_time(time, now)).transpose(),
    }
}

/// # Errors
/// `invalid_value` for a time that is implausibly early, or too far ahead.
pub fn check_delivery_time(time: Timestamp, now: Timestamp) -> Result<Timestamp, Problem> {
    // Such a number is a delay, or a time in seconds. Its job would run at once.
    if time.millis() < SECONDS.end {
        return Err(invalid(&format!("too small: {time} means {}; send milliseconds since 1970", Utc(time))));
    }
    if time.since(now) > AHEAD_MAX {
        let days = AHEAD_MAX.as_secs() / (24 * 60 * 60);
        let problem = invalid(&format!("too far in the future: {}, limit {days} days", Utc(time)));
        return Err(problem.with(|facts| facts.limit = u64::try_from(AHEAD_MAX.as_millis()).ok()));
    }
    Ok(time)
}

fn invalid(what: &str) -> Problem {
    Problem::new(ErrorCode::InvalidValue, format!("delivery time (deliver_at, {DELIVER_AT_HEADER}) {what}"))
}
