//! Rebuilds the state of the former cluster at the end of its archive.

#[cfg(test)]
mod tests;

use carnax_core::id::LogIndex;
use carnax_core::time::Timestamp;
use carnax_metadata_raft::try_apply;
use carnax_metadata_state::archive::{Holdings, chain};
use carnax_metadata_state::snapshot::{Dropped, Tolerance};
use carnax_metadata_state::{Entry, Outcome, Reply, State};
use carnax_object_store::ObjectStoreError;
use carnax_rpc::{SegmentOutcome, UnitOutcome};

use super::error::RestoreError;
use crate::tasks::backup::{Vault, VaultError};

/// The restored state, and where it comes from.
#[derive(Debug, Clone)]
pub(super) struct Loaded {
    pub(super) state: State,
    /// The last entry that the state includes.
    pub(super) last: LogIndex,
    /// The last entry and the size of the snapshot, if one was used.
    pub(super) snapshot: Option<(LogIndex, u64)>,
    pub(super) archive_objects: u64,
    pub(super) archive_bytes: u64,
    pub(super) entries: u64,
    /// Damaged objects, with the reasons.
    pub(super) damaged: Vec<String>,
    /// The inconsistent rows of the snapshot.
    pub(super) dropped: Vec<Dropped>,
    /// The appends that were refused after rows that decide something were dropped. The former cluster may have accepted them.
    pub(super) refused_appends: u64,
    /// The number of snapshots and archive objects that contain later entries, but cannot be used.
    pub(super) unused: u64,
    /// The objects of the backup when it was read.
    pub(super) holdings: Holdings,
}

/// Reads the newest valid snapshot and the entries that follow it without a gap; none if there is no backup.
pub(super) async fn load(vault: &Vault) -> Result<Option<Loaded>, RestoreError> {
    Box::pin(load_until(vault, None)).await
}

/// As [`load`], without the entries after a log time. An older snapshot and its archive give the exact state, so an
/// inconsistent snapshot is used only if it leads further.
pub(super) async fn load_until(
    vault: &Vault,
    until: Option<Timestamp>,
) -> Result<Option<Loaded>, RestoreError> {
    let holdings = vault.inventory().await.map_err(VaultError::from)?.holdings;
    if holdings.end() == LogIndex(0) {
        return Ok(None);
    }
    let mut damaged = Vec::new();
    let mut inconsistent = Vec::new();
    let mut base = None;
    for last in holdings.snapshots.iter().rev().copied() {
        if until.is_some() && vault.snapshot_time(last).await? > until {
            continue;
        }
        match read(vault, last, Tolerance::Informative).await {
            Ok(loaded) => {
                base = Some(loaded);
                break;
            }
            Err(ref error @ VaultError::Snapshot { ref reason, .. }) => {
                inconsistent.extend((!reason.damaged).then_some(last));
                report_damage(&mut damaged, error);
            }
            Err(error) => return Err(error.into()),
        }
    }
    let base = base.unwrap_or_else(|| Loaded::new(State::default(), LogIndex(0), None));
    let mut loaded = replay(vault, &holdings, Loaded { damaged, ..base }, until).await?;
    let reached = loaded.last;
    for last in inconsistent.into_iter().filter(|last| *last > reached) {
        match read(vault, last, Tolerance::Progress).await {
            Ok(base) => {
                loaded = replay(vault, &holdings, Loaded { damaged: loaded.damaged, ..base }, until).await?;
                break;
            }
            Err(error @ VaultError::Snapshot { .. }) => report_damage(&mut loaded.damaged, &error),
            Err(error) => return Err(error.into()),
        }
    }
    if loaded.last == LogIndex(0) { Err(RestoreError::Unusable(loaded.damaged)) } else { Ok(Some(loaded)) }
}

/// The earliest log time for [`load_until`]; none without a usable snapshot or the beginning of the archive.
pub(super) async fn first_time(vault: &Vault) -> Result<Option<Timestamp>, RestoreError> {
    let holdings = vault.inventory().await?.holdings;
    if !chain(LogIndex(0), holdings.ranges.into_iter().collect()).is_empty() {
        return Ok(Some(vault.cluster.time()));
    }
    for last in holdings.snapshots {
        if let Some(time) = vault.snapshot_time(last).await? {
            return Ok(Some(time));
        }
    }
    Ok(None)
}

async fn read(vault: &Vault, last: LogIndex, tolerance: Tolerance) -> Result<Loaded, VaultError> {
    let snapshot = vault.snapshot(last, tolerance).await?;
    Ok(Loaded {
        dropped: snapshot.dropped,
        ..Loaded::new(snapshot.state, last, Some((last, snapshot.bytes)))
    })
}

async fn replay(
    vault: &Vault,
    holdings: &Holdings,
    mut loaded: Loaded,
    until: Option<Timestamp>,
) -> Result<Loaded, RestoreError> {
    let mut ranges = holdings.ranges.clone();
    let may_differ = loaded.dropped.iter().any(|rows| rows.decides);
    loop {
        let Some(next) = chain(loaded.last, ranges.iter().copied().collect()).first().copied() else {
            let later =
                holdings.ranges.iter().map(|range| range.last).chain(holdings.snapshots.iter().copied());
            loaded.unused = later.filter(|last| *last > loaded.last).count() as u64;
            loaded.holdings = holdings.clone();
            return Ok(loaded);
        };
        let (entries, bytes) = match vault.entries(next).await {
            Ok(found) => found,
            // Another object may contain the same entries.
            Err(error @ VaultError::Archive { .. }) => {
                report_damage(&mut loaded.damaged, &error);
                ranges.remove(&next);
                continue;
            }
            Err(VaultError::ObjectStore(ObjectStoreError::NotFound { .. })) => {
                ranges.remove(&next);
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        loaded.archive_objects += 1;
        loaded.archive_bytes += bytes;
        let begin = loaded.last;
        for entry in entries.into_iter().filter(|entry| entry.index > begin) {
            if !entry.bytes.is_empty() {
                let decoded = Entry::decode(&entry.bytes);
                let decoded = decoded.map_err(|source| RestoreError::Entry { index: entry.index, source })?;
                if until.is_some_and(|until| decoded.log_time > until) {
                    return Ok(loaded);
                }
                let time = decoded.log_time.max(loaded.state.log_time());
                let outcomes = try_apply(&mut loaded.state, entry.index, &decoded);
                let outcomes = outcomes.ok_or(RestoreError::Panicked { index: entry.index, time })?;
                if may_differ {
                    loaded.refused_appends += outcomes.iter().map(refused_appends).sum::<u64>();
                }
            }
            loaded.last = entry.index;
            loaded.entries += 1;
        }
        ranges.retain(|range| range.last > loaded.last);
    }
}

/// The refused units of a segment commit. A segment that is refused as a whole counts once.
fn refused_appends(outcome: &Outcome) -> u64 {
    let Ok(Reply::SegmentsCommitted(committed) | Reply::SegmentsSettled { committed, .. }) = outcome else {
        return 0;
    };
    let refused = |segment: &SegmentOutcome| match segment {
        SegmentOutcome::Decided(units) => {
            units.iter().filter(|unit| matches!(unit, UnitOutcome::Refused(_))).count()
        }
        SegmentOutcome::Refused(_) => 1,
    };
    committed.outcomes.iter().map(refused).sum::<usize>() as u64
}

fn report_damage(damaged: &mut Vec<String>, error: &VaultError) {
    let message = match error {
        VaultError::Archive { source, .. } => format!("{error}: {source}"),
        _ => error.to_string(),
    };
    if !damaged.contains(&message) {
        tracing::error!(error = message, "unusable backup object");
        damaged.push(message);
    }
}

impl Loaded {
    fn new(state: State, last: LogIndex, snapshot: Option<(LogIndex, u64)>) -> Self {
        Self {
            state,
            last,
            snapshot,
            archive_objects: 0,
            archive_bytes: 0,
            entries: 0,
            damaged: Vec::new(),
            dropped: Vec::new(),
            refused_appends: 0,
            unused: 0,
            holdings: Holdings::default(),
        }
    }
}
