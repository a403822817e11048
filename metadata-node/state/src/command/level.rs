//! The feature levels that the values in a command need.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use carnax_core::access::{Grant, Operation};
use carnax_core::name::{GroupName, TopicPattern};
use carnax_core::topic::TABLE_MODE;
use carnax_rpc::KeyFindings;
use carnax_rpc::mirror::{GroupChange, MirrorChange, TopicChange};
use carnax_rpc::{
    CLEANUP_POLICY, ClusterSettings, JobKind, OnceKey, QueueConfig, SegmentCommit, Settlement,
    TABLE_MODE_CDC, TopicConfig, UnitCommit,
};

use crate::feature_level::FeatureLevel;

pub(super) fn highest(levels: &[u32]) -> FeatureLevel {
    FeatureLevel(levels.iter().copied().fold(1, u32::max))
}

/// The level of an optional feature.
pub(super) fn when(is_used: bool, level: u32) -> u32 {
    if is_used { level } else { 1 }
}

/// Older versions cannot read every name. Commands of the leader itself need no check: they name only groups that exist.
pub(super) fn of_group(group: &GroupName) -> u32 {
    when(!group.is_plain(), FeatureLevel::ANY_GROUP_NAME.0)
}

pub(super) fn of_patterns(patterns: &[TopicPattern]) -> u32 {
    when(patterns.iter().any(TopicPattern::has_classes), FeatureLevel::PATTERN_CLASSES.0)
}

pub(super) fn of_grants<'a>(grants: impl Iterator<Item = &'a Grant>) -> u32 {
    grants.map(of_grant).fold(1, u32::max)
}

fn of_grant(grant: &Grant) -> u32 {
    let alters_groups = grant.groups.is_some() && grant.operations.contains(&Operation::Alter);
    when(grant.has_free_group_names(), FeatureLevel::ANY_GROUP_NAME.0)
        .max(when(alters_groups, FeatureLevel::ALTER_ON_GROUPS.0))
}

pub(super) fn of_findings(findings: Option<&KeyFindings>) -> u32 {
    let has_offsets = findings.is_some_and(|findings| !findings.offsets.is_empty());
    when(findings.is_some(), 14).max(when(has_offsets, FeatureLevel::ERASURE_OF_LETTERS.0))
}

pub(super) fn of_mirror_change(change: &MirrorChange) -> u32 {
    let is_new = match change {
        MirrorChange::Group(.., change) => matches!(change, GroupChange::Take { .. }),
        MirrorChange::Topics(_, changes) => changes
            .iter()
            .any(|(_, change)| matches!(change, TopicChange::Add { starts, .. } if !starts.is_empty())),
        _ => false,
    };
    when(is_new, FeatureLevel::MIRROR_POSITIONS.0).max(FeatureLevel::MIRRORS.0)
}

pub(super) fn of_segments(segments: &[SegmentCommit]) -> u32 {
    let is_inline = segments.iter().any(|segment| segment.content.is_some());
    let units = segments.iter().flat_map(|segment| &segment.units);
    units.map(of_unit).fold(when(is_inline, FeatureLevel::INLINE.0), u32::max)
}

/// Producers, keys, conditions and group offsets need level 2 as well, but older entries refuse only the units that use
/// them.
fn of_unit(unit: &UnitCommit) -> u32 {
    let has_arrival = unit.idempotency.as_ref().is_some_and(|stamp| stamp.arrived.is_some());
    when(has_arrival, FeatureLevel::ARRIVALS.0)
        .max(when(unit.transaction.is_some() || unit.settlement.is_some(), FeatureLevel::UNIT_EXTENSIONS.0))
        .max(when(
            unit.token.is_some() || !unit.scheduled.is_empty() || unit.audit,
            FeatureLevel::UNIT_EXTENSIONS.0,
        ))
        .max(when(unit.copy.is_some(), FeatureLevel::MIRRORS.0))
        .max(when(unit.copy.as_ref().is_some_and(|copy| !copy.holes.is_empty()), FeatureLevel::LARGE_HOLES.0))
        .max(unit.once.map_or(1, OnceKey::level))
        .max(when(!unit.originals.is_empty() || !unit.lost.is_empty(), FeatureLevel::JOB_IDENTITY.0))
        .max(when(unit.queue.is_some(), FeatureLevel::ENQUEUE.0))
        .max(when(!unit.key_moduli.is_empty(), FeatureLevel::KEY_PLACEMENT.0))
        .max(when(unit.link.is_some(), FeatureLevel::BATCH_LINKS.0))
        .max(when(unit.batch.is_some(), FeatureLevel::KAFKA.0))
        .max(unit.group.as_ref().map_or(1, |offsets| of_group(&offsets.group)))
}

pub(super) fn of_job(kind: JobKind) -> u32 {
    match kind {
        JobKind::CollectOrphans => 4,
        JobKind::CollectDead | JobKind::Merge | JobKind::CompactKeys | JobKind::PageOut => 5,
    }
}

/// Unknown names are refused when the command is applied, at any level.
pub(super) fn of_config<'a>(entries: impl Iterator<Item = (&'a String, Option<&'a String>)>) -> u32 {
    let levels = entries.filter_map(|(name, value)| match (name.as_str(), value.map(String::as_str)) {
        (TABLE_MODE, Some(TABLE_MODE_CDC)) => Some(FeatureLevel::CHANGE_DATA_CAPTURE.0),
        (CLEANUP_POLICY, Some("")) => Some(FeatureLevel::EMPTY_CLEANUP_POLICY.0),
        _ => TopicConfig::level_of(name),
    });
    levels.max().unwrap_or(1)
}

pub(super) fn of_settings<'a>(names: impl Iterator<Item = &'a String>) -> u32 {
    names.filter_map(|name| ClusterSettings::level_of(name)).max().unwrap_or(2)
}

pub(super) fn of_queue_config<'a>(names: impl Iterator<Item = &'a String>) -> u32 {
    names.filter_map(|name| QueueConfig::level_of(name)).max().unwrap_or(1)
}

pub(super) fn of_settlements(settlements: &[Settlement]) -> u32 {
    when(settlements.iter().any(Settlement::needs_retry_level), FeatureLevel::QUEUE_RETRIES.0)
}
