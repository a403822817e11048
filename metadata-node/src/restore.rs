//! Creates a new cluster from the bucket, under a new incarnation.
//!
//! ```text
//!  read snapshot and archive ─▶ check that the former ─▶ take the next incarnation ─▶ wait ─▶ read what was added
//!                               cluster has stopped      (the first change)                           │
//!                                                                                                     ▼
//!  bootstrap document ◀─ folder of the first node ◀─ skip offsets that may ◀─ find later and missing objects
//!                                                    have been assigned
//! ```
//!
//! A restore can be interrupted at any point and repeated with the same folder. Each run takes a new incarnation and
//! reads the newest one that has a backup.
//!
//! A restore into another place ([`restore_copy`]) makes the same plan, and copies the objects before it writes. A
//! [`standby`] copies continuously, and its promotion is a restore.
//!
//! Design: `docs/dev/design/backup.md`.

mod copy;
mod error;
mod fence;
mod guard;
mod load;
mod missing;
mod pages;
mod report;
mod settings;
mod skip;
pub mod standby;
mod survey;
mod tail;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::cluster_document::{Former, IncarnationDocument};
use carnax_core::id::{ClusterId, Incarnation, NodeId, TopicPartition};
use carnax_metadata_state::restore::repair::repair;
use carnax_metadata_state::restore::{self as state_restore, NewCluster, PartitionEnd};
use carnax_metadata_state::{FeatureLevel, State, answer, invariant};
use carnax_object_store::{ObjectStore, ObjectStoreError};
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_platform::network::{Network, TcpNetwork};

pub use copy::{CopyTarget, restore_copy};
pub use error::RestoreError;
pub use report::{Copied, Named, Promoted, Restored, SkippedOffsets, WithoutBackup};
pub use settings::{CopyOptions, RestoreOptions, RestoreSettings};

use self::load::Loaded;
use self::missing::Missing;
use self::tail::Tail;
use crate::startup::bootstrap;
use crate::startup::identity::{Disk, Identity};
use crate::tasks::backup::Vault;

/// The environment of a restore.
#[derive(Debug, Clone)]
pub struct RestoreComponents {
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The source of random numbers.
    pub entropy: Arc<dyn Entropy>,
    /// The object store of the cluster.
    pub object_store: Arc<dyn ObjectStore>,
    /// The empty disk of the first node.
    pub disk: Disk,
}

/// Restores the newest incarnation that has a backup into an empty disk, even if the former cluster still runs.
///
/// # Errors
/// See [`RestoreError`].
pub async fn restore(
    settings: &RestoreSettings,
    components: &RestoreComponents,
) -> Result<Restored, RestoreError> {
    let options = RestoreOptions { force: true, ..RestoreOptions::default() };
    restore_with(settings, options, components, Arc::new(TcpNetwork)).await
}

/// Restores the newest incarnation that has a backup into an empty disk. `network` reaches the former nodes.
///
/// # Errors
/// See [`RestoreError`].
pub async fn restore_with(
    settings: &RestoreSettings,
    options: RestoreOptions,
    components: &RestoreComponents,
    network: Arc<dyn Network>,
) -> Result<Restored, RestoreError> {
    let RestoreComponents { clock, entropy, object_store, disk } = components;
    if !options.dry_run && !disk.can_restore()? {
        return Err(RestoreError::NotEmpty);
    }
    if !options.dry_run && fence::is_standby(&**object_store).await? {
        return Err(RestoreError::Standby);
    }
    let cluster = ClusterId::from_parts(clock.wall(), entropy.next_u128());
    let (fence, replaced) = fence::next_incarnation(&**object_store, cluster).await?;
    let restore =
        Restore { settings, options, components, fence, disk_id: entropy.next_u128(), is_fenced: false };
    let (vault, loaded) = load_newest(object_store, &restore.fence, None).await?;
    check_sound(&restore.begin(&loaded)?.state)?;
    if options.dry_run {
        return Ok(Box::pin(restore.plan(&vault, loaded, None)).await?.report);
    }
    if !options.force {
        let watch = settings.settle().saturating_sub(clock.wall().since(loaded.state.log_time()));
        let former = restore.fence.former[0].cluster;
        guard::check_stopped(&network, former, &vault, &loaded.state, watch).await?;
    }

    if !disk.begin_restore()? {
        return Err(RestoreError::NotEmpty);
    }
    fence::take_incarnation(&**object_store, &restore.fence, replaced).await?;
    tracing::info!(incarnation = %restore.fence.incarnation, wait = ?settings.settle(), "former cluster fenced off");
    tokio::time::sleep(settings.settle()).await;
    let (vault, loaded) = load_newest(object_store, &restore.fence, Some(loaded)).await?;
    let plan = Box::pin(restore.plan(&vault, loaded, None)).await?;
    Box::pin(restore.write(plan)).await
}

struct Restore<'a> {
    settings: &'a RestoreSettings,
    options: RestoreOptions,
    components: &'a RestoreComponents,
    fence: IncarnationDocument,
    disk_id: u128,
    /// Whether the backup reaches the fence of its cluster, so that no tail is lost.
    is_fenced: bool,
}

/// The state of the new cluster without its gaps.
struct Begun {
    state: State,
    /// The id of the first node.
    node: NodeId,
    dropped: Named,
}

/// What a restore will write and delete.
struct Plan {
    state: State,
    gaps: Vec<(TopicPartition, u64)>,
    missing: Missing,
    tail_keys: Vec<String>,
    /// Whether later objects may hold the only copies of missing records, or a repaired backup may need them.
    needs_tail: bool,
    report: Restored,
}

impl Restore<'_> {
    fn begin(&self, loaded: &Loaded) -> Result<Begun, RestoreError> {
        let mut state = loaded.state.clone();
        if self.options.skip_missing && state.feature_level() < Some(FeatureLevel::SKIP_MISSING) {
            return Err(RestoreError::CannotSkip);
        }
        let new = NewCluster {
            cluster: self.fence.cluster,
            incarnation: self.fence.incarnation,
            voters_wanted: self.settings.voters.unwrap_or_else(|| voters_before(&state)),
            address: self.settings.address().to_owned(),
            disk: self.disk_id,
        };
        let begin = if self.is_fenced { state_restore::take_over } else { state_restore::begin };
        let node = begin(&mut state, &new)?;
        let repaired = repair(&mut state).map_err(|error| RestoreError::Unsound(vec![error.to_string()]))?;
        let dropped = || loaded.dropped.iter().chain(&repaired);
        let deciding = Named::of(dropped().filter(|rows| rows.decides));
        if deciding.count > 0 && !self.options.drop_inconsistent {
            return Err(RestoreError::Inconsistent(deciding));
        }
        Ok(Begun { state, node, dropped: Named::of(dropped()) })
    }

    /// Compares the backup with the bucket. Changes nothing. `later` is a state whose offsets are not assigned again.
    async fn plan(
        &self,
        vault: &Vault,
        mut loaded: Box<Loaded>,
        later: Option<&State>,
    ) -> Result<Box<Plan>, RestoreError> {
        let RestoreComponents { clock, object_store, .. } = self.components;
        let IncarnationDocument { cluster, incarnation, .. } = self.fence;
        let is_newer = |former: &&Former| former.incarnation >= vault.incarnation;
        let incarnations: Vec<_> =
            self.fence.former.iter().filter(is_newer).map(|former| former.incarnation).collect();
        let without_backup = without_backup(vault, &incarnations).await?;
        loaded.unused += later_archive_objects(vault, &incarnations).await?;
        if loaded.unused > 0 {
            let Loaded { unused, last, .. } = *loaded;
            loaded.damaged.push(format!(
                "the backup has a gap after entry {last}: {unused} later objects of it cannot be used"
            ));
        }
        let with_tail = if self.is_fenced { &[] } else { &incarnations[..] };
        let tail = survey::survey(&**object_store, &loaded.state, with_tail).await?;
        tracing::info!(
            objects = tail.objects,
            bytes = tail.bytes,
            "objects after the end of the archive found"
        );

        let Begun { mut state, node, dropped } = self.begin(&loaded)?;
        let missing = Missing::find(&**object_store, &state, &tail).await?;
        let (mut inline, mut aborted_records, mut gaps) = (0, 0, Vec::new());
        if !self.is_fenced {
            inline = state_restore::lost_inline_offsets(&loaded.state, loaded.unused);
            aborted_records = state_restore::open_records(&loaded.state);
            gaps = plan_gaps(&mut state, &tail, later, self.settings.offset_margin, inline);
        }
        let offsets = gaps.iter().map(|gap| (gap.end.on, gap.offsets)).collect();
        let has_whole_log = loaded.unused == 0 && without_backup.is_empty();
        let needs_tail = !has_whole_log || !tail.missing.is_empty();
        let status = answer::status(&state);
        let log_time = loaded.state.log_time();
        let tail_records: u64 = tail.records.values().sum();
        let records_of_known_topics: u64 = gaps.iter().map(|gap| gap.tail_records).sum();
        let report = Restored {
            cluster,
            incarnation,
            node,
            address: self.settings.address().to_owned(),
            voters_wanted: status.voters_wanted,
            restored_from: vault.incarnation,
            snapshot_index: loaded.snapshot.map(|(index, _)| index),
            snapshot_bytes: loaded.snapshot.map_or(0, |(_, bytes)| bytes),
            archive_objects: loaded.archive_objects,
            archive_bytes: loaded.archive_bytes,
            entries_replayed: loaded.entries,
            last_archived_index: loaded.last,
            last_archived_log_time: log_time,
            last_archived_age_seconds: clock.wall().since(log_time).as_secs(),
            topics: status.topics,
            partitions: status.partitions,
            segments: status.segments.saturating_sub(status.inline_segments),
            tail_objects: tail.objects,
            tail_bytes: tail.bytes,
            tail_records: tail_records.max(records_of_known_topics),
            tail_records_of_unknown_topics: tail_records.saturating_sub(records_of_known_topics),
            inline_records: inline,
            aborted_records,
            tail_unreadable: tail.unreadable,
            unreferenced_merged_objects: tail.merged_objects,
            missing_objects: Named::of(&tail.missing),
            unusable_pages: tail.unusable_pages,
            without_backup,
            tail_objects_deleted: 0,
            skipped: gaps.into_iter().filter_map(Gap::skipped).collect(),
            damaged: loaded.damaged,
            dropped,
            refused_appends: loaded.refused_appends,
            missing_offsets: Named::of(&missing.records),
            missing_skipped: self.options.skip_missing,
            missing_table_files: Named::of(&missing.table_files),
            complete: has_whole_log && missing.records.is_empty() && missing.table_files.is_empty(),
            dry_run: self.options.dry_run,
            copy: None,
            promotion: None,
        };
        Ok(Box::new(Plan { state, gaps: offsets, missing, tail_keys: tail.keys, needs_tail, report }))
    }

    async fn write(&self, plan: Box<Plan>) -> Result<Restored, RestoreError> {
        let Plan { mut state, gaps, mut missing, tail_keys, needs_tail, mut report } = *plan;
        let RestoreComponents { entropy, object_store, .. } = self.components;
        let IncarnationDocument { cluster, incarnation, .. } = self.fence;
        if self.options.skip_missing {
            missing.skip(&**object_store, &**entropy, &mut state, incarnation).await?;
        }
        missing.publish(&**object_store, incarnation).await?;
        skip::skip(object_store, &**entropy, &mut state, incarnation, gaps).await?;
        check_sound(&state)?;
        fence::check_incarnation(&**object_store, &self.fence).await?;
        let identity = Identity { cluster, incarnation, node: report.node, bootstrap: None };
        write_node(self.components, self.disk_id, &identity, &report.address, state).await?;
        let may_discard = self.options.skip_missing || !needs_tail;
        if self.settings.discard_tail && may_discard {
            // The restore is complete and cannot be repeated, so an error must not replace its report.
            match delete(&**object_store, &tail_keys).await {
                Ok(deleted) => report.tail_objects_deleted = deleted,
                Err(error) => tracing::warn!(%error, "failed to delete later objects, keeping them"),
            }
        } else if self.settings.discard_tail {
            tracing::warn!(
                "kept later objects: in an incomplete bucket, --discard-tail also needs --skip-missing"
            );
        }
        Ok(report)
    }
}

fn check_sound(state: &State) -> Result<(), RestoreError> {
    let violations = invariant::check(state);
    if violations.is_empty() { Ok(()) } else { Err(RestoreError::Unsound(violations)) }
}

/// Writes the disk of the first node, then lets other nodes find the new cluster.
async fn write_node(
    components: &RestoreComponents,
    disk_id: u128,
    identity: &Identity,
    address: &str,
    state: State,
) -> Result<(), RestoreError> {
    let RestoreComponents { clock, object_store, disk, .. } = components;
    Box::pin(carnax_metadata_raft::seed(disk.raft(), identity.node, address, state)).await?;
    disk.finish_restore(disk_id, identity)?;
    let document =
        bootstrap::restored_document(identity.cluster, identity.incarnation, address, clock.wall());
    fence::replace_bootstrap(&**object_store, &document).await?;
    Ok(disk.end_restore()?)
}

/// The number of voters that the former cluster had or was to have.
fn voters_before(state: &State) -> u32 {
    let status = answer::status(state);
    let voters = status.nodes.iter().filter(|(_, node)| node.voter).count();
    status.voters_wanted.max(u32::try_from(voters).unwrap_or(u32::MAX)).max(1)
}

/// Loads the newest incarnation that has a backup. Newer incarnations without one belong to interrupted restores.
/// An `earlier` result is used again if its backup is unchanged.
async fn load_newest(
    store: &Arc<dyn ObjectStore>,
    fence: &IncarnationDocument,
    mut earlier: Option<Box<Loaded>>,
) -> Result<(Vault, Box<Loaded>), RestoreError> {
    for former in &fence.former {
        let incarnation = former.incarnation;
        let vault = Vault { store: Arc::clone(store), cluster: former.cluster, incarnation };
        if let Some(earlier) = earlier.take()
            && vault.inventory().await?.holdings == earlier.holdings
        {
            return Ok((vault, earlier));
        }
        if let Some(loaded) = Box::pin(load::load(&vault)).await? {
            tracing::info!(last = %loaded.last, "snapshot and archive read");
            return Ok((vault, Box::new(loaded)));
        }
        tracing::warn!(%incarnation, "incarnation has no backup, trying the previous one");
    }
    Err(RestoreError::NoBackup)
}

/// The number of archive objects of incarnations after the restored one, whose snapshots are therefore missing.
async fn later_archive_objects(vault: &Vault, incarnations: &[Incarnation]) -> Result<u64, RestoreError> {
    let mut objects = 0;
    for &incarnation in incarnations {
        if incarnation > vault.incarnation {
            objects += Vault { incarnation, ..vault.clone() }.inventory().await?.archive_objects as u64;
        }
    }
    Ok(objects)
}

/// When leaders of these incarnations began to delete objects without an archive.
async fn without_backup(
    vault: &Vault,
    incarnations: &[Incarnation],
) -> Result<Vec<WithoutBackup>, RestoreError> {
    let mut all = Vec::new();
    for incarnation in incarnations.iter().rev().copied() {
        let marks = Vault { incarnation, ..vault.clone() }.marks().await?;
        let since = marks.first().map(|mark| mark.applied);
        all.extend(since.map(|since| WithoutBackup { incarnation, since }));
    }
    Ok(all)
}

/// The offsets to skip at the end of a partition.
struct Gap {
    end: PartitionEnd,
    /// Records of the partition in objects after the end of the archive.
    tail_records: u64,
    offsets: u64,
}

impl Gap {
    fn skipped(self) -> Option<SkippedOffsets> {
        let from = self.end.high_watermark;
        let to = from.checked_add(self.offsets).unwrap_or(from);
        (to > from).then_some(SkippedOffsets {
            topic: self.end.topic,
            topic_id: self.end.on.topic,
            partition: self.end.on.partition.0,
            from,
            to,
            tail_records: self.tail_records,
        })
    }
}

/// Skips the records of the tail in each partition, plus the same number again or the margin if that is larger: a
/// former frontend may have written more objects after the survey, and a former leader may have committed them. The
/// cluster of an earlier restore may have run, so the offsets that it skipped are skipped again. `inline` more offsets may
/// have been assigned without an object.
fn plan_gaps(state: &mut State, tail: &Tail, later: Option<&State>, margin: u32, inline: u64) -> Vec<Gap> {
    // The lost tail may have added partitions. They are created here, so that they get a gap too. If an
    // operator added them later, they would assign their offsets again from 0.
    let mut last_partitions: BTreeMap<_, TopicPartition> = BTreeMap::new();
    let in_tail: BTreeSet<TopicPartition> = tail.records.keys().chain(tail.skipped.keys()).copied().collect();
    last_partitions.extend(in_tail.into_iter().map(|on| (on.topic, on)));
    for on in last_partitions.into_values() {
        state_restore::grow_topic(state, on);
    }

    let later = later.into_iter().flat_map(state_restore::partition_ends);
    let later_ends: BTreeMap<_, _> = later.map(|end| (end.on, end.high_watermark)).collect();

    // A segment is uploaded before its commit, so the records in unknown objects bound the offsets that
    // uploaded segments got in the tail. Objects that were never committed only make the gap larger, which is
    // harmless. A gap that is too small would give an offset to a second record, which a consumer of the
    // first would skip.
    let gap = |end: PartitionEnd| {
        let archived = later_ends.get(&end.on).map_or(0, |later| later.since(end.high_watermark));
        let tail_records = tail.records.get(&end.on).copied().unwrap_or(0).max(archived);
        let skipped_before = tail.skipped.get(&end.on).copied().unwrap_or(0);
        let unseen = tail_records.max(margin.into());
        let offsets = [tail_records, unseen, skipped_before, inline].into_iter().fold(0, u64::saturating_add);
        let offsets = if state_restore::follows_source(state, end.on) { 0 } else { offsets };
        Gap { end, tail_records, offsets }
    };
    state_restore::partition_ends(state).map(gap).collect()
}

async fn delete(store: &dyn ObjectStore, keys: &[String]) -> Result<u64, ObjectStoreError> {
    let mut deleted = 0;
    if !keys.is_empty() {
        for result in store.delete_many(keys).await {
            result?;
            deleted += 1;
        }
    }
    Ok(deleted)
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{LogIndex, NodeId};
    use carnax_core::time::Timestamp;
    use carnax_metadata_state::{Command, Entry, FeatureLevel};

    use super::*;

    #[test]
    fn the_new_cluster_has_as_many_voters_as_the_former_one() {
        let register = |disk| Command::RegisterNode { address: format!("{disk}:1"), disk };
        let bootstrap = |voters_wanted| Command::Bootstrap {
            cluster: ClusterId::from_parts(Timestamp::EPOCH, 1),
            incarnation: Incarnation(1),
            voters_wanted,
            address: "1:1".to_owned(),
            disk: 1,
        };
        let votes = |count| Command::SetVoters { voters: (1..=count).map(NodeId).collect() };
        let after = |commands| {
            let mut state = State::default();
            let entry = Entry { level: FeatureLevel::CURRENT, log_time: Timestamp::EPOCH, commands };
            assert!(state.apply(LogIndex(1), &entry).iter().all(Result::is_ok));
            voters_before(&state)
        };
        assert_eq!(after(vec![]), 1);
        assert_eq!(after(vec![bootstrap(3)]), 3, "two nodes had not joined yet");
        assert_eq!(after(vec![bootstrap(1), register(2), register(3), votes(3)]), 3, "two nodes were added");
        assert_eq!(after(vec![bootstrap(1), register(2), register(3), votes(2)]), 2, "one node is a learner");
    }
}
