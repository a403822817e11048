//! Sessions of frontends. Each session stores its last commit number with the reply, so that a retry after an unknown
//! outcome changes nothing and gets the first reply (Ongaro, *Consensus: bridging theory and practice*, 6.3).
//!
//! Design: `docs/dev/design/deduplication.md`.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{CommitNumber, SessionId};
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_rpc::SegmentsCommitted;
use imbl::{OrdMap, OrdSet};

use crate::budget::Budget;
use crate::log::segment::Moment;

#[derive(Debug, Clone)]
pub(crate) struct Session {
    /// The frontend that opened it, for operators.
    pub(crate) frontend: Arc<str>,
    /// Log time at which it was opened or last used.
    pub(crate) last_seen: Timestamp,
    /// The last segment commit with its reply; none before the first.
    pub(crate) last: Option<(CommitNumber, Arc<SegmentsCommitted>)>,
}

/// The meaning of a commit number in a session.
#[derive(Debug)]
pub(crate) enum CommitStatus {
    /// The next commit.
    Next,
    /// A retry of the last commit, with the stored reply.
    Retry(Arc<SegmentsCommitted>),
}

#[derive(Debug, Clone)]
pub(crate) struct Sessions {
    by_id: OrdMap<SessionId, Session>,
    /// The sessions in the order of their `last_seen`.
    watch: OrdSet<(Timestamp, SessionId)>,
    /// The highest id that was ever assigned.
    last_id: SessionId,
}

impl Default for Sessions {
    fn default() -> Self {
        Self { by_id: OrdMap::new(), watch: OrdSet::new(), last_id: SessionId(0) }
    }
}

impl Sessions {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (SessionId, &Session)> {
        self.by_id.iter().map(|(id, session)| (*id, session))
    }

    pub(crate) fn last_id(&self) -> SessionId {
        self.last_id
    }

    pub(crate) fn watch(&self) -> &OrdSet<(Timestamp, SessionId)> {
        &self.watch
    }

    /// Opens a session. Its id is the log index, or one more than the last id if an entry opens several sessions. So
    /// ids are unique and depend on the log only.
    pub(crate) fn open(&mut self, frontend: &str, at: Moment) -> Result<SessionId, Problem> {
        if frontend.len() > limits::ADDRESS_BYTES_MAX {
            let detail = format_args!(
                "frontend name too long: {} bytes, limit {}",
                frontend.len(),
                limits::ADDRESS_BYTES_MAX
            );
            let problem = Problem::new(ErrorCode::TooLarge, detail);
            return Err(problem.with(|facts| facts.limit = Some(limits::ADDRESS_BYTES_MAX as u64)));
        }
        self.expire(at);
        if self.by_id.len() >= limits::SESSIONS_MAX {
            let detail = format_args!("too many open sessions: limit {}", limits::SESSIONS_MAX);
            let problem = Problem::new(ErrorCode::TooManyRequests, detail).with_reason(Reason::LimitReached);
            return Err(problem.with(|facts| facts.limit = Some(limits::SESSIONS_MAX as u64)));
        }
        let id = SessionId(self.last_id.0.saturating_add(1).max(at.index.0));
        self.restore(id, Session { frontend: frontend.into(), last_seen: at.time, last: None });
        self.last_id = id;
        Ok(id)
    }

    /// Checks a commit number; changes nothing.
    pub(crate) fn check_number(
        &self,
        id: SessionId,
        number: CommitNumber,
        now: Timestamp,
    ) -> Result<CommitStatus, Problem> {
        let session = self.by_id.get(&id).filter(|session| !session.expired(now)).ok_or_else(|| {
            let detail = format_args!("session {id} does not exist or has expired");
            Problem::new(ErrorCode::SessionExpired, detail)
        })?;
        let last = session.last.as_ref().map_or(0, |(last, _)| last.0);
        match &session.last {
            Some((last, reply)) if *last == number => Ok(CommitStatus::Retry(Arc::clone(reply))),
            _ if last.checked_add(1) == Some(number.0) => Ok(CommitStatus::Next),
            _ => {
                let detail = format_args!(
                    "commit number mismatch in session {id}: last commit {last}, actual {number}"
                );
                Err(Problem::new(ErrorCode::StaleCommitNumber, detail).with(|facts| {
                    facts.expected = last.checked_add(1).map(|next| next.to_string());
                    facts.actual = Some(number.to_string());
                }))
            }
        }
    }

    /// Stores the reply to a segment commit.
    pub(crate) fn record(
        &mut self,
        id: SessionId,
        number: CommitNumber,
        reply: &Arc<SegmentsCommitted>,
        now: Timestamp,
    ) {
        if let Some(session) = self.by_id.get_mut(&id) {
            self.watch.remove(&(session.last_seen, id));
            self.watch.insert((now, id));
            session.last_seen = now;
            session.last = Some((number, Arc::clone(reply)));
        }
    }

    /// Removes expired sessions; returns their number.
    pub(crate) fn expire(&mut self, at: Moment) -> u64 {
        let (mut count, mut budget) = (0, Budget::of(at.level));
        while self.due(at.time)
            && budget.spend(1)
            && let Some((_, id)) = self.watch.remove_min()
        {
            self.by_id.remove(&id);
            count += 1;
        }
        count
    }

    /// Whether [`expire`](Self::expire) has something to remove.
    pub(crate) fn due(&self, now: Timestamp) -> bool {
        self.watch.get_min().is_some_and(|(seen, _)| idle(*seen, now))
    }

    /// Adds a session.
    pub(crate) fn restore(&mut self, id: SessionId, session: Session) {
        self.watch.insert((session.last_seen, id));
        self.by_id.insert(id, session);
    }

    pub(crate) fn restore_last_id(&mut self, id: SessionId) {
        self.last_id = id;
    }
}

impl Session {
    fn expired(&self, now: Timestamp) -> bool {
        idle(self.last_seen, now)
    }
}

fn idle(last_seen: Timestamp, now: Timestamp) -> bool {
    now.since(last_seen) >= limits::SESSION_EXPIRY
}
