//! How a promotion gets the last changes of the primary: up to its fence, or as far as its bucket can be read.

use std::time::Duration;

use carnax_metadata_state::Fence;
use carnax_platform::browser::AllowedHosts;
use carnax_platform::log_repeated;
use tokio::time::{Instant, sleep, timeout};

use super::advance::Route;
use super::document::{Document, Stage};
use super::error::StandbyError;
use super::follower::{Follower, Position};
use super::lease::Lease;
use super::lineage;
use super::pulse::Pulse;
use super::request::{check_closable, close_fence};
use super::settings::{FollowSettings, PromoteSettings};
use super::sweep::copy_needed;
use super::{Bucket, Standby};
use crate::restore::Named;

/// The primary refuses writes while the promotion waits.
const INTERVAL: Duration = Duration::from_millis(200);
/// How long a forced promotion waits for the first answer of the primary's bucket.
const REACH_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest wait for a heartbeat, which outlasts an election.
const SILENCE_MIN: Duration = Duration::from_secs(10);

/// The standby, and its state if that is the end of the primary's backup.
type CaughtUp = (Lease, Option<Position>);

/// Fails unless the primary would close its fence for this standby. Changes nothing, and waits for its next heartbeat.
pub(super) async fn check_can_fence(
    standby: &Standby,
    primary: &Bucket,
    document: &Document,
    limit: Duration,
) -> Result<(), StandbyError> {
    lineage::discarded(&Document { discards_for: None, ..document.clone() }, primary).await?;
    check_closable(standby, primary).await?;

    // The document may be older than the setting, so only the heartbeat itself counts.
    let pulse = Pulse::read(primary).await?;
    let mut silence = pulse.silence.min(limit);
    if document.heartbeat {
        silence = silence.max(SILENCE_MIN);
    }
    tracing::info!(limit = ?silence, "waiting for a heartbeat of the primary");
    if pulse.changes_within(silence).await? {
        return Ok(());
    }
    Err(if document.heartbeat { StandbyError::Silent(silence) } else { StandbyError::NoHeartbeat })
}

/// Follows until the state has the fence, and so everything that the primary has acknowledged.
pub(super) async fn follow_to_fence(
    route: &Route,
    lease: Lease,
    settings: &PromoteSettings,
    was_following: bool,
) -> Result<CaughtUp, StandbyError> {
    let mut follower = follower(route, lease);
    if let Err(error) = Box::pin(prepare_fence(route, &mut follower, settings.skip_missing)).await {
        return Err(give_up(follower.lease, was_following, error).await);
    }
    let fence = match close_fence(&route.standby, &route.primary, follower.lease.document().following.cluster)
        .await
    {
        Ok(fence) => fence,
        Err(error) if error.is_permanent() || matches!(error, StandbyError::OtherStandby(_)) => {
            return Err(give_up(follower.lease, was_following, error).await);
        }
        // The request may have been written, so the status keeps asking for a cancellation.
        Err(error) => return Err(error),
    };
    tracing::info!("fence requested, waiting for the primary");
    Box::pin(wait_for(fence, &mut follower, settings.timeout)).await?;
    Ok((follower.lease, follower.position))
}

/// Copies what the primary's bucket still offers, without writing to it. Gives up when no object was copied for `patience`.
pub(super) async fn follow_while_readable(
    route: &Route,
    lease: Lease,
    patience: Duration,
    was_following: bool,
) -> Result<CaughtUp, StandbyError> {
    let mut follower = follower(route, lease);
    let failure = match timeout(REACH_TIMEOUT, check_buckets(route)).await {
        Ok(Err(error @ StandbyError::SameBucket)) => {
            return Err(give_up(follower.lease, was_following, error).await);
        }
        Ok(Err(error)) => error.described(),
        Err(_) => format!("no answer within {REACH_TIMEOUT:?}"),
        Ok(Ok(())) => match while_copying(route, patience, follower.round(true)).await {
            Some(Ok(())) => return Ok((follower.lease, follower.position)),
            Some(Err(StandbyError::Replaced)) => return Err(StandbyError::Replaced),
            Some(Err(error)) => error.described(),
            None => format!("no progress within {patience:?}"),
        },
    };
    tracing::warn!(error = failure, "failed to copy the last changes from --primary, promoting without them");
    Ok((follower.lease, None))
}

/// Fails unless `primary` has the cluster that the standby follows. For a forced promotion, the URL that it follows may be gone, but
/// a mistyped one would lose what the real primary still has.
pub(super) async fn check_primary(
    standby: &Standby,
    primary: &Bucket,
    document: &Document,
    force: bool,
) -> Result<(), StandbyError> {
    if force && document.primary == primary.url.to_string() {
        return Ok(());
    }
    let checking = async {
        let identity = lineage::of_primary(primary).await?;
        lineage::check_distinct(&identity, lineage::of_standby(&standby.bucket).await?.as_ref())?;
        lineage::check_descent(&identity, document.following)
    };
    if !force {
        return checking.await;
    }
    match timeout(REACH_TIMEOUT, checking).await {
        Ok(checked @ (Ok(()) | Err(StandbyError::SameBucket))) => checked,
        _ => Err(StandbyError::OtherPrimary(document.primary.clone())),
    }
}

fn follower(route: &Route, lease: Lease) -> Box<Follower> {
    let settings = FollowSettings {
        interval: INTERVAL,
        discard_tail: false,
        report: false,
        hosts: AllowedHosts::default(),
    };
    Box::new(Follower::new(route.clone(), settings, lease))
}

async fn check_buckets(Route { standby, primary, .. }: &Route) -> Result<(), StandbyError> {
    let identity = lineage::of_primary(primary).await?;
    lineage::check_distinct(&identity, lineage::of_standby(&standby.bucket).await?.as_ref())
}

/// Finds what would make the promotion fail, while the primary still serves its clients.
async fn prepare_fence(
    route: &Route,
    follower: &mut Follower,
    skip_missing: bool,
) -> Result<(), StandbyError> {
    follower.round(true).await?;
    if !follower.lease.document().heartbeat {
        return Err(StandbyError::NoHeartbeat);
    }
    if let Some(position) = &follower.position {
        let missing = copy_needed(route, &position.loaded.state, &follower.missing).await?;
        follower.set_missing(missing);
    }
    if follower.missing.is_empty() || skip_missing {
        Ok(())
    } else {
        Err(StandbyError::Missing(Named::of(&follower.missing)))
    }
}

async fn wait_for(fence: Fence, follower: &mut Follower, limit: Duration) -> Result<(), StandbyError> {
    let started = Instant::now();
    while follower.position.as_ref().is_none_or(|position| position.loaded.state.fence() != fence) {
        if started.elapsed() >= limit {
            return Err(StandbyError::Timeout(limit));
        }
        sleep(INTERVAL).await;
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
    Ok(())
}

/// None if the work has copied nothing for `patience`.
async fn while_copying<T>(route: &Route, patience: Duration, work: impl Future<Output = T>) -> Option<T> {
    let mut work = Box::pin(work);
    loop {
        let copied = route.metrics.copied_objects.get();
        match timeout(patience, &mut work).await {
            Err(_) if route.metrics.copied_objects.get() > copied => {}
            result => return result.ok(),
        }
    }
}

/// Lets the follower continue, unless an earlier attempt may have requested the fence. If this fails too, the status asks for a
/// cancellation.
async fn give_up(mut lease: Lease, was_following: bool, error: StandbyError) -> StandbyError {
    if was_following {
        lease.note(|document| document.stage = Stage::Following);
        let _ = lease.release().await;
    }
    error
}
