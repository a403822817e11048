//! `POST /v1/groups/{group}/offsets/reset`: moves the offsets of a group without members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::holes::{HoleSpan, end_of_first, start_of_last};
use carnax_core::http::{ResetOffset, ResetOffsetsRequest, ResetOffsetsResponse, ResetTo};
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    CheckCommand, CommitOffsets, CommittedNow, CommittedOffset, DescribeGroup, DescribeHoles, FetchFrom,
    FetchOffsets, GroupPhase, OffsetCommit, TopicRef,
};
use http::HeaderMap;

use super::offsets::send;
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

const RESET_PARTITIONS_MAX: usize = 10_000;
/// Committed offsets per query.
const PAGE_OFFSETS: u32 = 1_000;

/// Resets the committed offsets of a group without members.
///
/// With `dry_run`, returns the new offsets without changing them. Offsets outside a partition are set to its nearest
/// end. `shift_by` ignores partitions without a committed offset. An offset is changed only if no other commit has
/// changed it since it was read. Up to 1,000 offsets are committed atomically, more in several steps. If a later step
/// fails, the error is `outcome_unknown`: read the offsets again.
#[utoipa::path(
    post, path = "/v1/groups/{group}/offsets/reset", operation_id = "reset_group_offsets", tag = "groups", params(("group" = String, Path)),
    request_body = ResetOffsetsRequest,
    responses((status = 200, description = "The changed offsets", body = ResetOffsetsResponse))
)]
pub(crate) async fn reset(
    State(services): State<Arc<Services>>,
    Path(group): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ResetOffsetsResponse>, Failure> {
    let group = parameters::group(&group)?;
    let request: ResetOffsetsRequest = read_document(&services, body, &headers).await?;
    if request.partitions.as_ref().is_some_and(Vec::is_empty) {
        return Err(parameters::invalid("partitions is empty: omit it to reset all partitions").into());
    }
    let check_read = |topic: &TopicName| caller.check(Operation::Read, Resource::Topic(topic.as_str()));
    request.topics.iter().try_for_each(check_read)?;
    check_group(&services, &group, request.topics.is_empty()).await?;
    let committed = committed(&services, &group, &request).await?;
    committed.iter().try_for_each(|offset| check_read(&offset.topic))?;
    let changes = plan(&services, request.to, committed).await?;
    let commands = commands(&caller, &group, &changes);
    if request.dry_run {
        for command in commands {
            services.client.query(CheckCommand::from(command)).await?;
        }
    } else {
        execute(&services, commands).await?;
    }

    let offsets = changes.into_iter().map(|Change { committed, to }| ResetOffset {
        topic: committed.topic,
        partition: committed.on.partition,
        from: committed.offset,
        to,
    });
    Ok(Json(ResetOffsetsResponse { offsets: offsets.collect(), dry_run: request.dry_run }))
}

/// A new offset for a partition.
struct Change {
    committed: CommittedOffset,
    to: Offset,
}

/// The group must have no members. If the request names topics, it need not exist: the reset then creates it.
async fn check_group(services: &Services, group: &GroupName, must_exist: bool) -> Result<(), Problem> {
    match services.client.query(DescribeGroup { group: group.clone() }).await {
        Ok(described) if described.phase == GroupPhase::Empty => Ok(()),
        Ok(described) => {
            let count = described.classic.map_or(described.members.len(), |classic| classic.members.len());
            let detail = format!("group {group} has {count} members: stop them before resetting its offsets");
            Err(Problem::new(ErrorCode::GroupNotEmpty, detail))
        }
        Err(problem) if problem.code == ErrorCode::GroupNotFound && !must_exist => Ok(()),
        Err(problem) => Err(problem),
    }
}

/// The committed offsets of all partitions to reset, sorted by topic name and partition.
async fn committed(
    services: &Services,
    group: &GroupName,
    request: &ResetOffsetsRequest,
) -> Result<Vec<CommittedOffset>, Problem> {
    let topics: BTreeSet<&TopicName> = request.topics.iter().collect();
    let refs: Vec<_> = topics.iter().map(|name| TopicRef { name: (*name).clone(), id: None }).collect();
    let wanted: Option<BTreeSet<PartitionIndex>> =
        request.partitions.as_ref().map(|partitions| partitions.iter().copied().collect());
    let mut committed: Vec<CommittedOffset> = Vec::new();
    let mut after = None;
    loop {
        let query = FetchOffsets {
            group: group.clone(),
            topics: refs.clone(),
            after,
            limit: PAGE_OFFSETS,
            require_stable: false,
        };
        let page = services.client.query(query).await?;
        after = page.offsets.last().filter(|_| page.more).map(|last| last.on);
        let is_wanted = |on: PartitionIndex| wanted.as_ref().is_none_or(|wanted| wanted.contains(&on));
        committed.extend(page.offsets.into_iter().filter(|offset| is_wanted(offset.on.partition)));
        if committed.len() > RESET_PARTITIONS_MAX {
            let detail =
                format!("too many partitions: limit {RESET_PARTITIONS_MAX}; reset fewer topics at once");
            let problem = Problem::new(ErrorCode::TooLarge, detail);
            return Err(problem.with(|facts| facts.limit = Some(RESET_PARTITIONS_MAX as u64)));
        }
        if after.is_none() {
            break;
        }
    }
    committed.sort_by(|a, b| (&a.topic, a.on.partition).cmp(&(&b.topic, b.on.partition)));
    check_partitions(&topics, wanted.as_ref(), &committed)?;
    Ok(committed)
}

/// Every requested partition must exist in every requested topic.
fn check_partitions(
    topics: &BTreeSet<&TopicName>,
    wanted: Option<&BTreeSet<PartitionIndex>>,
    committed: &[CommittedOffset],
) -> Result<(), Problem> {
    let existing: BTreeSet<_> = committed.iter().map(|offset| (&offset.topic, offset.on.partition)).collect();
    for topic in topics {
        for partition in wanted.into_iter().flatten() {
            if !existing.contains(&(*topic, *partition)) {
                let problem = Problem::new(
                    ErrorCode::PartitionNotFound,
                    format!("topic {topic} has no partition {partition}"),
                );
                return Err(problem.with(|facts| {
                    facts.topic = Some(topic.to_string());
                    facts.partition = Some(*partition);
                }));
            }
        }
    }
    Ok(())
}

async fn plan(
    services: &Services,
    to: ResetTo,
    committed: Vec<CommittedOffset>,
) -> Result<Vec<Change>, Problem> {
    match to {
        ResetTo::Timestamp(time) => plan_by_time(services, time, committed).await,
        ResetTo::DurationMs(millis) => {
            let time = services.accept.context.now().await?.saturating_sub(Duration::from_millis(millis));
            plan_by_time(services, time, committed).await
        }
        ResetTo::ShiftBy(_) => plan_shift(services, to, &committed).await,
        ResetTo::Earliest | ResetTo::Latest | ResetTo::Offset(_) => {
            let change = |committed| Some(Change { to: target(to, &committed, &[])?, committed });
            Ok(committed.into_iter().filter_map(change).collect())
        }
    }
}

/// A shift counts records, so it passes holes.
async fn plan_shift(
    services: &Services,
    to: ResetTo,
    committed: &[CommittedOffset],
) -> Result<Vec<Change>, Problem> {
    let mut changes = Vec::new();
    for of_topic in committed.chunk_by(|one, next| one.on.topic == next.on.topic) {
        let topic = TopicRef { name: of_topic[0].topic.clone(), id: Some(of_topic[0].on.topic) };
        let topic = services.client.query(DescribeHoles { topic }).await?;
        for committed in of_topic {
            let shifted = target(to, committed, topic.holes_of(committed.on.partition));
            changes.extend(shifted.map(|to| Change { committed: committed.clone(), to }));
        }
    }
    Ok(changes)
}

/// The new offset of a partition; `None` if it is not reset or if it depends on timestamps of records.
fn target(to: ResetTo, committed: &CommittedOffset, holes: &[HoleSpan]) -> Option<Offset> {
    let start = committed.log_start;
    let end = committed.high_watermark.max(start);
    match to {
        ResetTo::Earliest => Some(start),
        ResetTo::Latest => Some(end),
        ResetTo::Offset(offset) => Some(offset.clamp(start, end)),
        ResetTo::ShiftBy(by) => {
            let from = committed.offset?;
            let shifted = if by < 0 {
                start_of_last(holes, start..from, by.unsigned_abs())
            } else {
                end_of_first(holes, from..end, by.unsigned_abs())
            };
            Some(shifted.clamp(start, end))
        }
        ResetTo::Timestamp(_) | ResetTo::DurationMs(_) => None,
    }
}

async fn plan_by_time(
    services: &Services,
    time: Timestamp,
    committed: Vec<CommittedOffset>,
) -> Result<Vec<Change>, Problem> {
    let mut by_topic: BTreeMap<(TopicName, TopicId), Vec<CommittedOffset>> = BTreeMap::new();
    for offset in committed {
        by_topic.entry((offset.topic.clone(), offset.on.topic)).or_default().push(offset);
    }
    let mut changes = Vec::new();
    for ((topic, topic_id), committed) in by_topic {
        let partitions = committed.iter().map(|offset| offset.on.partition).collect();
        let from = FetchFrom::Timestamp(time);
        let positions = services.fetch.positions(&topic, topic_id, partitions, from).await?;
        let pairs = committed.into_iter().zip(positions);
        changes.extend(pairs.map(|(committed, position)| Change { committed, to: position.offset }));
    }
    Ok(changes)
}

fn commands(caller: &Caller, group: &GroupName, changes: &[Change]) -> Vec<CommitOffsets> {
    let mut commands = Vec::new();
    for part in changes.chunks(limits::GROUP_COMMIT_OFFSETS_MAX) {
        let offsets = part.iter().map(|Change { committed, to }| OffsetCommit {
            on: committed.on,
            offset: Some(*to),
            from: committed.offset.map_or(CommittedNow::Nothing, CommittedNow::Offset),
            metadata: String::new(),
        });
        commands.push(CommitOffsets {
            group: group.clone(),
            member: None,
            instance: None,
            number: None,
            only_if_empty: true,
            past_end: false,
            offsets: offsets.collect(),
            token: caller.account().cloned(),
        });
    }
    commands
}

async fn execute(services: &Services, commands: Vec<CommitOffsets>) -> Result<(), Problem> {
    let total: usize = commands.iter().map(|command| command.offsets.len()).sum();
    let mut done = 0;
    for command in commands {
        let count = command.offsets.len();
        if let Err(problem) = send(services, command).await {
            if done == 0 {
                return Err(problem);
            }
            let detail = format!("reset incomplete: {done} of {total} offsets changed: {problem}");
            return Err(problem.with_code(ErrorCode::OutcomeUnknown).with_detail(detail));
        }
        done += count;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use carnax_core::id::TopicPartition;

    use super::*;

    fn committed(offset: Option<u64>, log_start: u64, high_watermark: u64) -> CommittedOffset {
        CommittedOffset {
            topic: "t".parse().unwrap(),
            on: TopicPartition { topic: TopicId::from_bytes([1; 16]), partition: PartitionIndex(0) },
            offset: offset.map(Offset),
            metadata: String::new(),
            committed: None,
            log_start: Offset(log_start),
            high_watermark: Offset(high_watermark),
            owner: None,
        }
    }

    #[test]
    fn a_target_is_always_within_its_partition() {
        let to = |to: ResetTo, offset| target(to, &committed(offset, 10, 20), &[]).map(|offset| offset.0);
        assert_eq!(to(ResetTo::Earliest, None), Some(10));
        assert_eq!(to(ResetTo::Latest, Some(3)), Some(20));
        for (requested, expected) in [(0, 10), (10, 10), (15, 15), (20, 20), (21, 20), (u64::MAX, 20)] {
            assert_eq!(to(ResetTo::Offset(Offset(requested)), None), Some(expected), "{requested}");
        }
        let shifts = [(0, 12), (-1, 11), (-2, 10), (-100, 10), (8, 20), (i64::MAX, 20), (i64::MIN, 10)];
        for (by, expected) in shifts {
            assert_eq!(to(ResetTo::ShiftBy(by), Some(12)), Some(expected), "{by}");
        }
        assert_eq!(to(ResetTo::ShiftBy(i64::MAX), Some(u64::MAX)), Some(20));
        assert_eq!(to(ResetTo::ShiftBy(1), None), None, "no committed offset to shift");
        assert_eq!(target(ResetTo::Latest, &committed(None, 7, 7), &[]), Some(Offset(7)));
    }

    #[test]
    fn a_shift_passes_holes() {
        let holes = [HoleSpan { from: Offset(10), to: Offset(1_010), empty: 1_000 }];
        let shift = |offset, by| target(ResetTo::ShiftBy(by), &committed(Some(offset), 0, 1_020), &holes);
        assert_eq!([shift(1_012, -5), shift(7, 5)], [Some(Offset(7)), Some(Offset(1_012))]);
    }
}
