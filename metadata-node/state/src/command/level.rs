//! The feature level that each command needs.

use carnax_core::access::Grant;
use carnax_core::metadata::{AlterSettings, ClusterSettings, CommitSegments, JobKind, UnitCommit};
use carnax_core::name::TopicPattern;
use carnax_core::topic::TopicConfig;

use super::Command;
use crate::feature_level::FeatureLevel;

impl Command {
    /// The lowest level of an entry that may contain this command.
    pub fn level(&self) -> FeatureLevel {
        if self.has_wider_names() {
            return FeatureLevel::V0_3;
        }
        FeatureLevel(match self {
            Self::CommitSegments(request) => commit_level(request),
            Self::OpenSession(_)
            | Self::DeleteTopic(_)
            | Self::TrimPartition(_)
            | Self::Bootstrap { .. }
            | Self::RegisterNode { .. }
            | Self::DeregisterNode { .. }
            | Self::SetVoters { .. }
            | Self::ExpireSessions => 1,
            Self::CreateTopic { request, .. } => topic_level(request.config.keys()),
            Self::AlterTopic(request) => topic_level(request.config.keys()),
            Self::RaiseProducerEpoch(_)
            | Self::SetFencingToken(_)
            | Self::ExpireMembers { .. }
            | Self::DeleteGroup(_) => 2,
            Self::JoinGroup(request) => consumer_protocol_level(request.kafka.is_some(), 2),
            Self::ConfirmAssignment(request) => consumer_protocol_level(request.kafka.is_some(), 2),
            Self::LeaveGroup(request) => {
                consumer_protocol_level(request.returns, kafka_level(request.instance.is_some(), 2))
            }
            Self::ExpireReleases { .. } => FeatureLevel::CONSUMER_PROTOCOL.0,
            Self::CommitOffsets(request) => kafka_level(request.instance.is_some() || request.past_end, 2),
            Self::JoinClassicGroup(_)
            | Self::AssignClassicGroup(_)
            | Self::EndGroupPhase { .. }
            | Self::OpenKafkaProducer(_) => FeatureLevel::KAFKA.0,
            Self::NoteArchived { .. } => FeatureLevel::INLINE.0,
            Self::PageIn { .. } | Self::CreateScramToken(_) => FeatureLevel::V0_3.0,
            Self::AlterSettings(request) => settings_level(request),
            Self::PutWakeup(_) | Self::DeleteWakeup(_) | Self::ConfirmAnnouncement { .. } => 3,
            Self::TakeJob(request) => request.kind.map_or(4, job_level),
            Self::ReportJob(request) => job_level(request.kind),
            Self::ReplaceSlices(_)
            | Self::ReplaceByPage(_)
            | Self::Retain { .. }
            | Self::ForgetDead(_)
            | Self::FinishCompaction(_)
            | Self::RaiseLevel { .. } => 5,
            Self::CreateToken(_)
            | Self::AlterToken(_)
            | Self::RevokeToken(_)
            | Self::TouchToken(_)
            | Self::ReportUsage(_) => 6,
        })
    }

    /// Whether the command has a group name or a topic pattern that versions before level 12 cannot read. Commands of the
    /// leader itself name only groups that exist.
    fn has_wider_names(&self) -> bool {
        let group = match self {
            Self::JoinGroup(request) if request.patterns.iter().any(TopicPattern::has_classes) => {
                return true;
            }
            Self::CommitSegments(request) => {
                let units = request.segments.iter().flat_map(|segment| &segment.units);
                return units.filter_map(|unit| unit.group.as_ref()).any(|offsets| !offsets.group.is_plain());
            }
            Self::CreateToken(request) => return request.grants.iter().any(Grant::has_wider_names),
            Self::AlterToken(request) => return request.grants.iter().flatten().any(Grant::has_wider_names),
            Self::JoinGroup(request) => &request.group,
            Self::ConfirmAssignment(request) => &request.group,
            Self::LeaveGroup(request) => &request.group,
            Self::CommitOffsets(request) => &request.group,
            Self::DeleteGroup(request) => &request.group,
            Self::JoinClassicGroup(request) => &request.group,
            Self::AssignClassicGroup(request) => &request.group,
            _ => return false,
        };
        !group.is_plain()
    }

    /// Removes optional fields that an entry of this level may not contain. Frontends always send them, since they do
    /// not know the level of the cluster.
    pub fn drop_newer_hints(&mut self, level: FeatureLevel) {
        if let Self::CreateScramToken(request) = self
            && level < FeatureLevel::V0_3
        {
            *self = Self::CreateToken(request.token.clone());
        }
        let Self::CommitSegments(request) = self else { return };
        if level >= FeatureLevel::ARRIVALS {
            return;
        }
        let units = request.segments.iter_mut().flat_map(|segment| &mut segment.units);
        for stamp in units.filter_map(|unit| unit.idempotency.as_mut()) {
            stamp.arrived = None;
        }
    }
}

/// Producers, keys, conditions and group offsets need level 2 as well, but older entries refuse only the units that use
/// them.
fn commit_level(request: &CommitSegments) -> u32 {
    if request.segments.iter().any(|segment| segment.content.is_some()) {
        return FeatureLevel::INLINE.0;
    }
    let units = request.segments.iter().flat_map(|segment| &segment.units);
    let level = |unit: &UnitCommit| {
        let has_arrival = unit.idempotency.as_ref().is_some_and(|stamp| stamp.arrived.is_some());
        kafka_level(unit.batch.is_some(), if has_arrival { FeatureLevel::ARRIVALS.0 } else { 1 })
    };
    units.map(level).max().unwrap_or(1)
}

/// The level of a request with or without the fields for Kafka clients.
fn kafka_level(has_fields: bool, otherwise: u32) -> u32 {
    if has_fields { FeatureLevel::KAFKA.0 } else { otherwise }
}

/// The level of a request with or without the fields for members that use Kafka's consumer protocol.
fn consumer_protocol_level(has_fields: bool, otherwise: u32) -> u32 {
    if has_fields { FeatureLevel::CONSUMER_PROTOCOL.0 } else { otherwise }
}

fn job_level(kind: JobKind) -> u32 {
    match kind {
        JobKind::CollectOrphans => 4,
        JobKind::CollectDead | JobKind::Merge | JobKind::CompactKeys | JobKind::PageOut => 5,
    }
}

/// Unknown names are refused when the command is applied, at any level.
fn topic_level<'a>(names: impl Iterator<Item = &'a String>) -> u32 {
    names.filter_map(|name| TopicConfig::level_of(name)).max().unwrap_or(1)
}

fn settings_level(request: &AlterSettings) -> u32 {
    let levels = request.entries.keys().filter_map(|name| ClusterSettings::level_of(name));
    levels.max().unwrap_or(2)
}
