//! Manifest pages: slices move into them, and return for key compaction.

use carnax_core::id::PageId;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::PageKey;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{FindOrphans, PageReplaced, PlanPage, ReplaceByPage};

use super::super::coverage::Event;
use super::{COMPACTED, LogSimulation, TOMBSTONE_RETENTION, topic_partition};
use crate::bucket::Record;
use crate::maintenance::retention::alter;
use crate::support::INCARNATION;

impl LogSimulation {
    pub(super) fn write_merged_slices(&mut self, partition: u32) {
        let merges = std::mem::take(&mut self.merges);
        for _ in 0..4 {
            self.append_mergeable(partition);
            self.plan_merge();
            self.merge(true);
            self.merges.clear();
        }
        self.merges = merges;
        self.plan_page();
    }

    pub(super) fn plan_page(&mut self) {
        let plan = answer::plan_page(&self.cluster.state, &PlanPage { after: None }, self.now()).unwrap();
        if plan.part.is_some() {
            self.page_plans.push(plan);
        }
    }

    pub(super) fn write_page(&mut self) {
        if self.page_plans.is_empty() {
            return;
        }
        let part = self.page_plans.remove(0).part.unwrap();
        let page = PageId::from_bytes(self.bucket.new_id(&self.cluster).to_bytes());
        let key = PageKey { incarnation: INCARNATION, on: part.on, page };
        let slices = part.slices.iter().map(|source| source.slice).collect();
        let bytes = ManifestPage::new(part.on, slices).unwrap().encode();
        self.pages.insert(key, ManifestPage::decode(&bytes).unwrap());
        let request = ReplaceByPage {
            incarnation: INCARNATION,
            page,
            size: bytes.len() as u64,
            on: part.on,
            base_offset: part.slices.first().unwrap().slice.base_offset,
            end_offset: part.slices.last().unwrap().slice.end_offset,
            sources: part.slices.iter().map(|source| source.segment).collect(),
        };
        match self.cluster.apply(Command::ReplaceByPage(request)) {
            Ok(Reply::PageReplaced(PageReplaced { replaced })) => {
                self.coverage.record(Event::PageWritten, usize::from(replaced));
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn page_compacted_topic(&mut self) {
        self.cluster.apply(alter("k", "cleanup.policy", Some("delete"))).unwrap();
        self.write_merged_slices(COMPACTED);
        while !self.page_plans.is_empty() {
            self.write_page();
        }
        self.cluster.apply(alter("k", "cleanup.policy", Some("compact,delete"))).unwrap();
    }

    pub(super) fn page_in(&mut self) {
        for page in answer::pages_to_page_in(&self.cluster.state) {
            let content = self.pages[&page.key].encode().into();
            let command = Command::PageIn { page: page.key.page, content };
            assert_eq!(self.cluster.apply(command), Ok(Reply::PagedIn));
            self.coverage.record(Event::PagedIn, 1);
        }
    }

    /// Compacts until no round is due any more; returns the records of the compacted topic.
    pub(in crate::record_lifecycle) fn compact_all(&mut self) -> Vec<Record> {
        loop {
            let finished = self.compaction.rounds_finished;
            self.cluster.now += TOMBSTONE_RETENTION;
            self.compaction.run_round(&mut self.cluster, &mut self.bucket, 2);
            self.check();
            if self.compaction.rounds_finished == finished {
                let slices = self.live_slices(COMPACTED).into_iter();
                return slices.flat_map(|slice| self.bucket.fetch(&slice).unwrap()).flatten().collect();
            }
        }
    }

    /// Checks that the search for orphans keeps the objects that were paged in, however old they are.
    pub(in crate::record_lifecycle) fn check_orphans(&self) {
        let slices = self.live_slices(COMPACTED);
        let candidates = slices.iter().map(|slice| slice.segment.segment).collect();
        let on = Some(topic_partition(COMPACTED));
        let request = FindOrphans { incarnation: INCARNATION, candidates, on, pages: Vec::new() };
        assert_eq!(answer::find_orphans(&self.cluster.state, &request).unwrap().orphans, []);
    }
}
