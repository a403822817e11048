//! Translates the committed offsets of consumer groups.

use std::collections::{BTreeMap, BTreeSet};

use carnax::admin::{CommitOffsetsRequest, OffsetEntry, TopicDetailsResponse};
use carnax::group::GroupName;
use carnax::topic::TopicName;
use carnax::{Client, ErrorCode, GroupOffsetResponse, Offset, PartitionIndex, TopicId};
use carnax_core::limits;
use serde::Serialize;

use super::clusters::Clusters;
use super::meter::Meter;
use super::partition::PartitionCopy;
use super::selection::{self, GroupPattern};
use super::session::Session;
use crate::words::counted;

/// Marks offsets that a mirror has committed, unless they are final and the consumer has its own metadata. A consumer or an
/// administrator replaces it.
const METADATA: &str = "carnax mirror";

/// Translates offsets, and reports each exception once.
#[derive(Debug)]
pub(super) struct GroupTranslator<'a> {
    pub(super) clusters: &'a Clusters,
    pub(super) patterns: &'a [GroupPattern],
    pub(super) meter: &'a Meter,
    pub(super) reported: BTreeSet<GroupName>,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct TranslatedGroup {
    pub(super) group: GroupName,
    /// The number of partitions whose offsets are those of the source.
    pub(super) offsets: usize,
    /// The number of partitions with a newer offset of the destination.
    pub(super) kept: usize,
    /// Whether the group has members in the destination, so that no offset was translated.
    pub(super) active: bool,
}

impl GroupTranslator<'_> {
    /// Brings the groups of the destination up to date with the copied records.
    pub(super) async fn translate(&mut self, session: &Session<'_>) -> anyhow::Result<Vec<TranslatedGroup>> {
        if self.patterns.is_empty() {
            return Ok(Vec::new());
        }
        let Clusters { source, destination } = self.clusters;
        let groups = selection::groups(source, self.patterns).await?;
        let existing = selection::groups(destination, self.patterns).await?;
        let mut topics = DestinationTopics { client: destination, described: BTreeMap::new() };
        let mut translated = Vec::new();
        for group in groups.into_keys() {
            let is_active = existing.get(&group).is_some_and(|existing| existing.members > 0);
            let result = self.translate_group(session, group, is_active, &mut topics).await?;
            let Some(result) = result else { continue };
            let notice = match result {
                TranslatedGroup { active: true, .. } => Some("it has members in the destination".to_owned()),
                TranslatedGroup { kept: 0, .. } => None,
                TranslatedGroup { kept, .. } => {
                    Some(format!("{} newer in the destination", counted(kept, "offset")))
                }
            };
            let group = &result.group;
            if let Some(notice) = notice.filter(|_| self.reported.insert(group.clone())) {
                self.meter.message(&format!("group {group} is not translated completely: {notice}"));
            }
            translated.push(result);
        }
        Ok(translated)
    }

    /// Returns none if the group has no offsets in the copied topics.
    async fn translate_group(
        &self,
        session: &Session<'_>,
        group: GroupName,
        is_active: bool,
        topics: &mut DestinationTopics<'_>,
    ) -> anyhow::Result<Option<TranslatedGroup>> {
        let Clusters { source, destination } = self.clusters;
        let mut committed = source.admin().group_offsets(group.as_str(), &[]).await?.offsets;
        committed.retain(|committed| {
            let topic = session.topic(&committed.topic);
            let is_copied = topic.is_some_and(|topic| topic.pair.source_id == committed.topic_id);
            is_copied && committed.offset.is_some()
        });
        if committed.is_empty() {
            return Ok(None);
        }
        let active = TranslatedGroup { group: group.clone(), offsets: 0, kept: 0, active: true };
        if is_active {
            return Ok(Some(active));
        }
        let current = destination.admin().group_offsets(group.as_str(), &[]).await?.offsets;
        let current: BTreeMap<(TopicId, PartitionIndex), GroupOffsetResponse> =
            current.into_iter().map(|offset| ((offset.topic_id, offset.partition), offset)).collect();
        let mut changes = Vec::new();
        let (mut translated, mut kept) = (0, 0);
        for committed in committed {
            let Some(topic) = session.topic(&committed.topic) else { continue };
            let current = current.get(&(topic.pair.destination_id, committed.partition));
            let log_start = topics.log_start(&committed.topic, committed.partition).await?;
            match step(&committed, topic.partition(committed.partition), current, log_start) {
                Step::Keep => kept += 1,
                Step::Current => translated += 1,
                Step::Commit { offset, metadata } => {
                    translated += 1;
                    changes.push(OffsetEntry {
                        topic: committed.topic,
                        topic_id: Some(topic.pair.destination_id),
                        partition: committed.partition,
                        offset: Some(offset),
                        from: Some(current.and_then(|current| current.offset)),
                        metadata,
                    });
                }
            }
        }
        for offsets in changes.chunks(limits::GROUP_COMMIT_OFFSETS_MAX) {
            let commit =
                CommitOffsetsRequest { member: None, epoch: None, number: None, offsets: offsets.to_vec() };
            match destination.admin().commit_group_offsets(group.as_str(), &commit).await {
                Ok(_) => {}
                // A member has joined meanwhile.
                Err(error)
                    if [ErrorCode::NotOwner, ErrorCode::GroupNotEmpty, ErrorCode::ConditionFailed]
                        .into_iter()
                        .any(|code| error.is(code)) =>
                {
                    return Ok(Some(active));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Some(TranslatedGroup { group, offsets: translated, kept, active: false }))
    }
}

/// What to do with an offset of the destination.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// It is up to date.
    Current,
    /// A consumer has committed a newer one.
    Keep,
    Commit {
        offset: Offset,
        metadata: String,
    },
}

fn step(
    source: &GroupOffsetResponse,
    copy: Option<&PartitionCopy>,
    current: Option<&GroupOffsetResponse>,
    log_start: Offset,
) -> Step {
    let committed = source.offset.unwrap_or(Offset::ZERO);
    let offset = copy.map_or(Offset::ZERO, |copy| copy.offsets.translate(committed)).max(log_start);
    // If records before the offset are not copied yet, a later translation must recognize and replace it.
    let is_final = copy.is_some_and(|copy| copy.position >= committed);
    let metadata = if is_final && !source.metadata.is_empty() { source.metadata.as_str() } else { METADATA };
    match current {
        Some(current)
            if current.offset == Some(offset) && (current.metadata != METADATA || metadata == METADATA) =>
        {
            Step::Current
        }
        _ if replaces(source, current) => Step::Commit { offset, metadata: metadata.to_owned() },
        _ => Step::Keep,
    }
}

/// Whether an offset of the source takes precedence over the current one in the destination: unless a consumer has committed
/// the latter, and later.
fn replaces(source: &GroupOffsetResponse, current: Option<&GroupOffsetResponse>) -> bool {
    let own = current.filter(|current| current.offset.is_some() && current.metadata != METADATA);
    own.is_none_or(|own| source.committed > own.committed)
}

/// Topics of the destination that were described for this translation.
struct DestinationTopics<'a> {
    client: &'a Client,
    described: BTreeMap<TopicName, TopicDetailsResponse>,
}

impl DestinationTopics<'_> {
    async fn log_start(&mut self, topic: &TopicName, partition: PartitionIndex) -> anyhow::Result<Offset> {
        if !self.described.contains_key(topic) {
            let described = self.client.admin().topic_details(topic.as_str()).await?;
            self.described.insert(topic.clone(), described);
        }
        let mut all = self.described[topic].partition_offsets.iter().map(|details| &details.bounds);
        let bounds = all.find(|bounds| bounds.partition == partition);
        Ok(bounds.map_or(Offset::ZERO, |bounds| bounds.log_start_offset))
    }
}

#[cfg(test)]
mod tests {
    use carnax::Timestamp;

    use super::*;
    use crate::command::mirror::offset_map::{OffsetMap, Span};

    fn committed(at: i64, metadata: &str) -> GroupOffsetResponse {
        GroupOffsetResponse {
            topic: "orders".parse().unwrap(),
            topic_id: TopicId::from_parts(Timestamp::EPOCH, 1),
            partition: PartitionIndex(0),
            offset: Some(Offset(5)),
            metadata: metadata.to_owned(),
            committed: Some(Timestamp::from_millis(at)),
            log_start_offset: Offset(0),
            high_watermark: Offset(9),
            lag: 4,
            owner: None,
        }
    }

    #[test]
    fn only_a_later_commit_of_a_consumer_in_the_destination_is_kept() {
        let source = committed(100, "");
        assert!(replaces(&source, None));
        assert!(replaces(&source, Some(&committed(200, METADATA))));
        assert!(replaces(&source, Some(&committed(50, ""))));
        assert!(!replaces(&source, Some(&committed(200, ""))));
        assert!(replaces(&source, Some(&GroupOffsetResponse { offset: None, ..committed(200, "") })));
    }

    #[test]
    fn a_translation_during_a_partial_copy_is_replaced_after_it() {
        let source = GroupOffsetResponse { offset: Some(Offset(200)), ..committed(100, "invoice 7") };
        let copied = |end: Offset| {
            let mut offsets = OffsetMap::default();
            offsets.put(Span { source: Offset::ZERO..end, destination: Offset::ZERO..end });
            PartitionCopy { partition: PartitionIndex(0), position: end, destination_end: end, offsets }
        };
        let partial = step(&source, Some(&copied(Offset(73))), None, Offset::ZERO);
        assert_eq!(partial, Step::Commit { offset: Offset(73), metadata: METADATA.to_owned() });
        let current = GroupOffsetResponse { offset: Some(Offset(73)), ..committed(150, METADATA) };
        let complete = Some(copied(Offset(200)));
        let last = step(&source, complete.as_ref(), Some(&current), Offset::ZERO);
        assert_eq!(last, Step::Commit { offset: Offset(200), metadata: "invoice 7".to_owned() });
        let current = GroupOffsetResponse { offset: Some(Offset(200)), ..committed(160, "invoice 7") };
        assert_eq!(step(&source, complete.as_ref(), Some(&current), Offset::ZERO), Step::Current);
    }
}
