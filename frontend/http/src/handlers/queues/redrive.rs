//! `POST /v1/queues/{queue}/redrive`: sends dead messages back.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_log::queue::named;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    DescribeQueue, LEVEL_0_4, ListMessages, ListedRange, MessagePosition, MessageSelection, MessageState,
    RedriveMessages,
};
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::letters::{Fate, LetterRedrive};
use super::messages::{cursor, selection_after};
use super::page::{containing, messages, readable_topics};
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

/// Has either `messages` or `all`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RedriveRequest {
    /// Up to 1,000 messages, as the list of dead messages names them.
    messages: Vec<NamedMessage>,
    /// Sends the first dead messages, up to 1,000.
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

/// Sends dead messages back, each once for each of its deaths.
///
/// A kept message is delivered again from its offset. A dead letter is appended to the partition that it came from.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/redrive", operation_id = "redrive_messages", tag = "queues", params(("queue" = String, Path)),
    request_body = RedriveRequest,
    responses((status = 200, description = "What was sent back", body = RedriveResponse))
)]
pub(crate) async fn redrive(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<RedriveResponse>, Failure> {
    let queue = parameters::group(&queue)?;
    let selection = read_document::<RedriveRequest>(&services, body, &headers).await?.selection()?;
    services.client.check_level(LEVEL_0_4, "a redrive over HTTP").await?;
    let mut max = limits::RECEIVE_MESSAGES_MAX;
    loop {
        match Box::pin(send_back(&services, &queue, selection.clone(), max, &caller)).await {
            // The queue may never have room for that many.
            Err(Problem { code: ErrorCode::TooManyRequests, facts, .. })
                if max > 1 && facts.actual.is_some() =>
            {
                max /= 10
            }
            response => return Ok(Json(response.map_err(|problem| named(&queue, problem))?)),
        }
    }
}

impl RedriveRequest {
    fn selection(self) -> Result<MessageSelection, Problem> {
        let (count, max) = (self.messages.len(), limits::RECEIVE_MESSAGES_MAX as usize);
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
        let mut positions: BTreeSet<_> = self.messages.into_iter().map(position).collect();
        if let MessageSelection::After(Some(after)) = after {
            positions.retain(|position| *position > after);
        }
        Ok(MessageSelection::Only(positions.into_iter().collect()))
    }
}

/// Sends either kept messages or dead letters, so that a refusal has no effect.
async fn send_back(
    services: &Services,
    name: &GroupName,
    selection: MessageSelection,
    max: u32,
    caller: &Caller,
) -> Result<RedriveResponse, Problem> {
    let queue = services.client.query(DescribeQueue { queue: name.clone(), with_details: false }).await?;
    let state = MessageState::Dead;
    let (mut topics, chosen) = match &selection {
        MessageSelection::After(_) => (readable_topics(&queue, state, caller)?, BTreeSet::new()),
        MessageSelection::Only(chosen) => {
            (chosen.iter().map(|message| message.topic.clone()).collect(), chosen.iter().cloned().collect())
        }
    };
    topics.dedup();
    topics.iter().try_for_each(|topic| caller.check(Operation::Read, Resource::Topic(topic.as_str())))?;
    let page =
        services.client.query(ListMessages { queue: name.clone(), state, topics, selection, max }).await?;
    let letters = LetterRedrive { services, queue: &queue, caller, finishes_skipped: chosen.is_empty() };
    let fates = match page.ranges.chunk_by(|a, b| a.history.is_letter == b.history.is_letter).next() {
        Some(ranges) if ranges[0].history.is_letter => letters.send(ranges).await?,
        Some(ranges) => revive(services, name, ranges).await?,
        None => Vec::new(),
    };
    let listed: u64 = page.ranges.iter().map(|listed| listed.messages.range.count()).sum();
    let more = page.more || (fates.len() as u64) < listed;
    Ok(response(fates, chosen, more))
}

async fn revive(
    services: &Services,
    queue: &GroupName,
    listed: &[ListedRange],
) -> Result<Vec<(MessagePosition, Fate)>, Problem> {
    let command = RedriveMessages {
        queue: queue.clone(),
        ranges: listed.iter().map(|listed| listed.messages.range).collect(),
    };
    let revived = services.client.command(command).await.map_err(CommandError::into_problem)?.ranges;
    let fate = |range| if containing(&revived, range).is_some() { Fate::Sent } else { Fate::NotDead };
    Ok(listed
        .iter()
        .flat_map(|listed| messages(&listed.messages))
        .map(|(position, range)| (position, fate(range)))
        .collect())
}

/// Each chosen message is counted, skipped, or left to the next request.
fn response(
    fates: Vec<(MessagePosition, Fate)>,
    mut chosen: BTreeSet<MessagePosition>,
    more: bool,
) -> RedriveResponse {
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
