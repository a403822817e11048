//! Stores the [audit log](carnax_frontend_base::audit): an attempt before each change, and the buffer in the background.
//!
//! Design: `docs/dev/design/audit-log.md`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::memory::reserve;
use carnax_frontend_base::access::{CACHE_TTL, Caller, take_claimed};
use carnax_frontend_base::audit::{Attempt, AuditLog, Change, Event, Origin, Record, Sender, Witness, cut};
use carnax_frontend_base::health::Status;
use carnax_frontend_base::iam::{self, IamCaller};
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_log::append::AppendContext;
use carnax_rpc::concern::ReportAuditDelay;
use carnax_rpc::{AuditState, DescribeAudit, OpenAudit};
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::Services;

/// The changes that end an outage or an attack. They proceed without a stored attempt.
const REPAIRS: [&str; 8] = [
    "principal.disable",
    "token.revoke",
    "user.delete",
    "node.add",
    "node.remove",
    "leader.transfer",
    "transaction.abort",
    "settings.alter",
];
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a repair, a shutdown or the end of a Lambda invocation waits for the log.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
const STATE_TIMEOUT: Duration = Duration::from_millis(500);
/// Events wait this long for others to share their append. The pause after a failure is equally long.
const LINGER: Duration = Duration::from_secs(1);
const PERIOD: Duration = Duration::from_secs(60 * 60);
/// For the appends in progress, apart from those of clients, whose overload must not prevent a change.
const MEMORY_BYTES: usize = 8 * 1024 * 1024;

#[derive(Debug)]
pub struct Auditing {
    log: Arc<AuditLog>,
    /// The last answer, and when it was last asked for, by the monotonic clock.
    state: Mutex<Option<(AuditState, Duration)>>,
    has_topic: AtomicBool,
    /// Since when writes of the buffer have failed, by the monotonic clock.
    failing_since: Mutex<Option<Duration>>,
    /// Locked by the task that writes the buffer.
    period_start: tokio::sync::Mutex<Duration>,
    memory: Arc<Semaphore>,
}

impl Auditing {
    pub fn new(AppendContext { name, clock, entropy, metrics, .. }: &AppendContext) -> Self {
        let log = AuditLog::new(name.clone(), Arc::clone(clock), Arc::clone(entropy), Arc::clone(metrics));
        let memory = Arc::new(Semaphore::new(MEMORY_BYTES));
        Self {
            log: Arc::new(log),
            state: Mutex::default(),
            has_topic: false.into(),
            failing_since: Mutex::default(),
            period_start: clock.monotonic().into(),
            memory,
        }
    }

    fn state(&self) -> MutexGuard<'_, Option<(AuditState, Duration)>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Services {
    /// Runs `work` once its attempt is durable, and records its outcome.
    ///
    /// # Errors
    /// As [`attempt`](Self::attempt), and those of `work`.
    pub async fn change<T, E: From<Problem> + Into<Problem> + Clone>(
        &self,
        caller: &Caller,
        change: Change,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let attempt = self.attempt(caller, change).await?;
        let result = work.await;
        attempt.finish(result.as_ref().err().cloned().map(Into::into).as_ref());
        result
    }

    /// Stores the attempt of a change.
    ///
    /// # Errors
    /// `unavailable` or `no_quorum`: the change must not be made.
    pub fn attempt<'a>(
        &'a self,
        caller: &'a Caller,
        change: Change,
    ) -> BoxFuture<'a, Result<Attempt, Problem>> {
        Box::pin(async move {
            let Some(witness) = caller.witness() else { return Ok(Attempt::default()) };
            let origin = &witness.sender.origin;
            let record = self.audit.log.attempt(Arc::clone(origin), change);
            let is_repair = REPAIRS.contains(&record.action);
            let store = async {
                let is_recorded = match self.query_audit_state().await? {
                    AuditState::On => true,
                    AuditState::Unused => origin.principal.is_some() || record.action == "token.create",
                    AuditState::Off | AuditState::Unavailable => false,
                };
                if is_recorded {
                    self.store_audit(std::slice::from_ref(&record)).await?;
                }
                Ok(is_recorded)
            };
            let stored = match is_repair {
                true => timeout(SHORT_TIMEOUT, store).await.unwrap_or_else(|_| Err(not_stored("timeout"))),
                false => store.await,
            };
            match stored {
                Ok(false) => return Ok(Attempt::default()),
                Ok(true) => {}
                Err(problem) if !is_repair => return Err(problem),
                Err(problem) => {
                    tracing::warn!(record = %record.to_json(), code = problem.code.as_str(), "change proceeds without a stored audit record");
                    if origin.principal.is_none() && !self.audit.has_topic.load(Ordering::Relaxed) {
                        return Ok(Attempt::default());
                    }
                }
            }
            Ok(Attempt::new(Arc::clone(&self.audit.log), record))
        })
    }

    /// For a dry run: fails if the attempt of this action could not be stored, because the object store is known to be unusable.
    ///
    /// # Errors
    /// As [`attempt`](Self::attempt).
    pub async fn check_attempt(&self, caller: &Caller, action: &str) -> Result<(), Problem> {
        let Some(outage) = self.health.get(Status::store_lost) else { return Ok(()) };
        let needs_record = caller.witness().is_some() && !REPAIRS.contains(&action);
        if needs_record && self.query_audit_state().await? == AuditState::On {
            return Err(not_stored(&outage.detail));
        }
        Ok(())
    }

    /// Records the authentication of a request, and lets its caller report what it accesses.
    pub async fn witness(
        &self,
        origin: Origin,
        mut authenticated: Result<Caller, Problem>,
    ) -> Result<Caller, Problem> {
        let claimed = authenticated.as_mut().err().and_then(take_claimed);
        let (principal, refusal) = match &authenticated {
            _ if !self.settings.audit => return authenticated,
            Ok(caller) => (caller.principal(), None),
            Err(problem) if problem.code == ErrorCode::Unauthenticated => {
                (None, Some(problem.detail.as_str()))
            }
            Err(_) => return authenticated,
        };
        let iam = authenticated.as_ref().ok().and_then(Caller::iam);
        let principal = principal.map(|principal| (principal.name.as_str(), principal.provider.as_str()));
        // Where access is open, an IAM caller has no principal for its permissions.
        let principal = principal.or(iam.map(|caller| (caller.principal(), iam::PROVIDER)));
        let state = match principal.is_some() || refusal.is_some() {
            true => self.recent_audit_state().await,
            false => AuditState::Unused,
        };
        let has_logins = principal.is_some() || self.settings.identity.is_some();
        let is_recorded = state == AuditState::On || state == AuditState::Unused && has_logins;
        let origin = Origin {
            principal: principal.map(|(name, _)| name.to_owned()),
            claimed,
            provider: principal.map(|(_, provider)| provider.to_owned()),
            session: iam.and_then(IamCaller::session).map(cut),
            ..origin
        };
        let witness = Witness {
            sender: Sender::new(origin),
            log: is_recorded.then(|| Arc::clone(&self.audit.log)),
            is_name_ordinary: state == AuditState::Unavailable,
        };
        witness.observe(Event { action: "login", resource: ("cluster", ""), refusal });
        authenticated.map(|caller| caller.witnessed_by(witness))
    }

    /// Writes the buffer whenever it has records. Never returns.
    pub async fn run_audit(self: Arc<Self>) {
        let log = &self.audit.log;
        loop {
            let elapsed = self.clock.monotonic().saturating_sub(*self.audit.period_start.lock().await);
            let _ = timeout(PERIOD.saturating_sub(elapsed), log.has_records.notified()).await;
            let _ = timeout(LINGER, log.has_outcomes.notified()).await;
            while let Err(problem) = self.write_audit_buffer().await {
                tracing::debug!(%problem, "failed to write the audit log, retrying");
                self.report_audit_delay(false).await;
                sleep(LINGER).await;
            }
            self.report_audit_delay(true).await;
        }
    }

    /// Writes the buffer before a suspension, unless that takes long.
    pub async fn flush_audit(&self) {
        let is_written = matches!(timeout(SHORT_TIMEOUT, self.write_audit_buffer()).await, Ok(Ok(())));
        if !is_written {
            tracing::warn!("failed to write the audit log");
        }
        self.report_audit_delay(is_written).await;
    }

    /// Tells the leader about a failed write of the buffer, and about the first success after it. A report may be lost: the next
    /// failure repeats it, and the leader forgets old ones.
    async fn report_audit_delay(&self, is_written: bool) {
        let now = self.clock.monotonic();
        let delay = {
            let mut since = self.audit.failing_since.lock().unwrap_or_else(PoisonError::into_inner);
            if is_written && since.take().is_none() {
                return;
            }
            (!is_written).then(|| now.saturating_sub(*since.get_or_insert(now)))
        };
        let delay_ms = delay.map(|delay| u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        let report = ReportAuditDelay { frontend: self.accept.context.name.clone(), delay_ms };
        let _ = timeout(STATE_TIMEOUT, self.client.idempotent_command(report)).await;
    }

    /// Writes the buffered audit events and the counts of the current period.
    pub async fn close_audit(&self) {
        self.audit.log.end_period();
        self.flush_audit().await;
    }

    /// Cancellation: the records of the current append are written again by the next call.
    fn write_audit_buffer(&self) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async move {
            let log = &self.audit.log;
            let mut period_start = self.audit.period_start.lock().await;
            loop {
                let (records, now) = (log.next_write(), self.clock.monotonic());
                if !records.is_empty() {
                    self.store_audit(&records).await?;
                    log.written(&records);
                } else if now.saturating_sub(*period_start) >= PERIOD {
                    *period_start = now;
                    log.end_period();
                } else {
                    return Ok(());
                }
            }
        })
    }

    /// Appends records, unless auditing turns out to be off.
    async fn store_audit(&self, records: &[Record]) -> Result<(), Problem> {
        let has_topic = &self.audit.has_topic;
        let store = async {
            let values: Vec<String> = records.iter().map(Record::to_json).collect();
            let memory = reserve(&self.audit.memory, values.iter().map(String::len).sum())?;
            if !has_topic.load(Ordering::Relaxed) {
                let opened = self.client.idempotent_command(OpenAudit {}).await;
                if opened.map_err(CommandError::into_problem)? != AuditState::On {
                    return Ok(());
                }
                has_topic.store(true, Ordering::Relaxed);
            }
            self.accept.append_audit(&values, memory).await
        };
        let reason = match timeout(WRITE_TIMEOUT, Box::pin(store)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(Problem { code, detail, .. })) => {
                // A cluster may be restored to a time before the topic.
                has_topic.fetch_and(code != ErrorCode::TopicNotFound, Ordering::Relaxed);
                detail
            }
            Err(_) => "timeout".to_owned(),
        };
        self.metrics.access.audit_failures.inc();
        Err(not_stored(&reason))
    }

    /// One request renews an outdated answer, while the others keep using it.
    async fn recent_audit_state(&self) -> AuditState {
        let now = self.clock.monotonic();
        if let Some((state, asked)) = &mut *self.audit.state() {
            if now.saturating_sub(*asked) < CACHE_TTL {
                return *state;
            }
            *asked = now;
        }
        let _ = timeout(STATE_TIMEOUT, self.query_audit_state()).await;
        self.audit.state().get_or_insert((AuditState::On, now)).0
    }

    pub fn query_audit_state(&self) -> BoxFuture<'_, Result<AuditState, Problem>> {
        Box::pin(async move {
            let state = self.client.query(DescribeAudit {}).await?;
            *self.audit.state() = Some((state, self.clock.monotonic()));
            Ok(state)
        })
    }
}

fn not_stored(reason: &str) -> Problem {
    let detail = format!(
        "audit record not stored, so changes are refused: {reason}; retry, or set audit.enabled=0 in an emergency"
    );
    Problem::new(ErrorCode::Unavailable, detail)
}
