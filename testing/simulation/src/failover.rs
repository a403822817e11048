//! A primary and its standby, and the operators who move the cluster between them.
//!
//! ```text
//! writers ─ east-frontend ─ east-1..3 ─ bucket ◀─ follower, operators ─▶ bucket ─ west-1..3 ─ west-frontend ─ writers
//!
//! set up ─▶ standby is complete ─▶ incident ─▶ recovery, as the refusals say ─▶ read all records
//!                    ▲                                                                 │
//!                    └─────────────────────────────────────────────────────────────────┘
//! ```
//!
//! The writers of both sites never stop, so every cluster that accepts appends is noticed. Each incident must end with a
//! cluster that serves them.

mod checker;
mod clients;
mod commands;
mod history;
mod incidents;
mod recovery;
mod site;
mod store;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use carnax_metadata_node::standby::StandbyError;
use futures::future::try_join_all;
use tokio::task::JoinHandle;
use tokio::time::sleep;

pub(crate) use self::checker::check;
pub(crate) use self::history::Recorder;
use self::history::TOPICS;
pub(crate) use self::site::Site;
use crate::hosts::HostResult;
use crate::scenario::failover::Failover;
use crate::world::{SplitMix, now};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest wait for an effect, such as the start of a cluster or the first copy of a standby.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// What the operators know and control.
struct Operators {
    plan: Failover,
    sites: [Rc<Site>; 2],
    /// An index of the sites. It changes at the end of an incident.
    primary: Cell<usize>,
    /// Whether the standby's site has started a cluster in this incident.
    has_promoted: Cell<bool>,
    /// Whether a promotion has ended without success, and was not cancelled since.
    has_failed_promotion: Cell<bool>,
    /// Whether the last restore has ended without success.
    has_failed_restore: Cell<bool>,
    follower: RefCell<Option<JoinHandle<Result<(), StandbyError>>>>,
    /// The number of followers so far. Each one listens on another port.
    followers: Cell<u16>,
    random: RefCell<SplitMix>,
    recorder: Recorder,
}

/// Runs the writers and the operators until the last incident is over.
pub(crate) async fn run(plan: Failover, sites: [Rc<Site>; 2], recorder: Recorder) -> HostResult {
    let operators = Operators {
        random: RefCell::new(SplitMix(plan.seed ^ 0x09e_2a70)),
        plan,
        sites,
        primary: Cell::new(0),
        has_promoted: Cell::new(false),
        has_failed_promotion: Cell::new(false),
        has_failed_restore: Cell::new(false),
        follower: RefCell::default(),
        followers: Cell::new(0),
        recorder,
    };
    Box::pin(operators.set_up()).await?;

    let writers = operators.sites.iter().flat_map(|site| TOPICS.map(|topic| operators.write(site, topic)));
    tokio::select! {
        biased;
        result = Box::pin(operators.run_incidents()) => result,
        result = try_join_all(writers) => result.map(drop),
    }
}

impl Operators {
    async fn run_incidents(&self) -> HostResult {
        for incident in &self.plan.incidents {
            Box::pin(self.set_up_standby()).await?;
            sleep(self.between(Duration::ZERO, Duration::from_secs(2))).await;

            tracing::info!(?incident, now = ?now(), "incident");
            Box::pin(self.go_through(incident)).await?;
            Box::pin(self.read_all()).await?;
        }
        Ok(())
    }

    fn primary(&self) -> &Site {
        &self.sites[self.primary.get()]
    }

    fn standby(&self) -> &Site {
        &self.sites[1 - self.primary.get()]
    }

    fn next_seed(&self) -> u64 {
        self.random.borrow_mut().next()
    }

    fn chance(&self, per_mille: u64) -> bool {
        self.random.borrow_mut().chance(per_mille)
    }

    fn between(&self, low: Duration, high: Duration) -> Duration {
        self.random.borrow_mut().between(low, high)
    }
}

/// Fails with `failure` unless a condition holds in time.
async fn wait_until(failure: &str, condition: impl Fn() -> bool) -> HostResult {
    let deadline = now() + WAIT_MAX;
    while !condition() {
        if now() >= deadline {
            return Err(failure.into());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
