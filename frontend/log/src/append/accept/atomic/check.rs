//! Checks the conditions and group offsets of an atomic append, as far as that needs no topic metadata.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{AppendCondition, AppendGroupOffsets};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;

use super::{in_partition, invalid};

pub(super) fn check_conditions(conditions: &[AppendCondition]) -> Result<(), Problem> {
    let mut count = 0;
    for condition in conditions {
        let AppendCondition { topic, partition, expected_next_offset, fencing_token, .. } = condition;
        let kinds = usize::from(expected_next_offset.is_some()) + usize::from(fencing_token.is_some());
        let problem = match expected_next_offset {
            _ if kinds == 0 => invalid("condition without expected_next_offset or fencing_token"),
            Some(offset) if *offset > Offset::MAX => offset_too_large("expected_next_offset", *offset),
            _ => {
                count += kinds;
                continue;
            }
        };
        return Err(in_partition(problem, topic, *partition));
    }
    check_count("conditions", count, limits::UNIT_CONDITIONS_MAX)
}

pub(super) fn check_group(group: &AppendGroupOffsets) -> Result<(), Problem> {
    if group.offsets.is_empty() {
        return Err(invalid("group without offsets"));
    }
    check_count("group offsets", group.offsets.len(), limits::GROUP_COMMIT_OFFSETS_MAX)?;
    let mut seen = BTreeSet::new();
    for offset in &group.offsets {
        let at_partition = |problem| in_partition(problem, &offset.topic, offset.partition);
        if let Some(from) = offset.from.filter(|from| *from > Offset::MAX) {
            return Err(at_partition(offset_too_large("from", from)));
        }
        if offset.to > Offset::MAX {
            return Err(at_partition(offset_too_large("to", offset.to)));
        }
        if !seen.insert((&offset.topic, offset.partition)) {
            return Err(at_partition(invalid("duplicate group offset for a partition")));
        }
    }
    match (&group.member, group.epoch) {
        (Some(_), None) => Err(invalid("member requires epoch")),
        (None, Some(_)) => Err(invalid("epoch requires member")),
        (Some(_), Some(_)) | (None, None) => Ok(()),
    }
}

fn check_count(items: &str, count: usize, max: usize) -> Result<(), Problem> {
    if count <= max {
        return Ok(());
    }
    let problem = Problem::new(ErrorCode::TooLarge, format!("too many {items}: {count}, limit {max}"));
    Err(problem.with(|facts| facts.limit = Some(max as u64)))
}

fn offset_too_large(name: &str, offset: Offset) -> Problem {
    invalid(&format!("{name} too large: {offset}, maximum {}", Offset::MAX))
        .with(|facts| facts.limit = Some(Offset::MAX.0))
}
