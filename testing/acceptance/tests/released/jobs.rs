//! Finishes the jobs that a release has left in a queue.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use carnax_acceptance::wait;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::sample::Opening;
use crate::servers::Client;

/// The values of the unfinished jobs of a queue, which reads the topic of the same name.
#[derive(Debug, Deserialize)]
pub(crate) struct Jobs {
    queue: String,
    waiting: Vec<String>,
    /// With their receipts.
    leased: BTreeMap<String, String>,
    scheduled: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Message {
    value: String,
    receipt: String,
}

impl Jobs {
    /// Checks that exactly the due jobs and a new one are delivered, and that they can be acknowledged.
    pub(crate) async fn finish(&self, client: &Client, opening: Opening) -> Result<()> {
        let queue = &self.queue;
        client.append(queue, json!([{"value": "new"}])).await?;

        let mut expected = vec!["new"];
        let mut receipts = Vec::new();
        expected.extend(self.waiting.iter().map(String::as_str));
        if opening == Opening::AtOnce {
            receipts.extend(self.leased.values().cloned());
        } else {
            expected.extend(self.leased.keys().map(String::as_str));
        }
        if opening == Opening::WeeksLater {
            expected.extend(self.scheduled.iter().map(String::as_str));
        }

        let messages = self.receive(client, expected.len()).await?;
        let mut actual: Vec<&str> = messages.iter().map(|message| message.value.as_str()).collect();
        actual.sort_unstable();
        expected.sort_unstable();
        ensure!(actual == expected, "jobs of {queue}: expected {expected:?}, actual {actual:?}");

        receipts.extend(messages.into_iter().map(|message| message.receipt));
        let settled = client.post(&format!("/v1/queues/{queue}/settle"), &json!({"ack": receipts})).await?;
        let results = settled["results"].as_array().context("no results")?;
        ensure!(results.iter().all(|result| result["result"] == "done"), "{queue}: {settled}");

        let counts = client.get(&format!("/v1/queues/{queue}")).await?["counts"].take();
        let scheduled = if opening == Opening::WeeksLater { 0 } else { self.scheduled.len() };
        ensure!(counts["leased"] == 0 && counts["scheduled"] == scheduled, "jobs left in {queue}: {counts}");
        Ok(())
    }

    /// Receives at least `count` jobs, and then all others that are ready.
    async fn receive(&self, client: &Client, count: usize) -> Result<Vec<Message>> {
        let path = format!("/v1/queues/{}/receive", self.queue);
        let request: Value = json!({"max": 100, "lease_ms": 600_000});
        let mut messages = Vec::new();

        wait::for_records(&format!("{count} jobs of {}", self.queue), async || {
            let received: Vec<Message> =
                serde_json::from_value(client.post(&path, &request).await?["messages"].take())?;
            let is_done = received.is_empty() && messages.len() >= count;
            messages.extend(received);
            Ok(is_done.then_some(()))
        })
        .await?;
        Ok(messages)
    }
}
