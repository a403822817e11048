//! Changes of queues.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_rpc::{
    ChangeMessages, ClaimMessages, DeclareQueue, DeleteQueue, JoinQueue, LeaveQueue, LeftGroup,
    MessageChange, MessageRange, PartitionNotice, PauseQueue, PurgeQueue, PutQueue, QueueOrder,
    ReceiveMessages, RedriveMessages, ResetQueue, SettleMessages, UnitSettlement,
};

use crate::command::{self, Apply, Outcome, Reply};
use crate::log::segment::Moment;
use crate::queue::{
    Budget, Edit, QueueChange, Room, check_budget, check_receive, check_settle, name_in_use, notice, range_of,
};
use crate::state::State;

impl Apply for PutQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_name(state, &self.queue)?;
        let edit = Edit { topics: &state.topics, tokens: &state.tokens, at, token: self.token.as_ref() };
        state.groups.queues.put(&edit, self).map(changed)
    }
}

impl Apply for DeclareQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let request = &self.definition;
        check_name(state, &request.queue)?;
        let edit = Edit { topics: &state.topics, tokens: &state.tokens, at, token: request.token.as_ref() };
        state.groups.queues.declare(&edit, request).map(changed)
    }
}

impl Apply for PurgeQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let open = state.open_once_keys_of(at, &self.queue);
        let change = state.groups.queues.purge(&state.topics, at.time, &self.queue)?;
        state.once_jobs_changed(at, open);
        Ok(changed(change))
    }
}

impl Apply for ChangeMessages {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let open = state.open_once_keys(at, &self.queue, self.ids.iter().copied().map(range_of));
        let was_full = state.least_room(at, &self.queue) == 0;
        let (changed, woken) = state.groups.queues.change_messages(&state.topics, at, self, was_full)?;

        if let MessageChange::Reschedule { time, .. } = self.change {
            let moved = self.ids.iter().zip(&changed.results).filter(|(_, result)| result.changed);
            state.once_jobs_moved(at, &self.queue, &moved.map(|(id, _)| *id).collect::<Vec<_>>(), time);
        }
        state.once_jobs_changed(at, open);
        Ok(Reply::MessagesChanged { changed, woken })
    }
}

impl Apply for ResetQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let edit = Edit { topics: &state.topics, tokens: &state.tokens, at, token: self.token.as_ref() };
        let open = state.open_once_keys_of(at, &self.queue);
        let change = state.groups.queues.reset(&edit, self)?;
        state.once_jobs_changed(at, open);
        Ok(changed(change))
    }
}

impl Apply for PauseQueue {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        state.groups.queues.pause(&state.topics, self).map(changed)
    }
}

impl Apply for DeleteQueue {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        state.groups.queues.delete(&state.topics, &self.queue).map(changed)
    }
}

impl Apply for ReceiveMessages {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_receive(self)?;
        let was_full = state.least_room(at, &self.queue) == 0;
        let (queues, topics) = (&mut state.groups.queues, &state.topics);
        let scope = queues.get(&self.queue)?.scope(self)?;
        let (settled, touched) =
            queues.change_bounded(&self.queue, |queue| queue.settle(topics, at, &self.settlements, None))?;
        let room = queues.room(queues.get(&self.queue)?, state.settings.typed.queue_unfinished_max, at.level);
        let marks = queues.marks.clone();
        let (promoted, woken) = queues.change(&self.queue, |queue| {
            (queue.lease(topics, &marks, at, self, &scope, room), touched.woken(queue, topics, was_full))
        })?;
        // Retention counts from their delivery time, as for other scheduled messages.
        for range in promoted {
            queues.marks.add_past(range.on, range.from..range.to, at.time);
        }
        state.once_jobs_done(at, &self.queue, &touched.acknowledged);
        Ok(Reply::MessagesSettled { settled, woken })
    }
}

impl Apply for SettleMessages {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_settle(self)?;
        let was_full = state.least_room(at, &self.queue) == 0;
        let topics = &state.topics;
        let (reply, done) = state.groups.queues.change_bounded(&self.queue, |queue| {
            let (settled, touched) = queue.settle(topics, at, &self.settlements, self.release.as_ref());
            let woken = touched.woken(queue, topics, was_full);
            (Reply::MessagesSettled { settled, woken }, touched.acknowledged)
        })?;
        state.once_jobs_done(at, &self.queue, &done);
        Ok(reply)
    }
}

impl Apply for command::ExpireLeases<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let was_full = state.least_room(at, self.queue) == 0;
        let topics = &state.topics;
        let woken = state
            .groups
            .queues
            .change_bounded(self.queue, |queue| queue.expire_leases(topics, at, was_full))?;
        Ok(Reply::QueueChanged { newly_created: false, woken })
    }
}

impl Apply for command::LeaseDeadLetters<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let request = self.request;
        check_budget(request.max_messages)?;
        let (topics, budget) = (&state.topics, Budget::new(request.max_messages, request.max_bytes));
        state
            .groups
            .queues
            .change(self.queue, |queue| queue.lease_dead(topics, at.time, request.lease, budget))?;
        Ok(Reply::DeadLettersLeased)
    }
}

impl Apply for RedriveMessages {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let (queues, topics) = (&mut state.groups.queues, &state.topics);
        let room = queues.room(queues.get(&self.queue)?, state.settings.typed.queue_unfinished_max, at.level);
        let redriven = queues.redrive(topics, at.time, self, room)?;
        let partitions: BTreeSet<_> = redriven.ranges.iter().map(|range| range.on).collect();
        let woken = partitions.into_iter().filter_map(|partition| notice(topics, partition)).collect();
        Ok(Reply::MessagesRedriven { redriven, woken })
    }
}

impl Apply for ClaimMessages {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let queues = &mut state.groups.queues;
        let room = queues.room(queues.get(&self.queue)?, state.settings.typed.queue_unfinished_max, at.level);
        queues.claim(&state.topics, at, self, room).map(Reply::MessagesClaimed)
    }
}

impl Apply for JoinQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_name(state, &self.queue)?;
        let edit = Edit { topics: &state.topics, tokens: &state.tokens, at, token: self.token.as_ref() };
        state.groups.queues.join(&edit, self).map(Reply::GroupJoined)
    }
}

impl Apply for LeaveQueue {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        Ok(Reply::GroupLeft(LeftGroup {
            was_member: state.groups.queues.leave(&state.topics, &self.queue, &self.member),
        }))
    }
}

impl State {
    /// The partitions of ordered or full queues in which the acknowledgements of append units may have let messages follow.
    pub(super) fn woken_by<'a>(
        &self,
        at: Moment,
        units: impl Iterator<Item = &'a UnitSettlement>,
    ) -> Vec<PartitionNotice> {
        let mut by_queue: BTreeMap<_, Vec<MessageRange>> = BTreeMap::new();
        for unit in units {
            by_queue
                .entry(&unit.queue)
                .or_default()
                .extend(unit.acknowledged.iter().map(|(_, range)| *range));
        }

        let mut partitions = BTreeSet::new();
        for (name, ranges) in by_queue {
            let Some(queue) = self.groups.queues.by_name.get(name) else { continue };
            let freed = ranges.iter().map(MessageRange::count).fold(0, u64::saturating_add);
            let was_full = self.least_room(at, name) <= freed;
            let is_ordered = queue.config.order != QueueOrder::None;
            let has_work = |on| queue.is_sweeping() || queue.ready_at(&self.topics, on).is_some();
            let acknowledged = ranges.iter().map(|range| range.on);
            partitions.extend(acknowledged.filter(|on| was_full || (is_ordered && has_work(*on))));
        }
        partitions.into_iter().filter_map(|on| notice(&self.topics, on)).collect()
    }

    /// The number of messages by which the runs of a queue may grow, whatever their priority.
    fn least_room(&self, at: Moment, name: &GroupName) -> u64 {
        let Some(queue) = self.groups.queues.by_name.get(name) else { return 0 };
        let free = self.groups.queues.room(queue, self.settings.typed.queue_unfinished_max, at.level);
        Room::new(queue, free, at.level).least()
    }
}

fn check_name(state: &State, name: &GroupName) -> Result<(), Problem> {
    if state.groups.by_name.contains_key(name) { Err(name_in_use("consumer group")) } else { Ok(()) }
}

fn changed(QueueChange { newly_created, woken }: QueueChange) -> Reply {
    Reply::QueueChanged { newly_created, woken }
}
