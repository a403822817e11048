//! Changes of the cluster: its nodes, feature level and settings.

use std::mem;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::AlterSettings;

use crate::cluster::node::{Cluster, Node};
use crate::command::{self, Apply, Outcome, Reply};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::state::State;

impl Apply for command::Bootstrap<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        if let Some(known) = &state.cluster {
            if known.id == *self.cluster && known.node_of_disk(*self.disk) == Some(Cluster::FIRST_NODE) {
                return Ok(Reply::Bootstrapped { node: Cluster::FIRST_NODE });
            }
            let detail = format_args!("log already belongs to cluster {}", known.id);
            return Err(Problem::new(ErrorCode::Conflict, detail));
        }
        let level = at.level.max(FeatureLevel::UNRECORDED);
        let first = Node { address: self.address.clone(), disk: *self.disk, voter: true };
        state.cluster =
            Some(Cluster::new(*self.cluster, *self.incarnation, level, *self.voters_wanted, first)?);
        Ok(Reply::Bootstrapped { node: Cluster::FIRST_NODE })
    }
}

impl Apply for command::RegisterNode<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let cluster = state.cluster_mut()?;
        let node = cluster.register(self.address, *self.disk, at.index)?;
        Ok(Reply::NodeRegistered { node, cluster: cluster.id })
    }
}

impl Apply for command::DeregisterNode<'_> {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        state.cluster_mut()?.deregister(*self.node)?;
        Ok(Reply::NodeDeregistered { node: *self.node })
    }
}

impl Apply for command::SetVoters<'_> {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        Ok(Reply::VotersSet { appends_open: state.cluster_mut()?.set_voters(self.voters)? })
    }
}

/// The level is never lowered: older builds could not read what was written at the higher one.
impl Apply for command::RaiseLevel<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let from = state.cluster()?.level;
        let to = *self.to;
        if to < from {
            let detail = format_args!("feature level is never lowered: current {from}, requested {to}");
            return Err(Problem::new(ErrorCode::Conflict, detail));
        }
        state.raise_level(at, to)?;
        Ok(Reply::LevelRaised { from, to })
    }
}

impl State {
    /// Sets a level that is not lower than the current one, and migrates the rows that the new rules read differently.
    pub(crate) fn raise_level(&mut self, at: Moment, to: FeatureLevel) -> Result<(), Problem> {
        let from = mem::replace(&mut self.cluster_mut()?.level, to);

        if from < FeatureLevel::FIRST_BATCHES {
            self.kafka_producers.note_deletion(to);
        }
        if from < FeatureLevel::SEQUENCES_FOLLOW_NAMES && to >= FeatureLevel::SEQUENCES_FOLLOW_NAMES {
            // Any topic that was deleted so far may have returned under another name.
            self.kafka_producers.last_id_at_rename = self.kafka_producers.last_id_at_deletion();
        }
        if from < FeatureLevel::ERASURE && to >= FeatureLevel::ERASURE {
            self.begin_erasure(at);
            // An upgraded cluster behaves as before, until its operator changes these.
            let entries =
                ["audit.enabled", "topic.undelete.ms"].map(|name| (name.to_owned(), Some("0".to_owned())));
            self.settings.alter(&AlterSettings { entries: entries.into() }).expect("the settings are valid");
        }
        if from < FeatureLevel::ERASURE_OF_LETTERS && to >= FeatureLevel::ERASURE_OF_LETTERS {
            self.note_configured_letter_topics();
        }
        self.begin_slice_limit(to);
        Ok(())
    }
}

impl Apply for AlterSettings {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_end_of_pause(self, at.time)?;
        let deadline = state.settings.typed.commit_deadline;
        let altered = state.settings.alter(self)?;
        if state.settings.typed.commit_deadline != deadline {
            state.segments.close_before(at.time.saturating_sub(deadline));
        }
        state.forget_expired(at.level);
        state.begin_slice_limit(at.level);
        Ok(Reply::SettingsAltered(altered))
    }
}

/// A duration, a time in seconds, or a time by another clock would end the pause that it is meant to extend.
fn check_end_of_pause(request: &AlterSettings, now: Timestamp) -> Result<(), Problem> {
    const NAME: &str = "delete.paused.until.ms";
    let until = request.entries.get(NAME).and_then(|value| value.as_ref()?.parse::<i64>().ok());
    match until {
        Some(until) if (1..=now.millis()).contains(&until) => {
            let detail = format_args!(
                "{NAME} is in the past: expected milliseconds since 1970 after log time {now}, or 0 to end the \
                 pause, actual {until}"
            );
            Err(Problem::new(ErrorCode::InvalidValue, detail))
        }
        _ => Ok(()),
    }
}
