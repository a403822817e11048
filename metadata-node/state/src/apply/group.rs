//! Changes of consumer groups.

use carnax_core::time::Timestamp;
use carnax_rpc::{
    CommitOffsets, DeleteGroup, Heartbeat, JoinClassicGroup, JoinGroup, LeaveGroup, SyncClassicGroup,
};

use crate::command::{self, Apply, Outcome, Reply};
use crate::log::segment::Moment;
use crate::state::State;

/// Whether an offset commit at `now` would succeed and change nothing but recent times, so that it needs no log entry. The
/// caller checks the fence.
pub fn is_commit_unchanged(state: &State, request: &CommitOffsets, now: Timestamp) -> bool {
    let retention = state.settings.typed.group_retention;
    state.groups.is_unchanged(&state.topics, state.served_level(), now, retention, request)
        && !state.is_held_by_mirror(request)
}

impl Apply for JoinGroup {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.groups.join(&state.topics, at, self).map(Reply::GroupJoined)
    }
}

impl Apply for Heartbeat {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.groups.confirm(&state.topics, at.level, self).map(Reply::AssignmentConfirmed)
    }
}

impl Apply for LeaveGroup {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.groups.leave(&state.topics, at, self).map(Reply::GroupLeft)
    }
}

impl Apply for command::ExpireMembers<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let mut count = state.groups.expire_members(&state.topics, at, self.members);
        for (queue, member, _) in self.members {
            count += u64::from(state.groups.queues.leave(&state.topics, queue, member));
        }
        Ok(Reply::MembersExpired { count })
    }
}

impl Apply for command::ExpireReleases<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        Ok(Reply::ReleasesExpired { count: state.groups.expire_releases(&state.topics, at, self.members) })
    }
}

impl Apply for CommitOffsets {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let paused = at.time.since(state.deletion_time(at.time));
        let retention = state.settings.typed.group_retention.saturating_add(paused);
        state.groups.commit(&state.topics, at, retention, self).map(Reply::OffsetsCommitted)
    }
}

impl Apply for DeleteGroup {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        state.groups.delete(&self.group).map(Reply::GroupDeleted)
    }
}

impl Apply for JoinClassicGroup {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.groups.join_classic(at, self).map(Reply::ClassicGroupJoined)
    }
}

impl Apply for SyncClassicGroup {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.groups.assign_classic(at, self).map(Reply::ClassicGroupAssigned)
    }
}

impl Apply for command::EndGroupPhase<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let ended = state.groups.end_phase(at, self.group, *self.generation, *self.phase);
        Ok(Reply::GroupPhaseEnded { ended })
    }
}
