//! Groups commands into log entries.
//!
//! ```text
//! propose ─▶ bounded queue ─▶ one entry of all waiting commands ─▶ log, quorum, apply ─▶ an outcome for each caller
//!                             (few entries are in flight; meanwhile, the next one fills up)
//! ```
//!
//! There is no timer: an idle proposer writes a single command immediately, and a busy one fills entries while the
//! previous ones are fsynced. The proposer makes no decisions; only `apply` assigns offsets.
//!
//! Design: `docs/dev/design/raft.md`.

mod queue;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::LogIndex;
use carnax_core::limits::COMMAND_BYTES_MAX;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Outcome, check_level};
use carnax_rpc::NodeProgress;
use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

pub use self::queue::Applied;
use self::queue::{Caller, Claim, Proposal, estimated_bytes};
use crate::network::Detector;
use crate::problems::{not_leader, stopped};
use crate::settings::{RaftSettings, StampEntry};
use crate::state_machine::{Raft, StateView};
use crate::status::has_fresh_quorum;
use crate::types::{EncodedEntry, Types};
use crate::waits::{SLOW, Waits};

/// The maximum number of waiting commands.
const QUEUE_MAX: usize = 4_096;
/// The maximum size of waiting commands.
const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// An entry of about this size accepts no further commands.
const ENTRY_BYTES: usize = 64 * 1024;
/// The maximum number of entries in flight. More would only make them smaller, because the disk performs one fsync at a
/// time.
const ENTRIES_MAX: usize = 6;

/// Determines the stamp of entries.
pub(crate) struct Stamper {
    log_time: StampEntry,
    view: watch::Receiver<Arc<StateView>>,
    /// The level of a new cluster.
    level_max: FeatureLevel,
    floor: FeatureLevel,
}

/// The feature level and the log time of an entry.
#[derive(Debug, Clone, Copy)]
struct Stamp {
    level: FeatureLevel,
    log_time: Timestamp,
}

impl Stamper {
    pub(crate) fn new(
        log_time: StampEntry,
        view: watch::Receiver<Arc<StateView>>,
        settings: &RaftSettings,
    ) -> Self {
        Self { log_time, view, level_max: settings.level_max, floor: settings.floor() }
    }

    /// Uses the feature level of the cluster according to the applied log. If the level was raised in a later entry,
    /// commands that need the new level are refused.
    fn stamp(&self) -> Stamp {
        let level = self.view.borrow().state.feature_level().unwrap_or(self.level_max);
        // Log time stands still below the floor, so that nothing expires under old rules, or before deletions can be paused.
        let log_time = if level < self.floor { Timestamp::MIN } else { (self.log_time)() };
        Stamp { level, log_time }
    }
}

/// Writes commands to the log. Clones share the queue.
#[derive(Debug, Clone)]
pub(crate) struct Proposer {
    queue: mpsc::Sender<Proposal>,
    room: Arc<tokio::sync::Semaphore>,
    raft: Raft,
    detector: Detector,
    /// The entries in flight.
    commits: Waits,
    /// The commands in the queue and in flight.
    undecided: Waits,
}

impl Proposer {
    /// Returns a proposer and its background task.
    pub(crate) fn new(
        raft: Raft,
        stamp: Stamper,
        detector: Detector,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        let room = Arc::new(tokio::sync::Semaphore::new(QUEUE_BYTES_MAX));
        let commits = Waits::default();
        let proposer = Self {
            queue: sender,
            room,
            raft: raft.clone(),
            detector,
            commits: commits.clone(),
            undecided: Waits::default(),
        };
        (proposer, serve(raft, stamp, receiver, commits, stop))
    }

    pub(crate) fn progress(&self) -> NodeProgress {
        // A node that purges its log handles no heartbeats until the fsync ends.
        let has_quorum = has_fresh_quorum(&self.raft, self.detector.extra_time());
        let latency = self.commits.latency().max(self.detector.fsync_latency());
        NodeProgress {
            leads: has_fresh_quorum(&self.raft, Duration::ZERO),
            is_slow: has_quorum && latency >= SLOW,
        }
    }

    /// Returns whether all commands that were proposed before the call have ended within `deadline`.
    pub(crate) async fn wait_for_proposed(&self, deadline: Duration) -> bool {
        timeout(deadline, self.undecided.wait()).await.is_ok()
    }

    /// Proposes a command and waits until it is applied.
    pub(crate) async fn propose(&self, command: Command, deadline: Duration) -> Result<Applied, Problem> {
        let overloaded = || Problem::new(ErrorCode::TooManyRequests, "too many waiting commands");
        let bytes = u32::try_from(estimated_bytes(&command)).map_err(|_| overloaded())?;
        let room = Arc::clone(&self.room).try_acquire_many_owned(bytes).map_err(|_| overloaded())?;
        let (reply, mut applied) = oneshot::channel();
        let claim = Claim::new();
        let proposal = Proposal::new(command, reply, claim.clone(), room, self.undecided.begin());
        self.queue.try_send(proposal).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => overloaded(),
            mpsc::error::TrySendError::Closed(_) => stopped(),
        })?;

        // If the log is slow but has its quorum, a retry would only wait as long again.
        let latest = Instant::now() + deadline + NodeProgress::SLOW_WAIT_MAX;
        let mut outcome = timeout(deadline, &mut applied).await;
        while outcome.is_err() && self.progress().is_slow && Instant::now() < latest {
            outcome = timeout(SLOW, &mut applied).await;
        }

        match outcome {
            Ok(Ok(result)) => result,
            // The proposer has stopped. A command that it had already taken may be in the log.
            Ok(Err(_)) if claim.withdraw() => Err(stopped()),
            Err(_) if claim.withdraw() => Err(Problem::new(
                ErrorCode::NoQuorum,
                format!("the command could not be proposed within {deadline:?}"),
            )),
            Ok(Err(_)) => Err(unknown("the node stopped before the command was applied")),
            Err(_) => Err(unknown(&format!("the command was not applied within {deadline:?}"))),
        }
    }
}

async fn serve(
    raft: Raft,
    stamp: Stamper,
    mut queue: mpsc::Receiver<Proposal>,
    commits: Waits,
    stop: CancellationToken,
) {
    let mut in_flight = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(()) = in_flight.next(), if !in_flight.is_empty() => {}
            first = queue.recv(), if in_flight.len() < ENTRIES_MAX => {
                let Some(first) = first else { return };
                // Lets other tasks that are about to propose share the entry.
                tokio::task::yield_now().await;
                let group = collect(first, &mut queue);
                if !group.is_empty() {
                    let wait = commits.begin();
                    in_flight.push(commit(&raft, stamp.stamp(), group).map(|()| drop(wait)));
                }
            }
        }
    }
}

/// Takes the first and the following commands, except for those whose callers have given up.
fn collect(first: Proposal, queue: &mut mpsc::Receiver<Proposal>) -> Vec<Proposal> {
    let mut bytes = 0;
    let mut group = Vec::new();
    let mut next = Some(first);
    while let Some(proposal) = next {
        if proposal.take() {
            bytes += proposal.bytes();
            group.push(proposal);
        }
        next = if bytes < ENTRY_BYTES { queue.try_recv().ok() } else { None };
    }
    group
}

/// Writes a group of commands as one entry, or as several if that would be too large, and answers the callers.
async fn commit(raft: &Raft, stamp: Stamp, group: Vec<Proposal>) {
    // A follower may not know the level of the cluster, so it must not refuse a command because of it.
    if let Err(forward) = raft.as_leader() {
        let callers = group.into_iter().map(|proposal| proposal.into_parts().0);
        return answer(callers.collect(), Err(not_leader(&forward)));
    }
    let mut groups: Vec<Vec<Proposal>> =
        vec![group.into_iter().filter_map(|proposal| fit(proposal, stamp.level)).collect()];
    while let Some(mut group) = groups.pop().filter(|group| !group.is_empty()) {
        let (callers, commands) = group.drain(..).map(Proposal::into_parts).unzip();
        let entry = Entry { level: stamp.level, log_time: stamp.log_time, commands };
        let encoded = EncodedEntry(Bytes::from(entry.encode()));
        if encoded.0.len() <= COMMAND_BYTES_MAX {
            answer(callers, write(raft, encoded).await);
            continue;
        }
        // The entry is too large for the log: split it until the oversized command is found.
        let bytes = encoded.0.len();
        group.extend(callers.into_iter().zip(entry.commands).map(Proposal::from));
        if group.len() == 1 {
            let problem = Problem::new(
                ErrorCode::TooLarge,
                format!("command too large: {bytes} bytes, limit {COMMAND_BYTES_MAX}"),
            );
            answer(group.drain(..).map(|proposal| proposal.into_parts().0).collect(), Err(problem));
        } else {
            let rest = group.split_off(group.len() / 2);
            groups.extend([rest, group]);
        }
    }
}

/// Removes the hints that an entry of this level cannot store from a command. Refuses it if it needs a higher level, because older nodes
/// would stop at the entry.
///
/// This cannot be done before the command is queued: the node may become the leader while the command waits.
fn fit(proposal: Proposal, level: FeatureLevel) -> Option<Proposal> {
    let (caller, mut command) = proposal.into_parts();
    command.drop_newer_hints(level);
    match check_level(&command, level) {
        Ok(()) => Some(Proposal::from((caller, command))),
        Err(problem) => {
            caller.answer(Err(problem));
            None
        }
    }
}

fn answer(callers: Vec<Caller>, result: Result<Written, Problem>) {
    match result {
        Ok(Written { index, log_time, outcomes }) => {
            assert_eq!(outcomes.len(), callers.len(), "each command has one outcome");
            // The outcomes are shared only while there are subscribers to applied entries.
            let outcomes = Arc::try_unwrap(outcomes).unwrap_or_else(|shared| (*shared).clone());
            for (caller, outcome) in callers.into_iter().zip(outcomes) {
                caller.answer(Ok(Applied { index, log_time, outcome }));
            }
        }
        Err(problem) => {
            for caller in callers {
                caller.answer(Err(problem.clone()));
            }
        }
    }
}

/// An entry in the log.
struct Written {
    index: LogIndex,
    log_time: Timestamp,
    outcomes: Arc<Vec<Outcome>>,
}

async fn write(raft: &Raft, entry: EncodedEntry) -> Result<Written, Problem> {
    let leader = raft.as_leader().map_err(|forward| not_leader(&forward))?;
    let (responder, done) = ProgressResponder::<Types, ClientWriteResult<Types>>::complete_only();
    // The write is restricted to this term: if this node lost and regained leadership, the stamp could be out of order.
    let write = raft.write(entry).with_leader(leader.to_committed_leader_id()).responder(responder);
    write.await.map_err(|_| stopped())?;
    match done.await {
        Ok(Ok(response)) => {
            let (log_time, outcomes) = response.data.0.expect("an entry of commands has outcomes");
            Ok(Written { index: LogIndex(response.log_id.index), log_time, outcomes })
        }
        // The entry was not appended.
        Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(not_leader(&forward)),
        Ok(Err(error)) => Err(unknown(&error.to_string())),
        Err(_) => Err(unknown("the node stopped before the command was applied")),
    }
}

/// Writes a separate entry directly through openraft.
pub(crate) async fn write_bare(raft: &Raft, commands: Vec<Command>) -> Result<(), Problem> {
    let entry = Entry { level: FeatureLevel::CURRENT, log_time: Timestamp::MIN, commands };
    let written = raft.client_write(EncodedEntry(Bytes::from(entry.encode()))).await;
    written.map(drop).map_err(|error| Problem::new(ErrorCode::Unavailable, error))
}

/// Writes an entry without commands. Each node computes the checksum of its state at this entry.
///
/// `level` must be the level of the cluster. Every entry continues the work that earlier entries left unfinished, and an
/// entry of a lower level would finish it under other rules than those that began it.
pub(crate) async fn write_checkpoint(raft: &Raft, level: FeatureLevel) -> Result<LogIndex, Problem> {
    // The minimum timestamp leaves log time unchanged.
    let entry = Entry { level, log_time: Timestamp::MIN, commands: Vec::new() };
    Ok(write(raft, EncodedEntry(Bytes::from(entry.encode()))).await?.index)
}

fn unknown(detail: &str) -> Problem {
    Problem::new(ErrorCode::OutcomeUnknown, detail)
}
