//! Finds the records of a key that added partitions have left behind.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::partitioner::partition_of;
use carnax_core::problem::ProblemDocument;
use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::scan::{Base64, Scanner};
use crate::admin::queue::MESSAGES_RESPONSE_BYTES_MAX;
use crate::error::RequestError;
use crate::route::Growth;
use crate::transport::ApiRequest;

const SAMPLE_PARTITIONS_MAX: u32 = 1_000;
const SAMPLE_BYTES: u64 = 1024 * 1024;
const SAMPLE_RECORDS: u32 = 10_000;
/// Added partitions move at least half of all keys, so this many hardly all stay.
const SAMPLE_KEYS_MIN: usize = 8;

#[derive(Deserialize)]
struct Sample {
    partitions: Vec<SampledPartition>,
}

#[derive(Deserialize)]
struct SampledPartition {
    #[serde(default)]
    records: Vec<SampledRecord>,
    #[serde(default)]
    caught_up: bool,
    error: Option<ProblemDocument>,
}

#[derive(Deserialize)]
struct SampledRecord {
    key: Option<Base64>,
}

impl Scanner {
    /// Fails if the key has a value where a lower partition count would put it. Returns false if it has left that open.
    pub(super) async fn check_not_moved(&self, is_empty: bool) -> Result<bool, RequestError> {
        let (routes, count) = (self.client.routes(), self.route.partition_count);
        let growth = match routes.growth(&self.route) {
            Some(known) => known,
            None if count == 1 => Growth::Unchanged,
            None => self.find_growth().await?,
        };
        routes.set_growth(&self.route, growth);
        if growth == Growth::Unchanged || (growth == Growth::Unknown && !is_empty) {
            return Ok(growth == Growth::Unchanged);
        }
        let former: BTreeSet<_> = (1..count).map(|former| partition_of(&self.key, former)).collect();
        for partition in former.into_iter().filter(|partition| *partition != self.partition) {
            let other = Self { partition, ..self.clone() };
            if other.scan(None).await?.last.is_some_and(|record| record.value.is_some()) {
                let detail = format!(
                    "added partitions moved the key from partition {partition}, which has its records, to {}",
                    self.partition
                );
                return Err(self.client.refusal(ErrorCode::StaleRouting, &detail, |document| {
                    document.retryable = false;
                    document.facts.topic = Some(self.topic.to_string());
                    document.facts.partition = Some(self.partition);
                }));
            }
        }
        Ok(true)
    }

    /// Looks at the oldest records of all partitions, and then at more of the first one, which has always existed.
    async fn find_growth(&self) -> Result<Growth, RequestError> {
        let count = self.route.partition_count;
        for partitions in [count.min(SAMPLE_PARTITIONS_MAX), 1] {
            let (mut is_complete, mut has_enough_keys) = (partitions == count, false);
            for (index, sampled) in (0..).zip(self.sample(partitions).await?.partitions) {
                if let Some(problem) = sampled.error {
                    let replace = |document: &mut ProblemDocument| *document = problem;
                    return Err(self.client.refusal(ErrorCode::Unavailable, "", replace));
                }
                let keys: BTreeSet<_> =
                    sampled.records.into_iter().filter_map(|record| Some(record.key?.0)).collect();
                if keys.iter().any(|key| partition_of(key, count) != PartitionIndex(index)) {
                    return Ok(Growth::Grown);
                }
                is_complete &= sampled.caught_up;
                has_enough_keys |= index == 0 && keys.len() >= SAMPLE_KEYS_MIN;
            }
            if is_complete || has_enough_keys {
                return Ok(Growth::Unchanged);
            }
        }
        Ok(Growth::Unknown)
    }

    async fn sample(&self, partitions: u32) -> Result<Sample, RequestError> {
        let (topic, topic_id) = (&self.topic, self.route.topic_id);
        let position = |partition| json!({ "topic": topic, "topic_id": topic_id, "partition": partition, "at": "earliest" });
        let positions: Vec<_> = (0..partitions).map(position).collect();
        let body =
            json!({ "partitions": positions, "max_bytes": SAMPLE_BYTES, "max_records": SAMPLE_RECORDS });
        let mut request = ApiRequest::new(Method::POST, "/v1/fetch?encoding=base64").json(&body)?;
        request.response_bytes_max = MESSAGES_RESPONSE_BYTES_MAX;
        Box::pin(self.client.execute(&request, self.client.operation(true))).await?.json()
    }
}
