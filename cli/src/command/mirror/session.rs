//! One attempt to copy topics: from taking over from earlier mirrors to the first error that a new attempt can overcome.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Instant;

use carnax::topic::TopicName;
use futures::{StreamExt, stream};

use super::clusters::Clusters;
use super::open::Opener;
use super::partition::Copier;
use super::suspensions::{Suspensions, TakenOver, is_recoverable};
use super::topic::{Failures, MirroredTopic, MirroredTopics};

/// After an error of any method, the session must be dropped.
#[derive(Debug)]
pub(super) struct Session<'a> {
    opener: Opener<'a>,
    skip_deleted: bool,
    topics: MirroredTopics,
}

impl<'a> Session<'a> {
    pub(super) fn new(opener: Opener<'a>, skip_deleted: bool) -> Self {
        Self { opener, skip_deleted, topics: MirroredTopics::new() }
    }

    /// Opens the topics that are new or suspended.
    pub(super) async fn select(
        &mut self,
        selected: &BTreeSet<TopicName>,
        suspensions: &mut Suspensions<'_>,
    ) -> anyhow::Result<()> {
        suspensions.retain(selected);
        self.check_tokens(suspensions).await?;
        let is_wanted =
            |name: &&TopicName| !self.topics.contains_key(*name) && !suspensions.is_taken_over(name);
        let names = selected.iter().filter(is_wanted).cloned().collect();
        let opened = Box::pin(self.opener.open(names, suspensions)).await?;
        self.topics.extend(opened);
        Ok(())
    }

    pub(super) fn topic(&self, name: &TopicName) -> Option<&MirroredTopic> {
        self.topics.get(name)
    }

    pub(super) fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub(super) fn partition_count(&self) -> usize {
        self.topics.values().map(|topic| topic.partitions.len()).sum()
    }

    /// Whether the last round has copied all records that existed at its start, except those of suspended topics.
    pub(super) fn is_caught_up(&self) -> bool {
        self.topics.values().all(MirroredTopic::is_caught_up)
    }

    /// One round: copies the records that exist now, or until the deadline at least some of each partition. Returns whether
    /// there were any.
    pub(super) async fn copy(
        &mut self,
        concurrency: usize,
        deadline: Option<Instant>,
        suspensions: &mut Suspensions<'_>,
    ) -> anyhow::Result<bool> {
        let Opener { clusters, meter, .. } = self.opener;
        let Clusters { source, destination } = clusters;
        let topics = mem::take(&mut self.topics);
        self.topics = suspensions.for_each(topics, |topic| topic.begin_round(clusters)).await?;
        let has_records = !self.is_caught_up();
        let copier = Copier { source, destination, meter, deadline, skip_deleted: self.skip_deleted };
        let mut failures = self.copy_partitions(copier, concurrency).await?;
        let is_taken_over = failures.values().flat_map(Failures::values).any(|error| error.is::<TakenOver>());
        let topics = mem::take(&mut self.topics).into_iter().map(|(name, topic)| {
            let failures = failures.remove(&name).unwrap_or_default();
            (name, (topic, failures))
        });
        let end_round =
            |(topic, failures): (MirroredTopic, Failures)| topic.end_round(destination, meter, failures);
        self.topics = suspensions.for_each(topics, end_round).await?;
        if is_taken_over {
            self.check_tokens(suspensions).await?;
        }
        for name in self.topics.keys() {
            suspensions.resume(name);
        }
        Ok(has_records)
    }

    /// Returns the failures that concern only their topics.
    async fn copy_partitions(
        &mut self,
        copier: Copier<'_>,
        concurrency: usize,
    ) -> anyhow::Result<BTreeMap<TopicName, Failures>> {
        let mut copies = Vec::new();
        let mut offsets = 0;
        for MirroredTopic { pair, partitions, source, .. } in self.topics.values_mut() {
            let pair = &*pair;
            for (copy, bounds) in partitions.iter_mut().zip(&source.partition_offsets) {
                let (partition, end) = (copy.partition, bounds.high_watermark);
                if copy.position < end {
                    offsets += end.since(copy.position);
                    copies
                        .push(async move { (pair, partition, Box::pin(copy.copy(copier, pair, end)).await) });
                }
            }
        }
        copier.meter.expect(offsets);
        let mut failures: BTreeMap<TopicName, Failures> = BTreeMap::new();
        let mut results = stream::iter(copies).buffer_unordered(concurrency);
        while let Some((pair, partition, result)) = results.next().await {
            let Err(error) = result else { continue };
            if is_recoverable(&error) {
                return Err(error);
            }
            failures.entry(pair.name.clone()).or_default().insert(partition, error);
        }
        Ok(failures)
    }

    /// Suspends the topics that another mirror has taken over. Without new records, no append shows that.
    async fn check_tokens(&mut self, suspensions: &mut Suspensions<'_>) -> anyhow::Result<()> {
        let destination = &self.opener.clusters.destination;
        let topics = mem::take(&mut self.topics);
        self.topics = suspensions.for_each(topics, |topic| topic.check_token(destination)).await?;
        Ok(())
    }
}
