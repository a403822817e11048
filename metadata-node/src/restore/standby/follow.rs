//! The process of a follower: it takes the standby, runs rounds, and waits while another process has it.

use carnax_platform::log_repeated;
use carnax_platform::network::Listener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::advance::Route;
use super::claim::claim;
use super::document::{Document, Stage};
use super::error::StandbyError;
use super::follower::Follower;
use super::settings::FollowSettings;
use super::sweep::Sweeper;
use super::{Bucket, Standby};
use super::{port, report};
use crate::http;
use crate::metrics::standby::Metrics;

/// The longest pause after failures, in intervals.
const PAUSE_INTERVALS_MAX: u32 = 8;
/// The intervals between two reads of a follower that waits.
const WAIT_INTERVALS: u32 = 2;

/// Follows the primary until `shutdown`, or until the standby is promoted. Serves metrics on `listener`. May be dropped at any point.
///
/// # Errors
/// The bucket cannot become a standby of this primary. All other failures are retried.
pub async fn follow(
    settings: &FollowSettings,
    standby: &Standby,
    primary: &Bucket,
    listener: Box<dyn Listener>,
    shutdown: CancellationToken,
) -> Result<(), StandbyError> {
    let route = Route { standby: standby.clone(), primary: primary.clone(), metrics: Metrics::new() };
    let (published, document) = watch::channel(None);
    let stop = shutdown.child_token();
    let routes = port::routes(route.metrics.clone(), document, standby.clock.clone());
    let routes = http::for_known_hosts(routes, settings.hosts.clone(), Vec::new());
    let following = async {
        let ended = stop.run_until_cancelled(Box::pin(run(&route, settings, &published))).await;
        stop.cancel();
        ended
    };
    let reporting = stop.run_until_cancelled(report::run(primary, settings, published.subscribe()));
    match tokio::join!(following, reporting, http::serve_routes(listener, routes, stop.clone())).0 {
        None => Ok(()),
        Some(StandbyError::Promoted) => {
            tracing::info!(
                hint = "for the way back, swap --primary and --object-store",
                "standby was promoted, stopping"
            );
            Ok(())
        }
        Some(error) => Err(error),
    }
}

/// Returns a permanent error.
async fn run(
    route: &Route,
    settings: &FollowSettings,
    published: &watch::Sender<Option<Document>>,
) -> StandbyError {
    loop {
        let error = match claim(&route.standby, &route.primary, settings).await {
            Ok(mut lease) => {
                tracing::info!(primary = %route.primary.url, "following");
                lease.publish_to(published.clone());
                let follower = Follower::new(route.clone(), settings.clone(), lease);
                Box::pin(run_rounds(route, follower, settings)).await
            }
            Err(error) => error,
        };
        if error.is_permanent() {
            return error;
        }
        if !matches!(error, StandbyError::Replaced) {
            note_failure(route, error);
            if let Ok(Some((document, _))) = Document::read(&*route.standby.bucket.store).await {
                published.send_replace(Some(document));
            }
            sleep(settings.interval * WAIT_INTERVALS).await;
        } else if !wait_for_turn(route, settings, published).await {
            return StandbyError::Promoted;
        }
    }
}

/// Returns a permanent error, or `Replaced`.
async fn run_rounds(route: &Route, mut follower: Follower, settings: &FollowSettings) -> StandbyError {
    let mut sweeper = Sweeper::new(route.clone(), settings.report_period());
    let mut pause = 1;
    let mut had_heartbeat = true;
    loop {
        let has_listing = sweeper.has_listing();
        let mut result = follower.round(has_listing).await;
        if let (Ok(()), Some(position)) = (&result, &follower.position) {
            result = match sweeper.advance(has_listing, &position.loaded.state, &follower.missing).await {
                Ok(Some(swept)) => Box::pin(follower.conclude(swept)).await,
                advanced => advanced.map(drop),
            };
            let has_heartbeat = follower.lease.document().heartbeat;
            if std::mem::replace(&mut had_heartbeat, has_heartbeat) && !has_heartbeat {
                tracing::warn!("primary writes no heartbeats: set its cluster setting backup.heartbeat.ms");
            }
        }
        match result {
            Ok(()) => pause = 1,
            Err(StandbyError::Replaced) => return StandbyError::Replaced,
            Err(error) if error.is_permanent() => {
                // The status keeps the cause. If this process had wrong options, the follower that it replaced continues.
                follower.lease.note(|document| document.problem = Some(error.to_string()));
                let _ = follower.lease.release().await;
                return error;
            }
            Err(error) => {
                if let Err(StandbyError::Replaced) = follower.report_failure(note_failure(route, error)).await
                {
                    return StandbyError::Replaced;
                }
                pause = (pause * 2).min(PAUSE_INTERVALS_MAX);
            }
        }
        sleep(settings.interval * pause).await;
    }
}

/// Waits until no other process works on the standby. Returns false if it was promoted.
async fn wait_for_turn(
    route: &Route,
    settings: &FollowSettings,
    published: &watch::Sender<Option<Document>>,
) -> bool {
    tracing::info!("another follower or a promotion has the standby, waiting");
    let mut changed = Instant::now();
    loop {
        match Document::read(&*route.standby.bucket.store).await {
            Ok(None) => return true,
            Ok(Some((document, _))) => {
                if published.send_replace(Some(document.clone())).as_ref() != Some(&document) {
                    changed = Instant::now();
                }
                let is_free = document.owner.is_none() || changed.elapsed() >= settings.silence();
                match document.stage {
                    Stage::Promoted(_) => return false,
                    Stage::Following if is_free => return true,
                    Stage::Following | Stage::Promoting => {}
                }
            }
            Err(error) => drop(note_failure(route, error)),
        }
        sleep(settings.interval * WAIT_INTERVALS).await;
    }
}

/// Returns the message, within the size limit of the document.
fn note_failure(route: &Route, error: StandbyError) -> String {
    route.metrics.failures.inc();
    let error = error.described();
    log_repeated!(warn, error, "failed to follow the primary, retrying");
    error.chars().take(2_000).collect()
}
