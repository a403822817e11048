//! Gives records the times in their lines, and says once what a user may not expect of them.

use std::time::Duration;

use carnax::{Client, Record};
use carnax_core::topic::{TimestampType, TopicConfig};

use crate::clock::now;
use crate::output::message;
use crate::records::{FieldTime, TimeOptions};

pub(super) struct Times {
    options: TimeOptions,
    /// The retention of the topic; `None` once an older record has been reported.
    retention: Option<Duration>,
    has_noted_utc: bool,
}

impl Times {
    pub(super) async fn new(options: TimeOptions, client: &Client, topic: &str) -> anyhow::Result<Self> {
        let mut retention = None;
        if options.timestamp_field.is_some() {
            let mut entries = client.admin().topic_details(topic).await?.config;
            entries.retain(|name, _| {
                ["cleanup.policy", "message.timestamp.type", "retention.ms"].contains(&name.as_str())
            });
            let config = TopicConfig::from_entries(&entries)?;
            anyhow::ensure!(
                config.timestamp_type != TimestampType::LogAppendTime,
                "--timestamp-field has no effect: topic {topic} has message.timestamp.type=LogAppendTime"
            );
            retention = config.retention.filter(|_| config.cleanup_delete);
        }
        Ok(Self { options, retention, has_noted_utc: false })
    }

    pub(super) fn stamp(&mut self, record: Record, number: u64, line: &[u8]) -> anyhow::Result<Record> {
        let now = now();
        let Some(FieldTime { time, assumes_utc }) = self.options.read(line, now)? else { return Ok(record) };
        if assumes_utc && !std::mem::replace(&mut self.has_noted_utc, true) {
            message(&format!(
                "note: line {number} has no time zone; such times are read as UTC, unless --timestamp-offset is set"
            ));
        }
        if self.retention.take_if(|retention| now.since(time) > *retention).is_some() {
            message(&format!(
                "warning: line {number} is older than retention.ms; such records are deleted in five minutes, unless you set retention.ms=-1"
            ));
        }
        Ok(record.with_timestamp(time))
    }
}
