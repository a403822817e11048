//! `/v1/topics/{topic}/erasures`: erases keys from a topic and its table. Keys appear only in the body of the request.

mod digests;

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use base64::prelude::{BASE64_STANDARD, Engine};
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_base::metadata_client::BackupState;
use carnax_frontend_base::metadata_client::schemas::key_digest::Salt;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    ERASURE_KEYS_MAX, EraseKeys, ErasureCounts, ErasureDescription, ErasureStage, ErasureWait, KeyCounts,
    ListDeletedTopics, ListErasures, TopicRef,
};
use carnax_schema::Frame;
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};

use self::digests::Keys;
use super::{PathTopic, topic_ref};
use crate::backup::{BackupHeader, backup_header};
use crate::body::read_document;
use crate::parameters::invalid;
use crate::problem::Failure;

/// Copies that the cluster cannot know or change.
const NEVER_REACHED: [&str; 4] = [
    "other topics, such as those to which jobs were redriven",
    "mirrors, and what consumers have stored",
    "versions and replicas of the bucket",
    "disks of stopped or removed metadata nodes",
];
const LEFT_BY_RESTORE: &str = "objects that a restore has left behind, which `carnax cluster verify` lists";

/// The keys to erase: 1 to 1,000 in both lists together.
#[derive(Default, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct EraseRequest {
    /// Keys as text. A key with a schema is its JSON, as a string.
    keys: Vec<String>,
    /// The bytes of keys. Those that are JSON or name their schema also match other spellings.
    keys_base64: Vec<String>,
    /// Whether records and rows are only counted.
    dry_run: bool,
}

/// An erasure. Times are milliseconds since 1970.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct ErasureResponse {
    id: u64,
    dry_run: bool,
    /// `log` and `table` while these are searched, `copies` while the bucket may have unreadable copies, and then `done`, or
    /// `incomplete` if offsets were skipped.
    state: &'static str,
    started: Timestamp,
    /// The share of the log that was searched.
    percent: u64,
    /// The records that were found so far.
    records: u64,
    /// The rows of the table that were found so far.
    rows: u64,
    /// For each of `keys` and then of `keys_base64`. Omitted in lists, and for old erasures.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    keys: Vec<ErasedKeyResponse>,
    /// Offsets that could not be searched or rewritten; `error` has the last cause.
    skipped_offsets: u64,
    /// The records and rows whose keys could not be decoded. They stay, and are included in `skipped_offsets`.
    #[schema(required = false)]
    undecodable: u64,
    /// A human-readable description of what the erasure waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    waits_for: Option<String>,
    /// In the state `copies`: when the last copy is due for deletion at the latest.
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_by: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished: Option<Timestamp>,
    /// Why the last step failed, or else why offsets were skipped. A failed step is repeated.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Human-readable descriptions of the places in which copies are not erased.
    not_reached: Vec<String>,
}

/// What an erasure has found so far for one key.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct ErasedKeyResponse {
    records: u64,
    rows: u64,
}

/// The erasures of a topic.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct ErasuresResponse {
    /// Oldest first.
    erasures: Vec<ErasureResponse>,
}

/// Starts to erase the existing records, dead letters and table rows with the given keys. Later records are not affected.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/erasures", operation_id = "erase_keys", tag = "topics",
    params(("topic" = String, Path)), request_body = EraseRequest,
    responses((status = 202, description = "The erasure, which continues in the background", body = ErasureResponse))
)]
pub(crate) async fn start(
    State(services): State<Arc<Services>>,
    PathTopic(topic): PathTopic,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<ErasureResponse>), Failure> {
    let request: EraseRequest = read_document(&services, body, &headers).await?;
    if request.dry_run {
        // Its count tells whether a key exists.
        caller.check_not_denied(Operation::Read, Resource::Topic(topic.name.as_str()))?;
    }
    let keys = request.keys.len() + request.keys_base64.len();
    if !(1..=ERASURE_KEYS_MAX).contains(&keys) {
        return Err(invalid(&format!(
            "number of keys out of range: {keys}, allowed 1 to {ERASURE_KEYS_MAX}"
        ))
        .into());
    }
    let mut bytes = Vec::new();
    for (position, key) in (1_usize..).zip(&request.keys_base64) {
        bytes.push(
            BASE64_STANDARD.decode(key).map_err(|_| invalid(&format!("invalid base64 in key {position}")))?,
        );
    }
    let ids = bytes.iter().filter_map(|key| Some(Frame::parse(key, None)?.id)).collect();
    let named = services.fetch.schemas.resolve(&ids).await?;
    let versions = if request.keys.is_empty() && named.is_empty() {
        Vec::new()
    } else {
        services.fetch.schemas.of_keys(&topic.name).await?
    };
    let given = Keys { texts: &request.keys, bytes: &bytes, versions: &versions, named: &named };
    let (salt, dry_run) = (services.entropy.next_u128(), request.dry_run);
    let (digests, given) = compute(|| given.digests(Salt(salt)))?;
    let erase = EraseKeys { topic: topic.clone(), salt, digests, dry_run, given: Some(given) };
    let id =
        services.client.idempotent_command(erase).await.map_err(|error| error.into_problem().described())?;
    tracing::info!(topic = %topic.name, erasure = id.number, keys, dry_run, "started erasure");
    // The erasure runs, so an error must not promise that nothing has happened.
    let unknown = |problem: Problem| {
        Problem::new(
            ErrorCode::OutcomeUnknown,
            format!("erasure {} started, state unknown: {problem}", id.number),
        )
    };
    // The route itself reports the state of the backup.
    let (erasure, _) = find(&services, &caller, topic, id.number).await.map_err(unknown)?;
    Ok((StatusCode::ACCEPTED, Json(erasure)))
}

/// Lists the erasures of a topic.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/erasures", operation_id = "list_erasures", tag = "topics",
    params(("topic" = String, Path)),
    responses((status = 200, description = "The erasures", body = ErasuresResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    PathTopic(topic): PathTopic,
    caller: Caller,
) -> Result<(BackupHeader, Json<ErasuresResponse>), Failure> {
    let request = ListErasures { topic, number: None };
    let (erasures, backup) = query(&services, &caller, request).await?;
    Ok((backup_header(backup), Json(ErasuresResponse { erasures })))
}

/// Shows the progress of an erasure.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/erasures/{erasure}", operation_id = "describe_erasure", tag = "topics",
    params(("topic" = String, Path), ("erasure" = u64, Path, description = "The id of the erasure")),
    responses((status = 200, description = "The erasure", body = ErasureResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    Path((topic, erasure)): Path<(String, String)>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<(BackupHeader, Json<ErasureResponse>), Failure> {
    let number = erasure.parse().map_err(|_| invalid("invalid id of an erasure: expected a number"))?;
    let (erasure, backup) = find(&services, &caller, topic_ref(&topic, &headers)?, number).await?;
    Ok((backup_header(backup), Json(erasure)))
}

async fn find(
    services: &Services,
    caller: &Caller,
    topic: TopicRef,
    number: u64,
) -> Result<(ErasureResponse, BackupState), Problem> {
    let missing =
        Problem::new(ErrorCode::RouteNotFound, format!("topic {} has no erasure {number}", topic.name));
    let (mut erasures, backup) =
        query(services, caller, ListErasures { topic, number: Some(number) }).await?;
    Ok((erasures.pop().ok_or(missing)?, backup))
}

async fn query(
    services: &Services,
    caller: &Caller,
    request: ListErasures,
) -> Result<(Vec<ErasureResponse>, BackupState), Problem> {
    let namesakes = ListDeletedTopics { name: Some(request.topic.name.clone()), after: None, limit: 1 };
    let deleted = services.client.query(namesakes).await?.topics.pop();
    let deleted = deleted.map(|topic| format!("deleted topics named {}, until they are purged", topic.name));
    let list = services.client.query(request).await.map_err(Problem::described)?;

    // A restore must not make records readable that were reported as unreadable. Later stages begin after `commit.deadline.ms`.
    let has_just_searched = list.erasures.iter().any(|erasure| erasure.stage == ErasureStage::Uploads);
    let backup =
        if has_just_searched { services.client.wait_for_backup().await } else { BackupState::Complete };

    let dead_letters = list.dead_letter_topics.iter().map(|topic| {
        if caller.may(Operation::Describe, Resource::Topic(topic.as_str())) {
            format!("dead-letter topic {topic}")
        } else {
            "a dead-letter topic that this token may not describe".to_owned()
        }
    });
    let fixed = list.has_predecessor.then_some(LEFT_BY_RESTORE).into_iter().chain(NEVER_REACHED);
    let not_reached: Vec<_> = dead_letters.chain(deleted).chain(fixed.map(str::to_owned)).collect();
    Ok((list.erasures.into_iter().map(|erasure| response(erasure, not_reached.clone())).collect(), backup))
}

fn response(erasure: ErasureDescription, not_reached: Vec<String>) -> ErasureResponse {
    let ErasureCounts { records, rows, skipped_offsets } = erasure.counts;
    ErasureResponse {
        id: erasure.number,
        dry_run: erasure.dry_run,
        state: match erasure.stage {
            ErasureStage::Log => "log",
            ErasureStage::Table => "table",
            ErasureStage::Uploads | ErasureStage::Rewrites | ErasureStage::Deletions => "copies",
            ErasureStage::Done if skipped_offsets > 0 => "incomplete",
            ErasureStage::Done => "done",
        },
        started: erasure.started,
        percent: erasure.percent,
        records,
        rows,
        keys: erasure
            .keys
            .iter()
            .map(|&KeyCounts { records, rows }| ErasedKeyResponse { records, rows })
            .collect(),
        skipped_offsets,
        undecodable: erasure.undecodable,
        waits_for: erasure.waits_for.map(explain).map(|wait| match erasure.object {
            Some(object) => format!("{wait}, next {object}"),
            None => wait.to_owned(),
        }),
        expected_by: erasure.expected_by,
        finished: (erasure.stage == ErasureStage::Done).then_some(erasure.updated),
        error: erasure.error,
        not_reached,
    }
}

fn explain(wait: ErasureWait) -> &'static str {
    match wait {
        ErasureWait::Flush => "the upload of small appends",
        ErasureWait::PageIn => "the slices in manifest pages, which must fit into half of slices.max",
        ErasureWait::Rebuild => "the end of the rebuild of the table, which must not be paused",
        ErasureWait::CommitDeadline => "earlier merges, compactions and exports (commit.deadline.ms or more)",
        ErasureWait::Rewrite => "the rewrite of shared objects (erase.delay.ms)",
        ErasureWait::LogCut => {
            "the removal of small appends and error texts from the metadata log (erase.delay.ms)"
        }
        ErasureWait::DeadObjects => "the deletion of replaced objects (delete.grace.ms)",
        ErasureWait::TableSweep => "the deletion of old table files (table.grace.ms)",
        ErasureWait::Orphans => "the search for failed uploads (orphan.age.ms, orphan.scan.interval.ms)",
        ErasureWait::Originals => "the erasure of the records of which these are dead letters",
        ErasureWait::Backup => "the removal of small appends and error texts from the backup",
    }
}
