//! The sender task: sends ready records, limits the requests in flight, and completes every delivery once.

use std::collections::BTreeMap;
use std::future;
use std::mem;
use std::panic;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::http::{AppendResponse, AppendResult, FencedEpochResponse};
use carnax_core::limits;
use carnax_core::temporary_producer::{Lifetime, epoch_at, renewed_epoch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

use super::epoch::{RaiseEpoch, RaiseResult};
use super::error::ProduceError;
use super::request::Request;
use super::sequence::{Outcome, Recovery, Resolution, Verdict, Window};
use super::shared::Shared;
use crate::error::RequestError;
use crate::retry::{ATTEMPT_TIME_MIN, Operation};
use crate::route::Route;

/// The result of a task that the sender has started.
enum TaskResult {
    Append { sequence: u64, result: Result<AppendResponse, RequestError> },
    RaiseEpoch(RaiseResult),
    Route(Result<Route, RequestError>),
}

/// Refused requests for each one in flight, without a stored one, after which requests are no longer divided: if a cluster
/// refuses all records, finding each one would take longer than their timeout.
const REFUSALS_MAX: usize = 16;

struct Sender {
    shared: Arc<Shared>,
    window: Window,
    /// The requests whose deliveries are not complete, by sequence.
    requests: BTreeMap<u64, Request>,
    tasks: JoinSet<TaskResult>,
    /// The error that shows that another producer has raised the epoch.
    fenced: Option<RequestError>,
    /// Consecutive failures to raise the epoch.
    raise_failures: u32,
    /// Consecutive updates of the route.
    reroutes: u32,
    /// Refused requests since the last stored one.
    refusals: usize,
    /// The first failure of a producer that stops there.
    stopped: Option<ProduceError>,
}

/// Runs until the producer is closed and all deliveries are complete.
pub(super) async fn run(shared: Arc<Shared>, epoch: u32) {
    let size = shared.settings.max_in_flight;
    let window = match &shared.producer {
        Some(_) => Window::with_sequences(epoch, size.min(limits::PRODUCER_REPLIES)),
        None => Window::without_sequences(size),
    };
    let sender = Sender {
        shared,
        window,
        requests: BTreeMap::new(),
        tasks: JoinSet::new(),
        fenced: None,
        raise_failures: 0,
        reroutes: 0,
        refusals: 0,
        stopped: None,
    };
    sender.run().await;
}

impl Sender {
    async fn run(mut self) {
        loop {
            if let Some(error) = self.shared.fail_expired() {
                self.stop(error);
            }
            // A recovery may have queued records again.
            if let Some(error) = &self.stopped {
                self.shared.fail_queued(error);
            }
            self.start_requests().await;
            if self.recover() {
                continue;
            }
            let (is_route_stale, is_finished, next_event) = {
                let queues = self.shared.lock();
                let next_event = queues.next_event(self.window.has_capacity());
                (queues.is_route_stale, queues.is_finished(), next_event)
            };
            let is_idle = self.tasks.is_empty();
            // A closed producer does not wait for a route that it no longer needs.
            if is_finished && (is_idle || is_route_stale && !self.window.is_recovering()) {
                return;
            }
            if is_route_stale && is_idle && !self.window.is_recovering() {
                self.request_route();
                continue;
            }
            tokio::select! {
                biased;
                Some(result) = self.tasks.join_next() => self.handle(result),
                () = self.shared.wake.notified() => {}
                () = sleep_until(next_event) => {}
            }
        }
    }

    /// Sends held requests first, and then new ones, in order.
    async fn start_requests(&mut self) {
        loop {
            while let Some(sequence) = self.window.next_to_send() {
                self.send(sequence);
            }
            if !self.window.has_capacity() {
                return;
            }
            let Some(draft) = self.shared.lock().take_request(Instant::now()) else { return };
            let Some(request) = Request::prepare(&self.shared, draft).await else { continue };
            self.renew_epoch();
            let sequence = self.window.push();
            let request = match &self.shared.producer {
                Some(producer) => request.with_sequence(producer, self.window.epoch(), sequence),
                None => request,
            };
            self.requests.insert(sequence, request);
        }
    }

    /// Replaces an old epoch of a temporary producer, which the cluster may forget before the next request is resolved.
    fn renew_epoch(&mut self) {
        if self.shared.producer.as_ref().and_then(Lifetime::of).is_some()
            && let Some(epoch) = renewed_epoch(self.window.epoch(), self.shared.client.cluster_time())
        {
            self.window.renew_epoch(epoch);
        }
    }

    fn send(&mut self, sequence: u64) {
        let Some(request) = self.requests.get(&sequence) else { return };
        let settings = &self.shared.settings;
        let attempt_time_min = ATTEMPT_TIME_MIN.min(settings.delivery_timeout / 2);
        if Instant::now() + attempt_time_min > request.deadline {
            self.complete(sequence, Outcome::Failed, SideEffects::None, &[]);
            return;
        }
        let operation = Operation {
            deadline: request.deadline,
            attempt_timeout: settings.request_timeout,
            // With a sequence, a repeated request is not stored twice.
            repeat_unknown: self.shared.producer.is_some() || settings.retry_unknown_outcomes,
            handled_by_caller: Some(ErrorCode::StaleRouting),
        };
        let client = self.shared.client.clone();
        let api_request = request.api.clone();
        self.tasks.spawn(async move {
            let response = Box::pin(client.execute(&api_request, operation)).await;
            TaskResult::Append { sequence, result: response.and_then(|response| response.json()) }
        });
    }

    fn handle(&mut self, result: Result<TaskResult, JoinError>) {
        match result {
            Ok(TaskResult::Append { sequence, result: Ok(response) }) => {
                self.complete(sequence, Outcome::Stored, SideEffects::None, &response.results);
            }
            Ok(TaskResult::Append { sequence, result: Err(error) }) => {
                let outcome = outcome(&error);
                let side_effects = error.side_effects();
                if outcome == Outcome::Fenced {
                    self.fenced = Some(error.clone());
                }
                if error.is_too_large() || error.is(ErrorCode::InvalidValue) {
                    self.refusals += 1;
                }
                // The limit of the topic may have been lowered. One update is enough until a request is stored.
                if error.is(ErrorCode::TooLarge) && self.reroutes == 0 {
                    self.shared.lock().is_route_stale = true;
                }
                if let Some(request) = self.requests.get_mut(&sequence) {
                    request.error = Some(error);
                }
                self.complete(sequence, outcome, side_effects, &[]);
            }
            Ok(TaskResult::RaiseEpoch(result)) => self.handle_raise(result),
            Ok(TaskResult::Route(result)) => self.handle_route(result),
            Err(error) if error.is_panic() => panic::resume_unwind(error.into_panic()),
            // Tasks are cancelled only when the runtime shuts down.
            Err(_) => {}
        }
    }

    /// Handles the final outcome of a request in flight.
    fn complete(
        &mut self,
        sequence: u64,
        outcome: Outcome,
        side_effects: SideEffects,
        results: &[AppendResult],
    ) {
        match outcome {
            Outcome::StaleRouting => self.shared.lock().is_route_stale = true,
            Outcome::Stored => {
                self.reroutes = 0;
                self.refusals = 0;
            }
            Outcome::OutOfOrder | Outcome::Failed | Outcome::SequenceReused | Outcome::Fenced => {}
        }
        let may_be_stored = side_effects == SideEffects::Possible;
        let verdict = self.window.complete(sequence, outcome, may_be_stored);
        if verdict == Verdict::Keep {
            return;
        }
        let Some(request) = self.requests.remove(&sequence) else { return };
        match verdict {
            Verdict::Stored => request.stored(&self.shared, results),
            // Its records may be queued again, which must happen in order. The recovery resolves all requests then.
            Verdict::Failed
                if self.shared.producer.is_some()
                    && (self.shared.settings.stop_at_failure || self.can_split(&request)) =>
            {
                self.requests.insert(sequence, request);
            }
            Verdict::Failed => self.split_or_fail(request, side_effects),
            Verdict::Requeue if may_be_stored => request.requeue_possibly_stored(&self.shared),
            Verdict::Requeue => request.requeue(&self.shared),
            Verdict::Keep => {}
        }
    }

    /// Fails a request, or sends its records again in smaller ones until the refused record is alone.
    fn split_or_fail(&mut self, request: Request, side_effects: SideEffects) {
        let may_split = side_effects == SideEffects::None && self.stopped.is_none();
        if may_split && self.can_split(&request) {
            request.split(&self.shared);
        } else {
            self.fail(request, side_effects);
        }
    }

    fn can_split(&self, request: &Request) -> bool {
        let settings = &self.shared.settings;
        let may_contain_valid = self.refusals <= REFUSALS_MAX.saturating_mul(settings.max_in_flight);
        (settings.stop_at_failure || may_contain_valid) && request.can_be_split(&self.shared)
    }

    fn fail(&mut self, request: Request, side_effects: SideEffects) {
        let error = request.fail(&self.shared, side_effects);
        self.stop(error);
    }

    /// Rejects all other records, if the producer stops at the first failure.
    fn stop(&mut self, error: ProduceError) {
        if self.shared.settings.stop_at_failure && self.stopped.is_none() {
            // The other records are not sent, even if the failed one may be stored.
            let error = error.without_side_effects();
            self.shared.lock().close_with(error.clone());
            self.stopped = Some(error);
        }
    }

    /// Performs or starts the required recovery. Returns whether there was one.
    fn recover(&mut self) -> bool {
        match self.window.recovery() {
            Some(Recovery::ReuseSequences) => {
                let resolutions = self.window.reuse_sequences();
                self.resolve(resolutions, None);
                true
            }
            Some(Recovery::Close) => {
                self.close();
                true
            }
            // Without open deliveries, the epoch can be raised later.
            Some(Recovery::RaiseEpoch) if self.tasks.is_empty() && self.shared.lock().oldest().is_some() => {
                self.raise_epoch();
                true
            }
            Some(Recovery::RaiseEpoch) | None => false,
        }
    }

    fn raise_epoch(&mut self) {
        let Some(producer) = self.shared.producer.clone() else { return };
        let client = self.shared.client.clone();
        let current = self.window.epoch();
        let timeout = self.shared.settings.request_timeout;
        let delay = match self.raise_failures {
            0 => Duration::ZERO,
            failures => client.backoff(failures),
        };
        tracing::debug!(%producer, epoch = current, "raising producer epoch");
        self.tasks.spawn(async move {
            tokio::time::sleep(delay).await;
            let raise = RaiseEpoch { client, producer, current, timeout };
            TaskResult::RaiseEpoch(Box::pin(raise.run()).await)
        });
    }

    fn handle_raise(&mut self, result: RaiseResult) {
        match result {
            RaiseResult::Raised { epoch, previous } => {
                self.raise_failures = 0;
                let resolutions = self.window.epoch_raised(epoch, last_sequence(&previous));
                self.resolve(resolutions, Some(&previous));
            }
            RaiseResult::Expired { cluster_time } => {
                self.raise_failures = 0;
                self.shared.client.set_cluster_time(cluster_time);
                let resolutions = self.window.epoch_expired(epoch_at(cluster_time));
                self.resolve(resolutions, None);
            }
            RaiseResult::Fenced(error) => {
                self.fenced = Some(error);
                self.close();
            }
            RaiseResult::Failed(error) => {
                self.raise_failures += 1;
                self.fail_after_raise(&error);
            }
        }
    }

    /// Fails the requests whose deadline has passed. If the epoch cannot be raised at all, fails all requests and
    /// queued records.
    fn fail_after_raise(&mut self, error: &RequestError) {
        let now = Instant::now();
        let is_permanent = !error.retryable();
        for (sequence, mut request) in mem::take(&mut self.requests) {
            if !is_permanent && request.deadline > now {
                self.requests.insert(sequence, request);
                continue;
            }
            request.error.get_or_insert_with(|| error.clone());
            let may_be_stored = self.window.may_be_stored(sequence);
            self.fail(request, if may_be_stored { SideEffects::Possible } else { SideEffects::None });
        }
        if is_permanent {
            let error = error.clone().with_side_effects(SideEffects::None);
            let error = ProduceError::Request(Arc::new(error));
            self.shared.fail_queued(&error);
            self.stop(error);
        }
    }

    /// `previous` is the result of the previous epoch, after a new one has started.
    fn resolve(&mut self, resolutions: Vec<(u64, Resolution)>, previous: Option<&FencedEpochResponse>) {
        // In reverse order, because each request is queued before all others.
        for (sequence, resolution) in resolutions.into_iter().rev() {
            let Some(request) = self.requests.remove(&sequence) else { continue };
            match resolution {
                Resolution::Stored => request.stored(&self.shared, &kept_results(previous, sequence)),
                Resolution::Requeue => request.requeue(&self.shared),
                Resolution::Failed => self.split_or_fail(request, SideEffects::None),
                Resolution::Unknown => self.fail(request, SideEffects::Possible),
            }
        }
    }

    /// Stops permanently, because another producer has raised the epoch.
    fn close(&mut self) {
        let Some(fenced) = self.fenced.clone() else { return };
        for request in self.requests.values_mut() {
            request.error = Some(fenced.clone());
        }
        let resolutions = self.window.close();
        self.resolve(resolutions, None);
        let error = ProduceError::Request(Arc::new(fenced.with_side_effects(SideEffects::None)));
        self.shared.lock().close_with(error.clone());
        self.shared.fail_queued(&error);
    }

    /// Requests the current route in a task, because queued records can expire meanwhile.
    fn request_route(&mut self) {
        let client = self.shared.client.clone();
        let topic = self.shared.topic.clone();
        let delay = match self.reroutes {
            0 => Duration::ZERO,
            reroutes => client.backoff(reroutes),
        };
        self.reroutes += 1;
        self.tasks.spawn(async move {
            tokio::time::sleep(delay).await;
            TaskResult::Route(Box::pin(client.refresh_route(&topic)).await)
        });
    }

    /// Moves the queued records to their new partitions. After a temporary failure, the route is requested again.
    fn handle_route(&mut self, result: Result<Route, RequestError>) {
        match result {
            Ok(route) => self.shared.lock().reroute(route),
            Err(error) if error.retryable() => {
                tracing::warn!(topic = %self.shared.topic, %error, "cannot request route, retrying");
            }
            Err(error) => {
                self.shared.lock().is_route_stale = false;
                let error = ProduceError::Request(Arc::new(error));
                self.shared.fail_queued(&error);
                self.stop(error);
            }
        }
    }
}

async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => future::pending().await,
    }
}

fn outcome(error: &RequestError) -> Outcome {
    if error.is(ErrorCode::SequenceGap) || error.is(ErrorCode::UnknownProducer) {
        Outcome::OutOfOrder
    } else if error.is(ErrorCode::StaleRouting) {
        Outcome::StaleRouting
    } else if error.is(ErrorCode::BodyMismatch) {
        Outcome::SequenceReused
    } else if error.is(ErrorCode::Fenced) {
        Outcome::Fenced
    } else {
        Outcome::Failed
    }
}

/// The last accepted sequence of an epoch. An invalid one counts as higher than all sequences of this producer.
fn last_sequence(epoch: &FencedEpochResponse) -> Option<u128> {
    epoch.last_sequence.as_ref().map(|last| last.parse().unwrap_or(u128::MAX))
}

/// The append results of a request in the previous epoch, or none if the server no longer has them.
fn kept_results(previous: Option<&FencedEpochResponse>, sequence: u64) -> Vec<AppendResult> {
    let sequence = sequence.to_string();
    let reply = previous.and_then(|epoch| epoch.replies.iter().find(|reply| reply.sequence == sequence));
    let results = reply.into_iter().flat_map(|reply| &reply.results);
    let result = results.map(|result| AppendResult {
        partition: result.partition,
        base_offset: result.base_offset,
        count: result.count,
        append_time: result.append_time,
    });
    result.collect()
}
