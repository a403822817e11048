//! A topic that is being copied, and what happens before and after each round over its partitions.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use carnax::admin::{AlterTopic, TopicResponse};
use carnax::topic::TopicName;
use carnax::{Client, Offset, PartitionIndex, RequestError};
use carnax_core::topic::ConfigEntries;

use super::clusters::Clusters;
use super::description::describe;
use super::destination::{self, TopicPair};
use super::meter::Meter;
use super::offset_map::OffsetMap;
use super::origins::{self, Origins};
use super::partition::PartitionCopy;
use super::suspensions::{SourceChanged, TakenOver};
use super::{progress, restrictions};
use crate::words::counted;

/// The partitions whose failures one message names.
const FAILURES_SHOWN_MAX: usize = 10;

pub(super) type MirroredTopics = BTreeMap<TopicName, MirroredTopic>;

/// The errors of a round, by partition.
pub(super) type Failures = BTreeMap<PartitionIndex, anyhow::Error>;

#[derive(Debug)]
pub(super) struct MirroredTopic {
    pub(super) pair: TopicPair,
    pub(super) partitions: Vec<PartitionCopy>,
    /// The source at the start of the round.
    pub(super) source: TopicResponse,
    /// The origins of the source when the topic was opened.
    pub(super) origins: Origins,
    /// The configuration that the destination gets back when the copy has caught up.
    pub(super) replaced_config: ConfigEntries,
}

impl MirroredTopic {
    /// The copy of a partition, or none if the partition was added since the last round.
    pub(super) fn partition(&self, partition: PartitionIndex) -> Option<&PartitionCopy> {
        self.partitions.iter().find(|copy| copy.partition == partition)
    }

    /// Whether all records that existed at the start of the round are copied.
    pub(super) fn is_caught_up(&self) -> bool {
        let mut partitions = self.partitions.iter().zip(&self.source.partition_offsets);
        partitions.all(|(copy, bounds)| copy.position >= bounds.high_watermark)
    }

    /// # Errors
    /// [`TakenOver`]; any failed request.
    pub(super) async fn check_token(self, destination: &Client) -> anyhow::Result<Self> {
        let token = origins::read_token(destination, &self.pair.name).await?;
        // Without a token, the topic may have been created again: the next append shows that.
        ensure!(token.is_none_or(|token| token == self.pair.fencing_token), TakenOver(self.pair.name));
        Ok(self)
    }

    /// Looks for new records and partitions.
    pub(super) async fn begin_round(mut self, clusters: &Clusters) -> anyhow::Result<Self> {
        let name = self.pair.name.clone();
        let described = describe(&clusters.source.admin(), name.as_str()).await;
        self.source = described.with_context(|| format!("cannot describe topic {name} in the source"))?;
        ensure!(self.source.topic_id == self.pair.source_id, SourceChanged(name, "was created again"));
        self.add_partitions(&clusters.destination).await?;
        for (copy, bounds) in self.partitions.iter().zip(&self.source.partition_offsets) {
            let (partition, position, end) = (copy.partition, copy.position, bounds.high_watermark);
            ensure!(
                position <= end,
                "{name}/{partition} was copied up to offset {position}, but ends at {end} in the source"
            );
        }
        // The new records may come from a mirror that closes a cycle.
        if !self.is_caught_up() {
            let origins = Origins::parse(origins::read_token(&clusters.source, &name).await?.as_ref());
            ensure!(origins == self.origins, SourceChanged(name, "has become a copy of other topics"));
        }
        Ok(self)
    }

    async fn add_partitions(&mut self, destination: &Client) -> anyhow::Result<()> {
        let (known, count) = (u32::try_from(self.partitions.len())?, self.source.partitions);
        if count <= known {
            return Ok(());
        }
        let name = self.pair.name.as_str();
        if destination.admin().topic_details(name).await?.partitions < count {
            destination::add_partitions(destination, name, count).await?;
        }
        self.partitions.extend((known..count).map(|index| PartitionCopy {
            partition: PartitionIndex(index),
            position: Offset::ZERO,
            destination_end: Offset::ZERO,
            offsets: OffsetMap::default(),
        }));
        Ok(())
    }

    /// Lifts a restriction that has refused records, or restores those that are no longer in the way.
    ///
    /// # Errors
    /// The failures, unless the next round can succeed.
    pub(super) async fn end_round(
        mut self,
        destination: &Client,
        meter: &Meter,
        failures: Failures,
    ) -> anyhow::Result<Self> {
        ensure!(!failures.values().any(|error| error.is::<TakenOver>()), TakenOver(self.pair.name));
        let refusals = failures.values().filter_map(|error| error.downcast_ref::<RequestError>()?.reason());
        let lifted: ConfigEntries = refusals
            .flat_map(|refusal| restrictions::lifted(refusal, &self.source.config, &self.pair.config))
            .collect();
        if !lifted.is_empty() {
            self.lift(destination, meter, &lifted).await?;
            return Ok(self);
        }
        if !self.replaced_config.is_empty() && (self.is_caught_up() || !failures.is_empty()) {
            let replaced = std::mem::take(&mut self.replaced_config);
            self.alter(destination, &replaced).await?;
            self.store_replaced_config(destination).await?;
            meter.message(&format!(
                "topic {} of the destination has {} again",
                self.pair.name,
                list(&replaced)
            ));
        }
        if failures.is_empty() {
            return Ok(self);
        }
        let mut texts: Vec<_> =
            failures.values().take(FAILURES_SHOWN_MAX).map(|error| format!("{error:#}")).collect();
        if failures.len() > texts.len() {
            texts.push(format!("and {}", counted(failures.len() - texts.len(), "more partition")));
        }
        bail!("{}", texts.join("\n  "))
    }

    /// Stores the current values first, so that the next mirror restores them if this one is killed.
    async fn lift(
        &mut self,
        destination: &Client,
        meter: &Meter,
        lifted: &ConfigEntries,
    ) -> anyhow::Result<()> {
        for (name, value) in self.pair.config.iter().filter(|(name, _)| lifted.contains_key(*name)) {
            self.replaced_config.entry(name.clone()).or_insert_with(|| value.clone());
        }
        self.store_replaced_config(destination).await?;
        self.alter(destination, lifted).await?;
        meter.message(&format!(
            "topic {} has records that its configuration no longer accepts: the destination has {} until they are copied",
            self.pair.name,
            list(lifted)
        ));
        Ok(())
    }

    async fn store_replaced_config(&self, destination: &Client) -> anyhow::Result<()> {
        let pair = &self.pair;
        let record =
            progress::encode_replaced_config(&pair.name, pair.destination_id, &self.replaced_config)?;
        pair.append(destination, None, record).await?;
        Ok(())
    }

    async fn alter(&mut self, destination: &Client, entries: &ConfigEntries) -> anyhow::Result<()> {
        let change =
            entries.iter().fold(AlterTopic::default(), |change, (name, value)| change.set(name, value));
        let altered = destination.admin().alter_topic(self.pair.name.as_str(), &change).await;
        self.pair.config =
            altered.with_context(|| format!("cannot set {} in the destination", list(entries)))?.config;
        Ok(())
    }
}

fn list(entries: &ConfigEntries) -> String {
    entries.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(", ")
}
