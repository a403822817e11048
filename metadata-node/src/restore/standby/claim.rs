//! How a follower gets its bucket: an existing standby, an empty place, or that of a former primary.

use std::time::Duration;

use carnax_core::cluster_document::{FORMAT_VERSION, Former};
use carnax_object_store::{ConditionalWriteError, check_conditional_writes};
use carnax_rpc::standby::HEARTBEAT;
use tokio::time::Instant;

use super::document::{Document, Stage};
use super::error::StandbyError;
use super::lease::Lease;
use super::lineage::{self, Remains};
use super::settings::FollowSettings;
use super::{Bucket, Standby};
use crate::restore::{Named, fence};
use crate::startup::bucket_identity::BucketIdentity;
use crate::tasks::backup::heartbeat::Heartbeat;

/// A cluster counts as stopped when this many heartbeats are missing.
const MISSED_HEARTBEATS: u32 = 3;
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Takes the standby from its follower, or creates it. Fails with `Replaced` during a promotion.
pub(super) async fn claim(
    standby: &Standby,
    primary: &Bucket,
    settings: &FollowSettings,
) -> Result<Lease, StandbyError> {
    let (own, other) = (format!("{}/", standby.bucket.location()), format!("{}/", primary.location()));
    // The same name at another endpoint is another bucket.
    if own != other && (own.starts_with(&other) || other.starts_with(&own)) {
        return Err(StandbyError::Overlap);
    }
    let url = primary.url.to_string();
    let found = Document::read(&*standby.bucket.store).await?;
    if let Some((document, _)) = found.as_ref().filter(|(document, _)| document.promotion().is_none()) {
        return take_over(standby, primary, settings, document).await;
    }

    // A follower that is restarted after the promotion ends, even if the former primary is gone.
    let had_this_url = found.as_ref().is_some_and(|(document, _)| document.primary == url);
    let identity = match lineage::of_primary(primary).await {
        Err(_) if had_this_url => return Err(StandbyError::Promoted),
        read => read?,
    };
    let own = fence::identity(&*standby.bucket.store).await?;
    lineage::check_distinct(&identity, own.as_ref())?;
    // The primary has followed this bucket since its promotion, so this is not the follower of that time.
    let has_changed_roles = found.as_ref().zip(own.as_ref()).is_some_and(|((document, _), own)| {
        let is_later = |former: &&Former| former.incarnation > document.following.incarnation;
        own.former.iter().filter(is_later).any(|former| identity.former.contains(former))
    });
    let had_this_url = had_this_url && !has_changed_roles;
    match own {
        Some(own) if identity.former.contains(&own.current()) => {
            check_former_primary(standby, primary, &identity, &own, settings.discard_tail).await?;
        }
        Some(own) if found.is_some() && (had_this_url || own.former.contains(&identity.current())) => {
            return Err(StandbyError::Promoted);
        }
        // The standby has lost its document.
        Some(own) if own.is_standby() && own.current() == identity.current() => {}
        Some(_) => {
            lineage::check_not_exchanged(&identity)?;
            check_empty(standby).await?;
        }
        None => check_empty(standby).await?,
    }
    let now = standby.clock.wall();
    let document = Document {
        format_version: FORMAT_VERSION,
        owner: None,
        stage: Stage::Following,
        location: standby.bucket.location(),
        primary: url,
        following: identity.current(),
        created: now,
        updated: now,
        progress: None,
        behind_since: None,
        heartbeat: false,
        problem: None,
        missing: Named::default(),
        compared: None,
        discards_for: settings.discard_tail.then_some(identity.cluster),
    };
    Lease::create(standby, document, found.map(|(_, version)| version)).await
}

/// Takes an existing standby. A process with wrong options must not displace a follower that works.
async fn take_over(
    standby: &Standby,
    primary: &Bucket,
    settings: &FollowSettings,
    document: &Document,
) -> Result<Lease, StandbyError> {
    let is_abandoned = standby.clock.wall().since(document.updated) >= settings.silence();
    let cluster = match lineage::of_primary(primary).await {
        Ok(identity) => {
            lineage::check_distinct(&identity, lineage::of_standby(&standby.bucket).await?.as_ref())?;
            lineage::check_descent(&identity, document.following)?;
            identity.cluster
        }
        Err(_) if is_abandoned && document.primary == primary.url.to_string() => document.following.cluster,
        Err(error) => return Err(error),
    };
    let follow = |document: &mut Document| {
        document.discards_for = settings.discard_tail.then(|| document.discards_for.unwrap_or(cluster));
        if document.stage == Stage::Following { Ok(()) } else { Err(StandbyError::Replaced) }
    };
    Lease::take(standby, &follow).await
}

pub(super) async fn is_empty(bucket: &Bucket) -> Result<bool, StandbyError> {
    // An interrupted check of conditional writes leaves its objects behind.
    let page = bucket.store.list("", "", 100).await?;
    Ok(page.objects.iter().all(|object| object.key.starts_with("conditional-write-check/")))
}

async fn check_empty(standby: &Standby) -> Result<(), StandbyError> {
    let store = &*standby.bucket.store;
    if !is_empty(&standby.bucket).await? {
        // Another follower may have started at the same time.
        let is_taken = Document::read(store).await?.is_some_and(|(found, _)| found.promotion().is_none());
        return Err(if is_taken { StandbyError::Replaced } else { StandbyError::NotEmpty });
    }
    match check_conditional_writes(store, standby.entropy.next_u128()).await {
        Ok(()) => Ok(()),
        Err(ConditionalWriteError::ObjectStore(error)) => Err(error.into()),
        Err(error) => Err(StandbyError::Unfit(error)),
    }
}

/// The follower will stop this cluster permanently, and delete what its successor lacks.
async fn check_former_primary(
    standby: &Standby,
    primary: &Bucket,
    identity: &BucketIdentity,
    own: &BucketIdentity,
    discard_tail: bool,
) -> Result<(), StandbyError> {
    let store = &*standby.bucket.store;
    lineage::check_descent(identity, own.current())?;
    let remains = Remains::of_former_primary(&standby.bucket, own.current()).await?;
    if !discard_tail && let Some(lost) = remains.lost_in(primary, identity).await? {
        return Err(StandbyError::LostTail { cluster: own.cluster, lost });
    }
    let heartbeat = fence::read::<Heartbeat>(store, HEARTBEAT).await?;
    let Some((heartbeat, version)) = heartbeat.filter(|_| !remains.fence.is_closed) else { return Ok(()) };
    let silence = Duration::from_millis(heartbeat.period_ms).saturating_mul(MISSED_HEARTBEATS);
    let end = Instant::now() + silence.saturating_sub(standby.clock.wall().since(heartbeat.time));
    while Instant::now() < end {
        tokio::time::sleep(WATCH_INTERVAL).await;
        if store.head(HEARTBEAT).await?.version != version {
            return Err(StandbyError::StillRunning);
        }
    }
    Ok(())
}
