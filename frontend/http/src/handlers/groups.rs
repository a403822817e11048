//! `/v1/groups`: consumer groups, their members and offsets.
//!
//! Frontends answer from no group state of their own, so any frontend can serve any call.

mod classic;
pub(crate) mod offsets;
pub(crate) mod reset;

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{
    AssignmentResponse, DeletedGroupResponse, GroupDetailsResponse, GroupResponse, GroupsResponse,
    HeartbeatRequest, JoinGroupRequest, LeftGroupResponse, MemberResponse,
};
use carnax_core::limits;
use carnax_core::name::MemberId;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    Assignor, DeleteGroup, DescribeGroup, GroupDescription, GroupSummary, Heartbeat, JoinGroup, LeaveGroup,
    ListGroups, MemberAssignment, MemberDescription, TopicRef,
};
use http::{HeaderMap, Uri};
use serde::Deserialize;

use crate::body::{discard_body, read_document};
use crate::dry_run::DryRun;
use crate::parameters;
use crate::plan::{Mode, Outcome};
use crate::problem::Failure;

const PAGE_GROUPS_MAX: u32 = 1_000;
/// Minimum page size of queries to the metadata node: few of the groups may be visible to the caller.
const PAGE_GROUPS_MIN: u32 = 100;
/// Maximum length of a member's client description, which is often an address.
const CLIENT_BYTES_MAX: usize = limits::ADDRESS_BYTES_MAX;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LeaveQuery {
    epoch: Option<u32>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<u32>,
    #[serde(default)]
    contains: String,
    topic: Option<String>,
}

/// Joins a group.
///
/// The first member creates the group. Idempotent if the client chooses the member id.
#[utoipa::path(
    post, path = "/v1/groups/{group}/members", operation_id = "join_group", tag = "groups", params(("group" = String, Path)),
    request_body = JoinGroupRequest,
    responses((status = 200, description = "The new member and its assignment", body = AssignmentResponse))
)]
pub(crate) async fn join(
    State(services): State<Arc<Services>>,
    Path(group): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<AssignmentResponse>, Failure> {
    let group = parameters::group(&group)?;
    let request: JoinGroupRequest = read_document(&services, body, &headers).await?;
    let session_timeout_millis = session_timeout(&request)?;
    check_subscription(&request)?;
    check_readable(&caller, &request)?;
    let member = request.member.unwrap_or_else(|| new_member(&services));
    let command = JoinGroup {
        group,
        member: member.clone(),
        client: request.client,
        topics: request.topics,
        patterns: request.patterns,
        assignor: request.assignor,
        session_timeout_millis,
        kafka: None,
        token: caller.account().cloned(),
        filter: None,
    };
    let joined = services.client.idempotent_command(command).await?;
    Ok(Json(assignment(member, joined)))
}

/// Renews a member's session, reports its assignment epoch and returns its current assignment.
#[utoipa::path(
    post, path = "/v1/groups/{group}/members/{member}/heartbeat", operation_id = "heartbeat", tag = "groups",
    params(("group" = String, Path), ("member" = String, Path)), request_body = HeartbeatRequest,
    responses((status = 200, description = "The current assignment", body = AssignmentResponse))
)]
pub(crate) async fn heartbeat(
    State(services): State<Arc<Services>>,
    Path((group, member)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<AssignmentResponse>, Failure> {
    let group = parameters::group(&group)?;
    let member = parameters::member(&member)?;
    let HeartbeatRequest { epoch, assignment_epoch } = read_document(&services, body, &headers).await?;
    let command = Heartbeat { group, member: member.clone(), epoch, assignment_epoch, kafka: None };
    let assigned = services.client.heartbeat(command, std::future::pending()).await?;
    Ok(Json(assignment(member, assigned)))
}

/// Leaves a group.
///
/// The member's partitions are released at once. Succeeds if the member does not exist.
#[utoipa::path(
    delete, path = "/v1/groups/{group}/members/{member}", operation_id = "leave_group", tag = "groups",
    params(
        ("group" = String, Path), ("member" = String, Path),
        ("epoch" = Option<u32>, Query, description = "The member's epoch (default: any)")),
    responses((status = 200, description = "The member has left", body = LeftGroupResponse))
)]
pub(crate) async fn leave(
    State(services): State<Arc<Services>>,
    Path((group, member)): Path<(String, String)>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<LeftGroupResponse>, Failure> {
    discard_body(&services, body, &headers).await?;
    let group = parameters::group(&group)?;
    let member = parameters::member(&member)?;
    let LeaveQuery { epoch } = parameters::query(&uri)?;
    let command = LeaveGroup { group, member, epoch, instance: None, returns: false };
    let left = services.client.idempotent_command(command).await?;
    Ok(Json(LeftGroupResponse { was_member: left.was_member }))
}

/// Lists groups with their lag, sorted by name.
#[utoipa::path(
    get, path = "/v1/groups", operation_id = "list_groups", tag = "groups",
    params(
        ("prefix" = Option<String>, Query), ("after" = Option<String>, Query), ("limit" = Option<u32>, Query),
        ("contains" = Option<String>, Query, description = "Return only groups whose name contains this text"),
        ("topic" = Option<String>, Query, description = "Return only groups that read this topic, with their lag in it")),
    responses((status = 200, description = "A page of groups", body = GroupsResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<GroupsResponse>, Failure> {
    let ListQuery { prefix, after, limit, contains, topic } = parameters::query(&uri)?;
    let after = after.as_deref().map(parameters::group).transpose()?;
    let limit = parameters::limit(limit, PAGE_GROUPS_MAX, PAGE_GROUPS_MAX)?;
    let topic = topic.as_deref().map(parameters::topic).transpose()?;
    if let Some(topic) = &topic {
        caller.check(Operation::Describe, Resource::Topic(topic.as_str()))?;
    }
    let page_limit = limit.saturating_add(1).clamp(PAGE_GROUPS_MIN, PAGE_GROUPS_MAX);
    // The lag over all topics also counts records of topics that the caller may not describe.
    let shows_lag = topic.is_some() || caller.may_on_all_topics(Operation::Describe);
    let topic = topic.map(|name| TopicRef { name, id: None });
    let query = ListGroups { prefix, after, limit: page_limit, topic };
    let mut groups = visible(&services, &caller, query, &contains, limit).await?;
    let more = groups.len() > limit as usize;
    groups.truncate(limit as usize);
    if !shows_lag {
        groups.iter_mut().for_each(|group| group.lag = None);
    }
    // Only Kafka clients need the type of the former members.
    groups.iter_mut().filter(|group| group.members == 0).for_each(|group| group.protocol_type = None);
    let next_after = groups.last().filter(|_| more).map(|group| group.group.clone());
    Ok(Json(GroupsResponse { groups, next_after }))
}

/// The groups that are visible to the caller and contain a text, at least one more than `limit` if there are more.
///
/// Other groups are not counted, so that the response does not reveal whether any exist.
async fn visible(
    services: &Services,
    caller: &Caller,
    mut query: ListGroups,
    contains: &str,
    limit: u32,
) -> Result<Vec<GroupSummary>, Problem> {
    let mut visible = Vec::new();
    loop {
        let page = services.client.query(query.clone()).await?;
        query.after = page.groups.last().map(|group| group.group.clone());
        let is_visible = |group: &GroupSummary| {
            let name = group.group.as_str();
            name.contains(contains) && caller.may(Operation::Describe, Resource::Group(name))
        };
        visible.extend(page.groups.into_iter().filter(is_visible));
        if !page.more || visible.len() > limit as usize {
            return Ok(visible);
        }
    }
}

/// Describes a group.
///
/// For each member, the response contains the partitions that it owns, is releasing and is waiting for.
#[utoipa::path(
    get, path = "/v1/groups/{group}", operation_id = "describe_group", tag = "groups", params(("group" = String, Path)),
    responses((status = 200, description = "The group", body = GroupDetailsResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    Path(group): Path<String>,
) -> Result<Json<GroupDetailsResponse>, Failure> {
    let group = parameters::group(&group)?;
    let mut description = services.client.query(DescribeGroup { group }).await?;
    let classic = description.classic.take();
    let classic_assignor = classic.as_ref().and_then(|classic| classic.protocol.clone());
    let mut response = response(description);
    if let Some(classic) = classic {
        response.protocol = Some(classic.protocol_type.clone());
        // The field can name only the strategies of the server.
        response.assignor =
            if classic.protocol.as_deref() == Some("range") { Assignor::Range } else { Assignor::Sticky };
        response.members = classic::members(&services, classic, response.epoch).await;
    }
    Ok(Json(GroupDetailsResponse { description: response, classic_assignor }))
}

/// Deletes a group without members, including its offsets.
#[utoipa::path(
    delete, path = "/v1/groups/{group}", operation_id = "delete_group", tag = "groups", params(("group" = String, Path)),
    responses((status = 200, description = "Deleted", body = DeletedGroupResponse))
)]
pub(crate) async fn delete(
    mode: Mode,
    State(services): State<Arc<Services>>,
    Path(group): Path<String>,
) -> Result<Outcome, Failure> {
    let group = parameters::group(&group)?;

    let counts = async {
        let described = services.client.query(DescribeGroup { group: group.clone() }).await?;
        Ok(DryRun::removing([("offsets", described.offsets)]))
    };
    let execute = |command: DeleteGroup| async {
        let deleted = services.client.command(command).await?;
        Ok(Json(DeletedGroupResponse { offsets: deleted.offsets }))
    };
    Ok(mode.run_command(DeleteGroup { group: group.clone() }, counts, execute).await?)
}

fn session_timeout(request: &JoinGroupRequest) -> Result<u64, Problem> {
    let millis = |duration: std::time::Duration| duration.as_secs() * 1_000;
    let min = millis(limits::MEMBER_SESSION_MIN);
    let max = millis(limits::MEMBER_SESSION_MAX);
    let timeout = request.session_timeout_ms.unwrap_or(millis(limits::MEMBER_SESSION_DEFAULT));
    if (min..=max).contains(&timeout) {
        return Ok(timeout);
    }
    let detail = format!("invalid session_timeout_ms {timeout}: expected {min} to {max}");
    let problem = parameters::invalid(&detail);
    Err(problem.with(|facts| facts.limit = Some(if timeout < min { min } else { max })))
}

fn check_subscription(request: &JoinGroupRequest) -> Result<(), Problem> {
    if request.client.len() > CLIENT_BYTES_MAX {
        let detail = format!("client too long: {} bytes, limit {CLIENT_BYTES_MAX}", request.client.len());
        let problem = parameters::invalid(&detail);
        return Err(problem.with(|facts| facts.limit = Some(CLIENT_BYTES_MAX as u64)));
    }
    if let Some(pattern) = request.patterns.iter().find(|pattern| pattern.has_classes()) {
        let detail = format!("invalid topic pattern {pattern}: expected characters of A-Z a-z 0-9 . _ - * ?");
        return Err(Problem::new(ErrorCode::Malformed, detail));
    }
    let count = request.topics.len() + request.patterns.len();
    let max = limits::SUBSCRIPTION_TOPICS_MAX;
    if count == 0 || count > max {
        let detail = format!("invalid subscription: {count} topics and patterns, expected 1 to {max}");
        return Err(parameters::invalid(&detail).with(|facts| facts.limit = Some(max as u64)));
    }
    Ok(())
}

/// Checks that the caller may read all subscribed topics, including any that a pattern can match.
fn check_readable(caller: &Caller, request: &JoinGroupRequest) -> Result<(), Problem> {
    let topics = &request.topics;
    topics.iter().try_for_each(|topic| caller.check(Operation::Read, Resource::Topic(topic.as_str())))?;
    request.patterns.iter().try_for_each(|pattern| caller.check_pattern(Operation::Read, pattern))
}

fn new_member(services: &Services) -> MemberId {
    let id = format!("{:032x}", services.entropy.next_u128());
    id.parse().expect("hex digits are a valid member id")
}

fn assignment(member: MemberId, assigned: MemberAssignment) -> AssignmentResponse {
    AssignmentResponse {
        member,
        epoch: assigned.epoch,
        assignment_epoch: assigned.assignment_epoch,
        assignment: assigned.partitions,
        heartbeat_interval_ms: assigned.heartbeat_interval_millis,
        session_timeout_ms: assigned.session_timeout_millis,
    }
}

fn response(group: GroupDescription) -> GroupResponse {
    let member = |member: MemberDescription| MemberResponse {
        member: member.member,
        epoch: member.epoch,
        assignment_epoch: member.assignment_epoch,
        client: member.client,
        topics: member.topics,
        patterns: member.patterns,
        session_timeout_ms: member.session_timeout_millis,
        assignment: member.assigned,
        releasing: member.releasing,
        awaiting: member.awaiting,
    };
    GroupResponse {
        group: group.group,
        phase: group.phase,
        assignor: group.assignor,
        protocol: None,
        epoch: group.epoch,
        members: group.members.into_iter().map(member).collect(),
        offsets: group.offsets,
        last_active: group.last_active,
    }
}
