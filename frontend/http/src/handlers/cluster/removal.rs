//! Counts what a change of the cluster settings removes.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_core::topic::ConfigEntries;
use carnax_frontend_services::Services;
use carnax_rpc::{ClusterSettings, ListGroups};

use crate::dry_run::DryRun;
use crate::handlers::topics::deleted;
use crate::handlers::topics::removal::expired_audit_records;

const PAGE_GROUPS: u32 = 1_000;
const ENDS_PAUSE: &str =
    "deletions resume earlier, and remove everything that has expired during their pause";
const EXPIRES_LATE_RECORDS: &str = "records that were appended while the clocks disagreed can expire early";
/// The settings whose reduction removes something that cannot be counted.
const NOTES: [(&str, &str); 6] = [
    ("delete.late.by.ms", EXPIRES_LATE_RECORDS),
    ("delete.late.until.ms", EXPIRES_LATE_RECORDS),
    ("delete.paused.at.ms", ENDS_PAUSE),
    ("delete.paused.until.ms", ENDS_PAUSE),
    ("delete.grace.ms", "objects of earlier times are deleted, which `restore --until` needs"),
    (
        "table.grace.ms",
        "earlier files of tables are deleted, which time travel and the undo of a repair need",
    ),
];

pub(super) async fn by_settings(
    services: &Services,
    old: &ConfigEntries,
    changes: BTreeMap<String, Option<String>>,
) -> Result<DryRun, Problem> {
    let mut new = ClusterSettings::default_entries();
    new.retain(|name, _| changes.contains_key(name));
    new.extend(changes.into_iter().filter_map(|(name, value)| Some((name, value?))));
    let lowered = |name: &str| number(&new, name).filter(|new| Some(*new) < number(old, name));

    let mut counts = Vec::new();
    if let Some(millis) = number(&new, "topic.undelete.ms") {
        counts.extend(deleted::expiring(services, Duration::from_millis(millis)).await?);
    }
    if let Some(millis) = lowered("audit.retention.ms") {
        let records = expired_audit_records(services, Duration::from_millis(millis)).await?;
        counts.push(("audit_records", records));
    }
    if lowered("group.offsets.retention.ms").is_some() {
        counts.push(("offsets_if_idle", offsets_without_members(services).await?));
    }
    let mut notes: Vec<_> =
        NOTES.iter().filter(|(name, _)| lowered(name).is_some()).map(|(_, note)| *note).collect();
    notes.dedup();
    Ok(DryRun::removing(counts).with_note((!notes.is_empty()).then(|| notes.join("; "))))
}

fn number(entries: &ConfigEntries, name: &str) -> Option<u64> {
    entries.get(name)?.parse().ok()
}

/// An upper bound: the list says neither for how long a group has been idle, nor whether its offsets are below the log start.
async fn offsets_without_members(services: &Services) -> Result<u64, Problem> {
    let mut query = ListGroups { prefix: String::new(), after: None, limit: PAGE_GROUPS, topic: None };
    let mut offsets = 0;
    loop {
        let page = services.client.query(query.clone()).await?;
        let idle = page.groups.iter().filter(|group| group.members == 0);
        offsets += idle.map(|group| group.offsets).sum::<u64>();
        if !page.more {
            return Ok(offsets);
        }
        query.after = page.groups.last().map(|group| group.group.clone());
    }
}
