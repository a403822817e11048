//! The audit log of a frontend, before it is stored. `services/auditing.rs` appends it to its topic.
//!
//! ```text
//!  change ─▶ attempt ─▶ topic ─▶ the change itself ─▶ outcome ─┐
//!  login, access, refusal ─▶ counted for an hour ──────────────┴─▶ buffer ─▶ topic
//! ```
//!
//! Design: `docs/dev/design/audit-log.md`.

mod buffer;
mod record;

use std::mem::take;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::problem::Problem;
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_platform::requests::RequestIds;
use tokio::sync::Notify;

use self::buffer::{Added, Buffer};
pub use self::buffer::{Event, Sender};
pub use self::record::{Change, Origin, Outcome, Record, cut};
use crate::metrics::Metrics;

#[derive(Debug)]
pub struct AuditLog {
    frontend: String,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    metrics: Arc<Metrics>,
    buffer: Mutex<Buffer>,
    /// Dropped events that no record reports yet.
    dropped: AtomicU64,
    pub has_records: Notify,
    pub has_outcomes: Notify,
}

/// Records the accesses and refusals of one request.
#[derive(Debug, Clone)]
pub struct Witness {
    pub sender: Sender,
    /// `None` if nothing is recorded.
    pub log: Option<Arc<AuditLog>>,
    /// Whether the name of the audit log is that of an ordinary topic in this cluster.
    pub is_name_ordinary: bool,
}

/// A change in progress. Dropping it records the outcome, which is unknown unless it was set.
#[derive(Debug, Default)]
#[must_use]
pub struct Attempt(Option<(Arc<AuditLog>, Box<Record>)>);

impl AuditLog {
    pub fn new(
        frontend: String,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let (buffer, dropped, has_records, has_outcomes) = Default::default();
        Self { frontend, clock, entropy, metrics, buffer, dropped, has_records, has_outcomes }
    }

    /// The record that must be stored before a change.
    pub fn attempt(&self, origin: Arc<Origin>, change: Change) -> Record {
        let Change { action, resource, values } = change;
        Record { values, ..self.record(origin, action, resource, Outcome::Attempt) }
    }

    pub fn end_period(&self) {
        let now = self.clock.wall();
        self.buffer().end_period(|first| Record { id: self.new_id(), request_id: None, ..first.at(now) });
    }

    /// The oldest records. Only one task may write at a time.
    pub fn next_write(&self) -> Vec<Record> {
        let mut buffer = self.buffer();
        let count = self.dropped.load(Ordering::Relaxed);
        let report = || self.record(Arc::default(), "audit.drop", "cluster".to_owned(), Outcome::Failure);
        if count > 0 && buffer.push(Record { count, ..report() }) == Added::New {
            self.dropped.fetch_sub(count, Ordering::Relaxed);
        }
        buffer.next_write()
    }

    pub fn written(&self, records: &[Record]) {
        self.buffer().remove(records.len());
    }

    fn note(&self, added: Added) {
        if added == Added::Dropped {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            self.metrics.access.audit_dropped.inc();
        }
        if added != Added::Counted {
            self.has_records.notify_one();
        }
    }

    fn record(
        &self,
        origin: Arc<Origin>,
        action: &'static str,
        resource: String,
        outcome: Outcome,
    ) -> Record {
        let request_id = RequestIds::current().map(|id| id.to_string());
        let (id, frontend) = (self.new_id(), self.frontend.clone());
        Record { id, request_id, frontend, origin, action, resource, outcome, count: 1, ..Record::default() }
            .at(self.clock.wall())
    }

    fn new_id(&self) -> String {
        format!("{:032x}", self.entropy.next_u128())
    }

    fn buffer(&self) -> MutexGuard<'_, Buffer> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Witness {
    pub fn observe(&self, event: Event<'_>) {
        let Some(log) = &self.log else { return };
        let added = log.buffer().count(&self.sender, event, |Event { action, resource, refusal }| {
            let resource = match resource {
                (kind, "") => kind.to_owned(),
                (kind, name) => format!("{kind}/{}", cut(name)),
            };
            let outcome = refusal.map_or(Outcome::Allowed, |_| Outcome::Refused);
            Record {
                reason: refusal.map(cut),
                ..log.record(Arc::clone(&self.sender.origin), action, resource, outcome)
            }
        });
        log.note(added);
    }
}

impl Attempt {
    pub fn new(log: Arc<AuditLog>, attempt: Record) -> Self {
        Self(Some((log, Box::new(Record { outcome: Outcome::Unknown, ..attempt }))))
    }

    /// Records the outcome. A problem is recorded only by its code, because its detail may quote the request.
    pub fn finish(self, problem: Option<&Problem>) {
        let code = problem.map(|problem| problem.code);
        let outcome = match code {
            None => Outcome::Success,
            Some(ErrorCode::Forbidden) => Outcome::Refused,
            Some(code) if code.side_effects() == SideEffects::Possible => Outcome::Unknown,
            Some(_) => Outcome::Failure,
        };
        self.end(outcome, code.map(|code| code.as_str().to_owned()));
    }

    pub fn end(mut self, outcome: Outcome, reason: Option<String>) {
        if let Some((_, record)) = &mut self.0 {
            (record.outcome, record.reason) = (outcome, reason);
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let Some((log, record)) = take(&mut self.0) else { return };
        let added = log.buffer().push(record.at(log.clock.wall()));
        log.note(added);
        log.has_outcomes.notify_one();
    }
}
