//! What a failure affects: the whole session, which is opened again, or one topic, which is suspended while the others
//! continue.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use carnax::topic::TopicName;
use carnax::{ErrorCode, RequestError};
use futures::{StreamExt, stream};

use super::meter::Meter;
use crate::exit;

const CONCURRENT_TOPICS: usize = 16;

/// Another mirror has set its fencing token.
#[derive(Debug, thiserror::Error)]
#[error("another mirror has started to copy topic {0} to this destination")]
pub(super) struct TakenOver(pub(super) TopicName);

/// The source is no longer the topic that was opened.
#[derive(Debug, thiserror::Error)]
#[error("topic {0} of the source {1}")]
pub(super) struct SourceChanged(pub(super) TopicName, pub(super) &'static str);

/// Whether a new session can succeed where this error has ended one.
pub(super) fn is_recoverable(error: &anyhow::Error) -> bool {
    let codes = [ErrorCode::TopicNotFound, ErrorCode::TopicRecreated, ErrorCode::PartitionNotFound];
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<RequestError>());
    exit::is_temporary(error)
        || error.is::<SourceChanged>()
        || causes.any(|cause| codes.into_iter().any(|code| cause.is(code)))
}

/// The selected topics that are not copied.
#[derive(Debug)]
pub(super) struct Suspensions<'a> {
    meter: &'a Meter,
    /// The last reported reason of each topic.
    reasons: BTreeMap<TopicName, String>,
    /// Never tried again: two mirrors would take turns.
    taken_over: BTreeSet<TopicName>,
}

impl<'a> Suspensions<'a> {
    pub(super) fn new(meter: &'a Meter) -> Self {
        Self { meter, reasons: BTreeMap::new(), taken_over: BTreeSet::new() }
    }

    /// Runs a step for each topic, and suspends those for which it fails. Returns the results of the others.
    ///
    /// # Errors
    /// The first [recoverable](is_recoverable) error.
    pub(super) async fn for_each<T, U, F: Future<Output = anyhow::Result<U>>>(
        &mut self,
        topics: impl IntoIterator<Item = (TopicName, T)>,
        step: impl Fn(T) -> F,
    ) -> anyhow::Result<BTreeMap<TopicName, U>> {
        let steps = stream::iter(topics).map(|(name, topic)| {
            let step = step(topic);
            async move { (name, step.await) }
        });
        let mut steps = steps.buffer_unordered(CONCURRENT_TOPICS);
        let mut results = BTreeMap::new();
        while let Some((name, result)) = steps.next().await {
            match result {
                Ok(result) => drop(results.insert(name, result)),
                Err(error) if is_recoverable(&error) => return Err(error),
                Err(error) => self.suspend(name, &error),
            }
        }
        Ok(results)
    }

    fn suspend(&mut self, topic: TopicName, error: &anyhow::Error) {
        let reason = format!("{error:#}");
        if self.reasons.get(&topic) != Some(&reason) {
            self.meter.message(&format!("topic {topic} is suspended: {reason}"));
        }
        if error.is::<TakenOver>() {
            self.taken_over.insert(topic.clone());
        }
        self.reasons.insert(topic, reason);
    }

    /// Notes that a topic was copied without a failure.
    pub(super) fn resume(&mut self, topic: &TopicName) {
        if self.reasons.remove(topic).is_some() {
            self.meter.message(&format!("topic {topic} is no longer suspended"));
        }
    }

    /// Forgets the topics that were deleted in the source.
    pub(super) fn retain(&mut self, selected: &BTreeSet<TopicName>) {
        self.reasons.retain(|topic, _| selected.contains(topic));
    }

    pub(super) fn is_taken_over(&self, topic: &TopicName) -> bool {
        self.taken_over.contains(topic)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.reasons.is_empty()
    }

    /// # Errors
    /// A topic is suspended.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let names: Vec<&str> = self.reasons.keys().map(TopicName::as_str).collect();
        ensure!(names.is_empty(), "topics not copied completely: {}", names.join(", "));
        Ok(())
    }
}
