//! Transactions: what is stored, what readers see, and what the counters have counted.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Breach, Promise, lost_at};
use crate::history::pipeline::{
    Isolation, PipelineHistory, Position, Read, Record, Transaction, TransactionEnd, Write,
};
use crate::history::{History, Value};
use crate::scenario::WAIT_MAX;
use crate::scenario::pipeline::TABLE;
use crate::scenario::tables::EVENTS;

pub(super) fn check(history: &History, breaches: &mut Vec<Breach>) {
    let pipeline = &history.pipeline;
    let archived_until = history.restore.as_ref().map_or(Duration::MAX, |restore| restore.archived_until);
    let mut checker = Checker::new(pipeline, archived_until, breaches);
    checker.check_fences();
    for read in &pipeline.reads {
        checker.check_read(read);
        // A restore can undo the key compaction that such a read has seen.
        let is_undone =
            read.from.log == TABLE && read.ended > archived_until && read.started <= lost_at(history);
        if !is_undone {
            checker.check_complete(read);
        }
        checker.check_bounds(read);
    }
    for lease in &pipeline.queue.leases {
        checker.check_committed(lease.message, lease.record, lease.received);
    }
    for load in history.tables.loads.iter().filter(|load| load.topic != EVENTS[0].topic) {
        for (position, record) in &load.rows {
            checker.check_committed(*position, *record, load.ended);
        }
    }
    for (reader, waited) in pipeline.wake_ups.iter().filter(|(_, waited)| *waited > WAIT_MAX) {
        checker.report(Promise::Service, format!("a commit did not wake {reader:?} for {waited:?}"));
    }
    // Otherwise the simulation has ended with an error.
    if !pipeline.stored.is_empty() {
        checker.check_stored();
        checker.check_writes();
        checker.check_counters();
    }
}

/// The transactions that had records in the archive, but not their end, when the cluster was restored.
pub(crate) fn count_open_at_restore(history: &History) -> usize {
    let Some(restore) = &history.restore else { return 0 };
    let is_open = |transaction: &&Transaction| {
        let has_ended = |at| at < restore.archived_until;
        let has_records = transaction.writes.iter().any(|write| write.acknowledged.is_some_and(has_ended));
        let is_in_use = transaction.writes.iter().any(|write| write.sent > restore.archived_until);
        has_records && (is_in_use || transaction.commit_sent.is_some_and(|sent| !has_ended(sent)))
    };
    history.pipeline.transactions.iter().filter(is_open).count()
}

/// How a record was sent.
#[derive(Debug, Clone, Copy)]
struct Origin<'a> {
    transaction: Option<&'a Transaction>,
    write: &'a Write,
    /// The index of the record in its batch.
    index: u64,
    key: u8,
}

struct Checker<'a> {
    pipeline: &'a PipelineHistory,
    /// A restore may have lost what was acknowledged later.
    archived_until: Duration,
    origins: BTreeMap<Value, Origin<'a>>,
    /// Where each value is stored at the end.
    positions: BTreeMap<Value, Position>,
    breaches: &'a mut Vec<Breach>,
}

impl<'a> Checker<'a> {
    fn new(pipeline: &'a PipelineHistory, archived_until: Duration, breaches: &'a mut Vec<Breach>) -> Self {
        let mut origins = BTreeMap::new();
        for (transaction, write) in writes(pipeline) {
            for (index, record) in (0..).zip(&write.records) {
                origins.insert(record.value, Origin { transaction, write, index, key: record.key });
            }
        }
        let positions = stored(pipeline).map(|(position, record)| (record.value, position)).collect();
        Self { pipeline, archived_until, origins, positions, breaches }
    }

    /// A process achieves nothing after another one has started with its transactional id.
    fn check_fences(&mut self) {
        let pipeline = self.pipeline;
        for transaction in &pipeline.transactions {
            let own = &transaction.producer;
            let successors =
                pipeline.starts.iter().filter(|it| it.id == own.id && it.sent > own.acknowledged);
            let Some(fenced) = successors.map(|successor| successor.acknowledged).min() else { continue };
            let batches = transaction.writes.iter().filter(|write| write.acknowledged.is_some());
            let commit = transaction.commit_sent.filter(|_| self.is_committed(transaction));
            if let Some(sent) = batches.map(|write| write.sent).chain(commit).find(|sent| *sent > fenced) {
                let evidence = format!("{} was fenced at {fenced:?}, but succeeded at {sent:?}", own.id);
                self.report(Promise::Transactions, evidence);
            }
        }
    }

    /// A read is in order, and has no records that it must not see.
    fn check_read(&mut self, read: &Read) {
        let log = read.from.log;
        for (offset, record) in &read.records {
            if read.isolation != Isolation::ReadUncommitted {
                self.check_committed(log.at(*offset), *record, read.ended);
            } else if let Some(origin) = self.origin(log.at(*offset), *record)
                && let Some(TransactionEnd::Aborted(at)) = origin.transaction.map(|it| it.end)
                && at < read.started
            {
                let evidence = format!("{} returned offset {offset}, aborted at {at:?}", describe(read));
                self.report(Promise::Isolation, evidence);
            }
        }
        if !read.records.is_sorted_by(|one, next| one.0 < next.0) {
            self.report(Promise::Offsets, format!("{} is out of order", describe(read)));
        }
    }

    /// A read has all stored records of its range.
    fn check_complete(&mut self, read: &Read) {
        let log = read.from.log;
        let range = read.from.offset..read.next_offset.max(read.from.offset);
        let mut expected =
            self.pipeline.stored.get(&log).into_iter().flat_map(|log| log.range(range.clone()));
        if let Some((offset, _)) =
            expected.find(|(offset, record)| !read.records.contains(&(**offset, **record)))
        {
            self.report(Promise::Isolation, format!("{} skipped offset {offset}", describe(read)));
        }
    }

    /// P3: neither the stable offset nor the end decreases, and the end includes open transactions.
    fn check_bounds(&mut self, read: &Read) {
        let pipeline = self.pipeline;
        let log = read.from.log;
        let mut earlier =
            pipeline.reads.iter().filter(|other| other.from.log == log && other.ended < read.started);
        if let Some(other) = earlier.find(|other| other.stable_offset > read.stable_offset) {
            self.report(Promise::Linearizable, format!("{} followed {}", describe(read), describe(other)));
        }
        let is_earlier =
            |write: &&Write| write.log == log && write.acknowledged.is_some_and(|at| at < read.started);
        let last =
            writes(pipeline).map(|(_, write)| write).filter(is_earlier).filter_map(|it| it.base_offset).max();
        if read.end_offset.zip(last).is_some_and(|(end, last)| end <= last) {
            let evidence = format!("{}; offset {last:?} was acknowledged", describe(read));
            self.report(Promise::Linearizable, evidence);
        }
    }

    /// A record that a reader of committed records has received belongs to no open or aborted transaction.
    fn check_committed(&mut self, position: Position, record: Record, received: Duration) {
        let Some(transaction) = self.origin(position, record).and_then(|origin| origin.transaction) else {
            return;
        };
        let may_be_lost = self.pipeline.stored.is_empty() || received > self.archived_until;
        if !may_be_committed(transaction, received) || !(may_be_lost || self.is_stored(transaction)) {
            let evidence =
                format!("{position} was read at {received:?}, but is not committed: {transaction:?}");
            self.report(Promise::Isolation, evidence);
        }
    }

    /// Each stored record was sent, is stored once, and belongs to no aborted transaction.
    fn check_stored(&mut self) {
        for (position, record) in stored(self.pipeline) {
            if self.positions.get(&record.value) != Some(&position) {
                self.report(Promise::Retries, format!("the record of {position} is stored twice"));
            }
            let transaction = self.origin(position, record).and_then(|origin| origin.transaction);
            if let Some(transaction) = transaction.filter(|it| !may_be_committed(it, Duration::MAX)) {
                self.report(Promise::Transactions, format!("{position} is not committed: {transaction:?}"));
            }
        }
    }

    /// Acknowledged appends and commits are durable, and a transaction is stored whole. Key compaction only removes
    /// records that have a committed successor.
    fn check_writes(&mut self) {
        for (transaction, write) in writes(self.pipeline) {
            let (promise, must_be_stored) = match transaction {
                Some(transaction) if self.is_stored(transaction) => (Promise::Transactions, true),
                Some(Transaction { end: TransactionEnd::Committed(at), .. }) => {
                    (Promise::Durable, *at < self.archived_until)
                }
                Some(_) => continue,
                None => (Promise::Durable, write.acknowledged.is_some_and(|at| at < self.archived_until)),
            };
            let is_missing = |record: &&Record| {
                !self.positions.contains_key(&record.value)
                    && !self.is_compacted(write, **record)
                    && !self.may_be_expired(write)
                    && !self.pipeline.may_be_erased(write, record.key)
            };
            if let Some(record) = write.records.iter().find(is_missing).filter(|_| must_be_stored) {
                let promise = if write.log == TABLE { Promise::Compaction } else { promise };
                self.report(promise, format!("{record:?} is missing: {write:?} of {transaction:?}"));
            }
        }
    }

    /// The committed transactions of a group count each input once, and end at its committed offset.
    fn check_counters(&mut self) {
        let pipeline = self.pipeline;
        for (group, committed) in &pipeline.offsets {
            let stored = pipeline.transactions.iter().filter(|transaction| self.is_stored(transaction));
            let mut steps: Vec<_> =
                stored.filter_map(|it| it.counted).filter(|it| it.group == *group).collect();
            steps.sort_by_key(|step| step.from);
            let is_exact =
                steps.iter().try_fold(0, |next, it| (it.from == next && it.total == it.to).then_some(it.to));
            if is_exact != Some(*committed) {
                self.report(Promise::ExactlyOnce, format!("{group} is at {committed} after {steps:?}"));
            }
        }
    }

    /// Reports a record that was not sent, or was acknowledged at another position.
    fn origin(&mut self, position: Position, record: Record) -> Option<Origin<'a>> {
        let origin = self.origins.get(&record.value).copied().filter(|origin| {
            let offset = origin.write.base_offset.map_or(position.offset, |base| base + origin.index);
            origin.write.log.at(offset) == position && origin.key == record.key
        });
        if origin.is_none() {
            self.report(Promise::Offsets, format!("{record:?} was not written to {position}"));
        }
        origin
    }

    /// Whether any of its records is stored.
    fn is_stored(&self, transaction: &Transaction) -> bool {
        let mut records = transaction.writes.iter().flat_map(|write| &write.records);
        records.any(|record| self.positions.contains_key(&record.value))
    }

    fn is_committed(&self, transaction: &Transaction) -> bool {
        matches!(transaction.end, TransactionEnd::Committed(_)) || self.is_stored(transaction)
    }

    fn may_be_expired(&self, write: &Write) -> bool {
        write.log == TABLE
            && self.pipeline.retention.is_some_and(|age| write.sent + age < self.pipeline.stored_at)
    }

    fn is_compacted(&self, write: &Write, record: Record) -> bool {
        let from = write.base_offset.map_or(0, |base| base + 1);
        let mut later = self.pipeline.stored.get(&TABLE).into_iter().flat_map(|table| table.range(from..));
        write.log == TABLE && later.any(|(_, other)| other.key == record.key)
    }

    fn report(&mut self, promise: Promise, evidence: String) {
        self.breaches.push(Breach { promise, evidence });
    }
}

/// Whether its producer had asked for the commit at a time, and was not refused.
fn may_be_committed(transaction: &Transaction, at: Duration) -> bool {
    transaction.commit_sent.is_some_and(|sent| sent <= at) && transaction.end != TransactionEnd::Refused
}

pub(crate) fn writes(pipeline: &PipelineHistory) -> impl Iterator<Item = (Option<&Transaction>, &Write)> {
    let in_transactions =
        pipeline.transactions.iter().flat_map(|it| it.writes.iter().map(move |write| (Some(it), write)));
    in_transactions.chain(pipeline.plain_writes.iter().map(|write| (None, write)))
}

fn stored(pipeline: &PipelineHistory) -> impl Iterator<Item = (Position, Record)> {
    let logs = pipeline.stored.iter();
    logs.flat_map(|(log, records)| records.iter().map(move |(offset, record)| (log.at(*offset), *record)))
}

fn describe(read: &Read) -> String {
    let Read { isolation, from, started, ended, stable_offset, end_offset, .. } = read;
    format!(
        "{isolation:?} from {from} ({started:?} to {ended:?}, stable {stable_offset}, end {end_offset:?})"
    )
}
