//! A leased part of a mirror: what its tasks know, and what they report.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, TopicId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::mirror::{LEASE, Mirror, MirrorPart, PartReport, SchemaImport, TEXT_BYTES_MAX};
use tokio::sync::watch;
use tokio::time::Instant;

use super::source::Source;
use super::{Mirrors, lock};

/// Maximum number of problems that are listed for one subject.
const PROBLEMS_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct Part {
    pub(super) mirrors: Arc<Mirrors>,
    pub(super) id: MirrorPart,
    lease: watch::Sender<Lease>,
    progress: Mutex<PartReport>,
    problems: Mutex<BTreeMap<String, Vec<String>>>,
}

/// The last reply of the leader.
#[derive(Debug)]
pub(super) struct Lease {
    pub(super) mirror: Mirror,
    pub(super) log_time: Timestamp,
    pub(super) asked: Instant,
    pub(super) received: Instant,
}

impl Part {
    pub(super) fn new(mirrors: Arc<Mirrors>, id: MirrorPart, lease: Lease) -> Self {
        Self {
            mirrors,
            id,
            lease: watch::Sender::new(lease),
            progress: Mutex::default(),
            problems: Mutex::default(),
        }
    }

    pub(super) fn renew(&self, lease: Lease) {
        self.lease.send_replace(lease);
    }

    pub(super) fn mirror(&self) -> Mirror {
        self.lease.borrow().mirror.clone()
    }

    /// The log time, or slightly less.
    pub(super) fn now(&self) -> Timestamp {
        let lease = self.lease.borrow();
        lease.log_time.saturating_add(lease.received.elapsed())
    }

    /// For changes at the source, which the state machine cannot refuse.
    pub(super) fn check_lease(&self) -> Result<(), Problem> {
        if self.lease.borrow().asked.elapsed() < LEASE / 2 {
            return Ok(());
        }
        Err(Problem::new(ErrorCode::Unavailable, "lease of the mirror worker not renewed"))
    }

    /// Waits until the mirror has another revision.
    pub(super) async fn revised(&self, known: LogIndex) {
        // The channel never closes, because `self` holds the sender.
        let _ = self.lease.subscribe().wait_for(|lease| lease.mirror.revision != known).await.map(drop);
    }

    /// Waits for this time, or until the mirror has another revision.
    pub(super) async fn pause(&self, known: LogIndex, time: Duration) {
        let _ = tokio::time::timeout(time, self.revised(known)).await;
    }

    pub(super) async fn source(&self) -> Result<Arc<Source>, Problem> {
        Ok(self.mirrors.sources.get(&self.mirror().name).await?)
    }

    /// Replaces the problems of a subject, and logs the new ones.
    pub(super) fn report(&self, subject: &str, problems: impl IntoIterator<Item = String>) {
        let mut problems = problems.into_iter();
        let mut listed: Vec<String> = problems.by_ref().take(PROBLEMS_MAX).map(shortened).collect();
        if let more @ 1.. = problems.count() {
            listed.push(format!("{subject}: {more} more problems"));
        }
        let mut all = lock(&self.problems);
        let known = all.remove(subject).unwrap_or_default();
        for problem in listed.iter().filter(|problem| !known.contains(problem)) {
            tracing::warn!(mirror = self.mirror().name, subject, problem, "mirror has a problem, retrying");
        }
        all.extend((!listed.is_empty()).then(|| (subject.to_owned(), listed)));
    }

    pub(super) fn set_progress(&self, workers: u8, complete_at: Vec<(TopicId, Timestamp)>) {
        let mut progress = lock(&self.progress);
        (progress.workers, progress.complete_at) = (workers, complete_at);
    }

    pub(super) fn set_schemas(&self, import: SchemaImport) {
        lock(&self.progress).schemas = Some(import);
    }

    pub(super) fn to_report(&self) -> PartReport {
        let problems = lock(&self.problems).values().flatten().cloned().collect();
        PartReport { problems, ..lock(&self.progress).clone() }
    }
}

pub(super) fn shortened(mut text: String) -> String {
    while text.len() > TEXT_BYTES_MAX {
        text.pop();
    }
    text
}
