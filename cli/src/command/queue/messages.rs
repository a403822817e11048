//! `carnax queue receive` and `carnax queue settle`: one request each, for trying a queue by hand.

use std::time::Duration;

use anyhow::ensure;
use carnax::queue::SettleResult;
use carnax::{Client, ReceivedMessage};
use carnax_core::json_record::StoredRecord;
use carnax_platform::quantity;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};

use crate::output::{Output, message, or_dash, printable, table};
use crate::records::Encoding;
use crate::words::counted;

#[derive(Debug, Args)]
pub(crate) struct Receive {
    /// Name of the queue
    queue: String,
    /// Lease at most this many messages, up to 1000
    #[arg(long, value_name = "N", default_value = "1")]
    max: u32,
    /// Wait this many seconds for the first message, up to 30
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = quantity::seconds)]
    wait: Duration,
    /// Lease the messages for this many seconds [default: lease.ms of the queue]
    #[arg(long, value_name = "SECONDS", value_parser = quantity::seconds)]
    lease: Option<Duration>,
    /// Set the encoding of keys and values (JSON output)
    #[arg(long, value_enum, default_value = "text")]
    encoding: Encoding,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("receipts").required(true).multiple(true))]
pub(crate) struct Settle {
    /// Name of the queue
    queue: String,
    /// Acknowledge a message as finished; repeatable
    #[arg(long, value_name = "RECEIPT", group = "receipts", allow_hyphen_values = true)]
    ack: Vec<String>,
    /// Return a message for another delivery; repeatable
    #[arg(long, value_name = "RECEIPT", group = "receipts", allow_hyphen_values = true)]
    release: Vec<String>,
    /// Renew the lease of a message; repeatable
    #[arg(long, value_name = "RECEIPT", group = "receipts", allow_hyphen_values = true)]
    renew: Vec<String>,
    /// Reject a message, so that it becomes dead; repeatable
    #[arg(long, value_name = "RECEIPT", group = "receipts", allow_hyphen_values = true)]
    reject: Vec<String>,
    /// Return a message without counting its delivery; repeatable
    #[arg(long, value_name = "RECEIPT", group = "receipts", allow_hyphen_values = true)]
    postpone: Vec<String>,
    /// Deliver released and postponed messages after this many seconds [default: 0, or the backoff of the queue after a release]
    #[arg(long, value_name = "SECONDS", value_parser = quantity::seconds)]
    delay: Option<Duration>,
    /// Store this text with released and rejected messages
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
    /// Renew leases for this many seconds [default: lease.ms of the queue]
    #[arg(long, value_name = "SECONDS", value_parser = quantity::seconds)]
    lease: Option<Duration>,
}

impl Receive {
    pub(super) async fn run(self, client: &Client, out: &mut Output) -> anyhow::Result<()> {
        let mut receive = client.queue(&self.queue).receive().max(self.max).wait(self.wait);
        if let Some(lease) = self.lease {
            receive = receive.lease(lease);
        }
        let messages = receive.send().await?.messages;
        if out.is_json() {
            for message in &messages {
                out.bytes(&line(message, self.encoding))?;
            }
        } else if messages.is_empty() {
            message(&format!("queue {} has no message to deliver", self.queue));
        } else {
            let heading = ["receipt", "deliveries", "topic", "partition", "offset", "key", "value"];
            out.bytes(table(&heading, messages.iter().map(row)).as_bytes())?;
        }
        Ok(())
    }
}

impl Settle {
    pub(super) async fn run(self, client: &Client, out: &mut Output) -> anyhow::Result<()> {
        let (error, delay) = (self.error.unwrap_or_default(), self.delay);
        let mut settle = client.queue(&self.queue).settle();
        settle = self.ack.iter().fold(settle, carnax::queue::Settle::ack);
        settle = self
            .release
            .iter()
            .fold(settle, |settle, receipt| settle.release_with_error(receipt, delay, &error));
        settle = self.renew.iter().fold(settle, carnax::queue::Settle::renew);
        settle = self.reject.iter().fold(settle, |settle, receipt| settle.reject_with_error(receipt, &error));
        settle = self
            .postpone
            .iter()
            .fold(settle, |settle, receipt| settle.postpone(receipt, delay.unwrap_or_default()));
        if let Some(lease) = self.lease {
            settle = settle.lease(lease);
        }
        let results = settle.send().await?.results;
        out.list(&["receipt", "result"], &results, |settled| {
            let result = match settled.result {
                SettleResult::Done => "done",
                SettleResult::LeaseLost => "lease_lost",
            };
            vec![settled.receipt.clone(), result.to_owned()]
        })?;
        out.flush()?;
        let lost = results.iter().filter(|settled| settled.result == SettleResult::LeaseLost).count();
        ensure!(
            lost == 0,
            "{lost} of {} not settled: the receipt is wrong, or its lease has ended",
            counted(results.len(), "message")
        );
        Ok(())
    }
}

fn line(message: &ReceivedMessage, encoding: Encoding) -> Vec<u8> {
    let stored = StoredRecord {
        topic: Some(&message.topic),
        partition: Some(message.partition),
        offset: message.offset,
        timestamp: message.timestamp,
        key: message.key.as_deref(),
        value: message.value.as_deref(),
        headers: &message.headers,
    };
    json_line(&json!({ "receipt": message.receipt, "deliveries": message.deliveries }), &stored, encoding)
}

/// A record as `carnax consume` prints it, after the fields of an object.
pub(super) fn json_line(fields: &Value, stored: &StoredRecord<'_>, encoding: Encoding) -> Vec<u8> {
    let (fields, mut record) = (fields.to_string().into_bytes(), Vec::new());
    stored.write(&mut record, encoding.into());
    [&fields[..fields.len() - 1], b",", &record[1..], b"\n"].concat()
}

fn row(message: &ReceivedMessage) -> Vec<String> {
    vec![
        message.receipt.clone(),
        message.deliveries.to_string(),
        message.topic.to_string(),
        message.partition.to_string(),
        message.offset.to_string(),
        or_dash(message.key.as_deref().map(one_line)),
        or_dash(message.value.as_deref().map(one_line)),
    ]
}

/// Text with its control characters escaped.
pub(super) fn one_line(bytes: &[u8]) -> String {
    printable(&String::from_utf8_lossy(bytes))
}
