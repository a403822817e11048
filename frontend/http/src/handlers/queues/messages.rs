//! `GET /v1/queues/{queue}/messages`: lists messages, or returns one, without leasing them.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{content_type, dead_letter_header};
use carnax_core::id::MessageId;
use carnax_core::json_record::StoredRecord;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use carnax_frontend_log::fetch::record_writer::RecordWriter;
use carnax_frontend_log::fetch::respond::{JsonSpace, ResponseLimit};
use carnax_frontend_log::queue::named;
use carnax_frontend_log::queue::page::{Content, Entry, Page, readable_topics};
use carnax_frontend_log::queue::single::{Message, Messages};
use carnax_frontend_services::Services;
use carnax_rpc::schedule::delivery_time;
use carnax_rpc::{
    DEAD_LETTER_ERROR, DeadReason, DescribeQueue, ListMessages, MessageHistory, MessagePosition,
    MessageSelection, MessageState, MessageStatus, QUEUE_ERROR_BYTES_MAX, level,
};
use http::Uri;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::receive::max_messages;
use crate::problem::Failure;
use crate::{parameters, schemas};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct MessagesQuery {
    state: MessageState,
    max: Option<u32>,
    after: Option<String>,
    #[serde(default)]
    encoding: RecordEncoding,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct MessageQuery {
    #[serde(default)]
    encoding: RecordEncoding,
}

/// What has happened to a message.
#[derive(Debug, Clone, Serialize, ToSchema)]
struct MessageDetails {
    #[schema(value_type = String)]
    id: MessageId,
    /// Absent in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    state: Option<MessageStatus>,
    /// The deliveries that count towards `deliveries.max`; absent if they are no longer known.
    #[serde(skip_serializing_if = "Option::is_none")]
    deliveries: Option<u32>,
    /// The id of its dead letter, while that is in the list of dead messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    letter_id: Option<MessageId>,
    /// The end of its lease or delay, or its delivery time.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<Timestamp>,
    /// When it died, or when its last error was reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_at: Option<Timestamp>,
    /// Why it is dead: `rejected`, `released` or `lease_expired`.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// The last error that a worker has reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Why its content is missing: `too_large` or `damaged`.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted: Option<String>,
}

/// A page of the messages of a queue.
#[derive(Serialize, ToSchema)]
struct MessagesResponse {
    messages: Vec<ListedMessage>,
    /// Value of `after` for the next page, even if this one is empty; absent on the last page.
    next_after: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct ListedMessage {
    topic: String,
    partition: u32,
    #[serde(flatten)]
    record: schemas::Record,
    #[serde(flatten)]
    status: MessageDetails,
}

/// Lists the messages in a state, by topic, partition and offset.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/messages", operation_id = "list_messages", tag = "queues",
    params(
        ("queue" = String, Path), ("state" = String, Query, description = "waiting, scheduled, leased or dead"),
        ("max" = Option<u32>, Query, description = "1 to 1,000; default 100"), ("after" = Option<String>, Query),
        ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON")),
    responses((status = 200, description = "A page of messages", body = MessagesResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    limit: Option<Extension<ResponseLimit>>,
    uri: Uri,
) -> Result<Response, Failure> {
    let queue = parameters::group(&queue)?;
    let MessagesQuery { state, max, after, encoding } = parameters::query(&uri)?;
    let max = max_messages(max.or(Some(100)))?;
    let selection = selection_after(after.as_deref())?;
    services.client.check_level(level::QUEUE_OPERATION, "listing messages").await?;
    let description =
        services.client.query(DescribeQueue { queue: queue.clone(), with_details: false }).await;
    let topics = readable_topics(&description.map_err(|problem| named(&queue, problem))?, state, &caller)?;
    let listed =
        services.client.query(ListMessages { queue: queue.clone(), state, topics, selection, max }).await;
    let listed = listed.map_err(|problem| named(&queue, problem))?;
    let Page { entries, is_cut, memory } = Page::read(&services.fetch, &listed.ranges, &caller).await?;
    let writer = RecordWriter::new(encoding, &services.fetch, |_, used| {
        entries
            .iter()
            .all(|entry| entry.record().is_none_or(|record| used.add(entry.range.on.topic, record)));
    })
    .await?;
    let space = JsonSpace::of(limit.map(|Extension(limit)| limit));
    let statuses = |entry: &Entry| {
        let status = status(&queue, listed.errors.get(entry.range.on, entry.range.from), entry)?;
        let Some(now) = entry.history.as_of else { return Some(status) };
        let Some(record) = entry.record() else { return Some(status) };
        let due_at = delivery_time(&record.headers).ok().flatten().filter(|time| *time > now);
        (due_at.is_some() == (state == MessageState::Scheduled))
            .then_some(MessageDetails { due_at, ..status })
    };
    let body = writer.with_records(|_| write_page(&writer, &entries, statuses, space, is_cut || listed.more));
    let body = services.fetch.memory.hold(body.into(), memory)?;
    Ok(([(http::header::CONTENT_TYPE, content_type::JSON)], body).into_response())
}

/// Returns the state of a message or dead letter, with its record while that exists.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/messages/{id}", operation_id = "get_message", tag = "queues",
    params(
        ("queue" = String, Path), ("id" = String, Path),
        ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON")),
    responses((status = 200, description = "The message; without a record, only its details", body = ListedMessage))
)]
pub(crate) async fn get(
    State(services): State<Arc<Services>>,
    Path((queue, id)): Path<(String, String)>,
    caller: Caller,
    limit: Option<Extension<ResponseLimit>>,
    uri: Uri,
) -> Result<Response, Failure> {
    let (queue, id) = (parameters::group(&queue)?, parameters::message_id(&id)?);
    let MessageQuery { encoding } = parameters::query(&uri)?;
    services.client.check_level(level::MESSAGE_IDS, "a message id").await?;
    let messages = Messages { queues: &services.queues, queue: &queue, caller: &caller };
    let (mut message, page) = messages.get(id).await?;
    let letter = match messages.letters(std::slice::from_mut(&mut message)).await {
        Ok(mut letters) => letters.found.remove(&id).and_then(|letter| status(&queue, None, &letter)),
        // The state needs no permission on the dead-letter topic.
        Err(problem) if problem.code == ErrorCode::Forbidden => None,
        Err(problem) => return Err(problem.into()),
    };
    let (entry, memory) = page.map_or((None, None), |mut page| (page.entries.pop(), page.memory));
    let error = message.error.as_deref();
    let Some((details, entry)) = entry.and_then(|entry| Some((status(&queue, error, &entry)?, entry))) else {
        let details = MessageDetails::of(id, message.history, error);
        return Ok(Json(details.with_state(&message, letter)).into_response());
    };
    let details = details.with_state(&message, letter);
    let writer = RecordWriter::new(encoding, &services.fetch, |_, used| {
        entry.record().into_iter().all(|record| used.add(entry.range.on.topic, record));
    })
    .await?;
    let space = JsonSpace::of(limit.map(|Extension(limit)| limit));
    let body = writer.with_records(|_| write_message(&writer, &entry, details.clone(), space));
    let body = services.fetch.memory.hold(body.into(), memory)?;
    Ok(([(http::header::CONTENT_TYPE, content_type::JSON)], body).into_response())
}

impl MessageDetails {
    fn of(id: MessageId, history: MessageHistory, error: Option<&str>) -> Self {
        Self {
            id,
            state: None,
            deliveries: Some(history.deliveries),
            letter_id: None,
            due_at: history.due,
            failed_at: history.failed_at,
            reason: history.reason.map(DeadReason::as_str).map(str::to_owned),
            error: error.map(str::to_owned),
            omitted: None,
        }
    }

    /// A queue forgets the history of a message when it ends. Only its dead letter keeps that.
    fn with_state(self, message: &Message, letter: Option<Self>) -> Self {
        let (id, state) = (self.id, Some(message.status));
        if let Some(letter) = letter {
            return Self { id, state, letter_id: Some(letter.id), omitted: self.omitted, ..letter };
        }
        let has_ended = !message.status.is_unfinished()
            && !matches!(message.status, MessageStatus::Dead | MessageStatus::Uncommitted);
        let deliveries = self.deliveries.filter(|count| *count > 0 || !has_ended);
        Self { state, deliveries, due_at: message.history.due, ..self }
    }
}

/// The value of `next_after`.
pub(super) fn cursor(MessagePosition { topic, partition, offset }: &MessagePosition) -> String {
    format!("{topic}:{partition}:{offset}")
}

pub(super) fn selection_after(cursor: Option<&str>) -> Result<MessageSelection, Problem> {
    let parse = |cursor: &str| {
        let mut parts = cursor.splitn(3, ':');
        let (topic, partition) = (parts.next()?.parse().ok()?, parameters::partition(parts.next()?).ok()?);
        Some(MessagePosition { topic, partition, offset: Offset(parts.next()?.parse().ok()?) })
    };
    let invalid = || parameters::invalid("invalid after: expected the next_after of a response");
    cursor.map(|cursor| parse(cursor).ok_or_else(invalid)).transpose().map(MessageSelection::After)
}

/// `None` for a hole, and for a record of the dead-letter topic that is not from this queue.
fn status(queue: &GroupName, error: Option<&str>, entry: &Entry) -> Option<MessageDetails> {
    let details = MessageDetails::of(entry.id(), entry.history, error);
    // Any writer of the dead-letter topic can set these headers.
    let header = |name| {
        entry.letter_header(name).filter(|text| text.len() <= QUEUE_ERROR_BYTES_MAX).map(str::to_owned)
    };
    match entry.content {
        Content::Hole(_) => None,
        Content::Record(_) if entry.history.is_letter => {
            (header(dead_letter_header::QUEUE)? == queue.as_str()).then(|| MessageDetails {
                deliveries: Some(
                    header(dead_letter_header::DELIVERIES).and_then(|count| count.parse().ok()).unwrap_or(0),
                ),
                failed_at: entry.record().map(|letter| letter.timestamp),
                reason: header(dead_letter_header::REASON),
                error: header(DEAD_LETTER_ERROR),
                omitted: header(dead_letter_header::OMITTED),
                ..details
            })
        }
        Content::Record(_) | Content::Damaged => Some(MessageDetails {
            omitted: entry.record().is_none().then(|| "damaged".to_owned()),
            ..details
        }),
    }
}

fn write_page(
    writer: &RecordWriter,
    entries: &[Entry],
    status: impl Fn(&Entry) -> Option<MessageDetails>,
    space: JsonSpace,
    mut more: bool,
) -> Vec<u8> {
    let (mut messages, mut last) = (Vec::new(), None);
    for entry in entries {
        if let Some(status) = status(entry) {
            let message = write_message(writer, entry, status, space);
            if !messages.is_empty() {
                if messages.len() + message.len() >= space.bytes {
                    more = true;
                    break;
                }
                messages.push(b',');
            }
            messages.extend(message);
        }
        last = Some(entry);
    }
    let next_after = last
        .filter(|_| more)
        .map_or_else(String::new, |last| format!(",\"next_after\":\"{}\"", cursor(&last.last_position())));
    [b"{\"messages\":[".as_slice(), &messages, b"]", next_after.as_bytes(), b"}"].concat()
}

fn write_message(
    writer: &RecordWriter,
    entry: &Entry,
    mut status: MessageDetails,
    space: JsonSpace,
) -> Vec<u8> {
    let record = entry.record();
    let stored = StoredRecord {
        topic: Some(&entry.position.topic),
        partition: Some(entry.position.partition),
        offset: entry.position.offset,
        timestamp: record.map_or(Timestamp::EPOCH, |record| record.timestamp),
        key: record.and_then(|record| record.key.as_deref()),
        value: record.and_then(|record| record.value.as_deref()),
        headers: record.map_or(&[], |record| &record.headers),
    };
    let write = |stored: &StoredRecord<'_>, status: &MessageDetails| {
        let mut out = Vec::new();
        writer.write(&mut out, stored);
        // The status continues the object of the record.
        out.pop();
        let brace = out.len();
        serde_json::to_writer(&mut out, status).expect("a status can be written to memory");
        out[brace] = b',';
        out
    };
    let whole = write(&stored, &status);
    if whole.len() <= space.bytes || space.admits_first(&whole) {
        return whole;
    }
    status.omitted = Some("too_large".to_owned());
    write(&StoredRecord { key: None, value: None, headers: &[], ..stored }, &status)
}
