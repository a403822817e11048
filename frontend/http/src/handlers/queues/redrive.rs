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
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::queue::redrive::{Fate, Redrive, Redriven};
use carnax_frontend_log::queue::single::{Message, Messages};
use carnax_frontend_services::Services;
use carnax_rpc::{MessagePosition, MessageSelection, MessageStatus};
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::messages::{cursor, invalid_cursor, selection_after};
use super::single::resolve_ids;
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
    /// Appends the dead letters to this topic instead of their origins. Messages without a dead letter stay.
    to: Option<TopicName>,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
struct NamedMessage {
    topic: TopicName,
    partition: PartitionIndex,
    offset: Offset,
}

#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct RedriveResponse {
    /// The number of messages that this request has sent back, at most: it includes those without a dead letter whose record
    /// key compaction or an erasure has removed. The queue then counts these as `skipped`.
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
    /// Whether that is because its dead letter does not contain it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    incomplete: bool,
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
    let mut request = read_document::<RedriveRequest>(&services, body, &headers).await?;
    let (began, to) = (request.take_start()?, request.to.take());
    let mut found = Vec::new();
    if !request.ids.is_empty() {
        let ids = resolve_ids(&services, &caller, &request.ids).await?;
        let messages = Messages { queues: &services.queues, queue: &queue, caller: &caller };
        found = positions(messages, ids, request.after.is_some()).await?;
    }
    let is_all = request.all;
    let selection = request.selection(found)?;
    let Services { queues, accept, append_memory, .. } = &*services;
    let redrive =
        Redrive { queues, accept, append_memory, queue: &queue, caller: &caller, to: to.as_ref(), began };
    // It is compared with the timestamps of dead letters, so a clock that is behind would end the redrive early.
    let start = match began {
        None if is_all => Some(accept.context.now().await?),
        began => began.filter(|_| is_all),
    };
    Ok(Json(response(redrive.run(selection).await?, start)))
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
    let at = |topic, id: MessageId| MessagePosition { topic, partition: id.on.partition, offset: id.offset };
    let position = |Message { id, topic, status, .. }| match letters.get(&id) {
        Some(letter) => Some(at(letter.topic.clone(), letter.id)),
        None if continues && status != MessageStatus::Dead => None,
        None => Some(at(topic, id)),
    };
    Ok(found.into_iter().filter_map(position).collect())
}

impl RedriveRequest {
    /// Removes the time of the first request from the cursor.
    fn take_start(&mut self) -> Result<Option<Timestamp>, Problem> {
        let Some((cursor, millis)) = self.after.as_ref().and_then(|after| after.split_once('@')) else {
            return Ok(None);
        };
        let millis = millis.parse().map_err(|_| invalid_cursor())?;
        self.after = Some(cursor.to_owned());
        Ok(Some(Timestamp::from_millis(millis)))
    }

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
fn response(Redriven { fates, mut chosen, more }: Redriven, start: Option<Timestamp>) -> RedriveResponse {
    let last = fates.last().filter(|_| more).map(|(position, _)| position.clone());
    let time = start.map(|start| format!("@{}", start.millis())).unwrap_or_default();
    let next_after = last.as_ref().map(|last| cursor(last) + &time);
    let mut response = RedriveResponse { more, next_after, ..RedriveResponse::default() };
    let skipped = |MessagePosition { topic, partition, offset }, reason| SkippedMessage {
        message: NamedMessage { topic, partition, offset },
        reason,
        incomplete: false,
    };
    for (position, fate) in fates {
        match fate {
            Fate::NotDead => continue,
            Fate::Sent => response.redriven += 1,
            Fate::Incomplete => {
                let reason = "the dead letter does not contain its message".to_owned();
                response
                    .skipped
                    .push(SkippedMessage { incomplete: true, ..skipped(position.clone(), reason) });
            }
            Fate::Refused(reason) => response.skipped.push(skipped(position.clone(), reason)),
        }
        chosen.remove(&position);
    }
    for position in chosen.into_iter().filter(|position| last.as_ref().is_none_or(|last| position <= last)) {
        response.skipped.push(skipped(position, "not a dead message of the queue".to_owned()));
    }
    response
}
