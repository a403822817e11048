//! Restores into another place, optionally to an earlier time. The original bucket is only read, and no node is contacted.
//!
//! Design: `docs/dev/design/backup.md`.

pub(super) mod objects;

use std::sync::Arc;

use carnax_core::cluster_document::FORMAT_VERSION;
use carnax_core::id::{ClusterId, LogIndex};
use carnax_core::object_key::{BOOTSTRAP, INCARNATION};
use carnax_core::time::Timestamp;
use carnax_metadata_state::State;
use carnax_metadata_state::restore::copy::{adopt_access, detach, history, restart_table};
use carnax_object_store::ObjectStore;
use carnax_rpc::standby::BucketRole;
use serde::{Deserialize, Serialize};

use self::objects::Copier;
use super::load::Loaded;
use super::refusals::Refusals;
use super::{
    Copied, Restore, RestoreComponents, RestoreError, RestoreOptions, RestoreSettings, Restored, check_sound,
    delete, fence, load,
};
use crate::startup::bootstrap::BootstrapDocument;
use crate::startup::bucket_identity::{BucketId, BucketIdentity, OriginKind};
use crate::tasks::backup::Vault;

/// The key of [`Unfinished`].
const UNFINISHED: &str = "cluster/unfinished-copy.json";

/// The object store of the new cluster.
#[derive(Debug, Clone)]
pub struct CopyTarget {
    pub store: Arc<dyn ObjectStore>,
    pub url: carnax_object_store::ObjectStoreUrl,
}

/// Exists in the new place until the restore ends, so that only a restore of the same state continues there.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Unfinished {
    format_version: u32,
    original: ClusterId,
    log_time: Timestamp,
}

/// Creates an independent cluster with the state at a time, by default the end of the backup. Without a target, this is always
/// a dry run. If the future is dropped, the same call continues the copy.
///
/// # Errors
/// See [`RestoreError`].
pub async fn restore_copy(
    settings: &RestoreSettings,
    options: RestoreOptions,
    components: &RestoreComponents,
    until: Option<Timestamp>,
    target: Option<CopyTarget>,
) -> Result<Restored, RestoreError> {
    let RestoreComponents { clock, entropy, object_store, disk } = components;
    let options = RestoreOptions { dry_run: options.dry_run || target.is_none(), ..options };
    let mut refusals = Refusals::new(options.dry_run);
    let mut unfinished = None;
    if let Some(target) = &target {
        if !disk.can_restore()? {
            refusals.add(RestoreError::NotEmpty)?;
        }
        match find_unfinished(&*target.store).await {
            Ok(found) => unfinished = found,
            Err(refusal) => refusals.add(refusal)?,
        }
    }

    let is_future = until > Some(clock.wall());
    if let Some(until) = until.filter(|_| !is_future) {
        // The leader may not have archived that time yet.
        tokio::time::sleep(settings.settle().saturating_sub(clock.wall().since(until))).await;
    }
    let cluster = ClusterId::from_parts(clock.wall(), entropy.next_u128());
    let (identity, _) = fence::next_incarnation(&**object_store, cluster).await?;
    let vault = newest_backup(object_store, &identity).await?;
    let until = until.or(unfinished.map(|copy| copy.log_time));
    // With a time, the newest state only tells which offsets to skip, and how long the history is.
    let newest = match Box::pin(load::load(&vault)).await {
        Ok(newest) => Ok(Box::new(newest.ok_or(RestoreError::NoBackup)?)),
        Err(
            error @ (RestoreError::Unusable(_) | RestoreError::Entry { .. } | RestoreError::Panicked { .. }),
        ) => Err(error),
        Err(error) => return Err(error),
    };
    let backup_from = load::first_time(&vault).await?.unwrap_or(vault.cluster.time());
    let complete_from = |state: &State| backup_from.max(clock.wall().saturating_sub(history(state)));
    let (loaded, newest) = match until {
        Some(until) if is_future || until < backup_from => {
            let complete_from = newest.map_or(backup_from, |newest| complete_from(&newest.state));
            return Err(RestoreError::OutsideBackup { until, complete_from });
        }
        Some(until) => load_earlier(&vault, until, newest).await?,
        None => newest.map(|newest| (newest.clone(), newest))?,
    };
    let complete_from = complete_from(&newest.state);
    let wanted = Unfinished {
        format_version: FORMAT_VERSION,
        original: vault.cluster,
        log_time: loaded.state.log_time(),
    };

    let restore = Restore::new(OriginKind::Copy, settings, options, components, identity);
    let mut plan = Box::pin(restore.plan(&vault, loaded, Some(&newest.state))).await?;
    for file in std::mem::take(&mut plan.missing.table_files) {
        restart_table(&mut plan.state, file.topic_id);
    }
    let removed = detach(&mut plan.state);
    check_sound(&plan.state)?;
    if target.is_some() && !plan.report.complete && !options.skip_missing {
        refusals.add(RestoreError::Incomplete { complete_from })?;
    }
    match unfinished.filter(|found| *found != wanted) {
        Some(found) if found.original == wanted.original => {
            refusals.add(RestoreError::OtherCopy(found.log_time))?
        }
        Some(_) => refusals.add(RestoreError::TargetNotEmpty)?,
        None => {}
    }
    let into = target.as_ref().map(|target| target.url.to_string());
    let copied = Copied { into, backup_from, complete_from, objects: 0, bytes: 0, removed };
    let Some(target) = target.filter(|_| !options.dry_run) else {
        return Ok(refusals.add_to(Restored { copy: Some(copied), ..plan.report }));
    };

    let identity =
        BucketIdentity { id: Some(BucketId(cluster)), role: BucketRole::Primary, ..restore.identity };
    claim(&*target.store, unfinished.is_some(), wanted, &identity).await?;
    if !disk.begin_restore()? {
        return Err(RestoreError::NotEmpty);
    }
    plan.missing.skip(&*target.store, &**entropy, &mut plan.state, identity.incarnation).await?;
    let mut copier = Copier::new(&**object_store, &*target.store, carnax_object_store::location(&target.url));
    Box::pin(copier.copy_all(&plan.state, &newest.state)).await?;
    let (objects, bytes) = copier.written();
    plan.report.copy = Some(Copied { objects, bytes, ..copied });
    let components = &RestoreComponents { object_store: Arc::clone(&target.store), ..components.clone() };
    let report = Box::pin(Restore { components, identity, ..restore }.write(plan)).await?;
    delete(&*target.store, &[UNFINISHED.to_owned()]).await?;
    Ok(report)
}

/// The newest incarnation that has a backup.
pub(super) async fn newest_backup(
    store: &Arc<dyn ObjectStore>,
    identity: &BucketIdentity,
) -> Result<Vault, RestoreError> {
    for former in &identity.former {
        let vault =
            Vault { store: Arc::clone(store), cluster: former.cluster, incarnation: former.incarnation };
        if vault.inventory().await?.holdings.end() > LogIndex(0) {
            return Ok(vault);
        }
    }
    Err(RestoreError::NoBackup)
}

/// The state at a time, and the latest one that can be read. Both have the latest access rights.
async fn load_earlier(
    vault: &Vault,
    until: Timestamp,
    newest: Result<Box<Loaded>, RestoreError>,
) -> Result<(Box<Loaded>, Box<Loaded>), RestoreError> {
    let mut loaded =
        Box::new(Box::pin(load::load_until(vault, Some(until))).await?.ok_or(RestoreError::NoBackup)?);
    let newest = newest.unwrap_or_else(|error| {
        loaded
            .damaged
            .push(format!("later offsets are estimated, because the end of the backup is unusable: {error}"));
        loaded.clone()
    });
    adopt_access(&mut loaded.state, &newest.state);
    Ok((loaded, newest))
}

/// Fails unless the place is empty or has an unfinished copy.
async fn find_unfinished(store: &dyn ObjectStore) -> Result<Option<Unfinished>, RestoreError> {
    let unfinished = fence::read(store, UNFINISHED).await?.map(|(unfinished, _)| unfinished);
    let is_free = match unfinished {
        Some(_) => fence::read::<BootstrapDocument>(store, BOOTSTRAP).await?.is_none(),
        None => store.list("", "", 1).await?.objects.is_empty(),
    };
    if is_free { Ok(unfinished) } else { Err(RestoreError::TargetNotEmpty) }
}

/// Keeps other restores and new clusters out of the place.
async fn claim(
    store: &dyn ObjectStore,
    is_continued: bool,
    wanted: Unfinished,
    identity: &BucketIdentity,
) -> Result<(), RestoreError> {
    let replaced = if is_continued {
        fence::version_of(store, INCARNATION).await?
    } else {
        fence::swap(store, UNFINISHED, None, &wanted).await.map(|_| None)?
    };
    fence::swap(store, INCARNATION, replaced, identity).await.map(drop)
}
