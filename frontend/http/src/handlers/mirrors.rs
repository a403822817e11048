//! `/v1/mirrors`: copies of the topics of another cluster, at the same offsets.

pub(crate) mod groups;
pub(crate) mod inspect;
mod response;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::name::TopicPattern;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_mirror::Mirrors;
use carnax_frontend_mirror::inspect::{Occasion, check_schema_ids, left_behind};
use carnax_frontend_mirror::{Changes, Groups};
use carnax_frontend_services::Services;
use carnax_rpc::ChangeMirror;
use carnax_rpc::mirror::{
    self, DRAIN_MAX, Fence, MirrorChange, MirrorOptions, MirrorStatus, Phase, TopicChange, TopicStatus,
};
use futures::TryFutureExt;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use utoipa::ToSchema;

use self::response::{MirrorResponse, MirrorsResponse, NO_WORKER, has_direct_writers};
use crate::body::read_document;
use crate::dry_run::DryRun;
use crate::parameters;
use crate::plan::{Mode, Outcome};
use crate::problem::Failure;

const OFFSET_MARGIN: u32 = 1_000_000;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PutMirrorRequest {
    /// Names, or patterns with `*` and `?`.
    topics: Vec<TopicPattern>,
    #[serde(default)]
    exclude: Vec<TopicPattern>,
    /// Patterns for the groups and queues whose positions are copied.
    #[serde(default)]
    groups: Vec<String>,
    /// Whether the records of Kafka producers go to the source until the promotion.
    #[serde(default)]
    forward: bool,
    /// Whether ACLs are copied.
    #[serde(default)]
    acls: bool,
    bytes_per_second: Option<u64>,
    /// The number of frontends that may share the partitions, 1 to 16; 1 by default.
    workers: Option<u8>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ResumeMirrorRequest {
    /// Whether to skip records that the source deleted before they were copied.
    #[serde(default)]
    skip_deleted: bool,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PromoteMirrorRequest {
    /// The topics to promote. If empty, all are promoted, and the mirror adds no new topics.
    #[serde(default)]
    topics: BTreeSet<TopicName>,
    /// Whether to promote at once, without the source. Uncopied records are lost.
    #[serde(default)]
    force: bool,
    /// Whether no application writes to the source any more, so that no fence is needed.
    #[serde(default)]
    writers_stopped: bool,
    /// With `force`: the offsets that each partition skips beyond the known lag; 1,000,000 by default.
    offset_margin: Option<u32>,
    /// Whether to change nothing. What the topics would lose is an error among the `findings`.
    #[serde(default)]
    dry_run: bool,
}

impl PutMirrorRequest {
    fn checked(self, name: &str) -> Result<MirrorOptions, Failure> {
        let Self { topics, exclude, groups, forward, acls, bytes_per_second, workers } = self;
        let workers = workers.unwrap_or(1);
        let options = MirrorOptions {
            topics,
            exclude,
            groups,
            forward,
            schemas: false,
            acls,
            bytes_per_second,
            workers,
        };
        let name_rule =
            || format!("a name with 1 to {} characters of A-Z a-z 0-9 _ -", mirror::NAME_BYTES_MAX);
        let checked = if mirror::is_name(name) { options.check() } else { Err(name_rule()) };
        checked.map_err(|expected| parameters::invalid(&format!("invalid mirror: expected {expected}")))?;
        Ok(options)
    }
}

/// Lists the mirrors, without their topics.
#[utoipa::path(
    get, path = "/v1/mirrors", operation_id = "list_mirrors", tag = "mirrors",
    responses((status = 200, description = "The mirrors", body = MirrorsResponse))
)]
pub(crate) async fn list(State(mirrors): State<Arc<Mirrors>>) -> Result<Json<MirrorsResponse>, Failure> {
    let (list, mut listed) = (mirrors.list().await?, Vec::new());
    for status in list.mirrors {
        let topics = mirrors.topics(status.mirror.id).await?;
        listed.push(MirrorResponse::summary(status, &topics, list.log_time));
    }
    Ok(Json(MirrorsResponse { mirrors: listed }))
}

/// Returns a mirror with its topics and partitions.
#[utoipa::path(
    get, path = "/v1/mirrors/{mirror}", operation_id = "describe_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    responses((status = 200, description = "The mirror", body = MirrorResponse))
)]
pub(crate) async fn describe(
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
) -> Result<Json<MirrorResponse>, Failure> {
    respond(&mirrors, &name).await
}

/// Creates a mirror of the source with this name, or replaces its options.
#[utoipa::path(
    put, path = "/v1/mirrors/{mirror}", operation_id = "put_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    request_body = PutMirrorRequest, responses((status = 200, description = "The mirror", body = MirrorResponse))
)]
pub(crate) async fn put(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<MirrorResponse>, Failure> {
    let request: PutMirrorRequest = read_document(&services, body, &headers).await?;
    if request.acls {
        services.access.check_enforced(&caller)?;
    }
    let mut options = request.checked(&name)?;
    let known = mirrors.list().await?.mirrors;
    match known.iter().find(|known| known.mirror.name == name) {
        Some(known) if known.mirror.is_closed => {
            return Err(conflict(format!("mirror {name} is promoted: delete it first")).into());
        }
        None if known.len() >= mirror::MIRRORS_MAX => {
            return Err(conflict(format!("too many mirrors: limit {}", mirror::MIRRORS_MAX)).into());
        }
        _ => {}
    }
    options.schemas = mirrors.sources.get(&name).await.map_err(Problem::from)?.registry().is_some();
    if options.schemas && !known.iter().any(|known| known.mirror.name == name && known.mirror.options.schemas)
    {
        check_schema_ids(&mirrors, &name).await?;
    }
    mirrors.change(MirrorChange::Put(name.clone(), options)).await?;
    respond(&mirrors, &name).await
}

/// Pauses copying. The topics stay readable, and writes are still forwarded.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/pause", operation_id = "pause_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    responses((status = 200, description = "The mirror", body = MirrorResponse))
)]
pub(crate) async fn pause(
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
) -> Result<Json<MirrorResponse>, Failure> {
    let (status, _) = mirrors.find(&name).await?;
    mirrors.change(MirrorChange::Pause(status.mirror.id)).await?;
    respond(&mirrors, &name).await
}

/// Continues a paused mirror, and tries its stopped partitions again.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/resume", operation_id = "resume_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    request_body = ResumeMirrorRequest, responses((status = 200, description = "The mirror", body = MirrorResponse))
)]
pub(crate) async fn resume(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<MirrorResponse>, Failure> {
    let ResumeMirrorRequest { skip_deleted } = read_document(&services, body, &headers).await?;
    let (status, mut topics, _) = find(&mirrors, &name).await?;
    topics.retain(|topic| topic.stops().next().is_some());
    let changes = Changes::of(&topics, |_| TopicChange::Retry { skip_deleted });
    mirrors.change_topics(status.mirror.id, changes).await?;
    mirrors.change(MirrorChange::Resume(status.mirror.id)).await?;
    respond(&mirrors, &name).await
}

/// Makes topics writable, and stops copying them.
///
/// Without `force`, the topics are `draining` in the response. Within 30 s, each is `promoted`, or `following` with a `failure`.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/promote", operation_id = "promote_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    request_body = PromoteMirrorRequest, responses((status = 200, description = "The mirror", body = MirrorResponse))
)]
pub(crate) async fn promote(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<MirrorResponse>, Failure> {
    let PromoteMirrorRequest { topics: named, force, writers_stopped, offset_margin, dry_run } =
        read_document(&services, body, &headers).await?;
    let (status, mut topics, now) = find(&mirrors, &name).await?;
    let id = status.mirror.id;
    let known = BTreeSet::from_iter(topics.iter().map(|topic| topic.stored.name.clone()));
    if let Some(topic) = named.difference(&known).next() {
        return Err(
            Problem::new(ErrorCode::TopicNotFound, format!("topic {topic} is not in mirror {name}")).into()
        );
    }
    if topics.is_empty() {
        return Err(conflict(format!("mirror {name} has no topics")).into());
    }
    let is_wanted = |topic: &TopicStatus| {
        !topic.stored.phase.is_promoted() && (named.is_empty() || named.contains(&topic.stored.name))
    };
    topics.retain(is_wanted);
    let mut following = topics.iter().filter(|topic| !force && topic.stored.phase == Phase::Following);
    if let Some(reason) = following.find_map(|topic| obstacle(&status, topic, now, writers_stopped)) {
        return Err(conflict(format!("promotion refused: {reason}")).into());
    }
    if !force && !topics.is_empty() && !status.mirror.options.groups.is_empty() {
        // The worker checks this again, but only after it has interrupted the writers.
        let groups = Groups::open(&mirrors, status.mirror.clone()).await?;
        if let Err(problem) = groups.check_promotion(&Vec::from_iter(&topics)).await
            && !problem.code.retryable()
        {
            return Err(conflict(format!("promotion refused: {}", problem.detail)).into());
        }
    }
    if dry_run {
        let mut response = respond(&mirrors, &name).await?;
        response.findings = left_behind(&mirrors, &status.mirror, &topics, Occasion::Preview).await;
        return Ok(response);
    }
    if named.is_empty() {
        if !force && !status.mirror.is_closed {
            Box::pin(check_complete(&mirrors, &status, &known)).await?;
        }
        mirrors.change(MirrorChange::Close(id)).await?;
        topics = mirrors.topics(id).await?;
        topics.retain(is_wanted);
    }
    let changes = Changes::of(&topics, |topic| match force {
        true => TopicChange::Force {
            margin: offset_margin.unwrap_or(OFFSET_MARGIN),
            complete_at: topic.complete_at,
        },
        false => TopicChange::Drain { needs_fence: !writers_stopped },
    });
    mirrors.change_topics(id, changes).await?;
    let mut response = respond(&mirrors, &name).await?;
    let occasion = if force { Occasion::ForcedPromotion } else { Occasion::Promotion };
    response.findings = left_behind(&mirrors, &status.mirror, &topics, occasion).await;
    Ok(response)
}

/// Deletes a mirror. Its topics stay; those that are not promoted get `read.only=true`.
#[utoipa::path(
    delete, path = "/v1/mirrors/{mirror}", operation_id = "delete_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    responses((status = 204, description = "Deleted"))
)]
pub(crate) async fn delete(
    mode: Mode,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
) -> Result<Outcome, Failure> {
    let (status, topics, now) = find(&mirrors, &name).await?;
    // No worker would lift the fence.
    let is_busy = |TopicStatus { stored, .. }: &TopicStatus| {
        let may_be_fenced = stored.phase != Phase::Following || stored.fence == Fence::Pending;
        may_be_fenced && !stored.phase.is_promoted() && now.since(stored.since) < 2 * DRAIN_MAX
    };
    if topics.iter().any(is_busy) {
        return Err(conflict(format!("mirror {name} is in a promotion: try again in a minute")).into());
    }
    let command = ChangeMirror { change: MirrorChange::Delete(status.mirror.id) };

    let following = topics.iter().filter(|topic| !topic.stored.phase.is_promoted()).count() as u64;
    let note = (following > 0)
        .then_some("topics that are not promoted stay read-only, and their copies cannot be continued");
    let counts = async { Ok(DryRun::removing([("running_copies", following)]).with_note(note)) };
    let execute = |command: ChangeMirror| mirrors.change(command.change).map_ok(|()| StatusCode::NO_CONTENT);
    Ok(mode.run_command(command, counts, execute).await?)
}

/// Why a planned promotion would only interrupt the writers of a topic.
fn obstacle(
    status: &MirrorStatus,
    topic: &TopicStatus,
    now: Timestamp,
    writers_stopped: bool,
) -> Option<String> {
    let (name, lag) = (&topic.stored.name, topic.lag_seconds(now));
    Some(if status.mirror.is_paused {
        "the mirror is paused".to_owned()
    } else if let Some((partition, _)) = topic.stops().next() {
        format!("partition {name}/{partition} is stopped, see `carnax mirror status`")
    } else if lag >= DRAIN_MAX.as_secs() {
        let advice =
            if status.workers.is_empty() { NO_WORKER } else { "wait, or use --force if the source is gone" };
        format!("topic {name} is {lag} s behind; {advice}")
    } else if has_direct_writers(topic, now) && !writers_stopped {
        format!(
            "topic {name} still has writers at the source; move or stop them, then wait 20 s or add --writers-stopped"
        )
    } else {
        return None;
    })
}

/// Checks that the promotion of a whole mirror leaves no selected topic behind.
async fn check_complete(
    mirrors: &Mirrors,
    status: &MirrorStatus,
    known: &BTreeSet<TopicName>,
) -> Result<(), Problem> {
    let source = mirrors.sources.get(&status.mirror.name).await?;
    let unreachable =
        |error| conflict(format!("promotion refused: {error}; use --force if the source is gone"));
    let topics = source.metadata(None).await.map_err(unreachable)?.topics;
    let selected =
        topics.iter().filter(|topic| !topic.is_internal && status.mirror.options.selects_topic(&topic.name));
    match selected.filter_map(|topic| topic.name.parse::<TopicName>().ok()).find(|name| !known.contains(name))
    {
        Some(name) => {
            Err(conflict(format!("promotion refused: topic {name} is not copied yet; wait, or exclude it")))
        }
        None => Ok(()),
    }
}

async fn find(mirrors: &Mirrors, name: &str) -> Result<(MirrorStatus, Vec<TopicStatus>, Timestamp), Problem> {
    let (status, now) = mirrors.find(name).await?;
    let topics = mirrors.topics(status.mirror.id).await?;
    Ok((status, topics, now))
}

async fn respond(mirrors: &Mirrors, name: &str) -> Result<Json<MirrorResponse>, Failure> {
    let (status, topics, now) = find(mirrors, name).await?;
    Ok(Json(MirrorResponse::new(status, &topics, now)))
}

fn conflict(detail: String) -> Problem {
    Problem::new(ErrorCode::Conflict, detail)
}
