//! The leases and reports of mirror workers, at the leader.
//!
//! A lease only avoids double work: the state machine checks each copy and each step of a promotion. After a change of
//! the leader, workers claim the parts that they have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::MessageRange;
use carnax_rpc::mirror::{LEASE, Mirror, MirrorPart, MirrorStatus, PartReport, ReportMirrors, SchemaImport};

/// The time in which all workers report to a new leader.
const CLAIM_TIME: Duration = Duration::from_secs(2);
/// Beyond it, all ranges are forgotten, and count as direct writes.
const FORWARDED_RANGES_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub(crate) struct MirrorWorkers {
    /// The term, and the time of its first report.
    term: Option<(u64, Timestamp)>,
    /// The last report of each worker that wants parts.
    workers: BTreeMap<String, Timestamp>,
    parts: BTreeMap<MirrorPart, Part>,
    /// From the start to the end of disjoint ranges.
    forwarded: BTreeMap<(TopicPartition, Offset), Offset>,
}

#[derive(Debug, Default)]
struct Part {
    worker: Option<String>,
    /// The number of parts for which `complete_at` holds.
    count: u8,
    complete_at: BTreeMap<TopicId, Timestamp>,
    problems: Vec<String>,
    schemas: Option<SchemaImport>,
}

impl MirrorWorkers {
    /// Records a report, and returns the parts of its worker: at most an equal share.
    pub(crate) fn report(
        &mut self,
        term: u64,
        now: Timestamp,
        mirrors: &[Mirror],
        report: ReportMirrors,
    ) -> Vec<(MirrorPart, Mirror)> {
        let ReportMirrors { worker, wants_parts, parts, forwarded } = report;
        if self.term.is_some_and(|(known, _)| known != term) {
            *self = Self::default();
        }
        let has_heard_all = now.since(self.term.get_or_insert((term, now)).1) >= CLAIM_TIME;
        forwarded.into_iter().for_each(|range| self.add_forwarded(range));
        self.workers.retain(|name, seen| now.since(*seen) < LEASE && *name != worker);
        self.workers.extend(wants_parts.then(|| (worker.clone(), now)));
        let all: BTreeMap<_, _> =
            mirrors.iter().flat_map(|mirror| parts_of(mirror).map(move |id| (id, mirror))).collect();
        self.parts.retain(|id, _| all.contains_key(id));
        let share = if wants_parts { all.len().div_ceil(self.workers.len()) } else { 0 };
        let mut reports = BTreeMap::from_iter(parts);
        let mut wanted = Vec::from_iter(all);
        wanted.sort_by_key(|(id, _)| !reports.contains_key(id));
        let mut own = Vec::new();
        for (id, mirror) in wanted {
            let part = self.parts.entry(id).or_default();
            part.worker.take_if(|holder| *holder == worker || !self.workers.contains_key(holder));
            let report = reports.remove(&id);
            if part.worker.is_none() && own.len() < share && (has_heard_all || report.is_some()) {
                part.worker = Some(worker.clone());
                report.into_iter().for_each(|report| part.record(report));
                own.push((id, mirror.clone()));
            }
        }
        own
    }

    pub(crate) fn status(&self, now: Timestamp, mirror: Mirror) -> MirrorStatus {
        let is_live = |worker: &String| self.workers.get(worker).is_some_and(|seen| now.since(*seen) < LEASE);
        let parts = parts_of(&mirror).filter_map(|id| self.parts.get(&id));
        let leased: Vec<_> = parts.filter(|part| part.worker.as_ref().is_some_and(is_live)).collect();
        let problems: BTreeSet<_> = leased.iter().flat_map(|part| part.problems.clone()).collect();
        let workers = leased.iter().filter_map(|part| part.worker.clone()).collect();
        let first = self.parts.get(&MirrorPart { mirror: mirror.id, index: 0 });
        let schemas = first.and_then(|part| part.schemas.clone());
        MirrorStatus { mirror, workers, problems: Vec::from_iter(problems), schemas }
    }

    /// The time up to which all parts have copied a topic.
    pub(crate) fn complete_at(&self, mirror: &Mirror, topic: TopicId) -> Option<Timestamp> {
        let part = |id| self.parts.get(&id).filter(|part| part.count == mirror.options.workers);
        parts_of(mirror).map(|id| part(id)?.complete_at.get(&topic).copied()).min().flatten()
    }

    /// Whether all offsets of a range were forwarded. Forgets the ranges before it.
    pub(crate) fn was_forwarded(&mut self, MessageRange { on, from, to }: MessageRange) -> bool {
        while let Some((&key, &end)) = self.forwarded.range((on, Offset::ZERO)..=(on, from)).next() {
            if end > from {
                return end >= to;
            }
            self.forwarded.remove(&key);
        }
        false
    }

    fn add_forwarded(&mut self, MessageRange { on, mut from, mut to }: MessageRange) {
        while let Some((&key, &end)) = self.forwarded.range((on, Offset::ZERO)..=(on, to)).next_back()
            && end >= from
        {
            self.forwarded.remove(&key);
            (from, to) = (from.min(key.1), to.max(end));
        }
        if self.forwarded.len() >= FORWARDED_RANGES_MAX {
            self.forwarded.clear();
        }
        self.forwarded.insert((on, from), to);
    }
}

impl Part {
    fn record(&mut self, PartReport { workers, complete_at, problems, schemas }: PartReport) {
        self.schemas = schemas.or(self.schemas.take());
        self.problems = problems;
        // A new worker that cannot reach the source knows less than its predecessor.
        if !complete_at.is_empty() {
            (self.count, self.complete_at) = (workers, BTreeMap::from_iter(complete_at));
        }
    }
}

fn parts_of(mirror: &Mirror) -> impl Iterator<Item = MirrorPart> {
    (0..mirror.options.workers).map(|index| MirrorPart { mirror: mirror.id, index })
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{LogIndex, PartitionIndex};
    use carnax_rpc::mirror::{MirrorId, MirrorOptions};

    use super::*;

    #[test]
    fn parts_are_shared_kept_across_leaders_and_taken_from_silent_workers() {
        let (topics, exclude, groups) = Default::default();
        let options = MirrorOptions {
            topics,
            exclude,
            groups,
            forward: false,
            schemas: false,
            acls: false,
            bytes_per_second: None,
            workers: 2,
        };
        let mirror = MirrorId(1);
        let mirrors = [Mirror {
            id: mirror,
            name: "m".to_owned(),
            options,
            is_paused: false,
            is_closed: false,
            revision: LogIndex(1),
        }];
        let mut table = MirrorWorkers::default();
        let mut report = |term, second: i64, worker: &str, held: &[u8]| -> Vec<u8> {
            let parts =
                held.iter().map(|&index| (MirrorPart { mirror, index }, PartReport::default())).collect();
            let report =
                ReportMirrors { worker: worker.to_owned(), wants_parts: true, parts, forwarded: Vec::new() };
            table
                .report(term, Timestamp::from_millis(second * 1_000), &mirrors, report)
                .iter()
                .map(|(id, _)| id.index)
                .collect()
        };
        assert!(report(1, 0, "a", &[]).is_empty());
        assert_eq!(report(1, 2, "a", &[]), [0, 1]);
        assert!(report(1, 2, "b", &[]).is_empty());
        assert_eq!((report(1, 3, "a", &[0, 1]), report(1, 3, "b", &[])), (vec![0], vec![1]));
        assert_eq!((report(2, 4, "b", &[1]), report(2, 4, "a", &[0])), (vec![1], vec![0]));
        assert_eq!(report(2, 10, "b", &[1]), [1, 0]);
        assert!(report(2, 11, "a", &[0]).is_empty());
    }

    #[test]
    fn one_offset_between_forwarded_ranges_is_a_direct_write() {
        let on = TopicPartition { topic: TopicId::from_bytes([1; 16]), partition: PartitionIndex(0) };
        let range = |(from, to)| MessageRange { on, from: Offset(from), to: Offset(to) };
        let mut table = MirrorWorkers::default();
        for forwarded in [(5, 8), (0, 3), (9, 12), (3, 5), (3, 5)] {
            table.add_forwarded(range(forwarded));
        }
        let found = [(0, 7), (7, 10), (10, 12), (12, 13)].map(|asked| table.was_forwarded(range(asked)));
        assert_eq!((found, table.forwarded.len()), ([true, false, true, false], 0));
    }
}
