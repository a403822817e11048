//! A partition of a fetch, from the lookup of its topic until it is read.

use std::ops::Range;
use std::sync::Arc;

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::{FetchFrom, FetchPlan, TailFetch, Tails, WatchedSubject};

use super::{FetchRequest, Fetched, Visibility};

#[derive(Debug)]
pub(super) struct Target {
    pub(super) request: FetchRequest,
    /// Whether the client has asked for whichever records exist, such as the earliest ones. The first plan replaces that
    /// position with an offset.
    pub(super) accepts_trims: bool,
    pub(super) topic: Arc<Topic>,
    /// The last plan, or the error of a metadata node.
    pub(super) answer: Option<Result<FetchPlan, Problem>>,
    /// From the stable offset to the end of the partition, according to that answer.
    pub(super) unstable: Range<Offset>,
    /// Whether that answer is from a tail, and so needs a confirmation.
    pub(super) is_from_tail: bool,
    /// Whether it reads only the bytes of its partition, as readers of a key do. Not after a wait: the readers of other
    /// partitions are woken by the same segment, and share its blocks.
    pub(super) is_selective: bool,
}

impl Target {
    pub(super) fn new(request: FetchRequest, topic: Arc<Topic>) -> Self {
        let is_selective = request.key.is_some();
        Self {
            accepts_trims: matches!(request.from, FetchFrom::Earliest | FetchFrom::Last(_)),
            request,
            topic,
            answer: None,
            unstable: Offset::ZERO..Offset::ZERO,
            is_from_tail: false,
            is_selective,
        }
    }

    pub(super) fn on(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.id, partition: self.request.partition }
    }

    /// # Panics
    /// The partition was not planned.
    pub(super) fn plan(&self) -> Result<&FetchPlan, &Problem> {
        self.answer.as_ref().expect("partitions are planned before they are used").as_ref()
    }

    /// Adds the bound at which the reader does not stop. The other one may be from a later plan.
    pub(super) fn with_bounds(&self, fetched: Fetched) -> Fetched {
        match self.request.visibility {
            Visibility::Committed => fetched,
            Visibility::CommittedAndEnd => {
                Fetched { end_offset: fetched.end_offset.max(self.unstable.end), ..fetched }
            }
            Visibility::Uncommitted => Fetched { stable_offset: self.unstable.start, ..fetched },
        }
    }

    pub(super) fn subject(&self) -> WatchedSubject {
        WatchedSubject { topic: self.topic.id, partition: Some(self.request.partition) }
    }

    /// Plans from the tail of the partition, if that is possible. Otherwise only the answer of a node remains.
    pub(super) fn plan_from(&mut self, tails: &Tails, is_confirmed: bool) {
        let planned = self.tail_fetch().and_then(|fetch| tails.plan(fetch));
        let was_from_tail = std::mem::replace(&mut self.is_from_tail, planned.is_some());
        let Some(planned) = planned else {
            self.answer.take_if(|_| was_from_tail);
            return;
        };

        // Until the confirmation, the name may belong to a newer topic. Later, that would be an error.
        if is_confirmed {
            self.request.topic_id = Some(self.topic.id);
        }
        self.unstable = planned.stable_offset..planned.end_offset;
        self.answer = Some(Ok(planned.plan));
    }

    fn tail_fetch(&self) -> Option<TailFetch<'_>> {
        let FetchRequest { topic, topic_id, from, visibility, .. } = &self.request;
        let FetchFrom::Offset(start) = *from else { return None };
        topic_id.is_none_or(|id| id == self.topic.id).then(|| TailFetch {
            on: self.on(),
            name: topic,
            start,
            uncommitted: *visibility == Visibility::Uncommitted,
        })
    }
}
