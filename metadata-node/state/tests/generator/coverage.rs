//! What a run has reached.

use std::collections::BTreeMap;
use std::fmt;

use carnax_metadata_state::{Command, Entry, Outcome, Reply, State, answer, invariant};
use carnax_rpc::{SegmentOutcome, UnitOutcome};

use crate::commands::{self, GENERATORS};

#[derive(Debug)]
pub(crate) struct Coverage {
    pub(crate) entries: u64,
    proposed: u64,
    /// How often each command had an effect.
    succeeded: BTreeMap<&'static str, u64>,
    /// How often an entry left each kind of work unfinished.
    resumed: BTreeMap<&'static str, u64>,
}

impl Coverage {
    pub(crate) fn new() -> Self {
        let state = State::default();
        let work = invariant::work_of_entries(&state).into_iter().chain(invariant::work_of_expiry(&state));
        let work = work.map(|(name, _)| name).chain(["retain", "expire leases", "expire transactions"]);
        Self {
            entries: 0,
            proposed: 0,
            succeeded: GENERATORS.iter().map(|generator| (generator.command, 0)).collect(),
            resumed: work.map(|name| (name, 0)).collect(),
        }
    }

    /// `state` is the state after the entry.
    pub(crate) fn add(&mut self, state: &State, entry: &Entry, outcomes: &[Outcome]) {
        self.entries += 1;
        self.proposed += outcomes.len() as u64;
        let mut work = invariant::work_of_entries(state).to_vec();
        for (command, outcome) in entry.commands.iter().zip(outcomes) {
            *self.succeeded.get_mut(commands::name(command)).unwrap() +=
                u64::from(outcome.as_ref().is_ok_and(has_effect));
        }
        if let ([command], [Ok(_)]) = (&entry.commands[..], outcomes) {
            work.extend(work_of(command, state));
        }
        for (name, _) in work.into_iter().filter(|(_, is_left)| *is_left) {
            *self.resumed.get_mut(name).unwrap() += 1;
        }
    }

    pub(crate) fn missed_commands(&self) -> Vec<&'static str> {
        missed(&self.succeeded)
    }

    pub(crate) fn missed_steps(&self) -> Vec<&'static str> {
        missed(&self.resumed)
    }
}

fn missed(counts: &BTreeMap<&'static str, u64>) -> Vec<&'static str> {
    counts.iter().filter(|(_, count)| **count == 0).map(|(name, _)| *name).collect()
}

/// The work that a command does in steps, and whether it has left some.
fn work_of(command: &Command, state: &State) -> Vec<(&'static str, bool)> {
    let now = state.log_time();
    match command {
        Command::ExpireSessions => invariant::work_of_expiry(state).to_vec(),
        Command::Retain { .. } => vec![("retain", !answer::due_retention(state, now, 1).is_empty())],
        Command::ExpireLeases { queue } => {
            vec![("expire leases", answer::queues_with_expired_leases(state, now).contains(queue))]
        }
        Command::ExpireTransactions => {
            vec![("expire transactions", answer::has_overdue_transaction(state, now))]
        }
        _ => Vec::new(),
    }
}

/// Some commands are accepted although nothing of them is.
fn has_effect(reply: &Reply) -> bool {
    match reply {
        Reply::SegmentsCommitted(committed) => committed.outcomes.iter().any(|outcome| {
            matches!(outcome, SegmentOutcome::Decided(units) if units.iter().any(|unit| matches!(unit, UnitOutcome::Accepted { .. })))
        }),
        Reply::SlicesReplaced(reply) => reply.replaced.contains(&true),
        Reply::PageReplaced(reply) => reply.replaced,
        Reply::CompactionFinished(reply) => reply.finished,
        Reply::JobTaken(reply) => reply.job.is_some(),
        Reply::MessagesChanged { changed, .. } => changed.results.iter().any(|result| result.changed),
        Reply::GroupLeft(reply) => reply.was_member,
        Reply::TransactionAborted(reply) => reply.aborted,
        Reply::TransactionsExtended(reply) => reply.count > 0,
        Reply::MirrorChanged(reply) => reply.refused.is_empty(),
        Reply::MessagesClaimed(changed) | Reply::MessagesRedriven { redriven: changed, .. } => !changed.ranges.is_empty(),
        Reply::Retained { moved: count, .. } | Reply::MembersExpired { count } | Reply::ReleasesExpired { count } => *count > 0,
        Reply::TableLeased(is_done) | Reply::GroupPhaseEnded { ended: is_done } => *is_done,
        _ => true,
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let succeeded: u64 = self.succeeded.values().sum();
        writeln!(
            f,
            "{} entries with {} commands, of which {succeeded} succeeded",
            self.entries, self.proposed
        )?;
        writeln!(f, "successes: {:?}", self.succeeded)?;
        writeln!(f, "resumed steps: {:?}", self.resumed)?;
        writeln!(f, "commands that never succeeded: {:?}", self.missed_commands())?;
        write!(f, "steps that were never resumed: {:?}", self.missed_steps())
    }
}
