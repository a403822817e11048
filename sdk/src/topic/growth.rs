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
use crate::transport::ApiRequest;

const SAMPLE_PARTITIONS_MAX: usize = 1_000;
const SAMPLE_BYTES: u64 = 1024 * 1024;
const SAMPLE_RECORDS: u32 = 10_000;
const SAMPLE_REQUESTS_MAX: usize = 8;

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
    /// For a key without records in its partition. Fails if it has some where a lower partition count would put it.
    pub(super) async fn check_not_moved(&self) -> Result<(), RequestError> {
        let (routes, count) = (self.client.routes(), self.route.partition_count);
        let has_grown = match routes.has_grown(&self.route) {
            Some(known) => known,
            None => count > 1 && self.has_misplaced_keys().await?,
        };
        routes.set_has_grown(&self.route, has_grown);
        if !has_grown {
            return Ok(());
        }
        let former: BTreeSet<_> = (1..count).map(|former| partition_of(&self.key, former)).collect();
        for partition in former.into_iter().filter(|partition| *partition != self.partition) {
            let other = Self { partition, ..self.clone() };
            if other.scan(None).await?.last.is_some() {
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
        Ok(())
    }

    /// Looks at the oldest records of each partition.
    async fn has_misplaced_keys(&self) -> Result<bool, RequestError> {
        let count = self.route.partition_count;
        let mut unread: Vec<_> = (0..count).map(PartitionIndex).collect();
        for _ in 0..SAMPLE_REQUESTS_MAX {
            if unread.is_empty() {
                break;
            }
            let partitions: Vec<_> = unread.drain(..unread.len().min(SAMPLE_PARTITIONS_MAX)).collect();
            let sample = self.sample(&partitions).await?;
            for (partition, sampled) in partitions.into_iter().zip(sample.partitions) {
                if let Some(problem) = sampled.error {
                    return Err(self
                        .client
                        .refusal(ErrorCode::Unavailable, "", |document| *document = problem));
                }
                let mut keys = sampled.records.iter().filter_map(|record| record.key.as_ref());
                if keys.any(|key| partition_of(&key.0, count) != partition) {
                    return Ok(true);
                }
                if sampled.records.is_empty() && !sampled.caught_up {
                    unread.push(partition);
                }
            }
        }
        Ok(false)
    }

    async fn sample(&self, partitions: &[PartitionIndex]) -> Result<Sample, RequestError> {
        let (topic, topic_id) = (&self.topic, self.route.topic_id);
        let position = |partition| json!({ "topic": topic, "topic_id": topic_id, "partition": partition, "at": "earliest" });
        let positions: Vec<_> = partitions.iter().map(position).collect();
        let body =
            json!({ "partitions": positions, "max_bytes": SAMPLE_BYTES, "max_records": SAMPLE_RECORDS });
        let mut request = ApiRequest::new(Method::POST, "/v1/fetch?encoding=base64").json(&body)?;
        request.response_bytes_max = MESSAGES_RESPONSE_BYTES_MAX;
        Box::pin(self.client.execute(&request, self.client.operation(true))).await?.json()
    }
}
