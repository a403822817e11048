//! `carnax queue messages`: lists messages without leasing them.

use carnax::admin::{ListedMessage, MessagePosition, MessageState};
use carnax::{Admin, Offset, PartitionIndex};
use carnax_core::json_record::StoredRecord;
use carnax_core::time::Utc;
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use super::messages::{json_line, one_line};
use crate::output::{Output, message, or_dash, table};
use crate::records::Encoding;

pub(super) const HEADING: [&str; 8] =
    ["message", "deliveries", "due", "key", "value", "error", "failed", "id"];
/// The columns without `--wide`, which scripts rely on.
const NARROW_COLUMNS: usize = 6;
/// The longest key or value in the table.
const SHOWN_BYTES_MAX: usize = 60;

#[derive(Debug, Args)]
pub(crate) struct Listing {
    /// Name of the queue
    queue: String,
    /// List the messages in this state
    #[arg(long, value_enum, default_value = "waiting")]
    state: State,
    /// List at most this many messages
    #[arg(long, value_name = "N", default_value = "100")]
    max: usize,
    /// Set the encoding of keys and values (JSON output, which has them in full)
    #[arg(long, value_enum, default_value = "text")]
    encoding: Encoding,
    /// Also show the time of the last failure and the id, which JSON output always has
    #[arg(long)]
    wide: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum State {
    Waiting,
    Scheduled,
    Leased,
    Dead,
}

impl Listing {
    pub(super) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let state = match self.state {
            State::Waiting => MessageState::Waiting,
            State::Scheduled => MessageState::Scheduled,
            State::Leased => MessageState::Leased,
            State::Dead => MessageState::Dead,
        };
        let columns = if self.wide { HEADING.len() } else { NARROW_COLUMNS };
        let (mut rows, mut found, mut after) = (Vec::new(), 0, None);
        loop {
            let page = admin.list_messages(&self.queue, state, after.as_deref()).await?;
            for listed in page.messages.iter().take(self.max - found) {
                if out.is_json() {
                    out.bytes(&line(json!({}), listed, self.encoding))?;
                } else {
                    rows.push(row(listed)[..columns].to_vec());
                }
            }
            found += page.messages.len();
            after = page.next_after;
            if after.is_none() || found > self.max {
                break;
            }
        }
        if !out.is_json() {
            out.bytes(table(&HEADING[..columns], rows).as_bytes())?;
        }
        if found > self.max {
            out.flush()?;
            message("there are more messages: raise --max");
        }
        Ok(())
    }
}

/// Parses the name of a message in the table.
pub(super) fn parse_position(text: &str) -> anyhow::Result<MessagePosition> {
    let [topic, partition, offset] = text.split('/').collect::<Vec<_>>()[..] else {
        anyhow::bail!("expected TOPIC/PARTITION/OFFSET or an id");
    };
    Ok(MessagePosition::new(topic.parse()?, PartitionIndex(partition.parse()?), Offset(offset.parse()?)))
}

pub(super) fn position_name(MessagePosition { topic, partition, offset, .. }: &MessagePosition) -> String {
    format!("{topic}/{partition}/{offset}")
}

/// The JSON of a message, which continues an object.
pub(super) fn line(mut fields: Value, listed: &ListedMessage, encoding: Encoding) -> Vec<u8> {
    let ListedMessage { id, position, deliveries, due_at, failed_at, reason, error, omitted, .. } = listed;
    let record = StoredRecord {
        topic: Some(&position.topic),
        partition: Some(position.partition),
        offset: position.offset,
        timestamp: listed.timestamp,
        key: listed.key.as_deref(),
        value: listed.value.as_deref(),
        headers: &listed.headers,
    };
    for (name, value) in [
        ("id", json!(id)),
        ("deliveries", json!(deliveries)),
        ("due_at", json!(due_at)),
        ("failed_at", json!(failed_at)),
        ("reason", json!(reason)),
        ("error", json!(error)),
        ("omitted", json!(omitted)),
    ] {
        fields[name] = value;
    }
    json_line(&fields, &record, encoding)
}

pub(super) fn row(listed: &ListedMessage) -> Vec<String> {
    let shown = |bytes: &[u8]| match bytes.split_at_checked(SHOWN_BYTES_MAX) {
        Some((start, [_, ..])) => format!("{}…", one_line(start)),
        _ => one_line(bytes),
    };
    vec![
        position_name(&listed.position),
        listed.deliveries.to_string(),
        or_dash(listed.due_at.map(Utc)),
        or_dash(listed.key.as_deref().map(shown)),
        or_dash(listed.omitted.as_ref().map(|why| format!("({why})")).or(listed.value.as_deref().map(shown))),
        or_dash(listed.error.as_ref().or(listed.reason.as_ref()).map(|text| one_line(text.as_bytes()))),
        or_dash(listed.failed_at.map(Utc)),
        listed.id.to_string(),
    ]
}
