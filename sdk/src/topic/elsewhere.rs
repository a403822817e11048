//! Finds the values of a key in other partitions, where another client or added partitions have left them.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::partitioner::{MOVED_TO_HEADER, moved_to};
use serde::Deserialize;

use super::scan::Scanner;
use crate::consumer::ConsumedRecord;
use crate::error::{RequestError, blame_older_server};

/// For each other partition, an offset before which the key has no value.
pub(super) type Searched = BTreeMap<PartitionIndex, Offset>;

/// For each other partition, an offset before which a search has accounted for all records of the key.
#[derive(Debug, Default)]
pub(super) struct Known(BTreeMap<PartitionIndex, Offset>);

#[derive(Deserialize)]
struct Place {
    partition: PartitionIndex,
    high_watermark: Offset,
    other_partitions: Option<Vec<OtherPartition>>,
    newest_from: Option<Offset>,
}

/// Offsets that may have a value of the key.
#[derive(Deserialize)]
struct OtherPartition {
    partition: PartitionIndex,
    from: Offset,
    until: Offset,
}

impl Scanner {
    /// Fails if another partition has a value of the key or deletes it, unless the record at `last` is known to be newer.
    pub(super) async fn search_elsewhere(
        &self,
        last: Option<Offset>,
        searched: &mut Searched,
    ) -> Result<Known, RequestError> {
        let (place, others) = self.locate().await?;
        let known = Known(others.iter().map(|other| (other.partition, other.until)).collect());
        if place.newest_from.is_some() && last >= place.newest_from {
            return Ok(known);
        }

        for OtherPartition { partition, from, until } in others {
            let from = searched.get(&partition).map_or(from, |searched| from.max(*searched));
            if from >= until {
                continue;
            }

            let scanned = Self { partition, ..self.clone() }.scan(Some(from)).await?;
            if let Some(record) = scanned.last
                && (record.value.is_some() || self.deletes_own_value(&record, place.newest_from).await?)
            {
                return Err(self.found_in(partition, place.high_watermark));
            }
            searched.insert(partition, scanned.end);
        }
        Ok(known)
    }

    /// After an append, fails if the key has got a record in another partition since a search.
    pub(super) async fn search_added(&self, known: &Known) -> Result<(), RequestError> {
        let (_, others) = self.locate().await?;
        for OtherPartition { partition, from, until } in others {
            let from = known.0.get(&partition).map_or(from, |known| from.max(*known));
            let other = Self { partition, ..self.clone() };
            if from < until && other.scan(Some(from)).await?.last.is_some() {
                let detail = format!(
                    "the records are stored, but the key has meanwhile got a record in partition {partition}: read the key again"
                );
                return Err(self.stale_routing(&detail, self.partition));
            }
        }
        Ok(())
    }

    async fn locate(&self) -> Result<(Place, Vec<OtherPartition>), RequestError> {
        let request = self.request("at=latest");
        let mut place: Place =
            Box::pin(self.client.execute(&request, self.client.operation(true))).await?.json()?;
        if place.partition != self.partition {
            return Err(self.moved(self.partition, place.partition));
        }

        let Some(others) = place.other_partitions.take() else {
            let detail = "the response lacks other_partitions";
            return Err(self.client.refusal(ErrorCode::FeatureLevelTooLow, detail, blame_older_server));
        };
        Ok((place, others))
    }

    /// Whether the newest record in the key's own partition is a value that is not known to be newer than a tombstone elsewhere.
    async fn deletes_own_value(
        &self,
        tombstone: &ConsumedRecord,
        newest_from: Option<Offset>,
    ) -> Result<bool, RequestError> {
        let Some(own) = Box::pin(self.scan(None)).await?.last else { return Ok(false) };
        let newer_from = [newest_from, moved_to(&tombstone.headers, self.partition)];
        Ok(own.value.is_some() && newer_from.into_iter().flatten().all(|newer| own.offset < newer))
    }

    /// The error of a handle whose key has moved.
    pub(super) fn moved(&self, from: PartitionIndex, to: PartitionIndex) -> RequestError {
        self.stale_routing(&format!("added partitions moved the key from partition {from} to {to}"), to)
    }

    fn found_in(&self, partition: PartitionIndex, own_end: Offset) -> RequestError {
        let detail = format!(
            "the key belongs into partition {own}, but has records in partition {partition}: read them, append the current value \
             by key, and then append a tombstone there with the header {MOVED_TO_HEADER}={own}:{own_end}; partitions were added, \
             or a producer assigns keys in another way (librdkafka without partitioner=murmur2_random)",
            own = self.partition
        );
        self.stale_routing(&detail, self.partition)
    }

    fn stale_routing(&self, detail: &str, partition: PartitionIndex) -> RequestError {
        self.client.refusal(ErrorCode::StaleRouting, detail, |document| {
            document.retryable = false;
            document.facts.topic = Some(self.topic.to_string());
            document.facts.partition = Some(partition);
        })
    }
}
