//! Repeats the requests that a release has answered. The responses may have additional fields.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use carnax_acceptance::api::Call;
use serde::Deserialize;
use serde_json::Value;

use crate::sample::Opening;
use crate::servers::Client;

/// Fields that depend on the time, on merges, or on recent calls.
const VOLATILE: &[&str] =
    &["bytes", "last_used", "oldest_age_ms", "open_ms", "status", "this_month", "last_month"];
/// Early versions counted the offsets that a restore had skipped. The committed offset and the end are compared instead.
const LAG: &[&str] = &["lag"];
/// Fields that change when a transaction is aborted, or offsets are skipped.
const ENDS: &[&str] = &["high_watermark", "end_offset"];
/// Fields of a queue that also change when leases end. The jobs themselves are checked by receiving them.
const PROGRESS: &[&str] = &["backlog", "leased", "waiting", "partitions", "totals"];

/// A request with the response of the release.
#[derive(Debug, Deserialize)]
pub(crate) struct Exchange {
    kind: Kind,
    path: String,
    /// Null for `GET`.
    body: Value,
    headers: BTreeMap<String, String>,
    answer: Value,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Stable,
    Topic,
    DeletedTopics,
    Offsets,
    /// An append that was already stored.
    Duplicate,
    /// An open transaction.
    Transaction,
    Queue,
    Jobs,
}

pub(crate) async fn check(client: &Client, exchanges: &[Exchange], opening: Opening) -> Result<()> {
    for exchange in exchanges {
        let Some(changed) = exchange.kind.changed_fields(opening) else { continue };
        let mut expected = exchange.answer.clone();
        remove_fields(&mut expected, &[VOLATILE, LAG, changed].concat());

        let actual = client.send(&exchange.call()?).await.with_context(|| exchange.path.clone())?;
        ensure!(contains(&actual, &expected), "{}\nexpected: {expected}\nactual: {actual}", exchange.path);
    }
    Ok(())
}

/// Whether `actual` equals `expected` except for additional fields.
pub(crate) fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(name, expected)| actual.get(name).is_some_and(|actual| contains(actual, expected))),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(actual, expected)| contains(actual, expected))
        }
        _ => actual == expected,
    }
}

impl Exchange {
    fn call(&self) -> Result<Call> {
        if self.body.is_null() {
            return Ok(Call::get(&self.path));
        }

        let mut call = Call::post(&self.path, &self.body)?;
        for (name, value) in &self.headers {
            call = call.header(name.clone().leak(), value);
        }
        Ok(call)
    }
}

impl Kind {
    /// The fields that may differ, or none if the whole response does.
    fn changed_fields(self, opening: Opening) -> Option<&'static [&'static str]> {
        match (opening, self) {
            (Opening::AtOnce, _) => Some(&[]),
            (_, Self::Transaction) => None,
            (Opening::WeeksLater, Self::Duplicate | Self::Queue | Self::Jobs) => None,
            (Opening::Restored, Self::Queue) => Some(PROGRESS),
            _ => Some(ENDS),
        }
    }
}

fn remove_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.values_mut().for_each(|field| remove_fields(field, names));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| remove_fields(item, names)),
        _ => {}
    }
}
