//! Mirrors, with the leases and reports of their workers. Only the leader knows these.

use std::sync::{MutexGuard, PoisonError};

use carnax_core::id::TopicId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{State, answer};
use carnax_rpc::TopicRef;
use carnax_rpc::mirror::{
    Assignments, CountUncopied, FindDirectWrites, ListMirroredTopics, ListMirrors, MirrorList, MirrorStatus,
    MirroredTopicPage, ReportMirrors, TopicStatus, UncopiedCounts,
};
use prometheus::proto::MetricFamily;

use super::Handle;
use crate::local::mirror_workers::MirrorWorkers;
use crate::metrics;

impl Handle {
    pub(crate) async fn report_mirrors(&self, report: ReportMirrors) -> Result<Assignments, Problem> {
        let term = self.counted(self.live_term())?;
        let (mirrors, log_time) = (answer::mirrors(&self.raft().state().state), self.log_time());
        Ok(Assignments { parts: self.mirror_workers().report(term, log_time, &mirrors, report), log_time })
    }

    pub(crate) async fn find_direct_writes(
        &self,
        request: FindDirectWrites,
    ) -> Result<Vec<TopicId>, Problem> {
        self.counted(self.live_term())?;
        let mut workers = self.mirror_workers();
        let direct = request.ranges.into_iter().filter(|range| !workers.was_forwarded(*range));
        Ok(direct.map(|range| range.on.topic).collect())
    }

    pub(crate) async fn count_uncopied(&self, request: CountUncopied) -> Result<UncopiedCounts, Problem> {
        Ok(answer::count_uncopied(&self.linearizable().await?.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn list_mirrors(&self, _: ListMirrors) -> Result<MirrorList, Problem> {
        Ok(self.mirror_list(&self.linearizable_at_leader().await?.state))
    }

    pub(crate) async fn list_mirrored_topics(
        &self,
        request: ListMirroredTopics,
    ) -> Result<MirroredTopicPage, Problem> {
        Ok(self.mirrored_topics(&self.linearizable_at_leader().await?.state, &request))
    }

    pub(super) fn mirror_metrics(&self, state: &State) -> Vec<MetricFamily> {
        metrics::mirrors::families(self.mirrors_with_topics(state), self.log_time())
    }

    pub(super) fn mirrors_with_topics(
        &self,
        state: &State,
    ) -> impl Iterator<Item = (MirrorStatus, Vec<TopicStatus>)> {
        self.mirror_list(state).mirrors.into_iter().map(move |status| {
            let mut request = ListMirroredTopics { mirror: status.mirror.id, after: None };
            let pages = std::iter::from_fn(|| {
                let topics = self.mirrored_topics(state, &request).topics;
                request.after = Some(topics.last()?.id);
                Some(topics)
            });
            (status, pages.flatten().collect())
        })
    }

    fn mirror_list(&self, state: &State) -> MirrorList {
        let (log_time, workers) = (self.log_time(), self.mirror_workers());
        let mirrors =
            answer::mirrors(state).into_iter().map(|mirror| workers.status(log_time, mirror)).collect();
        MirrorList { mirrors, log_time }
    }

    fn mirrored_topics(&self, state: &State, request: &ListMirroredTopics) -> MirroredTopicPage {
        let mut page = answer::list_mirrored_topics(state, request);
        let Some(mirror) = answer::mirrors(state).into_iter().find(|mirror| mirror.id == request.mirror)
        else {
            return page;
        };
        let workers = self.mirror_workers();
        for topic in page.topics.iter_mut().filter(|topic| !topic.stored.phase.is_promoted()) {
            topic.complete_at = topic.complete_at.max(workers.complete_at(&mirror, topic.id));
        }
        page
    }

    /// The time up to which the workers of a mirror have reported a topic as copied. The state seldom stores it.
    pub(super) fn copied_until(&self, topic: &TopicRef) -> Option<Timestamp> {
        let view = self.raft().state();
        let (id, mirror) = answer::following_mirror(&view.state, topic)?;
        self.mirror_workers().complete_at(mirror, id)
    }

    fn mirror_workers(&self) -> MutexGuard<'_, MirrorWorkers> {
        self.0.mirror_workers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
