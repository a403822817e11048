//! Takes topics over from earlier mirrors.
//!
//! The order of the steps makes every attempt exact, whatever became of the last appends of an earlier one: first, a new
//! fencing token excludes all appends that may still be on their way. The positions are read after that. A topic that is
//! refused keeps its token, so the progress is also read before.

use anyhow::{Context, bail, ensure};
use carnax::admin::TopicResponse;
use carnax::append::FencingToken;
use carnax::topic::TopicName;
use carnax::{Client, ErrorCode, Offset, TopicId};
use carnax_platform::entropy::{Entropy, SystemEntropy};

use super::clusters::Clusters;
use super::description::describe;
use super::destination::{self, TopicPair};
use super::meter::Meter;
use super::offset_map::Span;
use super::origins::{self, FENCED_PARTITION, Origins};
use super::partition::PartitionCopy;
use super::progress::{self, Progress};
use super::suspensions::Suspensions;
use super::topic::{MirroredTopic, MirroredTopics};

#[derive(Debug, Clone, Copy)]
pub(super) struct Opener<'a> {
    pub(super) clusters: &'a Clusters,
    pub(super) meter: &'a Meter,
    pub(super) into_existing: bool,
}

/// A topic in both clusters, with the fencing tokens that it had before this mirror.
struct Candidate {
    source: TopicResponse,
    source_token: Option<FencingToken>,
    copy: TopicResponse,
    copy_token: Option<FencingToken>,
}

impl Opener<'_> {
    /// Returns the topics that can be copied, and suspends the others.
    pub(super) async fn open(
        &self,
        names: Vec<TopicName>,
        suspensions: &mut Suspensions<'_>,
    ) -> anyhow::Result<MirroredTopics> {
        let Clusters { source, destination } = self.clusters;
        let names = names.into_iter().map(|name| (name.clone(), name));
        let candidates = suspensions.for_each(names, |name| self.prepare(name)).await?;
        if candidates.is_empty() {
            return Ok(MirroredTopics::new());
        }
        let progress_topic = progress::ensure_topic(destination).await?;
        let copied = progress::read(destination).await?;
        // What the tokens of earlier versions do not say is in the progress of the source, if the caller may read it.
        let is_earlier = |topic: &Candidate| origins::is_from_earlier_version(topic.source_token.as_ref());
        let copied_to_source = match candidates.values().any(is_earlier) {
            true => progress::read_if_permitted(source).await?,
            false => Progress::default(),
        };
        let fence = |topic| self.fence(topic, progress_topic, &copied, &copied_to_source);
        let fenced = suspensions.for_each(candidates, fence).await?;
        if fenced.is_empty() {
            return Ok(MirroredTopics::new());
        }
        let copied = progress::read(destination).await?;
        suspensions.for_each(fenced, |(topic, pair)| self.start(topic, pair, &copied)).await
    }

    async fn prepare(&self, name: TopicName) -> anyhow::Result<Candidate> {
        let clusters = self.clusters;
        let source = match describe(&clusters.source.admin(), name.as_str()).await {
            Err(error) if error.is(ErrorCode::TopicNotFound) => bail!("it was deleted in the source"),
            described => described.with_context(|| format!("cannot describe topic {name} in the source"))?,
        };
        let source_token = origins::read_token(&clusters.source, &name).await?;
        let copy = destination::ensure_topic(&clusters.destination, &source, self.meter).await?;
        let copy_token = origins::read_token(&clusters.destination, &name).await?;
        Ok(Candidate { source, source_token, copy, copy_token })
    }

    /// Stops earlier mirrors of a topic, unless it must not be copied.
    async fn fence(
        &self,
        mut topic: Candidate,
        progress_topic: TopicId,
        copied: &Progress,
        copied_to_source: &Progress,
    ) -> anyhow::Result<(Candidate, TopicPair)> {
        let name = topic.source.name.clone();
        let (source_id, destination_id) = (topic.source.topic_id, topic.copy.topic_id);
        let has_copied = copied.has_records(source_id, destination_id);
        let origins = Origins::parse(topic.source_token.as_ref());
        if origins.contains(destination_id) || copied_to_source.has_records(destination_id, source_id) {
            if !has_copied {
                withdraw(&self.clusters.destination, &topic).await?;
            }
            bail!(
                "cycle of mirrors: the source is a copy of topic {name} of the destination, which would get its own \
                 records again"
            );
        }
        let is_empty =
            topic.copy.partition_offsets.iter().all(|bounds| bounds.high_watermark == Offset::ZERO);
        ensure!(
            self.into_existing || has_copied || is_empty,
            "topic {name} of the destination has records of another origin, or of a deleted topic with this name: delete \
             it, or add to them with --into-existing"
        );
        let fencing_token = origins.token_of_copy(source_id, SystemEntropy.next_u64())?;
        let admin = self.clusters.destination.admin();
        admin.set_fencing_token(name.as_str(), FENCED_PARTITION, Some(fencing_token.as_str())).await?;
        topic.copy = describe(&admin, name.as_str()).await?;
        let config = topic.copy.config.clone();
        Ok((topic, TopicPair { name, source_id, destination_id, progress_topic, fencing_token, config }))
    }

    /// Finds the positions of a topic. Those of a first copy are stored: records that are deleted later are missing.
    async fn start(
        &self,
        topic: Candidate,
        pair: TopicPair,
        copied: &Progress,
    ) -> anyhow::Result<MirroredTopic> {
        let is_first = !copied.has_positions(pair.source_id, pair.destination_id);
        // Earlier versions stored nothing about a partition before its first record.
        let is_upgrade = origins::is_from_earlier_version(topic.copy_token.as_ref());
        let mut partitions = Vec::new();
        let mut starts = Vec::new();
        for (source, copy) in topic.source.partition_offsets.iter().zip(&topic.copy.partition_offsets) {
            let (partition, log_start) = (source.partition, source.log_start_offset);
            let route = pair.route(partition);
            let mut offsets = copied.offsets(route);
            let is_trimmed = log_start > Offset::ZERO;
            // Without a stored position, a partition starts at 0. One position shows that the copy has begun.
            let is_needed = is_trimmed || (is_first && partition == FENCED_PARTITION);
            if offsets.end().is_none() && (is_first || is_upgrade) && is_needed {
                if !is_first {
                    self.meter.message(&format!(
                        "warning: {}/{partition} starts at offset {log_start}, and no earlier record was copied",
                        pair.name
                    ));
                }
                let span = Span::empty(log_start, copy.high_watermark);
                starts.push(progress::encode(&pair.name, route, span.clone())?);
                offsets.put(span);
            }
            let position = offsets.end().unwrap_or(Offset::ZERO);
            partitions.push(PartitionCopy {
                partition,
                position,
                destination_end: copy.high_watermark,
                offsets,
            });
        }
        if !starts.is_empty() {
            pair.append(&self.clusters.destination, None, starts.concat().into()).await?;
        }
        let origins = Origins::parse(topic.source_token.as_ref());
        let replaced_config = copied.replaced_config(pair.destination_id);
        Ok(MirroredTopic { pair, partitions, source: topic.source, origins, replaced_config })
    }
}

/// Removes the token of a mirror that has copied nothing. If two opposite mirrors start at the same time, their tokens
/// would otherwise stop both for ever.
async fn withdraw(destination: &Client, topic: &Candidate) -> anyhow::Result<()> {
    let token = topic.copy_token.as_ref();
    if !Origins::parse(token).is_copy_of(topic.source.topic_id) {
        return Ok(());
    }
    let (name, from) = (topic.copy.name.as_str(), token.map(FencingToken::as_str));
    destination.admin().change_fencing_token(name, FENCED_PARTITION, from, None).await?;
    Ok(())
}
