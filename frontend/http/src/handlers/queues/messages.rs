//! `GET /v1/queues/{queue}/messages`: lists messages, or returns one, without leasing them.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{content_type, dead_letter_header};
use carnax_core::id::MessageId;
use carnax_core::json_record::StoredRecord;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use carnax_frontend_log::fetch::memory::MemoryPermit;
use carnax_frontend_log::fetch::record_writer::RecordWriter;
use carnax_frontend_log::fetch::respond::{JsonSpace, ResponseLimit};
use carnax_frontend_log::queue::named;
use carnax_frontend_log::queue::page::{Content, Entry, Page, readable_topics};
use carnax_frontend_log::queue::single::{Message, Messages};
use carnax_frontend_services::Services;
use carnax_rpc::schedule::delivery_time;
use carnax_rpc::{
    DEAD_LETTER_ERROR, DeadReason, DescribeQueue, ListMessages, MessageHistory, MessagePosition,
    MessageSelection, MessageState, MessageStatus, OnceKey, QUEUE_ERROR_BYTES_MAX,
};
use http::Uri;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::receive::max_messages;
use super::single::resolve_ids;
use crate::handlers::deduplication::once_key;
use crate::problem::Failure;
use crate::{parameters, schemas};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct MessagesQuery {
    state: Option<MessageState>,
    max: Option<u32>,
    after: Option<String>,
    soonest: Option<u32>,
    once: Option<String>,
    topic: Option<TopicName>,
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
    /// Absent in lists by state.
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

/// Lists the messages in a state, by topic, partition and offset. With `once`, returns the job that holds this key, if any.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/messages", operation_id = "list_messages", tag = "queues",
    params(
        ("queue" = String, Path), ("state" = Option<String>, Query, description = "waiting, scheduled, leased or dead; required without once"),
        ("once" = Option<String>, Query, description = "The once key of a job"),
        ("topic" = Option<String>, Query, description = "With once: the only topic to search"),
        ("max" = Option<u32>, Query, description = "1 to 1,000; default 100"), ("after" = Option<String>, Query),
        ("soonest" = Option<u32>, Query, description = "With state=scheduled: list this many of the messages that are due first, 1 to 1,000. \
            The pages can have further ones, and are not sorted by time"),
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
    let MessagesQuery { state, max, after, soonest, once, topic, encoding } = parameters::query(&uri)?;
    let space = JsonSpace::of(limit.map(|Extension(limit)| limit));
    let state = match (state, once_key(once.as_deref(), None, None)?) {
        (Some(state), None) if topic.is_none() => state,
        (None, Some(once)) if max.is_none() && after.is_none() && soonest.is_none() => {
            let messages = Messages { queues: &services.queues, queue: &queue, caller: &caller };
            return Box::pin(find_once(&services, messages, once, topic, encoding, space)).await;
        }
        _ => {
            return Err(parameters::invalid(
                "invalid query: expected either state with max and after, or once with topic",
            )
            .into());
        }
    };
    let max = max_messages(max.or(Some(100)))?;
    let soonest = soonest.map(|count| soonest_count(count, state)).transpose()?;
    let selection = selection_after(after.as_deref())?;
    let description =
        services.client.query(DescribeQueue { queue: queue.clone(), with_details: false }).await;
    let topics = readable_topics(&description.map_err(|problem| named(&queue, problem))?, state, &caller)?;
    let listed = services
        .client
        .query(ListMessages { queue: queue.clone(), state, topics, selection, max, soonest })
        .await;
    let listed = listed.map_err(|problem| named(&queue, problem))?;
    let Page { entries, is_cut, memory } = Page::read(&services.fetch, &listed.ranges, &caller).await?;
    let writer = RecordWriter::new(encoding, &services.fetch, |_, used| {
        entries
            .iter()
            .all(|entry| entry.record().is_none_or(|record| used.add(entry.range.on.topic, record)));
    })
    .await?;
    let statuses = |entry: &Entry| {
        let mut status = status(&queue, listed.errors.get(entry.range.on, entry.range.from), entry)?;
        if let Some(job) = listed.jobs.get(status.id) {
            (status.id, status.letter_id) = (job, entry.history.is_letter.then_some(status.id));
        }
        let Some(now) = entry.history.as_of else { return Some(status) };
        let Some(record) = entry.record() else { return Some(status) };
        let due_at = delivery_time(&record.headers).ok().flatten().filter(|time| *time > now);
        let is_too_late = listed.due_until.is_some_and(|until| due_at > Some(until));
        (due_at.is_some() == (state == MessageState::Scheduled) && !is_too_late)
            .then_some(MessageDetails { due_at, ..status })
    };
    let body = writer.with_records(|_| write_page(&writer, &entries, statuses, space, is_cut || listed.more));
    respond(&services, body, memory)
}

async fn find_once(
    services: &Services,
    messages: Messages<'_>,
    once: OnceKey,
    topic: Option<TopicName>,
    encoding: RecordEncoding,
    space: JsonSpace,
) -> Result<Response, Failure> {
    let queue =
        services.client.query(DescribeQueue { queue: messages.queue.clone(), with_details: false }).await;
    let queue = queue.map_err(|problem| named(messages.queue, problem))?;
    let mut topics = readable_topics(&queue, MessageState::Waiting, messages.caller)?;
    if let Some(topic) = topic {
        if !topics.contains(&topic) {
            return Err(
                parameters::invalid(&format!("queue {} does not have topic {topic}", queue.queue)).into()
            );
        }
        topics = vec![topic];
    }
    let (message, memory) = match messages.find_once(topics, once).await? {
        Some(id) => describe(services, messages, id, encoding, space).await?,
        None => (Vec::new(), None),
    };
    respond(services, [b"{\"messages\":[".as_slice(), &message, b"]}"].concat(), memory)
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
    let (queue, id) = (parameters::group(&queue)?, resolve_ids(&services, &caller, &[id]).await?[0]);
    let MessageQuery { encoding } = parameters::query(&uri)?;
    let messages = Messages { queues: &services.queues, queue: &queue, caller: &caller };
    let space = JsonSpace::of(limit.map(|Extension(limit)| limit));
    let (body, memory) = Box::pin(describe(&services, messages, id, encoding, space)).await?;
    respond(&services, body, memory)
}

/// The JSON of one message, and the memory that is reserved for it.
async fn describe(
    services: &Services,
    messages: Messages<'_>,
    id: MessageId,
    encoding: RecordEncoding,
    space: JsonSpace,
) -> Result<(Vec<u8>, Option<MemoryPermit>), Problem> {
    let (mut message, page) = messages.get(id).await?;
    let letter = match letter_details(messages, &mut message).await {
        // The state needs no permission on the dead-letter topic.
        Err(problem) if problem.code == ErrorCode::Forbidden => None,
        letter => letter?,
    };
    let (entry, memory) = page.map_or((None, None), |mut page| (page.entries.pop(), page.memory));
    let error = message.error.as_deref();
    let Some((details, entry)) =
        entry.and_then(|entry| Some((status(messages.queue, error, &entry)?, entry)))
    else {
        let details = MessageDetails::of(id, message.history, error).with_state(&message, letter);
        return Ok((serde_json::to_vec(&details).expect("a status can be written to memory"), None));
    };
    let details = details.with_state(&message, letter);
    let writer = RecordWriter::new(encoding, &services.fetch, |_, used| {
        entry.record().into_iter().all(|record| used.add(entry.range.on.topic, record));
    })
    .await?;
    Ok((writer.with_records(|_| write_message(&writer, &entry, details.clone(), space)), memory))
}

async fn letter_details(
    messages: Messages<'_>,
    message: &mut Message,
) -> Result<Option<MessageDetails>, Problem> {
    let Some((_, letter)) = messages.letters(std::slice::from_mut(message)).await?.found.pop_first() else {
        return Ok(None);
    };
    let (_, page) = messages.get(letter.id).await?;
    Ok(page.and_then(|page| status(messages.queue, None, page.entries.first()?)))
}

fn respond(services: &Services, body: Vec<u8>, memory: Option<MemoryPermit>) -> Result<Response, Failure> {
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
        let (id, state) = (message.job, Some(message.status));
        if let Some(letter) = letter {
            return Self { id, state, letter_id: Some(letter.id), omitted: self.omitted, ..letter };
        }
        let has_ended = !message.status.is_unfinished()
            && !matches!(message.status, MessageStatus::Dead | MessageStatus::Uncommitted);
        let deliveries = self.deliveries.filter(|count| *count > 0 || !has_ended);
        Self { id, state, deliveries, due_at: message.history.due, ..self }
    }
}

fn soonest_count(count: u32, state: MessageState) -> Result<u32, Problem> {
    if state != MessageState::Scheduled {
        return Err(parameters::invalid("invalid soonest: it needs state=scheduled"));
    }
    parameters::in_range("soonest", count.into(), 1, limits::RECEIVE_MESSAGES_MAX)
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
    cursor.map(|cursor| parse(cursor).ok_or_else(invalid_cursor)).transpose().map(MessageSelection::After)
}

pub(super) fn invalid_cursor() -> Problem {
    parameters::invalid("invalid after: expected the next_after of a response")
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
