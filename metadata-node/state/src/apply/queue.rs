//! Changes of queues.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::name::{GroupName, TokenId};
use carnax_core::problem::Problem;
use carnax_rpc::{
    ChangeMessages, ClaimMessages, DeclareQueue, DeleteQueue, ForcePutQueue, JoinQueue, LeaveQueue,
    LeftGroup, MessageChange, MessageRange, PartitionNotice, PauseQueue, PurgeQueue, PutQueue, QueueOrder,
    QueueReset, ReceiveMessages, RedriveMessages, ResetQueue, SettleMessages, UnitSettlement,
};

use super::check_level;
use crate::command::{self, Apply, Command, Outcome, Reply};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::queue::{
    Budget, Edit, Letters, Offsets, QueueChange, Queues, Room, check_budget, check_receive, check_settle,
    name_in_use, notice, range_of,
};
use crate::state::State;

impl Apply for PutQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_definition(state, at, self)?;
        state.edit_queue(at, &self.queue, self.token.as_ref(), Letters::Keep, |queues, edit| {
            queues.put(edit, self)
        })
    }
}

impl Apply for ForcePutQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let request @ PutQueue { queue, token, .. } = &self.definition;
        check_definition(state, at, request)?;
        let reply =
            state.edit_queue(at, queue, token.as_ref(), Letters::DiscardIfNeeded, |queues, edit| {
                queues.put(edit, request)
            })?;
        state.scan_once_keys_of(at, queue);
        Ok(reply)
    }
}

impl Apply for DeclareQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let request @ PutQueue { queue, token, .. } = &self.definition;
        check_name(state, queue)?;

        // The settings count only for a new queue, so the level of the command cannot include them.
        if !state.groups.queues.by_name.contains_key(queue) {
            check_level(&Command::PutQueue(request.clone()), at.level)?;
        }

        state.edit_queue(at, queue, token.as_ref(), Letters::Keep, |queues, edit| {
            queues.declare(edit, request)
        })
    }
}

impl Apply for PurgeQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let open = state.open_once_keys_of(at, &self.queue);
        let reply = state.edit_queue(at, &self.queue, None, Letters::Discard, |queues, edit| {
            queues.purge(edit.topics, at.time, &self.queue)
        })?;

        state.once_jobs_changed(at, open);
        state.scan_once_keys_of(at, &self.queue);
        Ok(reply)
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
        let letters = if matches!(self.to, QueueReset::All(_)) { Letters::Discard } else { Letters::Keep };
        let open = state.open_once_keys_of(at, &self.queue);
        let reply = state.edit_queue(at, &self.queue, self.token.as_ref(), letters, |queues, edit| {
            queues.reset(edit, self)
        })?;

        state.once_jobs_changed(at, open);
        state.scan_once_keys_of(at, &self.queue);
        Ok(reply)
    }
}

impl Apply for PauseQueue {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        state.groups.queues.pause(&state.topics, self).map(changed)
    }
}

impl Apply for DeleteQueue {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.edit_queue(at, &self.queue, None, Letters::Discard, |queues, edit| {
            queues.delete(edit.topics, &self.queue)
        })
    }
}

impl Apply for ReceiveMessages {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_receive(self)?;
        let was_full = state.least_room(at, &self.queue) == 0;
        let (queues, topics) = (&mut state.groups.queues, &state.topics);
        let scope = queues.get(&self.queue)?.scope(self)?;
        let holes = queues.holes.clone();
        let (settled, touched) = queues.change_bounded(&self.queue, at.level, |queue| {
            queue.settle(topics, &holes, at, &self.settlements, None)
        })?;
        let room = queues.room(queues.get(&self.queue)?, state.settings.typed.queue_unfinished_max, at.level);
        let marks = queues.marks.clone();
        let offsets = Offsets { marks: &marks, holes: &holes };
        let (promoted, woken) = queues.change(&self.queue, |queue| {
            (queue.lease(topics, offsets, at, self, &scope, room), touched.woken(queue, topics, was_full))
        })?;
        // Retention counts from their delivery time, as for other scheduled messages.
        for range in promoted {
            queues.marks.add_past(range.on, range.from..range.to, at.time);
        }
        state.once_jobs_done(at, &self.queue, &touched.acknowledged);
        state.once_jobs_started(at, &self.queue, self.lease);
        Ok(Reply::MessagesSettled { settled, woken })
    }
}

impl Apply for SettleMessages {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_settle(self)?;
        let was_full = state.least_room(at, &self.queue) == 0;
        let topics = &state.topics;
        let holes = state.groups.queues.holes.clone();
        let (reply, touched) = state.groups.queues.change_bounded(&self.queue, at.level, |queue| {
            let (settled, touched) =
                queue.settle(topics, &holes, at, &self.settlements, self.release.as_ref());
            let woken = touched.woken(queue, topics, was_full);
            (Reply::MessagesSettled { settled, woken }, touched)
        })?;

        if at.level >= FeatureLevel::COUNTED_LOSSES {
            state.groups.queues.count_unsent_letters(&self.queue, &touched.acknowledged, &touched.skipped);
        }
        state.once_jobs_done(at, &self.queue, &touched.acknowledged);
        state.once_letters_discarded(at, &self.queue, &touched.acknowledged);
        state.once_letters_discarded(at, &self.queue, &touched.skipped);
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
            .change_bounded(self.queue, at.level, |queue| queue.expire_leases(topics, at, was_full))?;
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
        let redriven = queues.redrive(topics, at, self, room)?;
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
    /// Moves a queue to the positions that it has at the source of a mirror. A refusal because of dead letters would stop the mirror.
    pub(super) fn copy_positions(&mut self, at: Moment, request: &ResetQueue) -> Result<(), Problem> {
        let open = self.open_once_keys_of(at, &request.queue);
        let edit = Edit { topics: &self.topics, tokens: &self.tokens, at, token: None };
        self.groups.queues.reset(&edit, request)?;
        self.once_jobs_changed(at, open);
        Ok(())
    }

    /// Changes a whole queue together with its dead letters.
    fn edit_queue(
        &mut self,
        at: Moment,
        name: &GroupName,
        token: Option<&TokenId>,
        letters: Letters,
        change: impl FnOnce(&mut Queues, &Edit<'_>) -> Result<QueueChange, Problem>,
    ) -> Outcome {
        let edit = Edit { topics: &self.topics, tokens: &self.tokens, at, token };
        let queues = &mut self.groups.queues;
        let before = queues.clone();
        let reply = changed(change(queues, &edit)?);

        let mut checked = Ok(());
        if at.level >= FeatureLevel::ORDERED_GROWTH {
            checked = queues.check_order_can_start(&before, edit.topics, name);
        }
        if at.level >= FeatureLevel::QUEUES_OWN_LETTERS {
            checked =
                checked.and_then(|()| queues.settle_letters(&before, edit.topics, at.time, name, letters));
        }
        if let Err(problem) = checked {
            *queues = before;
            return Err(problem);
        }

        if at.level >= FeatureLevel::COUNTED_LOSSES {
            queues.count_discarded_letters(&before, edit.topics, name);
        }
        Ok(reply)
    }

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

    /// The number of new messages that each partition of a queue has room and slots for.
    fn least_room(&self, at: Moment, name: &GroupName) -> u64 {
        let Some(queue) = self.groups.queues.by_name.get(name) else { return 0 };
        let free = self.groups.queues.room(queue, self.settings.typed.queue_unfinished_max, at.level);
        Room::new(queue, free, at.level).least().min(queue.least_slots(at.time))
    }
}

/// A change of only settings can follow the deletion of its queue, which must not return without topics.
fn check_definition(state: &State, at: Moment, request: &PutQueue) -> Result<(), Problem> {
    check_name(state, &request.queue)?;
    if at.level >= FeatureLevel::SETTINGS_NEED_QUEUE && request.topics.is_none() && request.start.is_none() {
        state.groups.queues.get(&request.queue)?;
    }
    Ok(())
}

fn check_name(state: &State, name: &GroupName) -> Result<(), Problem> {
    if state.groups.by_name.contains_key(name) { Err(name_in_use("consumer group")) } else { Ok(()) }
}

fn changed(QueueChange { newly_created, woken }: QueueChange) -> Reply {
    Reply::QueueChanged { newly_created, woken }
}
