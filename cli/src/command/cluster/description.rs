//! The text output of `carnax cluster`.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax::admin::{
    ClusterDetails, ClusterUpgraded, JobDescription, JobKind, MaintenanceDescription, SettingsResponse,
    StandbyAge,
};
use carnax_core::http::{DiskUsage, NodeRole, StateComparison};

use crate::output::{or_dash, printable, table};
use crate::words::{bytes, counted, duration, number, runbook, setting};

pub(super) fn cluster(ClusterDetails { name, cluster, concerns, standby, .. }: &ClusterDetails) -> String {
    let metadata = &cluster.metadata;
    let health = if cluster.healthy { "good".to_owned() } else { cluster.reasons.join("\n              ") };
    // Scripts expect the health in the first line.
    let mut text = format!("health        {health}\n");
    for kind in BTreeSet::from_iter(concerns.iter().map(|concern| &concern.kind)) {
        text.push_str(&format!("runbook       {}\n", runbook(kind)));
    }
    for notice in &cluster.notices {
        text.push_str(&format!("notice        {notice}\n"));
    }
    if let Some(StandbyAge { location, age_seconds, complete, .. }) = standby {
        let (age, state) =
            (duration(Duration::from_secs(*age_seconds)), if *complete { "" } else { ", incomplete" });
        text.push_str(&format!("standby       {}, {age} behind{state}\n", printable(location)));
    }
    if let Some(name) = name {
        text.push_str(&format!("name          {name}\n"));
    }
    let unknown = || "unknown".to_owned();
    let slices_max = metadata.slices_max.map(|max| format!(" (limit {})", number(max))).unwrap_or_default();
    text.push_str(&format!(
        "cluster       {}\n\
         leader        {}\n\
         term          {}\n\
         applied       {}\n\
         object store  {}\n\
         holds         {}, {}, {}{slices_max}, {}\n\n",
        metadata.cluster.map_or_else(unknown, |id| id.to_string()),
        metadata.leader.map_or_else(unknown, |id| format!("node {id}")),
        metadata.term,
        metadata.applied,
        cluster.object_store,
        counted(metadata.topics, "topic"),
        counted(metadata.partitions, "partition"),
        counted(metadata.slices, "slice"),
        counted(metadata.segments, "segment")
    ));
    if let Some(level) = metadata.feature_level {
        text.push_str(&format!("feature level {level}\n\n"));
    }
    let rows = metadata.nodes.iter().map(|node| {
        let role = match node.role {
            NodeRole::Voter if metadata.leader == Some(node.node) => "leader",
            NodeRole::Voter => "voter",
            NodeRole::Learner => "learner",
        };
        vec![
            node.node.to_string(),
            node.address.clone(),
            role.to_owned(),
            or_dash(node.matched),
            or_dash(node.last_heard_millis),
            or_dash(node.feature_level_max),
            or_dash(node.disk.as_ref().map(disk)),
        ]
    });
    text.push_str(&table(
        &["node", "address", "role", "matched", "heard ms ago", "level", "disk used"],
        rows,
    ));
    if let Some(states) = &cluster.states {
        text.push_str(&checksums(states));
    }
    text
}

/// The disk usage in the form `12.0 GiB of 100.0 GiB (12 %), 88.0 GiB free`.
fn disk(disk: &DiskUsage) -> String {
    let DiskUsage { used_bytes, free_bytes, total_bytes } = *disk;
    let percent = used_bytes.saturating_mul(100).checked_div(total_bytes).unwrap_or_default();
    format!("{} of {} ({percent} %), {} free", bytes(used_bytes), bytes(total_bytes), bytes(free_bytes))
}

fn checksums(states: &StateComparison) -> String {
    let result = if states.differ { "differ" } else { "do not differ" };
    let rows = states.nodes.iter().map(|node| {
        let state = node.state.as_ref();
        vec![
            node.node.to_string(),
            state.map_or("none".to_owned(), |state| state.checksum.clone()),
            or_dash(state.map(|state| &state.build)),
        ]
    });
    let table = table(&["node", "checksum", "build"], rows);
    let absent = states.nodes.iter().filter(|node| node.state.is_none()).count();
    let except =
        if absent > 0 { format!(", but {absent} of the nodes reported none") } else { String::new() };
    format!("\nstates of the same build at log entry {} {result}{except}\n\n{table}", states.applied)
}

pub(super) fn upgrade(upgrade: &ClusterUpgraded) -> String {
    let ClusterUpgraded { from, to, lacking, raised, .. } = upgrade;
    if from == to {
        format!("feature level is already {to}\n")
    } else if *raised {
        format!("feature level raised from {from} to {to}\n")
    } else if lacking.is_empty() {
        format!("feature level can be raised from {from} to {to}\n")
    } else {
        let reasons: String = lacking.iter().map(|reason| format!("  {reason}\n")).collect();
        format!("feature level cannot be raised from {from} to {to} yet:\n{reasons}")
    }
}

pub(super) fn maintenance(maintenance: &MaintenanceDescription) -> String {
    let now = maintenance.log_time;
    let row = |job: &JobDescription| {
        let state = match (&job.worker, job.due_since, job.progress_percent) {
            (Some(worker), _, Some(percent)) => format!("{percent} % done by {worker}"),
            (Some(worker), _, None) => format!("running on {worker}"),
            (None, Some(since), _) => format!("due for {}", duration(now.since(since))),
            (None, None, _) => "not due".to_owned(),
        };
        let backlog = match job.job {
            JobKind::CollectDead => counted(job.backlog, "dead object"),
            JobKind::Merge => format!("{} with small slices", counted(job.backlog, "partition")),
            JobKind::CompactKeys => format!("{} with old keys", counted(job.backlog, "partition")),
            JobKind::PageOut => format!("{} with many slices", counted(job.backlog, "partition")),
            JobKind::CollectOrphans => {
                format!("objects younger than {}", duration(now.since(job.done_until)))
            }
        };
        let last_success =
            job.last_success.map_or("never".to_owned(), |time| format!("{} ago", duration(now.since(time))));
        vec![job.job.as_str().to_owned(), state, backlog, last_success]
    };
    table(&["job", "state", "backlog", "last success"], maintenance.jobs.iter().map(row))
}

pub(super) fn settings(response: &SettingsResponse) -> String {
    response.settings.iter().map(|(name, value)| setting(name, value) + "\n").collect()
}
