//! The conservation of records: only accepted units add some, and only a trim, a mirror or retention removes them.
//! Retention is neither early nor late.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::invariant::Records;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{SegmentOutcome, UnitOutcome};

use crate::change::{Change, Checked, require};
use crate::scenario::FrozenFault;

/// The state rounds up the time of an append to a second, and that of a release to an eighth of five minutes.
const ROUNDING: Duration = Duration::from_secs(40);

#[derive(Debug, Default)]
pub(crate) struct RecordModel(BTreeMap<TopicPartition, Times>);

/// For each offset.
#[derive(Debug, Default)]
struct Times {
    appended: Vec<Timestamp>,
    /// When the last record that has ever shared a slice or page with it became readable.
    readable: Vec<Timestamp>,
    /// Whether a slice has had it while it was readable. A page also covers the holes between its slices.
    was_in_slice: Vec<bool>,
}

impl RecordModel {
    pub(crate) fn check(&mut self, change: &Change) -> Checked {
        for (on, before) in
            change.before.partitions.iter().filter(|(on, _)| !change.after.partitions.contains_key(*on))
        {
            let is_deleted = change.has(|command| matches!(command, Command::DeleteTopic(request) if request.topic.name == before.topic));
            require(before.is_deleted || is_deleted, "a partition vanished", || on.to_string())?;
            self.0.remove(on);
        }
        for (on, after) in &change.after.partitions {
            let times = self.0.entry(*on).or_default();
            times.follow(change, after);
            if let Some(before) = change.before.partitions.get(on) {
                check_end(change, *on, before, after)?;

                times.check_not_early(change, *on, before, after)?;
            }
            times.check_stored(*on, after)?;
            times.check_not_late(change, *on, after)?;
        }
        Ok(())
    }
}

impl Times {
    fn follow(&mut self, change: &Change, records: &Records) {
        self.appended.resize(index(records.end), change.now());
        self.readable.resize(index(records.readable.end), change.now());
        self.was_in_slice.resize(index(records.readable.end), false);
        for stored in records.stored.iter().filter(|stored| stored.offsets.end <= records.readable.end) {
            let offsets = index(stored.offsets.start)..index(stored.offsets.end);
            if stored.segment.is_some() {
                self.was_in_slice[offsets.clone()].fill(true);
            }
            let times = &mut self.readable[offsets];
            let rewritten = change.tolerates(FrozenFault::RewriteRestartsRetention).then_some(stored.written);
            let newest = times.iter().copied().chain(rewritten).max().unwrap();
            times.fill(newest);
        }
    }

    /// Readable records stay stored until the log start passes them.
    fn check_stored(&self, on: TopicPartition, records: &Records) -> Checked {
        let mut stored = records.stored.iter().peekable();
        let offsets = (records.readable.start.0..records.readable.end.0).map(Offset);
        for offset in offsets.filter(|offset| self.was_in_slice[index(*offset)]) {
            while stored.next_if(|stored| stored.offsets.end <= offset).is_some() {}
            let is_stored = stored.peek().is_some_and(|stored| stored.offsets.contains(&offset));
            require(is_stored, "a record vanished", || format!("offset {offset} of {on}"))?;
        }
        Ok(())
    }

    fn check_not_early(
        &self,
        change: &Change,
        on: TopicPartition,
        before: &Records,
        after: &Records,
    ) -> Checked {
        let removed = before.readable.start..after.readable.start;
        let is_requested = |command: &Command| match command {
            Command::TrimPartition(request) => {
                request.partition == on.partition && request.before >= removed.end
            }
            Command::ChangeMirror(_) => true,
            _ => false,
        };
        if removed.is_empty() || change.has(is_requested) {
            return Ok(());
        }
        let is_retained = change
            .has(|command| matches!(command, Command::Retain { partitions } if partitions.contains(&on)));
        let age = change.now().since(self.appended[index(removed.end) - 1]);
        let has_expired =
            before.retention.is_some_and(|retention| age > retention.min(limits::RETENTION_AFTER_APPEND));
        let may_differ = change.has(|command| matches!(command, Command::AlterTopic(_)));
        let is_legal = is_retained && (has_expired || before.has_byte_limit || may_differ);
        require(is_legal, "records were removed early", || format!("{removed:?} of {on}, after {age:?}"))
    }

    /// The leader has to find the oldest records once nothing may hold them any more.
    fn check_not_late(&self, change: &Change, on: TopicPartition, records: &Records) -> Checked {
        let (Some(first), Some(retention)) = (records.stored.first(), records.retention) else {
            return Ok(());
        };
        if records.is_deleted || first.offsets.end > records.readable.end.min(records.held_from) {
            return Ok(());
        }
        let age = change.now().since(self.readable[index(first.offsets.end) - 1]);
        let is_due = age > retention + records.wait + ROUNDING;
        let is_found = || answer::due_retention(change.state, change.now(), usize::MAX).contains(&on);
        require(!is_due || is_found(), "expired records are not due", || {
            format!("{first:?} of {on}, after {age:?}")
        })
    }
}

/// A mirror may skip offsets.
fn check_end(change: &Change, on: TopicPartition, before: &Records, after: &Records) -> Checked {
    let mut end = before.end;
    for (_, reply) in &change.accepted {
        let (Reply::SegmentsCommitted(committed) | Reply::SegmentsSettled { committed, .. }) = reply else {
            continue;
        };
        for outcome in &committed.outcomes {
            let SegmentOutcome::Decided(units) = outcome else { continue };
            for unit in units {
                let UnitOutcome::Accepted { slices, .. } = unit else { continue };
                let own =
                    slices.iter().filter(|slice| (slice.topic, slice.partition) == (on.topic, on.partition));
                // The reply to a repeated commit has offsets that were assigned before.
                for slice in own {
                    end.0 += if slice.base_offset == end { u64::from(slice.records) } else { 0 };
                }
            }
        }
    }
    let may_skip = || change.has(|command| matches!(command, Command::ChangeMirror(_)));
    require(end == after.end || may_skip(), "the end of a partition differs from the replies", || {
        format!("{on}: expected {end}, actual {}", after.end)
    })
}

fn index(offset: Offset) -> usize {
    offset.0.try_into().unwrap()
}
