//! `POST /v1/queues/{queue}/redrive`: sends dead messages back.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::id::{MessageId, PartitionIndex};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::queue::redrive::{Fate, Redrive, Redriven};
use carnax_frontend_log::queue::single::{Message, Messages};
use carnax_frontend_services::Services;
use carnax_rpc::{MessagePosition, MessageSelection, MessageStatus, level};
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::messages::{cursor, selection_after};
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

/// The dead messages to redrive. Set one of `ids`, `messages` and `all`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RedriveRequest {
    /// The ids of up to 1,000 messages, or of their dead letters.
    ids: Vec<String>,
    /// Up to 1,000 messages, as the list of dead messages names them.
    messages: Vec<NamedMessage>,
    /// Whether to redrive all dead messages, up to 1,000 per request.
    all: bool,
    /// The `next_after` of the previous response.
    after: Option<String>,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
struct NamedMessage {
    topic: TopicName,
    partition: PartitionIndex,
    offset: Offset,
}

#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct RedriveResponse {
    /// The number of messages that this request has sent back.
    redriven: u64,
    skipped: Vec<SkippedMessage>,
    /// Whether the remaining messages need another request.
    more: bool,
    /// With `more`: the value of `after` for that request.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_after: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct SkippedMessage {
    #[serde(flatten)]
    message: NamedMessage,
    /// Why it was not sent back.
    reason: String,
}

/// Redrives dead messages. A retry creates no duplicates.
///
/// A message without a dead letter is delivered again from its offset. A dead letter is appended to the partition that it came from.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/redrive", operation_id = "redrive_messages", tag = "queues", params(("queue" = String, Path)),
    request_body = RedriveRequest,
    responses((status = 200, description = "The result of the redrive", body = RedriveResponse))
)]
pub(crate) async fn redrive(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<RedriveResponse>, Failure> {
    let queue = parameters::group(&queue)?;
    let request = read_document::<RedriveRequest>(&services, body, &headers).await?;
    let mut found = Vec::new();
    if !request.ids.is_empty() {
        let ids = parameters::message_ids(&request.ids)?;
        services.client.check_level(level::MESSAGE_IDS, "a message id").await?;
        let messages = Messages { queues: &services.queues, queue: &queue, caller: &caller };
        found = positions(messages, ids, request.after.is_some()).await?;
    }
    let selection = request.selection(found)?;
    services.client.check_level(level::QUEUE_OPERATION, "a redrive over HTTP").await?;
    let Services { queues, accept, append_memory, .. } = &*services;
    let redrive = Redrive { queues, accept, append_memory, queue: &queue, caller: &caller };
    Ok(Json(response(redrive.run(selection).await?)))
}

/// The positions of messages, or of their dead letters.
async fn positions(
    messages: Messages<'_>,
    ids: Vec<MessageId>,
    continues: bool,
) -> Result<Vec<MessagePosition>, Problem> {
    let mut found = messages.find(ids).await?;
    let letters = messages.letters(&mut found).await?;
    // An earlier request has sent back the letters that are missing now.
    let letters = if continues { letters.found } else { letters.complete()? };
    let position = |Message { id, topic, status, .. }| match letters.get(&id) {
        Some(letter) => Some(letter.position.clone()),
        None if continues && status == MessageStatus::DeadLettered => None,
        None => Some(MessagePosition { topic, partition: id.on.partition, offset: id.offset }),
    };
    Ok(found.into_iter().filter_map(position).collect())
}

impl RedriveRequest {
    /// `found` has the positions of its ids.
    fn selection(self, found: Vec<MessagePosition>) -> Result<MessageSelection, Problem> {
        let (count, max) = (self.ids.len() + self.messages.len(), limits::RECEIVE_MESSAGES_MAX as usize);
        let after = selection_after(self.after.as_deref())?;
        if self.all && count == 0 {
            return Ok(after);
        }
        if self.all || !(1..=max).contains(&count) {
            return Err(parameters::invalid(&format!(
                "invalid redrive: expected either all, or 1 to {max} messages"
            )));
        }
        let position =
            |NamedMessage { topic, partition, offset }| MessagePosition { topic, partition, offset };
        let mut positions: BTreeSet<_> = self.messages.into_iter().map(position).chain(found).collect();
        if let MessageSelection::After(Some(after)) = after {
            positions.retain(|position| *position > after);
        }
        Ok(MessageSelection::Only(positions.into_iter().collect()))
    }
}

/// Each chosen message is counted, skipped, or left to the next request.
fn response(Redriven { fates, mut chosen, more }: Redriven) -> RedriveResponse {
    let last = fates.last().filter(|_| more).map(|(position, _)| position.clone());
    let next_after = last.as_ref().map(cursor);
    let mut response = RedriveResponse { more, next_after, ..RedriveResponse::default() };
    let skipped = |MessagePosition { topic, partition, offset }, reason| SkippedMessage {
        message: NamedMessage { topic, partition, offset },
        reason,
    };
    for (position, fate) in fates {
        match fate {
            Fate::NotDead => continue,
            Fate::Sent => response.redriven += 1,
            Fate::Refused(reason) => response.skipped.push(skipped(position.clone(), reason)),
        }
        chosen.remove(&position);
    }
    for position in chosen.into_iter().filter(|position| last.as_ref().is_none_or(|last| position <= last)) {
        response.skipped.push(skipped(position, "not a dead message of the queue".to_owned()));
    }
    response
}
