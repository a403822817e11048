//! Whether this frontend reaches the metadata nodes and the object store, and whether it sends its clients away.
//!
//! A frontend with an outage *withdraws* if another frontend works:
//!
//! | outage | `/readyz` | Kafka connections | event streams | other HTTP requests |
//! |---|---|---|---|---|
//! | the object store | 503 | closed after a moment | end | fail at once if they need the store |
//! | no metadata node answers | 503 | closed at once | end | fail at once |
//! | nodes answer, but no leader | 503 | closed at once | continue | fail at their deadlines |
//! | the cluster is fenced | 503 | closed at once | end | fail at once |
//! | the feature level is too low | 503 | closed at once | none | fail at once |
//!
//! The frontends of a fenced cluster all withdraw, because the promoted standby takes over. Where event streams end, an HTTP
//! connection is closed after its next response.
//!
//! Without a leader, the other frontends probably have none either, and a browser gives up an event stream for good if it
//! cannot reconnect. If no other frontend works, nothing is gained by a withdrawal: requests are tried as usual. The same
//! holds for a full store, which is full for all of them and still serves reads and deletions.
//!
//! Design: `docs/dev/design/withdrawal.md`.

pub mod fault;
mod observed_store;
pub mod requests;
mod throttling;

use carnax_core::problem::Problem;
use carnax_object_store::FailureCause;
use tokio::sync::watch;

pub use self::observed_store::ObservedStore;
use self::requests::Requests;

/// The status that the monitor has found, and the requests of clients. Without a monitor, there is never an outage. Clones share both.
#[derive(Debug, Clone, Default)]
pub struct Health {
    status: watch::Sender<Status>,
    pub requests: Requests,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    pub nodes: Option<NodesOutage>,
    pub store: Option<Problem>,
    /// Set while the object store is not that of the metadata nodes.
    pub wrong_bucket: Option<Problem>,
    /// Set while the store fails the comparison with that of the metadata nodes, before which nothing is uploaded.
    pub unconfirmed_bucket: Option<Problem>,
    /// Set while the feature level of the cluster is too low for this frontend.
    pub below_floor: Option<Problem>,
    /// Set while the cluster is fenced for its standby.
    pub fenced: Option<Problem>,
    /// Whether another frontend can take over the clients, according to the last answer of the metadata leader.
    pub others_work: bool,
    /// Whether the leader names this frontend in the concern `requests`.
    pub requests_fail: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodesOutage {
    pub problem: Problem,
    /// Whether no node has answered at all.
    pub is_silent: bool,
}

/// One of the methods of [`Status`]. It returns the error for clients while the condition holds.
pub type Condition = fn(&Status) -> Option<&Problem>;

impl Health {
    pub fn get(&self, condition: Condition) -> Option<Problem> {
        condition(&self.status.borrow()).cloned()
    }

    fn requests_fail(&self) -> bool {
        self.status.borrow().requests_fail
    }

    /// Waits until a condition holds.
    pub async fn when(&self, condition: Condition) -> Problem {
        let mut changes = self.changes();
        loop {
            if let Some(problem) = self.get(condition) {
                return problem;
            }
            // The channel never closes, because `self` holds the sender.
            let _ = changes.changed().await;
        }
    }

    /// Reports the changes from now on.
    pub fn changes(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    /// Changes the status and returns the previous one.
    pub fn update(&self, change: impl FnOnce(&mut Status)) -> Status {
        let mut before = Status::default();
        self.status.send_if_modified(|status| {
            before.clone_from(status);
            change(status);
            *status != before
        });
        before
    }
}

impl Status {
    /// No metadata leader is reachable.
    pub fn leader_lost(&self) -> Option<&Problem> {
        self.nodes.as_ref().map(|outage| &outage.problem)
    }

    /// No metadata node answers.
    pub fn nodes_lost(&self) -> Option<&Problem> {
        self.nodes.as_ref().filter(|outage| outage.is_silent).map(|outage| &outage.problem)
    }

    /// The object store does not answer, refuses reads or writes, or is the wrong one.
    pub fn store_lost(&self) -> Option<&Problem> {
        self.wrong_bucket.as_ref().or(self.store.as_ref()).or(self.unconfirmed_bucket.as_ref())
    }

    /// The cluster has handed its clients over to its standby.
    pub fn fenced(&self) -> Option<&Problem> {
        self.fenced.as_ref()
    }

    /// The cluster has not finished the previous upgrade.
    pub fn below_floor(&self) -> Option<&Problem> {
        self.below_floor.as_ref()
    }

    /// No request should be sent to this frontend.
    pub fn unready(&self) -> Option<&Problem> {
        self.wrong_bucket.as_ref().or(self.nodes_lost()).or(self.cut_off())
    }

    /// Clients should use another frontend, for any reason.
    pub fn withdrawn(&self) -> Option<&Problem> {
        let own_outage = self.leader_lost().or(self.wrong_bucket.as_ref()).filter(|_| self.others_work);
        self.fenced().or(self.below_floor()).or(own_outage).or(self.cut_off_from_store())
    }

    /// Withdrawn because no metadata node answers.
    pub fn cut_off_from_nodes(&self) -> Option<&Problem> {
        self.nodes_lost().filter(|_| self.others_work)
    }

    /// Withdrawn because the object store does not answer, or refuses reads or writes.
    pub(crate) fn cut_off_from_store(&self) -> Option<&Problem> {
        let is_full = |problem: &Problem| FailureCause::find_in(&problem.detail) == Some(FailureCause::Full);
        self.store.as_ref().filter(|problem| self.others_work && !is_full(problem))
    }

    /// Withdrawn for a reason that the frontend which a client tries next probably does not share.
    pub fn cut_off(&self) -> Option<&Problem> {
        self.fenced().or(self.cut_off_from_nodes()).or(self.cut_off_from_store())
    }
}
