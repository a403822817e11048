//! Offset commits of transactions.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::KafkaProducerId;
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{CommittedNow, OffsetCommit, StageOffsets, StagedOffset};

use super::{check_owner, check_plain_offset};
use crate::group::{Group, Groups, PendingOffset};
use crate::group_limits::unknown_member;
use crate::log::segment::Moment;
use crate::log::topic::Topics;

impl Groups {
    /// Checks the offsets of a request, its member, and the room that they need; changes nothing.
    pub(crate) fn check_staged(&self, topics: &Topics, request: &StageOffsets) -> Result<(), Problem> {
        let StageOffsets { pair, group: name, offsets, .. } = request;
        let moves = checked_moves(topics, offsets)?;
        match (self.by_name.get(name), &request.member) {
            (Some(group), _) => check_member(topics, group, request, &moves)?,
            (None, Some((member, _))) => return Err(unknown_member(member)),
            (None, None) => self.check_new_group(name)?,
        }
        let added =
            offsets.iter().filter(|staged| !self.pending.has_own(pair.producer, name, staged.on)).count();
        let own = self.pending.count(pair.producer) + added;
        at_most(ErrorCode::TransactionTooLarge, own, limits::TRANSACTION_OFFSETS_MAX)?;
        at_most(ErrorCode::TooManyRequests, self.pending.len() + added, limits::PENDING_OFFSETS_MAX)?;
        self.check_room_for_offsets(added as u64)
    }

    /// Stores the offsets of a checked request, and creates its group.
    pub(crate) fn stage(&mut self, at: Moment, request: &StageOffsets) {
        self.create_for_offsets(at, &request.group);
        self.changed.insert(request.group.clone());
        for StagedOffset { on, offset, metadata } in &request.offsets {
            self.pending.add(PendingOffset {
                producer: request.pair.producer,
                group: request.group.clone(),
                on: *on,
                offset: *offset,
                metadata: (!metadata.is_empty()).then(|| metadata.as_str().into()),
            });
        }
    }

    /// Commits the pending offsets of a transaction, apart from those of deleted topics.
    pub(crate) fn commit_pending(&mut self, topics: &Topics, at: Moment, producer: KafkaProducerId) {
        for pending in
            self.pending.commit(producer).into_iter().filter(|pending| topics.get(pending.on.topic).is_some())
        {
            let PendingOffset { group, on, offset, metadata, .. } = &*pending;
            let metadata = metadata.as_deref().unwrap_or_default().to_owned();
            let commit = OffsetCommit { on: *on, offset: Some(*offset), from: CommittedNow::Any, metadata };
            self.move_offsets(at, group, &[commit]);
        }
    }
}

/// Checks each offset. Returns them as plain ones without metadata.
fn checked_moves(topics: &Topics, offsets: &[StagedOffset]) -> Result<Vec<OffsetCommit>, Problem> {
    at_most(ErrorCode::TransactionTooLarge, offsets.len(), limits::TRANSACTION_OFFSETS_MAX)?;
    let distinct: BTreeSet<_> = offsets.iter().map(|staged| staged.on).collect();
    if offsets.is_empty() || distinct.len() < offsets.len() {
        return Err(Problem::of(ErrorCode::InvalidValue));
    }
    let mut moves = Vec::with_capacity(offsets.len());
    for StagedOffset { on, offset, metadata } in offsets {
        at_most(ErrorCode::InvalidValue, metadata.len(), limits::OFFSET_METADATA_BYTES_MAX)?;
        let plain =
            OffsetCommit { on: *on, offset: Some(*offset), from: CommittedNow::Any, metadata: String::new() };
        check_plain_offset(topics, &plain, true)?;
        moves.push(plain);
    }
    Ok(moves)
}

/// Unlike a plain offset commit, a transaction needs no member, and is accepted while partitions are being assigned.
fn check_member(
    topics: &Topics,
    group: &Group,
    request: &StageOffsets,
    moves: &[OffsetCommit],
) -> Result<(), Problem> {
    let Some(member @ (id, epoch)) = &request.member else {
        // Members that are not Kafka clients rely on being the only ones that commit their partitions.
        let mut owners =
            moves.iter().filter_map(|plain| group.members.get(&group.owners.get(&plain.on)?.member));
        let is_reserved = owners.any(|owner| owner.kafka.is_none());
        return if is_reserved { Err(Problem::of(ErrorCode::NotOwner)) } else { Ok(()) };
    };
    let checked = match &group.classic {
        Some(classic) => classic.member_of(id, request.instance.as_ref(), *epoch).map(drop),
        None => check_owner(topics, &request.group, group, Some(member), moves, true),
    };
    checked.map_err(|problem| match problem.code {
        ErrorCode::Fenced => problem.with_code(ErrorCode::NotOwner),
        _ => problem,
    })
}

fn at_most(code: ErrorCode, count: usize, max: usize) -> Result<(), Problem> {
    if count <= max {
        Ok(())
    } else {
        Err(Problem::of(code).with_reason(Reason::LimitReached).with(|facts| facts.limit = Some(max as u64)))
    }
}
