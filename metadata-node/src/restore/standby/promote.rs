//! Turns a standby into a cluster.
//!
//! ```text
//!  take the standby ─▶ catch up ─▶ request the fence ─▶ follow up to it ─▶ plan ─▶ promoted ─▶ delete unused objects ─▶ restore
//!                      └─────────────── only if planned ──────────────┘            (no cancellation from here on)
//! ```
//!
//! Design: `docs/dev/design/standby.md`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{ClusterId, Incarnation, SegmentId};
use carnax_core::object_key::{PageKey, SegmentKey, parse_table_file};
use carnax_metadata_state::State;
use carnax_metadata_state::restore::copy::renew_table_marks;
use carnax_metadata_state::restore::{known_segments, oldest_uncommitted, successor};
use carnax_platform::log_repeated;
use tokio::time::Instant;

use super::advance::Route;
use super::document::{Document, Progress, Promotion, Stage};
use super::error::StandbyError;
use super::follower::{Follower, Position};
use super::lease::Lease;
use super::request::close_fence;
use super::settings::{FollowSettings, PromoteSettings};
use super::sweep::delete_unused;
use super::{Bucket, Standby};
use crate::metrics::standby::Metrics;
use crate::restore::{
    Promoted, Restore, RestoreComponents, RestoreOptions, RestoreSettings, Restored, check_sound, fence,
    load_newest,
};
use crate::startup::identity::Disk;
use crate::tasks::backup::list_each;

/// The primary refuses writes while the promotion waits.
const INTERVAL: Duration = Duration::from_millis(200);

/// Promotes a standby, and writes the empty `disk` of its first node. Without `force`, this fences the `primary` first. If the future
/// is dropped, the same call completes the promotion.
///
/// # Errors
/// See [`StandbyError`]. The primary may then be fenced.
pub async fn promote(
    settings: &PromoteSettings,
    standby: &Standby,
    primary: Option<&Bucket>,
    disk: Disk,
) -> Result<Restored, StandbyError> {
    let Standby { bucket, clock, entropy } = standby;
    let store = &*bucket.store;
    let is_unfinished = fence::is_standby(store).await? || disk.is_half_restored()?;
    let can_restore = disk.can_restore()?;
    let begin = |document: &mut Document| match document.stage {
        Stage::Promoted(_) if !is_unfinished => Err(StandbyError::Promoted),
        _ if !can_restore => Err(StandbyError::FolderInUse),
        Stage::Promoted(_) => Ok(()),
        _ if document.progress.is_none() => Err(StandbyError::NoState),
        _ if primary.is_none() && !settings.force => Err(StandbyError::NeedsPrimary),
        Stage::Following | Stage::Promoting => {
            document.stage = Stage::Promoting;
            Ok(())
        }
    };
    let mut lease = Lease::take(standby, &begin).await?;
    let decided = lease.document().promotion();
    if !disk.begin_restore()? {
        return Err(StandbyError::FolderInUse);
    }
    let route = primary.filter(|_| decided.is_none() && !settings.force);
    let route = route.map(|primary| Route {
        standby: standby.clone(),
        primary: primary.clone(),
        metrics: Metrics::new(),
    });
    let mut fenced = None;
    if let Some(route) = &route {
        let follower = Box::pin(follow_to_fence(route, lease, settings.timeout)).await?;
        (lease, fenced) = (follower.lease, follower.position);
    }
    let planned = route.is_some() || decided.is_some_and(|promotion| promotion.fence.is_some());

    let following = lease.document().following;
    let cluster = ClusterId::from_parts(clock.wall(), entropy.next_u128());
    let cluster = if planned { successor(following.cluster, cluster) } else { cluster };
    let (next, replaced) = fence::next_incarnation(store, cluster).await?;
    let (vault, loaded) = match fenced {
        Some(Position { vault, loaded }) => (vault, loaded),
        None => load_newest(&bucket.store, &next, None).await?,
    };
    if vault.incarnation > following.incarnation {
        return Err(StandbyError::Promoted);
    }
    let components = RestoreComponents {
        clock: Arc::clone(clock),
        entropy: Arc::clone(entropy),
        object_store: Arc::clone(&bucket.store),
        disk,
    };
    let PromoteSettings { skip_missing, drop_inconsistent, .. } = *settings;
    let restore = Restore {
        settings: &restore_settings(settings, bucket),
        options: RestoreOptions { skip_missing, drop_inconsistent, ..RestoreOptions::default() },
        components: &components,
        fence: next,
        disk_id: entropy.next_u128(),
        is_fenced: planned,
    };
    let mut plan = Box::pin(restore.plan(&vault, loaded.clone(), None)).await?;
    if let Some(route) = route.filter(|_| !plan.report.complete && !skip_missing) {
        tracing::warn!("standby lacks objects, copying them again");
        route.copy_all(&loaded.state, false).await?;
        plan = Box::pin(restore.plan(&vault, loaded.clone(), None)).await?;
        if !plan.report.complete {
            return Err(StandbyError::Incomplete);
        }
    }
    renew_table_marks(&mut plan.state);
    check_sound(&plan.state)?;

    let (last, log_time) = (loaded.last, loaded.state.log_time());
    let known = lease.document().progress.filter(|progress| progress.last <= last);
    let moment = known.map_or(log_time, |progress| progress.current_at.max(log_time));
    let promotion = Promotion { last, fence: planned.then(|| loaded.state.fence()) };
    lease.note(|document| {
        document.stage = Stage::Promoted(promotion);
        document.progress = Some(Progress { last, log_time, current_at: moment });
        (document.behind_since, document.problem) = (None, None);
    });
    lease.write().await?;
    tracing::info!(%last, planned, "standby promoted, writing the new cluster");

    let keeps_tail = !planned && !settings.discard_tail;
    let keys = leftovers(bucket, &loaded.state, vault.incarnation, keeps_tail).await?;
    // Otherwise, the listing may have files of a cluster that another promotion has started.
    lease.check().await?;
    delete_unused(store, &loaded.state, keys).await?;
    fence::take_incarnation(store, &restore.fence, replaced).await?;
    plan.report.promotion = Some(Promoted { planned, moment });
    Ok(Box::pin(restore.write(plan)).await?)
}

/// Returns a follower whose state has the fence, and so everything that the primary has acknowledged.
async fn follow_to_fence(
    route: &Route,
    lease: Lease,
    timeout: Duration,
) -> Result<Box<Follower>, StandbyError> {
    let settings = FollowSettings { interval: INTERVAL, discard_tail: false };
    let mut follower = Box::new(Follower::new(route.clone(), settings, lease));
    let requested = async {
        follower.round(true).await?;
        let document = follower.lease.document();
        if !document.heartbeat {
            return Err(StandbyError::NoHeartbeat);
        }
        close_fence(&route.standby, &route.primary, document.following.cluster).await
    };
    let fence = match Box::pin(requested).await {
        Ok(fence) => fence,
        Err(error) => {
            // The follower continues. If this fails too, the status asks for a cancellation.
            follower.lease.note(|document| document.stage = Stage::Following);
            let _ = follower.lease.release().await;
            return Err(error);
        }
    };
    tracing::info!("fence requested, waiting for the primary");
    let started = Instant::now();
    while follower.position.as_ref().is_none_or(|position| position.loaded.state.fence() != fence) {
        if started.elapsed() >= timeout {
            return Err(StandbyError::Timeout(timeout));
        }
        tokio::time::sleep(INTERVAL).await;
        match follower.round(false).await {
            Ok(()) => {}
            Err(error) if error.is_permanent() || matches!(error, StandbyError::Replaced) => {
                return Err(error);
            }
            Err(error) => {
                log_repeated!(warn, error = error.described(), "failed to follow the primary, retrying")
            }
        }
    }
    Ok(follower)
}

/// The objects to delete unless the state needs them. The new cluster never would, although they may contain erased records.
/// With `keeps_tail`, those that later entries of the primary may refer to are omitted.
async fn leftovers(
    bucket: &Bucket,
    state: &State,
    incarnation: Incarnation,
    keeps_tail: bool,
) -> Result<BTreeSet<String>, StandbyError> {
    let (known, oldest) = (known_segments(state), oldest_uncommitted(state));
    let mut keys = BTreeSet::new();
    list_each(&*bucket.store, "", &mut |object| {
        let segment = object.key.parse().ok().map(|key: SegmentKey| (key.incarnation, key.segment));
        let page = object
            .key
            .parse()
            .ok()
            .map(|key: PageKey| (key.incarnation, SegmentId::from_bytes(key.page.to_bytes())));
        let file = parse_table_file(&object.key)
            .map(|(_, file)| (incarnation, SegmentId::from_bytes(file.to_bytes())));
        let Some((written_in, id)) = segment.or(page).or(file) else { return };
        let is_tail = written_in > incarnation || id.time() >= oldest && !known.contains(&id);
        if !(keeps_tail && is_tail) {
            keys.insert(object.key);
        }
    })
    .await?;
    Ok(keys)
}

fn restore_settings(settings: &PromoteSettings, bucket: &Bucket) -> RestoreSettings {
    RestoreSettings {
        object_store: bucket.url.clone(),
        s3_path_style: false,
        dir: PathBuf::new(),
        node_listen: settings.node_listen.clone(),
        node_advertise: settings.node_advertise.clone(),
        voters: settings.voters,
        offset_margin: settings.offset_margin,
        settle_ms: 0,
        discard_tail: false,
    }
}
