//! Changes of mirrors, and what they forbid in their topics.
//!
//! Design: `docs/dev/design/mirrors.md`.

mod applications;
mod follow;
mod promotion;
mod schemas;
mod unit;

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_rpc::AlterTopic;
use carnax_rpc::mirror::{
    self, ChangeMirror, Mirror, MirrorChange, MirrorChanged, MirrorId, MirrorOptions, TopicChange,
};

use crate::command::{Apply, Outcome, Reply};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::state::State;

/// A following topic must not stamp its copies, so it gets this entry at its promotion.
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

impl Apply for ChangeMirror {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let mut refused = Vec::new();
        match &self.change {
            MirrorChange::Put(name, options) => state.put_mirror(at, name, options)?,
            MirrorChange::Pause(id) => state.revise_mirror(at, *id)?.is_paused = true,
            MirrorChange::Resume(id) => state.revise_mirror(at, *id)?.is_paused = false,
            MirrorChange::Close(id) => state.revise_mirror(at, *id)?.is_closed = true,
            MirrorChange::Delete(id) => {
                state.leave_schema_ids(at, *id);
                state.delete_mirror(*id);
            }
            MirrorChange::Group(id, name, revision, change) => {
                state.change_mirrored_group(at, *id, name, *revision, change)?
            }
            MirrorChange::Acls(id, change) => state.copy_acls(at, *id, change)?,
            MirrorChange::Topics(mirror, changes) => {
                require(state.mirrors.by_id.contains_key(mirror), "an existing mirror")?;
                at_most(changes.len(), mirror::CHANGES_MAX)?;
                let partitions = changes.iter().map(|(id, change)| state.changed_partitions(*id, change));
                at_most(partitions.sum(), limits::TOPIC_PARTITIONS_MAX as usize)?;
                for (id, change) in changes {
                    refused.extend(
                        state.change_mirrored(at, *mirror, *id, change).err().map(|problem| (*id, problem)),
                    );
                }
            }
        }
        Ok(Reply::MirrorChanged(MirrorChanged { refused }))
    }
}

impl State {
    /// Refuses changes that would make a following topic differ from its source.
    pub(super) fn check_mirrored_config(&self, request: &AlterTopic) -> Result<(), Problem> {
        let Ok((id, topic)) = self.topics.resolve(&request.topic) else { return Ok(()) };
        let stamps = request
            .config
            .get(TIMESTAMP_TYPE)
            .and_then(Option::as_deref)
            .is_some_and(|kind| kind != "CreateTime");
        let grows = request.partitions.is_some_and(|count| count > topic.partition_count());
        if (stamps || grows) && self.mirrors.following(id).is_some() {
            return Err(refusal(Reason::ConfigFollowsMirror, &topic.name, mirror::FOLLOWING));
        }
        Ok(())
    }

    /// Takes a following topic out of its mirror. It becomes read-only: its next offsets belong to the source's records.
    pub(super) fn leave_mirror(&mut self, at: Moment, id: TopicId) {
        let Some(mirror) = self.mirrors.following(id).map(|row| row.topic.mirror) else { return };
        self.revise_mirror(at, mirror).expect("a row has its mirror");
        if at.level >= FeatureLevel::MIRROR_SCHEMA_IDS {
            self.skip_schema_ids(mirror);
        }
        self.mirrors.remove_topic(id);
        self.make_read_only(id);
    }

    fn put_mirror(&mut self, at: Moment, name: &str, options: &MirrorOptions) -> Result<(), Problem> {
        if !mirror::is_name(name) || options.check().is_err() {
            return Err(Problem::of(ErrorCode::InvalidValue));
        }
        let mirrors = &mut self.mirrors.by_id;
        if let Some(id) = mirrors.values().find(|mirror| mirror.name == name).map(|mirror| mirror.id) {
            self.revise_mirror(at, id)?.options = options.clone();
            return Ok(());
        }
        at_most(mirrors.len() + 1, mirror::MIRRORS_MAX)?;
        // One entry can create several.
        let id = MirrorId(mirrors.get_max().map_or(0, |(last, _)| last.0 + 1).max(at.index.0));
        let (name, options) = (name.to_owned(), options.clone());
        mirrors
            .insert(id, Mirror { id, name, options, is_paused: false, is_closed: false, revision: at.index });
        Ok(())
    }

    pub(crate) fn delete_mirror(&mut self, id: MirrorId) {
        let following = self.mirrors.rows_of(id).filter(|(_, row)| !row.topic.phase.is_promoted());
        for topic in following.map(|(topic, _)| topic).collect::<Vec<_>>() {
            self.make_read_only(topic);
        }
        self.mirrors.remove(id);
    }

    /// Tells the workers of a mirror to read it again.
    fn revise_mirror(&mut self, at: Moment, id: MirrorId) -> Result<&mut Mirror, Problem> {
        let mirror = self.mirrors.by_id.get_mut(&id).ok_or_else(|| conflict("an existing mirror"))?;
        mirror.revision = at.index;
        Ok(mirror)
    }

    fn changed_partitions(&self, id: TopicId, change: &TopicChange) -> usize {
        match change {
            TopicChange::Add { ends, .. } => ends.len(),
            TopicChange::Configure { partitions, .. } => *partitions as usize,
            _ => self.topics.get(id).map_or(0, |topic| topic.partitions.len()),
        }
    }

    /// Works on a copy of the row, which is stored if the change succeeds.
    fn change_mirrored(
        &mut self,
        at: Moment,
        mirror: MirrorId,
        id: TopicId,
        change: &TopicChange,
    ) -> Result<(), Problem> {
        let known = self.mirrors.rows().get(&id).filter(|row| row.topic.mirror == mirror).cloned();
        let Some(mut row) = known else {
            let row = self.add_mirrored(at, mirror, id, change)?;
            self.mirrors.put(id, row);
            return self.revise_mirror(at, mirror).map(drop);
        };
        // Whether the workers must know.
        let mut is_revision = true;
        match change {
            TopicChange::Observe { bounds, complete_at, direct_write_at } => {
                self.observe_source(at, id, &mut row, bounds);
                let topic = row.topic_mut();
                topic.direct_write_at = topic.direct_write_at.max(*direct_write_at);
                topic.complete_at = topic.complete_at.max(complete_at.filter(|_| !topic.phase.is_promoted()));
                is_revision = false;
            }
            TopicChange::Fence { since, fence } => {
                require(row.topic.since == *since, "the same phase")?;
                row.topic_mut().fence = *fence;
                is_revision = false;
            }
            _ if row.topic.phase.is_promoted() => return Ok(()),
            TopicChange::Add { .. } => return Ok(()),
            TopicChange::Configure { partitions, config } => {
                self.follow_config(at, id, &mut row, *partitions, config)?
            }
            TopicChange::Skip { partition, from, to } => {
                self.skip_deleted(at, id, &mut row, *partition, *from..*to)?;
                is_revision = false;
            }
            TopicChange::Stop { partition, at: end, stop } => {
                self.stop_copy(id, &mut row, *partition, *end, stop)?
            }
            TopicChange::Retry { skip_deleted } => follow::retry(&mut row, *skip_deleted),
            TopicChange::Drain { needs_fence } => promotion::drain(at, &mut row, *needs_fence),
            TopicChange::GiveUp { since, failure } => {
                promotion::give_up(at, &mut row, *since, failure)?;
                self.revise_mirror(at, mirror)?.is_closed = false;
            }
            TopicChange::Promote { since, ends } => {
                self.check_drained(id, &row, *since, ends)?;
                self.promote_topic(at, id, &mut row, None)?;
                if at.level >= FeatureLevel::MIRROR_SCHEMA_IDS {
                    self.skip_schema_ids(mirror);
                }
            }
            TopicChange::Force { margin, complete_at } => {
                row.topic_mut().complete_at = row.topic.complete_at.max(*complete_at);
                self.promote_topic(at, id, &mut row, Some(*margin))?;
                self.skip_schema_ids(mirror);
            }
        }
        self.mirrors.put(id, row);
        if is_revision {
            self.revise_mirror(at, mirror)?;
        }
        Ok(())
    }

    /// Faster than [`AlterTopic`], which parses all entries.
    fn make_read_only(&mut self, id: TopicId) {
        let Some(topic) = self.topics.get_mut(id) else { return };
        topic.typed.is_read_only = true;
        Arc::make_mut(&mut topic.config).insert(mirror::READ_ONLY.to_owned(), true.to_string());
    }
}

fn require(holds: bool, expected: &str) -> Result<(), Problem> {
    if holds { Ok(()) } else { Err(conflict(expected)) }
}

fn conflict(expected: &str) -> Problem {
    Problem::of(ErrorCode::Conflict).with(|facts| facts.expected = Some(expected.to_owned()))
}

fn at_most(count: usize, max: usize) -> Result<(), Problem> {
    if count <= max {
        return Ok(());
    }
    Err(Problem::of(ErrorCode::TooLarge).with(|facts| facts.limit = Some(max as u64)))
}

/// Frontends of version 0.4 recognize the refusal by `actual`.
fn refusal(reason: Reason, topic: &TopicName, actual: &str) -> Problem {
    Problem::because(reason)
        .with(|facts| (facts.topic, facts.actual) = (Some(topic.to_string()), Some(actual.to_owned())))
}
