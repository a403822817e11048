//! Erasure of a key of the topic `t`. Its digest is the key itself.

use carnax_core::id::LogIndex;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{
    EraseKeys, ErasurePlan, ErasureProgress, ErasureStage, ErasureTask, ListErasures, ReportErasure,
};

use super::{COMPACTED, LogSimulation};
use crate::bucket::{Record, Replacement};
use crate::support::topic_ref;

pub(super) struct StartedErasure {
    number: u64,
    key: u8,
    ends: Vec<u64>,
}

impl StartedErasure {
    pub(super) fn covers(&self, partition: u32, record: &Record) -> bool {
        partition != COMPACTED && record.key == self.key && record.offset < self.ends[partition as usize]
    }
}

impl LogSimulation {
    pub(super) fn start_erasure(&mut self, key: u8) {
        let salt = self.cluster.index.into();
        let request = EraseKeys {
            topic: topic_ref("t"),
            salt,
            digests: [key.into()].into(),
            dry_run: false,
            given: None,
        };
        if let Ok(Reply::ErasureStarted(id)) = self.cluster.apply(Command::EraseKeys(request)) {
            let ends = self.appended.iter().map(|records| records.len() as u64).collect();
            self.erasures.push(StartedErasure { number: id.number, key, ends });
        }
    }

    /// Does the work of the leader, executes the plan of the previous step, and makes the next one.
    pub(super) fn erase(&mut self) {
        for (id, from) in answer::erasures_to_advance(
            &self.cluster.state,
            self.now(),
            LogIndex(u64::MAX),
            &answer::ObjectTopics::new(),
        ) {
            self.cluster.apply(Command::AdvanceErasure { id, from }).unwrap();
        }
        for page in answer::pages_to_erase(&self.cluster.state, self.now()) {
            let content = self.pages[&page.key].encode().into();
            self.cluster.apply(Command::PageIn { page: page.key.page, content }).unwrap();
        }
        if let Some(ErasurePlan { incarnation, id, step, request, task, .. }) = self.erasure_plan.take()
            && let ErasureTask::Log { part, end, .. } = task
            && let Some(mut records) = self.bucket.read_all(&part.slices, part.stamp)
        {
            for record in &mut records {
                record
                    .take_if(|record| record.offset < end.0 && request.digests.contains(&record.key.into()));
            }
            let until = part.slices.last().unwrap().slice.end_offset;
            let progress = ErasureProgress::Searched { partition: part.on.partition, until };
            if self
                .bucket
                .replace(&mut self.cluster, &[Replacement { on: part.on, sources: part.slices, records }])
                == [true]
            {
                self.cluster
                    .apply(Command::ReportErasure(ReportErasure {
                        incarnation,
                        id,
                        step,
                        progress,
                        findings: None,
                    }))
                    .unwrap();
            }
        }
        self.erasure_plan = answer::plan_erasure(&self.cluster.state, self.now());
    }

    /// Checks that no finished search has left a record.
    pub(super) fn check_erased(&self, partition: u32, stored: &[Record]) {
        for erasure in self.erasures.iter().filter(|erasure| self.has_searched(erasure)) {
            assert_eq!(stored.iter().find(|record| erasure.covers(partition, record)), None);
        }
    }

    pub(super) fn finish_erasures(&mut self) {
        for _ in 0..1_000 {
            if self.erasures.iter().all(|erasure| self.has_searched(erasure)) {
                return self.check();
            }
            self.erase();
        }
        panic!("an erasure does not end");
    }

    fn has_searched(&self, erasure: &StartedErasure) -> bool {
        let request = ListErasures { topic: topic_ref("t"), number: Some(erasure.number) };
        let list = answer::list_erasures(
            &self.cluster.state,
            &request,
            self.now(),
            LogIndex(0),
            &answer::ObjectTopics::new(),
        )
        .unwrap();
        list.erasures[0].stage > ErasureStage::Table
    }
}
