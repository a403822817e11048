//! [`State::apply`]: the only way to change the state.
//!
//! Every command is checked completely before it changes anything, so a refused command has no effect. The result
//! depends only on the state and the entry.
//!
//! Design: `docs/dev/design/state-machine.md`.

mod audit;
mod cleanup;
mod cluster;
mod commit;
mod erasure;
mod fence;
mod group;
mod group_eviction;
mod inline;
mod kafka_batch;
mod key_erasure;
mod letter_erasure;
mod limit_share;
mod message_group;
mod mirror;
mod once;
mod page;
mod page_in;
mod placement;
mod producer;
mod queue;
mod registry;
mod replace;
mod schedule;
mod slice_limit;
mod table;
mod token;
mod topic;
mod transaction;
mod unit;
mod wakeup;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;

pub use self::fence::{check_fence, check_open, fenced};
pub use self::group::is_commit_unchanged;
use crate::budget::Budget;
use crate::command::{Command, Outcome};
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::entry::Entry;
use crate::feature_level::FeatureLevel;
use crate::invariant;
use crate::log::segment::Moment;
use crate::state::State;

/// The beginning of 2020: earlier than any time at which a cluster runs.
const EARLIEST_REAL_TIME: Timestamp = Timestamp::from_millis(1_577_836_800_000);

/// Whether log time is the real time. The log time of a new cluster starts in 1970, until a majority of its nodes
/// agrees on the time; times stored before that would be decades old.
pub fn is_time_known(log_time: Timestamp) -> bool {
    log_time >= EARLIEST_REAL_TIME
}

/// Whether [`Command::ExpireSessions`] should be proposed. Cheap enough to call every second.
pub fn due(state: &State, now: Timestamp) -> bool {
    let settings = &state.settings.typed;
    (is_time_known(now) && !is_time_known(state.log_time))
        || !state.backlog.is_empty()
        || state.topics.expired(settings.undelete_period, state.deletion_time(now)).is_some()
        || state.groups.queues.needs_sweep()
        || state.groups.queues.expired_removal(state.deletion_time(now)).is_some()
        || state.sessions.due(now)
        || state.erasure.is_cut_due(settings.erase_delay, now)
        || state.has_expired_producers(now)
        || state.has_expired_keys(now)
        || state.kafka_producers.due(settings.kafka_producer_window, now)
        || state.transactions.due(settings.transactional_id_window, now)
        || state.groups.due(state.deletion_time(now), settings.group_retention)
        || state.is_group_eviction_due(now)
}

impl State {
    /// Applies one log entry and returns one outcome per command, in order.
    ///
    /// Deterministic, and never panics on a full state. Before [`Command::Bootstrap`], every other command is refused with
    /// `unavailable`.
    pub fn apply(&mut self, index: LogIndex, entry: &Entry) -> Vec<Outcome> {
        self.apply_in_steps(index, entry, &mut 0)
    }

    /// As [`apply`](Self::apply), and counts the finished steps, which locate a bug that panics: the work before the
    /// commands, and then each command.
    pub fn apply_in_steps(&mut self, index: LogIndex, entry: &Entry, finished: &mut usize) -> Vec<Outcome> {
        let before = invariant::before(self, index);
        self.applied = self.applied.max(index);
        let time_was_known = is_time_known(self.log_time);
        self.log_time = self.log_time.max(entry.log_time);

        // Expiry depends on the log time of this entry, not on a timer, so all nodes forget a key between the
        // same two commands. A cut also comes before the commands: their small appends then start the delay
        // of the next cut.
        let at = self.moment(entry);
        self.forget_expired(at.level);
        if is_time_known(at.time) && !time_was_known {
            self.jobs.time_became_known(at);
        }
        self.cut_log_if_due(at);
        *finished += 1;

        let mut outcomes = Vec::with_capacity(entry.commands.len());
        for command in &entry.commands {
            outcomes.push(self.decide(entry, command));
            *finished += 1;
        }

        // The backlog comes last, so that a small deletion ends in its own entry. The moment is computed
        // again, because a command may have raised the feature level.
        let at = self.moment(entry);
        self.purge_expired_topics(at, Budget::of(at.level));
        self.work_off_backlog(at, Budget::of(at.level));

        invariant::after(before, self);
        outcomes
    }

    /// From level 14 on, an entry of a lower level than the cluster's follows the rules of the cluster's. It continues the work
    /// that other entries began, and older rules do not know all the rows that this work has to change.
    fn moment(&self, entry: &Entry) -> Moment {
        let of_cluster = self.feature_level().filter(|level| *level >= FeatureLevel::RULES_OF_CLUSTER);
        let level = of_cluster.map_or(entry.level, |level| level.max(entry.level));
        Moment { index: self.applied, time: self.log_time, level }
    }

    fn decide(&mut self, entry: &Entry, command: &Command) -> Outcome {
        check_level(command, entry.level)?;
        let at = self.moment(entry);
        if !matches!(command, Command::Bootstrap { .. }) {
            self.cluster()?;
        }
        check_fence(self, command)?;
        self.protect_audit_log(at, command)?;
        self.hold_for_mirrors(at, command)?;
        let outcome = self.dispatch_within_shares(at, command);
        if deliberate_bugs::makes(DeliberateBug::PanicInApply) {
            assert!(
                self.topics.by_name.keys().all(|name| name.as_str() != deliberate_bugs::POISON),
                "deliberate bug"
            );
        }
        if outcome.is_ok() && matches!(command, Command::AlterSettings(_) | Command::CreateTopic { .. }) {
            self.follow_audit_retention(at);
        }
        if at.level < FeatureLevel::BOUNDED_ENTRIES {
            self.work_off_backlog(at, Budget::UNLIMITED);
        }
        outcome
    }
}

/// Checks that an entry of this level may contain the command.
///
/// # Errors
/// `feature_level_too_low`.
pub fn check_level(command: &Command, level: FeatureLevel) -> Result<(), Problem> {
    require_level(command.level(), level)
}

fn require_level(needed: FeatureLevel, level: FeatureLevel) -> Result<(), Problem> {
    if needed <= level {
        return Ok(());
    }
    let detail = format_args!(
        "request needs feature level {needed}, cluster has {level}: run `carnax cluster upgrade` when every metadata node runs the new version"
    );
    Err(Problem::new(ErrorCode::FeatureLevelTooLow, detail))
}
