//! Reads by key return the newest value of the key, or refuse because keys may have been in other partitions.

use anyhow::{bail, ensure};
use carnax_core::error_code::ErrorCode;
use carnax_core::partitioner::partition_of;
use futures::future::try_join_all;

use super::api;
use super::model::{KEYS, PROFILES, Record, Removal};
use super::user::User;
use crate::clients;
use crate::history::Value;
use crate::http::Call;
use crate::scenario::FRONTENDS;

#[derive(Debug, Clone, Copy)]
enum Read {
    /// None if the key has no records, or ends with a tombstone.
    Newest(Option<Value>),
    Refused,
}

impl User {
    /// Reads all keys of the compacted topic, and one of each other topic.
    pub(super) async fn check_keys(&mut self, topic: &'static str) -> anyhow::Result<()> {
        let mut keys = vec![self.draw_used_key(topic)];
        if topic == PROFILES {
            let records = &self.model.topics[topic].records;
            keys = KEYS.into_iter().filter(|key| records.iter().any(|record| record.key == *key)).collect();
        }

        let reads = if self.random.chance(300) {
            let client = clients::client(&FRONTENDS[..1], self.random.next())?;
            try_join_all(keys.iter().map(|key| read_with_sdk(&client, topic, key))).await?
        } else {
            try_join_all(keys.iter().map(|key| read_over_http(topic, key))).await?
        };

        for (key, read) in keys.iter().zip(reads) {
            if self.judge_read(topic, key, read).is_err() {
                // Maintenance may have removed the record since the last fetch.
                self.check_log(topic).await?;
                self.judge_read(topic, key, read)?;
            }
            self.count(if matches!(read, Read::Refused) { "reads by key refused" } else { "reads by key" });
        }
        Ok(())
    }

    fn judge_read(&self, name: &str, key: &str, read: Read) -> anyhow::Result<()> {
        let topic = &self.model.topics[name];
        let newest = topic.history(key).next_back();
        match read {
            Read::Refused => {
                let is_stray = |record: &Record| {
                    record.partition != partition_of(record.key.as_bytes(), topic.plan.partitions).0
                };
                ensure!(
                    topic.has_grown || topic.records.iter().any(is_stray),
                    "refused: the read of key {key} of {name}, whose keys have always been in their partitions"
                );
            }
            Read::Newest(None) => {
                let stored = newest.filter(|record| record.value.is_some() && record.removal.is_none());
                ensure!(stored.is_none(), "record lost: a read of key {key} of {name} lacks {stored:?}");
            }
            Read::Newest(value) => {
                let is_known = topic.history(key).any(|record| record.value == value);
                let Some(newest) = newest.filter(|_| is_known) else {
                    bail!("erased data returned: key {key} of {name} has the value {value:?}")
                };
                // A trim names records, not keys.
                ensure!(
                    newest.value == value || newest.removal == Some(Removal::Trimmed),
                    "old value returned: key {key} of {name} has the value {value:?} after {newest:?}"
                );
            }
        }
        Ok(())
    }
}

async fn read_with_sdk(client: &carnax::Client, topic: &str, key: &str) -> anyhow::Result<Read> {
    match Box::pin(client.topic(topic).key(key).latest()).await {
        Ok(record) => {
            let value = record.and_then(|record| record.value).map(|text| api::decode_value(&text));
            Ok(Read::Newest(value.transpose()?))
        }
        Err(error) if error.is(ErrorCode::StaleRouting) || error.is(ErrorCode::Conflict) => Ok(Read::Refused),
        Err(error) => bail!("refused: the read of key {key} of {topic}: {error}"),
    }
}

async fn read_over_http(topic: &str, key: &str) -> anyhow::Result<Read> {
    let mut start = "at=earliest".to_owned();
    let mut newest = None;
    loop {
        let call = Call::get(format!("/v1/topics/{topic}/key?key={key}&{start}"));
        let response = match api::try_send(&call).await? {
            Ok(response) => response,
            Err(problem) if problem.status == 409 => return Ok(Read::Refused),
            Err(problem) => bail!("refused: {call}: {}", problem.detail),
        };

        if let Some(record) = api::items(&response, "records")?.last() {
            newest = api::value(record)?;
        }
        if response["caught_up"] == true {
            return Ok(Read::Newest(newest));
        }
        start = format!("offset={}", response["next_offset"]);
    }
}
