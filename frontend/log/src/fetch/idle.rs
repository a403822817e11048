//! What a connection remembers between two fetches, so that it does not plan partitions without commits each time.
//!
//! Kafka consumers name all their partitions in every request. For each one, the connection keeps its registration with
//! the commit feed and its high watermark. A partition that is requested from there has no records until the
//! registration reports a commit.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_frontend_base::metadata_client::feed::{Changed, Registration};
use carnax_rpc::{FetchFrom, FetchPlan};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::Visibility;
use super::target::Target;

/// Fetches of up to this many partitions always plan all of them, which costs little.
pub(super) const ALWAYS_PLANNED_MAX: usize = 16;
/// Age at which a plan is queried again without a reported commit: the feed can lag, and reports no trims or deletions.
const PLAN_AGE_MAX: Duration = Duration::from_secs(1);
/// Bytes of fetch memory for each partition that all connections together can remember. One needs an eighth of that.
const FETCH_MEMORY_PER_PARTITION: u64 = 8 * 1024;

/// The partitions of the last fetch of a connection.
#[derive(Debug, Default)]
pub struct IdlePartitions(Mutex<Remembered>);

/// Limits the partitions that all connections remember.
#[derive(Debug)]
pub struct IdleLimit(Arc<Semaphore>);

#[derive(Debug, Default)]
struct Remembered {
    partitions: BTreeMap<TopicPartition, End>,
    /// Notified by all registrations.
    wake: Arc<Notify>,
    _permit: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
struct End {
    plan: FetchPlan,
    visibility: Visibility,
    unstable: Range<Offset>,
    planned_at: Instant,
    registration: Registration,
}

impl IdleLimit {
    pub fn new(fetch_memory_bytes: u64) -> Self {
        let partitions = usize::try_from(fetch_memory_bytes / FETCH_MEMORY_PER_PARTITION);
        Self(Arc::new(Semaphore::new(partitions.unwrap_or(Semaphore::MAX_PERMITS))))
    }
}

impl IdlePartitions {
    /// Moves what is known about the targets to them, and forgets the rest. Returns what their registrations notify.
    pub(super) fn restore(&self, targets: &mut [Target]) -> Arc<Notify> {
        let Remembered { mut partitions, wake, .. } = std::mem::take(&mut *self.remembered());
        for target in targets {
            let Some(End { plan, visibility, unstable, planned_at, registration }) =
                partitions.remove(&target.on())
            else {
                continue;
            };
            target.registration = Some(registration);
            let is_same_topic = target.request.topic_id.is_none_or(|id| id == plan.topic_id);
            let is_at_end = target.request.from == FetchFrom::Offset(plan.start);
            if is_same_topic && is_at_end && target.request.visibility == visibility {
                target.unstable = unstable;
                target.answer = Some((Ok(plan), planned_at));
            }
        }
        wake
    }

    /// Takes the registrations of planned targets, unless other connections have used up the limit.
    pub(super) fn remember(&self, targets: &mut [Target], wake: Arc<Notify>, limit: &IdleLimit) {
        let count = u32::try_from(targets.len()).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&limit.0).try_acquire_many_owned(count) else { return };
        let end = |target: &mut Target| {
            let registration = target.registration.take()?;
            let Some((Ok(plan), planned_at)) = &target.answer else { return None };
            let (visibility, unstable) = (target.request.visibility, target.unstable.clone());
            Some((
                target.on(),
                End { plan: at_end(plan), visibility, unstable, planned_at: *planned_at, registration },
            ))
        };
        let partitions = targets.iter_mut().filter_map(end).collect();
        *self.remembered() = Remembered { partitions, wake, _permit: Some(permit) };
    }

    fn remembered(&self) -> MutexGuard<'_, Remembered> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a target needs a new plan. If so, the caller must query it, because reported commits are consumed.
pub(super) fn take_due(target: &Target, now: Instant) -> bool {
    let has_commits = target.registration.as_ref().is_none_or(|commits| commits.take() != Changed::Nothing);
    has_commits || target.answer.as_ref().is_none_or(|(_, planned_at)| now >= *planned_at + PLAN_AGE_MAX)
}

/// The plan that the same state has for a fetch from the high watermark.
fn at_end(plan: &FetchPlan) -> FetchPlan {
    FetchPlan { start: plan.high_watermark, slices: Vec::new(), page: None, inline: Vec::new(), ..*plan }
}
