//! Requests to the frontend, with JSON as a user of the HTTP API sees it.

use std::time::Duration;

use anyhow::{Context, bail};
use carnax_core::error_code::SideEffects;
use carnax_core::problem::ProblemDocument;
use serde_json::Value as Json;
use tokio::time::sleep;

use crate::history::Value;
use crate::http::{Call, Failure};
use crate::scenario::FRONTENDS;
use crate::world::now;

/// The longest wait for a response, or for the effect of maintenance. An erasure can wait a minute for the upload of small
/// appends.
const WAIT_MAX: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Paces the attempts of a wait, and ends it.
pub(super) struct Deadline(Duration);

impl Deadline {
    pub(super) fn new() -> Self {
        Self(now() + WAIT_MAX)
    }

    /// Waits for the next attempt, or fails with the description of the last one.
    pub(super) async fn pause(&self, failure: impl FnOnce() -> String) -> anyhow::Result<()> {
        if now() >= self.0 {
            bail!("no progress: {}", failure());
        }
        sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

pub(super) async fn get(path: String) -> anyhow::Result<Json> {
    send(&Call::get(path)).await
}

pub(super) async fn post(path: String, body: Json) -> anyhow::Result<Json> {
    send(&Call::post(path, &body)?).await
}

/// Sends a request that must succeed.
pub(super) async fn send(call: &Call) -> anyhow::Result<Json> {
    try_send(call).await?.map_err(|problem| anyhow::anyhow!("refused: {call}: {}", problem.detail))
}

/// Sends a request that may be refused. It is repeated while the refusal is temporary.
pub(super) async fn try_send(call: &Call) -> anyhow::Result<Result<Json, Box<ProblemDocument>>> {
    let deadline = Deadline::new();
    loop {
        match call.send(FRONTENDS[0], WAIT_MAX).await {
            Ok(response) => {
                tracing::debug!(%call, %response, "request succeeded");
                return Ok(Ok(response));
            }
            Err(Failure::Rejected(problem)) if problem.side_effects == SideEffects::None => {
                if !problem.retryable {
                    return Ok(Err(problem));
                }
                deadline.pause(|| format!("{call}: {}", problem.detail)).await?;
            }
            Err(failure) => bail!("unknown outcome: {call}: {failure:?}"),
        }
    }
}

/// The elements of a list in a response.
pub(super) fn items<'a>(response: &'a Json, field: &str) -> anyhow::Result<&'a [Json]> {
    response[field].as_array().map(Vec::as_slice).with_context(|| format!("no list {field} in {response}"))
}

pub(super) fn number<T: TryFrom<u64>>(response: &Json, field: &str) -> anyhow::Result<T> {
    let number = response[field].as_u64().and_then(|number| number.try_into().ok());
    number.with_context(|| format!("no number {field} in {response}"))
}

/// The text of a record's value.
pub(super) fn encode_value(value: Value) -> String {
    serde_json::json!({"id": value}).to_string()
}

pub(super) fn decode_value(text: &[u8]) -> anyhow::Result<Value> {
    number(&serde_json::from_slice(text)?, "id")
}

/// The value of a record or a message; none for a tombstone.
pub(super) fn value(record: &Json) -> anyhow::Result<Option<Value>> {
    let value = record["value"].as_str().map(|text| decode_value(text.as_bytes()));
    value.transpose().with_context(|| format!("invalid value in {record}"))
}
