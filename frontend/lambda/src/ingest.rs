//! Role `sqs-ingest`: appends the messages of SQS queues to topics, and reports the failed ones to the event source
//! mapping.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use carnax_frontend::ingest::{FailedMessage, IngestMessage, IngestRules};
use carnax_sqs::Attribute;
use lambda_runtime::LambdaEvent;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::environment::Environment;

/// The event of an SQS event source mapping, with the fields that are needed.
#[derive(Debug, Deserialize)]
pub(crate) struct SqsEvent {
    #[serde(rename = "Records")]
    messages: Vec<SqsMessage>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SqsMessage {
    message_id: String,
    #[serde(default)]
    body: String,
    #[serde(default, rename = "attributes")]
    system_attributes: BTreeMap<String, String>,
    #[serde(default)]
    message_attributes: BTreeMap<String, MessageAttribute>,
    #[serde(rename = "eventSourceARN")]
    queue: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MessageAttribute {
    /// SQS always sends it; events that were written by hand may not.
    data_type: Option<String>,
    string_value: Option<String>,
    /// In Base64.
    binary_value: Option<String>,
}

/// The response to an event source mapping with `ReportBatchItemFailures`. All other messages are deleted.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SqsResponse {
    batch_item_failures: Vec<BatchItemFailure>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct BatchItemFailure {
    item_identifier: String,
}

/// Appends the messages of an event. If there is no result before the deadline, all messages are reported as failed.
pub(crate) async fn handle(
    environment: &Environment,
    rules: &IngestRules,
    event: LambdaEvent<SqsEvent>,
) -> SqsResponse {
    let deadlines = environment.deadlines(crate::end_at(event.context.deadline));
    let all_ids: Vec<String> =
        event.payload.messages.iter().map(|message| message.message_id.clone()).collect();
    let mut messages = Vec::with_capacity(all_ids.len());
    let mut failed_ids = Vec::new();
    // If a later message of its group were stored, a failed one would look like a duplicate when it returns.
    let mut failed_groups = BTreeSet::new();
    for message in event.payload.messages {
        let (id, group) = (message.message_id.clone(), message.fifo_group());
        if group.as_ref().is_some_and(|group| failed_groups.contains(group)) {
            failed_ids.push(id);
            continue;
        }
        match message.parse() {
            Ok(message) => messages.push(message),
            Err(error) => {
                tracing::error!(error, "received invalid message, returning it to its queue");
                failed_ids.push(id);
                failed_groups.extend(group);
            }
        }
    }
    let appended = append(environment, rules, messages, deadlines.response);
    match tokio::time::timeout_at(deadlines.response, appended).await {
        Ok(Ok(failed)) => {
            failed_ids.extend(failed.into_iter().map(|message| message.id));
            SqsResponse::with_failures(failed_ids)
        }
        Ok(Err(error)) => {
            let error = format!("{error:#}");
            tracing::error!(error, "failed to create frontend, returning all messages to their queue");
            SqsResponse::with_failures(all_ids)
        }
        Err(_) => {
            tracing::warn!("append of messages timed out, returning all messages to their queue");
            environment.discard_current().await;
            SqsResponse::with_failures(all_ids)
        }
    }
}

async fn append(
    environment: &Environment,
    rules: &IngestRules,
    messages: Vec<IngestMessage>,
    end: Instant,
) -> anyhow::Result<Vec<FailedMessage>> {
    let invocation = environment.begin().await?;
    let ingest = invocation.ingest(rules.clone());
    let failed = ingest.append_batch(messages).await;
    environment.finish(invocation, end).await;
    Ok(failed)
}

impl SqsMessage {
    fn fifo_group(&self) -> Option<(String, String)> {
        let group = self.system_attributes.get("MessageGroupId").filter(|_| self.queue.ends_with(".fifo"))?;
        Some((self.queue.clone(), group.clone()))
    }

    /// # Errors
    /// Describes a missing or invalid attribute. SQS never sends such messages.
    fn parse(self) -> Result<IngestMessage, String> {
        let mut attributes = BTreeMap::new();
        for (name, MessageAttribute { data_type, string_value, binary_value }) in self.message_attributes {
            let binary = binary_value.map(|encoded| STANDARD.decode(encoded)).transpose();
            let binary = binary
                .map_err(|_| format!("message {:?}: attribute {name:?} is not Base64", self.message_id))?;
            let data_type = data_type
                .unwrap_or_else(|| if string_value.is_some() { "String" } else { "Binary" }.to_owned());
            attributes.extend(
                Attribute::from_fields(data_type, string_value, binary).map(|attribute| (name, attribute)),
            );
        }
        IngestMessage::new(self.message_id, self.queue, self.body, attributes, &self.system_attributes)
            .map_err(|error| error.to_string())
    }
}

impl SqsResponse {
    fn with_failures(ids: Vec<String>) -> Self {
        let failure = |item_identifier| BatchItemFailure { item_identifier };
        Self { batch_item_failures: ids.into_iter().map(failure).collect() }
    }
}
