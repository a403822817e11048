//! `/v1/groups/{group}/offsets`: committed offsets and lag of a group.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::holes::count_records;
use carnax_core::http::{
    CommitOffsetsRequest, CommitOffsetsResponse, GroupOffsetResponse, GroupOffsetsResponse, OffsetEntry,
};
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_base::metadata_client::topics::{FoundTopic, Topic, WantedTopic};
use carnax_frontend_services::Services;
use carnax_frontend_services::offset_commit::{self, KnownOffsets, Request};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    CommitOffsets, CommittedNow, CommittedOffset, FetchOffsets, OffsetCommit, OffsetsCommitted, TopicRef,
    unread_offsets,
};
use http::{HeaderMap, Uri};

use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

const PAGE_OFFSETS_DEFAULT: u32 = 1_000;
/// A page of this size fits into an RPC message, even with metadata of maximum length for each offset.
const PAGE_OFFSETS_MAX: u32 = 5_000;

const _: () = assert!(
    PAGE_OFFSETS_MAX as usize * (limits::OFFSET_METADATA_BYTES_MAX + 1_024) < limits::RPC_MESSAGE_BYTES_MAX
);

/// Returns the committed offsets and the lag of a group.
///
/// The list includes partitions that a member owns but has not committed an offset for. After the last member has left,
/// it has all partitions of the topics with a committed offset. It is empty if the group does not exist.
#[utoipa::path(
    get, path = "/v1/groups/{group}/offsets", operation_id = "fetch_group_offsets", tag = "groups",
    params(
        ("group" = String, Path),
        ("topic" = Option<String>, Query, description = "Return all partitions of these topics, not only those of the group; may be repeated or comma-separated"),
        ("after" = Option<String>, Query, description = "next_after of the previous page"),
        ("limit" = Option<u32>, Query, description = "Partitions per page, 1 to 5,000 (default: 1,000)")),
    responses((status = 200, description = "A page of committed offsets", body = GroupOffsetsResponse))
)]
pub(crate) async fn fetch(
    State(services): State<Arc<Services>>,
    Path(group): Path<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<GroupOffsetsResponse>, Failure> {
    let group = parameters::group(&group)?;
    let page = services.client.query(parse_query(&uri, group)?).await?;
    let next_after = page.offsets.last().filter(|_| page.more).map(|last| cursor(last.on));
    // Topics that the caller may not describe are omitted, which makes the page shorter.
    let is_visible = |offset: &GroupOffsetResponse| {
        caller.may(Operation::Describe, Resource::Topic(offset.topic.as_str()))
    };
    let mut lags = page.lags.into_iter();
    let offsets: Vec<_> =
        page.offsets.into_iter().map(|row| response(row, lags.next())).filter(is_visible).collect();
    let lag = offsets.iter().fold(0, |sum: u64, offset| sum.saturating_add(offset.lag));
    Ok(Json(GroupOffsetsResponse { offsets, next_after, lag }))
}

/// Commits offsets atomically.
///
/// A member can commit offsets for the partitions that it owns. A request without a member can commit offsets for
/// partitions without an owner.
///
/// With `number`, or with `from` for each offset, the frontend retries the commit if the outcome is unknown. `ignored`
/// may then refer to the first attempt: this commit or a later one took effect.
#[utoipa::path(
    post, path = "/v1/groups/{group}/offsets", operation_id = "commit_group_offsets", tag = "groups", params(("group" = String, Path)),
    request_body = CommitOffsetsRequest,
    responses((status = 200, description = "The offsets are committed, or the commit was outdated", body = CommitOffsetsResponse))
)]
pub(crate) async fn commit(
    State(services): State<Arc<Services>>,
    Path(group): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<CommitOffsetsResponse>, Failure> {
    let arrived = services.clock.monotonic();
    let group = parameters::group(&group)?;
    let CommitOffsetsRequest { member, epoch, number, offsets: entries } =
        read_document(&services, body, &headers).await?;
    let member = with_epoch(member, epoch)?;
    if number.is_some() && member.is_none() {
        return Err(parameters::invalid("number requires a member").into());
    }
    check(&entries)?;
    let readable = |entry: &OffsetEntry| caller.check(Operation::Read, Resource::Topic(entry.topic.as_str()));
    entries.iter().try_for_each(readable)?;
    if member.is_none() {
        caller.note("group.commit", Resource::Group(group.as_str()), None);
    }
    let mut command = CommitOffsets {
        group,
        member,
        instance: None,
        number,
        only_if_empty: false,
        past_end: false,
        offsets: Vec::new(),
        token: caller.account().cloned(),
    };
    command.offsets = resolve(&services, &entries, false).await?;
    let committed = match send_any(&services, command.clone(), arrived).await {
        // The cached topics may be outdated.
        Err(problem) if depends_on_topics(problem.code) => {
            let fresh = resolve(&services, &entries, true).await?;
            if fresh == command.offsets {
                return Err(problem.into());
            }
            command.offsets = fresh;
            send_any(&services, command, arrived).await?
        }
        other => other?,
    };
    Ok(Json(CommitOffsetsResponse { ignored: committed.ignored }))
}

async fn send_any(
    services: &Services,
    command: CommitOffsets,
    arrived: Duration,
) -> Result<OffsetsCommitted, Problem> {
    if command.number.is_some() || command.offsets.iter().all(|offset| offset.from != CommittedNow::Any) {
        return send(services, command).await;
    }
    // The server drops the handler of a request whose client has closed the connection.
    let request = Request { arrived, is_connected: || true, may_be_outdated: false };
    offset_commit::commit(services, &command, &KnownOffsets::new(), &request, std::future::pending()).await
}

/// Sends a commit with a number or with conditions for all offsets. It cannot overwrite a later commit, so it is retried
/// if the outcome is unknown.
///
/// # Errors
/// Those of the state machine; `outcome_unknown` also if a retry is rejected, because the first attempt may have taken
/// effect.
pub(super) async fn send(services: &Services, command: CommitOffsets) -> Result<OffsetsCommitted, Problem> {
    match services.client.idempotent_command(command).await {
        // The first attempt may have moved the offsets, so that the condition of the retry failed.
        Err(CommandError::RefusedRetry(problem)) => Err(Problem::new(
            ErrorCode::OutcomeUnknown,
            format!("offset commit outcome unknown: no response, retry rejected: {problem}"),
        )),
        other => other.map_err(CommandError::into_problem),
    }
}

/// The cursor of the page after this partition.
fn cursor(last: TopicPartition) -> String {
    format!("{}.{}", last.topic, last.partition)
}

fn parse_query(uri: &Uri, group: GroupName) -> Result<FetchOffsets, Problem> {
    let mut topics = Vec::new();
    let mut after = None;
    let mut limit = None;
    for (name, value) in parameters::query::<Vec<(String, String)>>(uri)? {
        match name.as_str() {
            "topic" => {
                for topic in value.split(',') {
                    topics.push(TopicRef { name: parameters::topic(topic)?, id: None });
                }
            }
            "after" if after.is_none() => after = Some(parse_cursor(&value)?),
            "limit" if limit.is_none() => {
                let parsed = value.parse().map_err(|_| {
                    let value = parameters::quoted(&value);
                    parameters::invalid(&format!("invalid limit {value}: expected 1 to {PAGE_OFFSETS_MAX}"))
                });
                limit = Some(parsed?);
            }
            "after" | "limit" => return Err(parameters::invalid(&format!("duplicate parameter {name}"))),
            other => {
                let other = parameters::quoted(other);
                let detail = format!("unknown parameter {other}: expected topic, after or limit");
                return Err(parameters::invalid(&detail));
            }
        }
    }
    let limit = parameters::limit(limit, PAGE_OFFSETS_DEFAULT, PAGE_OFFSETS_MAX)?;
    Ok(FetchOffsets { group, topics, after, limit, require_stable: false })
}

fn parse_cursor(text: &str) -> Result<TopicPartition, Problem> {
    let parts = text.split_once('.');
    let parsed = parts.and_then(|(topic, partition)| {
        let topic = topic.parse::<TopicId>().ok()?;
        Some(TopicPartition { topic, partition: PartitionIndex(partition.parse().ok()?) })
    });
    parsed.ok_or_else(|| parameters::invalid("invalid after: expected next_after of the previous page"))
}

fn response(committed: CommittedOffset, lag: Option<u64>) -> GroupOffsetResponse {
    let lag = lag.unwrap_or_else(|| count_records(&[], unread_offsets(&committed)));
    GroupOffsetResponse {
        topic: committed.topic,
        topic_id: committed.on.topic,
        partition: committed.on.partition,
        offset: committed.offset,
        metadata: committed.metadata,
        committed: committed.committed,
        log_start_offset: committed.log_start,
        high_watermark: committed.high_watermark,
        lag,
        owner: committed.owner,
    }
}

fn with_epoch(member: Option<MemberId>, epoch: Option<u32>) -> Result<Option<(MemberId, u32)>, Problem> {
    match (member, epoch) {
        (Some(member), Some(epoch)) => Ok(Some((member, epoch))),
        (None, None) => Ok(None),
        (Some(_), None) => Err(parameters::invalid("member requires epoch")),
        (None, Some(_)) => Err(parameters::invalid("epoch requires member")),
    }
}

fn check(entries: &[OffsetEntry]) -> Result<(), Problem> {
    if entries.is_empty() {
        return Err(parameters::invalid("offsets is empty"));
    }
    let max = limits::GROUP_COMMIT_OFFSETS_MAX;
    if entries.len() > max {
        let detail = format!("offset commit too large: {} offsets, limit {max}", entries.len());
        let problem = Problem::new(ErrorCode::TooLarge, detail);
        return Err(problem.with(|facts| facts.limit = Some(max as u64)));
    }
    entries.iter().try_for_each(|entry| {
        check_values(entry).map_err(|problem| {
            problem.with(|facts| {
                facts.topic = Some(entry.topic.to_string());
                facts.partition = Some(entry.partition);
            })
        })
    })
}

fn check_values(entry: &OffsetEntry) -> Result<(), Problem> {
    for (name, offset) in [("offset", entry.offset), ("from", entry.from.flatten())] {
        if let Some(offset) = offset.filter(|offset| *offset > Offset::MAX) {
            let detail = format!("{name} too large: {offset}, maximum {}", Offset::MAX);
            let problem = parameters::invalid(&detail);
            return Err(problem.with(|facts| facts.limit = Some(Offset::MAX.0)));
        }
    }
    let max = limits::OFFSET_METADATA_BYTES_MAX;
    if entry.metadata.len() > max {
        let detail = format!("metadata too long: {} bytes, limit {max}", entry.metadata.len());
        let problem = parameters::invalid(&detail);
        return Err(problem.with(|facts| facts.limit = Some(max as u64)));
    }
    Ok(())
}

/// Whether an error may be caused by outdated topic ids.
fn depends_on_topics(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicNotFound
            | ErrorCode::TopicRecreated
            | ErrorCode::PartitionNotFound
            | ErrorCode::NotOwner
    )
}

/// Adds the topic ids to the offsets. With `fresh`, the topic cache is not used.
async fn resolve(
    services: &Services,
    entries: &[OffsetEntry],
    fresh: bool,
) -> Result<Vec<OffsetCommit>, Problem> {
    let wanted = WantedTopic::by_names(entries.iter().map(|entry| &entry.topic));
    let is_outdated = |(found, entry): (&FoundTopic, &OffsetEntry)| {
        found.as_ref().is_ok_and(|topic| check_entry(topic, entry).is_err())
    };
    let mut topics = if fresh { Vec::new() } else { services.topics.get_all(wanted.clone()).await };
    if fresh || topics.iter().zip(entries).any(is_outdated) {
        topics = services.topics.refresh_all(wanted).await;
    }

    let mut offsets = Vec::with_capacity(entries.len());
    for (topic, entry) in topics.into_iter().zip(entries) {
        let topic = topic?;
        check_entry(&topic, entry)?;
        offsets.push(OffsetCommit {
            on: TopicPartition { topic: topic.id, partition: entry.partition },
            offset: entry.offset,
            from: match entry.from {
                None => CommittedNow::Any,
                Some(None) => CommittedNow::Nothing,
                Some(Some(offset)) => CommittedNow::Offset(offset),
            },
            metadata: entry.metadata.clone(),
        });
    }
    Ok(offsets)
}

fn check_entry(topic: &Topic, entry: &OffsetEntry) -> Result<(), Problem> {
    topic.check_id(entry.topic_id)?;
    topic.check_partition(entry.partition)
}
