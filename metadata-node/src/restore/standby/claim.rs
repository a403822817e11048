//! How a follower gets its bucket: an existing standby, an empty place, or that of a former primary.

use std::time::Duration;

use carnax_core::cluster_document::{FORMAT_VERSION, Former, IncarnationDocument};
use carnax_core::object_key::INCARNATION;
use carnax_object_store::{ConditionalWriteError, check_conditional_writes};
use carnax_rpc::standby::HEARTBEAT;
use tokio::time::Instant;

use super::document::{Document, Stage};
use super::error::StandbyError;
use super::lease::Lease;
use super::lineage::{self, Remains};
use super::request::requested_fence;
use super::settings::FollowSettings;
use super::{Bucket, Standby};
use crate::restore::fence;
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
    let store = &*standby.bucket.store;
    let url = primary.url.to_string();
    let found = Document::read(store).await?;
    if let Some((document, _)) = found.as_ref().filter(|(document, _)| document.promotion().is_none()) {
        // A process with wrong options must not displace a follower that works.
        let is_abandoned = standby.clock.wall().since(document.updated) >= settings.silence();
        match lineage::of_primary(primary).await {
            Ok(lineage) => lineage::check_descent(&lineage, document.following)?,
            Err(_) if is_abandoned && document.primary == url => {}
            Err(error) => return Err(error),
        }
        let follow = |document: &mut Document| {
            if document.stage == Stage::Following { Ok(()) } else { Err(StandbyError::Replaced) }
        };
        return Lease::take(standby, &follow).await;
    }

    let was_promoted = found.as_ref().is_some_and(|(document, _)| document.primary == url);
    let lineage = match lineage::of_primary(primary).await {
        Err(_) if was_promoted => return Err(StandbyError::Promoted),
        read => read?,
    };
    match fence::read::<IncarnationDocument>(store, INCARNATION).await?.map(|(own, _)| lineage::current(&own))
    {
        Some(former) if lineage.former.contains(&former) => {
            check_former_primary(standby, primary, former, settings.discard_tail).await?;
        }
        _ if was_promoted => return Err(StandbyError::Promoted),
        Some(_) => {
            lineage::check_not_exchanged(primary).await?;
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
        following: lineage::current(&lineage),
        created: now,
        updated: now,
        progress: None,
        behind_since: None,
        heartbeat: false,
        problem: None,
    };
    Lease::create(standby, document, found.map(|(_, version)| version)).await
}

async fn check_empty(standby: &Standby) -> Result<(), StandbyError> {
    let store = &*standby.bucket.store;
    // An interrupted check of conditional writes leaves its objects behind.
    let page = store.list("", "", 100).await?;
    if page.objects.iter().any(|object| !object.key.starts_with("conditional-write-check/")) {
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
    former: Former,
    discard_tail: bool,
) -> Result<(), StandbyError> {
    let store = &*standby.bucket.store;
    let request = requested_fence(&standby.bucket, former.cluster).await?.0;
    let fence = request.map(|request| request.fence).unwrap_or_default();
    if !discard_tail {
        lineage::check_no_tail(primary, former, Remains { last: None, fence }).await?;
    }
    let heartbeat = fence::read::<Heartbeat>(store, HEARTBEAT).await?;
    let Some((heartbeat, version)) = heartbeat.filter(|_| !fence.is_closed) else { return Ok(()) };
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
