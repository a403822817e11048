//! The erasures of keys: how far each has searched its topic, and which [stage](ErasureStage) it has reached.
//!
//! Positions are offsets, so merges may change the slices at any time: a replacement never brings a removed record back.
//!
//! Design: `docs/dev/design/erasure.md`.

use std::sync::Arc;

use carnax_core::id::{LogIndex, PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::{COUNTED_ERASURES_MAX, ErasureCounts, ErasureId, ErasureStage, GivenKeys, KeyCounts};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::log::topic::{PartitionRef, Topic};

/// The names of the fields are part of the snapshot format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct KeyErasure {
    pub(crate) salt: u128,
    pub(crate) dry_run: bool,
    pub(crate) started: Timestamp,
    pub(crate) stage: ErasureStage,
    /// The time of the last report or change of the stage.
    pub(crate) updated: Timestamp,
    pub(crate) counts: ErasureCounts,
    /// For each given key; only the newest erasures have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<Arc<[KeyCounts]>>,
    /// The part of the skipped offsets whose keys could not be decoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) undecodable: Option<u64>,
    /// Why the last offset was skipped.
    pub(crate) damage: Option<String>,
    /// The state of the search; present up to the stage `Table`.
    pub(crate) search: Option<Search>,
    /// From the stage `Rewrites` on: no copy was written after this time.
    pub(crate) copied_until: Timestamp,
    /// From the stage `Deletions` on: the cut of the Raft log after which it has no copy.
    pub(crate) cut: Option<LogIndex>,
    /// In the stage `Deletions`, once all known copies are gone. Introduced with level 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_search: Option<LastSearch>,
    /// In a dead-letter topic, if this is a part of another erasure. Introduced with level 17.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

/// The erasure of the records whose dead letters another one erases.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) erasure: ErasureId,
    /// The name of its topic, as dead letters have it.
    pub(crate) topic: TopicName,
}

/// A search for orphans of any age, which finds the uploads that have arrived after earlier searches. Each variant has the
/// time from which on it was due.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LastSearch {
    /// It waits for the next pass.
    Due(Timestamp),
    /// The current pass is this search.
    Running(Timestamp),
    Finished(Timestamp),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Search {
    pub(crate) digests: Arc<[u128]>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) given: Option<GivenKeys>,
    /// The ends of the partitions at the start. Later records stay.
    pub(crate) ends: Arc<[Offset]>,
    /// The number of reports.
    pub(crate) step: u64,
    /// Everything before it is finished.
    pub(crate) searched: (PartitionIndex, Offset),
    /// Everything before it is in the counts.
    pub(crate) counted: (PartitionIndex, Offset),
    pub(crate) table_cursor: Option<String>,
    /// Why the last step failed.
    pub(crate) failure: Option<String>,
}

/// The offsets of a partition that are searched next. A page or a slice has some of them.
pub(crate) struct Remaining<'a> {
    pub(crate) of: PartitionRef<'a>,
    pub(crate) from: Offset,
    pub(crate) end: Offset,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct KeyErasures(pub(crate) OrdMap<ErasureId, KeyErasure>);

impl KeyErasures {
    /// Oldest first.
    pub(crate) fn of(&self, topic: TopicId) -> impl Iterator<Item = (&ErasureId, &KeyErasure)> {
        self.0.range(ErasureId { topic, number: 0 }..=ErasureId { topic, number: u64::MAX })
    }

    /// The erasures that have not yet removed all their records from a topic.
    pub(crate) fn searching_log(&self, topic: TopicId) -> impl Iterator<Item = &KeyErasure> {
        let erasures = self.of(topic).map(|(_, erasure)| erasure);
        erasures.filter(|erasure| !erasure.dry_run && erasure.stage == ErasureStage::Log)
    }

    /// The number of the newest erasure of a topic that is no dry run, or 0.
    pub(crate) fn last_number(&self, topic: TopicId) -> u64 {
        self.of(topic).filter(|(_, erasure)| !erasure.dry_run).last().map_or(0, |(id, _)| id.number)
    }

    /// The erasures of the dead letters that belong to an erasure.
    pub(crate) fn parts_of(&self, id: ErasureId) -> impl Iterator<Item = (&ErasureId, &KeyErasure)> {
        self.0.iter().filter(move |(_, part)| part.origin.as_ref().is_some_and(|origin| origin.erasure == id))
    }

    /// Whether an erasure of dead letters has to wait: a job can get a letter until its record is gone.
    pub(crate) fn waits_for_originals(&self, erasure: &KeyErasure) -> bool {
        let origin = erasure.origin.as_ref().and_then(|origin| self.0.get(&origin.erasure));
        origin.is_some_and(|origin| origin.stage == ErasureStage::Log)
    }

    /// Makes room for the counts of one more erasure.
    pub(crate) fn forget_oldest_key_counts(&mut self) {
        let counted = || self.0.iter().filter(|(_, erasure)| erasure.keys.is_some());
        if counted().count() < COUNTED_ERASURES_MAX {
            return;
        }
        let searched = counted().filter(|(_, erasure)| erasure.search.is_none());
        let oldest = searched.min_by_key(|(_, erasure)| erasure.started).map(|(id, _)| *id);
        if let Some(erasure) = oldest.and_then(|id| self.0.get_mut(&id)) {
            erasure.keys = None;
        }
    }

    /// A new pass of the search for orphans is the last one of all erasures that wait for it.
    pub(crate) fn begin_last_searches(&mut self) {
        for (id, mut erasure) in self.0.clone() {
            if let Some(LastSearch::Due(since)) = erasure.last_search {
                erasure.last_search = Some(LastSearch::Running(since));
                self.0.insert(id, erasure);
            }
        }
    }

    pub(crate) fn has_last_search(&self) -> bool {
        self.0.values().any(|erasure| matches!(erasure.last_search, Some(LastSearch::Running(_))))
    }

    pub(crate) fn finish_last_searches(&mut self) {
        for (id, mut erasure) in self.0.clone() {
            if let Some(LastSearch::Running(since)) = erasure.last_search {
                erasure.last_search = Some(LastSearch::Finished(since));
                self.0.insert(id, erasure);
            }
        }
    }

    /// All records of a deleted topic are erased anyway.
    pub(crate) fn topic_deleted(&mut self, topic: TopicId) {
        for (id, _) in self.clone().of(topic) {
            self.0.remove(id);
        }
    }

    /// The wait for copies starts again, because the backup of the former cluster is one.
    pub(crate) fn cluster_restored(&mut self, now: Timestamp) {
        for (id, mut erasure) in self.0.clone() {
            if matches!(erasure.stage, ErasureStage::Rewrites | ErasureStage::Deletions) {
                erasure.enter(ErasureStage::Uploads, now);
                self.0.insert(id, erasure);
            }
        }
    }
}

impl KeyErasure {
    /// `None` if the whole log was searched.
    pub(crate) fn remaining<'a>(&self, id: TopicId, topic: &'a Topic) -> Option<Remaining<'a>> {
        let Search { ends, searched: (first, searched), .. } = self.search.as_ref()?;
        let mut partitions = topic.partition_refs(id).zip(ends.iter().copied()).skip(first.0 as usize);
        partitions.find_map(|(of, end)| {
            let partition = of.partition;
            let from =
                partition.log_start.max(if of.on.partition == *first { *searched } else { Offset::ZERO });
            let page = partition.pages.first_ending_after(from).map(|page| page.base);
            let from = page.or_else(|| Some(partition.slices.some_from(from, 1).pop()?.base))?.max(from);
            (from < end).then_some(Remaining { of, from, end })
        })
    }

    pub(crate) fn end_search(&mut self, now: Timestamp) {
        self.search = None;
        self.enter(if self.dry_run { ErasureStage::Done } else { ErasureStage::Uploads }, now);
    }

    pub(crate) fn enter(&mut self, stage: ErasureStage, now: Timestamp) {
        self.stage = stage;
        self.updated = now;
        self.last_search = None;
    }

    /// When its last search for orphans and the last sweep of its table became due.
    pub(crate) fn last_search_since(&self) -> Option<Timestamp> {
        let (LastSearch::Due(since) | LastSearch::Running(since) | LastSearch::Finished(since)) =
            self.last_search?;
        Some(since)
    }

    pub(crate) fn waits_for_last_search(&self) -> bool {
        matches!(self.last_search, Some(LastSearch::Due(_) | LastSearch::Running(_)))
    }

    pub(crate) fn is_valid_for(&self, topic: &Topic) -> bool {
        if self.last_search.is_some() && self.stage != ErasureStage::Deletions {
            return false;
        }
        let Some(Search { digests, given, ends, .. }) = &self.search else {
            return self.stage == ErasureStage::Done || (self.stage > ErasureStage::Table && !self.dry_run);
        };
        self.stage <= ErasureStage::Table
            && digests.is_sorted()
            && given.as_ref().is_none_or(|given| given.positions.len() == digests.len())
            && ends.len() <= topic.partitions.len()
            && topic.partitions.iter().zip(&**ends).all(|(partition, end)| *end <= partition.end)
    }
}

impl Remaining<'_> {
    pub(crate) fn is_paged(&self) -> bool {
        self.of.partition.pages.first_ending_after(self.from).is_some()
    }
}
