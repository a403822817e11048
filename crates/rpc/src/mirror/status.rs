//! Calls to the leader, which keeps the leases and reports of workers in memory only. So an idle mirror writes nothing.

use carnax_core::id::TopicId;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Fence, Mirror, MirrorId, MirroredPartition, MirroredTopic, Phase, Stop};
use crate::MessageRange;

/// A set of partitions. The worker of part 0 also does everything besides copying records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MirrorPart {
    pub mirror: MirrorId,
    pub index: u8,
}

/// Renews the leases of a frontend, and asks for more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportMirrors {
    pub worker: String,
    /// Without this, its leases end.
    pub wants_parts: bool,
    pub parts: Vec<(MirrorPart, PartReport)>,
    /// The offsets that the source has assigned to forwarded records since the last report.
    pub forwarded: Vec<MessageRange>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartReport {
    /// The number of parts for which `complete_at` holds.
    pub workers: u8,
    /// As in [`MirroredTopic`], for the partitions of this part.
    pub complete_at: Vec<(TopicId, Timestamp)>,
    pub problems: Vec<String>,
    #[serde(default)]
    pub schemas: Option<SchemaImport>,
}

/// The last import of the source's registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaImport {
    /// Every schema that the source had at this log time is imported or refused.
    pub complete_at: Timestamp,
    /// The highest id of the source.
    pub last_id: u32,
    /// The ids of the source that name no schema here, or another one.
    pub refused: Vec<u32>,
}

/// The reply to [`ReportMirrors`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignments {
    pub parts: Vec<(MirrorPart, Mirror)>,
    pub log_time: Timestamp,
}

/// Returns the topics of the ranges that were not forwarded completely. Earlier offsets are forgotten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindDirectWrites {
    pub ranges: Vec<MessageRange>,
}

/// Linearizable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListMirrors {}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorList {
    pub mirrors: Vec<MirrorStatus>,
    pub log_time: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub mirror: Mirror,
    /// The workers that hold a lease on a part of the mirror.
    pub workers: Vec<String>,
    pub problems: Vec<String>,
    #[serde(default)]
    pub schemas: Option<SchemaImport>,
}

/// Lists the topics of a mirror in order of their ids. Linearizable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListMirroredTopics {
    pub mirror: MirrorId,
    pub after: Option<TopicId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredTopicPage {
    pub topics: Vec<TopicStatus>,
    pub more: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicStatus {
    pub id: TopicId,
    pub stored: MirroredTopic,
    /// Includes the reports of workers.
    pub complete_at: Option<Timestamp>,
    /// Empty if the topic was promoted and then deleted.
    pub partitions: Vec<PartitionStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub log_start: Offset,
    pub end: Offset,
    pub stored: MirroredPartition,
}

impl TopicStatus {
    /// The time for which records may be missing. Before the first complete copy, that of the phase.
    pub fn lag_seconds(&self, now: Timestamp) -> u64 {
        if self.stored.phase.is_promoted() {
            return 0;
        }
        now.since(self.complete_at.unwrap_or(self.stored.since)).as_secs()
    }

    /// The offsets of the source that were not copied: the lag, or after the promotion the surplus.
    pub fn uncopied(&self) -> u64 {
        self.partitions.iter().map(PartitionStatus::uncopied).fold(0, u64::saturating_add)
    }

    /// Whether the mirror has had no fence at the source since an earlier status. A fence looks like an operator's own entry or ACL.
    pub fn is_unfenced_since(&self, earlier: &Self) -> bool {
        let MirroredTopic { phase, fence, since, .. } = earlier.stored;
        phase == Phase::Following && fence == Fence::None && since == self.stored.since
    }

    pub fn stops(&self) -> impl Iterator<Item = (u32, &Stop)> {
        (0..)
            .zip(&self.partitions)
            .filter_map(|(index, partition)| Some((index, partition.stored.stop.as_ref()?)))
    }

    /// Whether the source has other records than the copy, which stops all partitions.
    pub fn has_diverged(&self) -> bool {
        self.stops().any(|(_, stop)| matches!(stop, Stop::Truncated | Stop::Replaced))
    }
}

impl PartitionStatus {
    /// As in [`TopicStatus`].
    pub fn uncopied(&self) -> u64 {
        Offset(self.stored.source_end).since(self.stored.promoted.map_or(self.end, |(copied, _)| copied))
    }
}

calls! {
    made by Frontends:
    ReportMirrors => Assignments;
    FindDirectWrites => Vec<TopicId>;
    ListMirrors => MirrorList;
    ListMirroredTopics => MirroredTopicPage;
}
