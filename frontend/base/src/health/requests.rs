//! Counts what the clients of this frontend get.
//!
//! A protocol [begins](Requests::begin) a request, and handles it in its [scope](Request::scope). Code below it reports to the
//! current request with [`note_problem`] and [`intended_wait`], which do nothing in other tasks.
//!
//! The time of a request is its longest stretch without an intended wait.
//!
//! Design: `docs/dev/design/outcomes.md`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_object_store::Verb;
use carnax_rpc::outcome::{ERROR_CHARS_MAX, Feature, Outcomes, SLOW, SPELL_GAP_MAX};
use tokio::time::Instant;

use super::fault::is_fault;

/// A request counts as slow if its client gives up after this time, which is a little below a timeout of one second.
const PATIENCE_MIN: Duration = Duration::from_millis(900);
/// For this long, a slow request to the object store is named as the probable cause of slow requests.
const STORE_DELAY_EXPIRY: Duration = Duration::from_secs(15);

tokio::task_local! {
    static CURRENT: Entry;
}

/// The requests of one frontend. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Requests(Arc<Mutex<State>>);

/// Whether the time of a request says something about the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timing {
    Timed,
    /// It waits for other clients, or does as much work as its client asks for. Only its failure counts.
    Untimed,
}

/// A request in progress. If it is dropped without [`answered`](Self::answered), its client has given up.
#[derive(Debug)]
pub struct Request {
    entry: Entry,
    is_answered: bool,
}

/// Stops the clock of a request until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct IntendedWait(Option<Entry>);

#[derive(Debug, Clone)]
struct Entry {
    requests: Requests,
    id: u64,
}

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    /// As many as the limits of the protocols allow.
    in_progress: BTreeMap<u64, Progress>,
    /// Since the last report.
    ended: BTreeMap<Feature, Outcomes>,
    /// From the first to the last bad report of the latest spell.
    spells: BTreeMap<Feature, Range<Instant>>,
    /// The wait of appends that the settings of this frontend ask for.
    append_delay: Duration,
    store_delay: Option<(Verb, Instant)>,
}

#[derive(Debug)]
struct Progress {
    feature: Feature,
    timing: Timing,
    /// The start of the current stretch.
    since: Instant,
    /// The longest earlier one.
    longest: Duration,
    /// The intended waits in progress.
    waits: u32,
    fault: Option<String>,
}

/// Marks the current request as failed, if the problem is the cluster's fault. The first such problem is kept.
pub fn note_problem(problem: &Problem) {
    let _outside = CURRENT.try_with(|entry| entry.change(|progress| progress.note(problem)));
}

/// Counts a failure at once for a request that keeps trying, so that its client may never get the problem.
pub fn note_failed_attempt(problem: &Problem) {
    let _outside = CURRENT.try_with(|entry| {
        if let Some(feature) = entry.change(|progress| progress.feature) {
            entry.requests.count_refusal(feature, problem);
        }
    });
}

/// Begins a wait that the client of the current request has asked for or caused, such as a long poll or a slow upload.
pub fn intended_wait() -> IntendedWait {
    let entry = CURRENT.try_with(Entry::clone).ok();
    if let Some(entry) = &entry {
        entry.change(|progress| {
            progress.longest = progress.longest.max(progress.stretch());
            progress.waits += 1;
        });
    }
    IntendedWait(entry)
}

impl Requests {
    pub fn begin(&self, feature: Feature, timing: Timing) -> Request {
        let progress = Progress {
            feature,
            timing,
            since: Instant::now(),
            longest: Duration::ZERO,
            waits: 0,
            fault: None,
        };
        let mut state = self.state();
        let id = state.next_id;
        state.next_id += 1;
        state.in_progress.insert(id, progress);
        Request { entry: Entry { requests: self.clone(), id }, is_answered: false }
    }

    /// Counts one read of a stream, which lasts longer than the request that has opened it.
    pub async fn count_read<T>(&self, read: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
        let request = self.begin(Feature::Read, Timing::Timed);
        let result = request.scope(Box::pin(read)).await;
        if let Err(problem) = &result {
            request.entry.change(|progress| progress.note(problem));
        }
        request.answered();
        result
    }

    /// Counts a connection that is refused before its first request.
    pub fn count_refused_connection(&self, limit: usize) {
        let detail = format!("too many connections: limit {limit} (--connections-max)");
        let problem = Problem::new(ErrorCode::TooManyRequests, detail).with_reason(Reason::LimitReached);
        self.count_refusal(Feature::Admin, &problem);
    }

    /// Sets how long appends wait on purpose, for example for the PUT budget.
    pub fn expect_append_delay(&self, delay: Duration) {
        self.state().append_delay = delay;
    }

    /// Whether a request has failed or was slow since the last report.
    pub fn have_trouble(&self) -> bool {
        self.state().ended.values().any(|outcomes| outcomes.failed > 0 || outcomes.slow > 0)
    }

    /// Takes the requests that have ended since the last call, and counts those that are stalled now. By the name of the feature.
    pub fn take(&self) -> BTreeMap<String, Outcomes> {
        let mut state = self.state();
        let mut features = std::mem::take(&mut state.ended);

        for progress in state.in_progress.values() {
            let waited = progress.stretch();
            if waited.saturating_sub(state.expected_delay(progress.feature)) > SLOW {
                let outcomes = features.entry(progress.feature).or_default();
                outcomes.stalled += 1;
                outcomes.last_error.get_or_insert_with(|| state.describe_delay("no response after", waited));
            }
        }

        for (feature, outcomes) in features.iter_mut().filter(|(_, outcomes)| outcomes.is_bad()) {
            outcomes.spell_seconds = Some(state.extend_spell(*feature).as_secs());
        }
        features.into_iter().map(|(feature, outcomes)| (feature.as_str().to_owned(), outcomes)).collect()
    }

    pub(super) fn note_store_delay(&self, verb: Verb) {
        self.state().store_delay = Some((verb, Instant::now()));
    }

    fn count_refusal(&self, feature: Feature, problem: &Problem) {
        self.begin(feature, Timing::Untimed).entry.change(|progress| progress.note(problem));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Request {
    /// Makes this the current request while `work` runs.
    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        // The future of an `async fn` would contain `work` twice.
        CURRENT.scope(self.entry.clone(), work)
    }

    pub fn answered(mut self) {
        self.is_answered = true;
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let mut state = self.entry.requests.state();
        if let Some(progress) = state.in_progress.remove(&self.entry.id) {
            state.count(progress, self.is_answered);
        }
    }
}

impl Drop for IntendedWait {
    fn drop(&mut self) {
        if let Some(entry) = &self.0 {
            entry.change(|progress| {
                progress.waits -= 1;
                progress.since = Instant::now();
            });
        }
    }
}

impl Entry {
    /// `None` if the request has ended.
    fn change<T>(&self, change: impl FnOnce(&mut Progress) -> T) -> Option<T> {
        self.requests.state().in_progress.get_mut(&self.id).map(change)
    }
}

impl State {
    fn count(&mut self, progress: Progress, is_answered: bool) {
        let last_stretch = progress.stretch();
        let latency = progress.longest.max(last_stretch);
        let expected = self.expected_delay(progress.feature);
        let delay = if !is_answered && last_stretch.saturating_sub(expected) > PATIENCE_MIN {
            Some(self.describe_delay("the client gave up after", last_stretch))
        } else {
            (latency.saturating_sub(expected) > SLOW).then(|| self.describe_delay("a request took", latency))
        };

        let outcomes = self.ended.entry(progress.feature).or_default();
        outcomes.total += 1;
        if is_answered && progress.timing == Timing::Timed {
            outcomes.add_latency(latency);
        }
        if progress.fault.is_some() {
            outcomes.failed += 1;
            outcomes.last_error = progress.fault;
        } else if delay.is_some() {
            outcomes.slow += 1;
            if outcomes.failed == 0 {
                outcomes.last_error = delay;
            }
        }
    }

    /// Returns the length of the spell.
    fn extend_spell(&mut self, feature: Feature) -> Duration {
        let now = Instant::now();
        let continued = self.spells.get(&feature).filter(|spell| now - spell.end <= SPELL_GAP_MAX);
        let start = continued.map_or(now, |spell| spell.start);

        self.spells.insert(feature, start..now);
        now - start
    }

    fn expected_delay(&self, feature: Feature) -> Duration {
        if feature == Feature::Append { self.append_delay } else { Duration::ZERO }
    }

    fn describe_delay(&self, start: &str, delay: Duration) -> String {
        let millis = delay.as_millis();
        match self.store_delay.filter(|(_, at)| at.elapsed() < STORE_DELAY_EXPIRY) {
            Some((verb, _)) => {
                format!("{start} {millis} ms, and the object store is slow or throttles: {verb}")
            }
            None => format!("{start} {millis} ms"),
        }
    }
}

impl Progress {
    fn stretch(&self) -> Duration {
        if self.timing == Timing::Timed && self.waits == 0 { self.since.elapsed() } else { Duration::ZERO }
    }

    fn note(&mut self, problem: &Problem) {
        if self.fault.is_none() && is_fault(self.feature, problem) {
            self.fault = Some(problem.to_string().chars().take(ERROR_CHARS_MAX).collect());
        }
    }
}
