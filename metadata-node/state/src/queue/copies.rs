//! The dead letters and redriven records of a queue, with their jobs. A job keeps the id of its first record.
//!
//! Design: `docs/dev/design/job-ids.md`.

use carnax_core::id::{MessageId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_rpc::{JobIds, MessageRange};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

/// What a record is a copy of. The names of its fields are part of the snapshot format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Link {
    /// Orders the links of a queue by age.
    number: u64,
    /// `None` once the queue no longer follows the job. The row still tells its letters from those of other queues.
    pub(crate) job: Option<MessageId>,
    is_letter: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyKind {
    Letter,
    Redriven,
}

impl Link {
    /// A letter that runs as a message is a job of its own. This happens if a queue reads its former dead-letter topic.
    fn job_as(self, kind: CopyKind) -> Option<MessageId> {
        self.job.filter(|_| self.is_letter == (kind == CopyKind::Letter))
    }
}

/// Where a job is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    /// Its newest record in a topic of the queue.
    pub(crate) record: MessageId,
    /// The dead letter of that record.
    pub(crate) letter: Option<MessageId>,
}

/// Empty below feature level 15.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Copies {
    by_record: OrdMap<MessageId, Link>,
    by_job: OrdMap<(MessageId, u64), MessageId>,
    by_age: OrdMap<u64, MessageId>,
}

impl Copies {
    pub(crate) fn len(&self) -> u64 {
        self.by_record.len() as u64
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageId, Link)> {
        self.by_record.iter().map(|(record, link)| (*record, *link))
    }

    /// The id of the job that a message belongs to.
    pub(crate) fn job_of(&self, record: MessageId) -> MessageId {
        self.by_record.get(&record).and_then(|link| link.job_as(CopyKind::Redriven)).unwrap_or(record)
    }

    pub(crate) fn place(&self, job: MessageId) -> Place {
        let mut newest = self.of_job(job).rev().peekable();
        let letter = newest.next_if(|record| self.by_record[record].is_letter);
        Place { record: newest.next().unwrap_or(job), letter }
    }

    /// The copies of one kind in a range, with their jobs.
    pub(crate) fn within(
        &self,
        range: MessageRange,
        kind: CopyKind,
    ) -> impl Iterator<Item = (MessageId, MessageId)> {
        self.links(range).filter_map(move |(record, link)| Some((*record, link.job_as(kind)?)))
    }

    pub(crate) fn job_ids(&self, ranges: impl Iterator<Item = (MessageRange, CopyKind)>) -> JobIds {
        let mut jobs: Vec<_> = ranges.flat_map(|(range, kind)| self.within(range, kind)).collect();
        jobs.sort_unstable();
        JobIds(jobs)
    }

    pub(crate) fn count_letters(&self, range: MessageRange) -> u64 {
        self.links(range).filter(|(_, link)| link.is_letter).count() as u64
    }

    /// Notes the newest record of a job.
    pub(super) fn add(&mut self, record: MessageId, job: MessageId, kind: CopyKind) {
        let number = self.by_age.get_max().map_or(0, |(newest, _)| newest.saturating_add(1));
        self.try_insert(record, Link { number, job: Some(job), is_letter: kind == CopyKind::Letter });
    }

    /// Adds a row unless its record or its number is taken.
    pub(crate) fn try_insert(&mut self, record: MessageId, link: Link) -> bool {
        if self.by_record.contains_key(&record) || self.by_age.contains_key(&link.number) {
            return false;
        }
        self.by_record.insert(record, link);
        self.by_job.extend(link.job.map(|job| ((job, link.number), record)));
        self.by_age.insert(link.number, record);
        true
    }

    /// Makes the records of a job independent of each other.
    pub(super) fn unlink(&mut self, job: MessageId) {
        for record in self.of_job(job).collect::<Vec<_>>() {
            self.unlink_record(record);
        }
    }

    fn unlink_record(&mut self, record: MessageId) {
        let link = &mut self.by_record[&record];
        if let Some(job) = link.job.take() {
            self.by_job.remove(&(job, link.number));
        }
    }

    /// Prepares for records that run again, because two messages must not have the same id. The first record of a job has
    /// its id if it runs, and otherwise the newest one.
    pub(super) fn restart(&mut self, on: TopicPartition, from: Offset) {
        let (first, end) = (MessageId::new(on, from), MessageId::new(on, Offset::MAX));
        let originals = self.by_job.range((first, 0)..(end, 0)).map(|((job, _), _)| *job);
        for job in originals.collect::<Vec<_>>() {
            self.unlink(job);
        }

        let copies = self.within(MessageRange { on, from, to: Offset::MAX }, CopyKind::Redriven);
        let others = copies.filter_map(|(record, job)| {
            let place = self.place(job);
            if place.record == record { place.letter } else { Some(record) }
        });
        for record in others.collect::<Vec<_>>() {
            self.unlink_record(record);
        }
    }

    /// Removes the oldest row if a condition holds for its record, the id of its job, and the current letter of that record.
    /// The headers of a letter name only the record that has died, so its redrive needs this row to find the job.
    pub(super) fn remove_oldest_if(&mut self, condition: impl Fn(MessageId) -> bool) -> bool {
        let Some((number, record)) = self.by_age.get_min().copied() else { return false };
        let job = self.by_record[&record].job.unwrap_or(record);
        let place = self.place(job);
        let letter = place.letter.filter(|_| place.record == record);
        if ![record, job].into_iter().chain(letter).all(condition) {
            return false;
        }
        self.by_record.remove(&record);
        self.by_job.remove(&(job, number));
        self.by_age.remove(&number);
        true
    }

    /// The copies of a job, oldest first.
    fn of_job(&self, job: MessageId) -> impl DoubleEndedIterator<Item = MessageId> {
        self.by_job.range((job, 0)..=(job, u64::MAX)).map(|(_, record)| *record)
    }

    fn links(
        &self,
        MessageRange { on, from, to }: MessageRange,
    ) -> impl Iterator<Item = (&MessageId, &Link)> {
        let end = MessageId::new(on, to);
        self.by_record.range(MessageId::new(on, from)..).take_while(move |(record, _)| **record < end)
    }
}
