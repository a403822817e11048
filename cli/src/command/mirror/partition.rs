//! Copies one partition: while a chunk is appended, the next one is fetched.

use std::time::Instant;

use anyhow::{Context, ensure};
use carnax::append::AtomicAppendResponse;
use carnax::raw::{FetchRequest, FetchResponse};
use carnax::{Client, ErrorCode, Offset, PartitionIndex, RequestError};

use super::batches::{Prepared, prepare};
use super::destination::TopicPair;
use super::meter::Meter;
use super::offset_map::{OffsetMap, Span};
use super::progress;

/// The size of a fetch and an append. A fetch can return one more batch, which still fits into a request.
const CHUNK_BYTES: u64 = 4 * 1024 * 1024;

/// What the copies of all partitions share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Copier<'a> {
    pub(super) source: &'a Client,
    pub(super) destination: &'a Client,
    pub(super) meter: &'a Meter,
    /// When to continue with other partitions, even if this one has more records.
    pub(super) deadline: Option<Instant>,
    /// Whether to continue after records that were deleted before they were copied.
    pub(super) skip_deleted: bool,
}

#[derive(Debug)]
pub(super) struct PartitionCopy {
    pub(super) partition: PartitionIndex,
    /// The next offset to read in the source.
    pub(super) position: Offset,
    /// The high watermark in the destination, or less if other producers write there.
    pub(super) destination_end: Offset,
    pub(super) offsets: OffsetMap,
}

/// Fetched records, ready to be appended.
struct Chunk {
    /// None if the source has only gaps at this position.
    prepared: Option<Prepared>,
    next_offset: Offset,
}

struct Appended {
    /// The stored span. It ends too early if other producers have written since the last append: a consumer can then get
    /// records again, and the next append starts a new span.
    span: Span,
    destination_end: Offset,
}

impl PartitionCopy {
    /// Copies the records before `end`, and possibly some later ones. If the future is dropped, the last append may still
    /// be stored.
    pub(super) async fn copy(
        &mut self,
        copier: Copier<'_>,
        topic: &TopicPair,
        end: Offset,
    ) -> anyhow::Result<()> {
        let mut chunk = self.fetch(copier, topic, self.position).await?;
        loop {
            let next_offset = chunk.next_offset;
            let is_late = copier.deadline.is_some_and(|deadline| Instant::now() >= deadline);
            let fetch_next = async {
                match next_offset < end && !is_late {
                    true => self.fetch(copier, topic, next_offset).await.map(Some),
                    false => Ok(None),
                }
            };
            // A failed fetch must not cancel the append: the source may no longer have its records.
            let (appended, next) = tokio::join!(self.append(copier, topic, chunk.prepared), fetch_next);
            if let Some(Appended { span, destination_end }) = appended? {
                self.destination_end = destination_end;
                self.offsets.put(span);
            }
            copier.meter.advance(next_offset.since(self.position));
            self.position = next_offset;
            match next? {
                Some(next) => chunk = next,
                None => return self.store_position(copier, topic).await,
            }
        }
    }

    /// Stores a position after offsets without records, so that they do not count as missing when they are deleted.
    async fn store_position(&mut self, copier: Copier<'_>, topic: &TopicPair) -> anyhow::Result<()> {
        if self.offsets.end().unwrap_or(Offset::ZERO) < self.position {
            let span = Span::empty(self.position, self.destination_end);
            let progress = progress::encode(&topic.name, topic.route(self.partition), span.clone())?;
            topic.append(copier.destination, None, progress).await?;
            self.offsets.put(span);
        }
        Ok(())
    }

    async fn fetch(&self, copier: Copier<'_>, topic: &TopicPair, position: Offset) -> anyhow::Result<Chunk> {
        let mut request = FetchRequest::new(self.partition, position);
        request.max_bytes = CHUNK_BYTES;
        request.topic_id = Some(topic.source_id);
        let raw = copier.source.raw();
        let mut result = raw.fetch(topic.name.as_str(), &request).await;
        while let Some(log_start) = result.as_ref().err().and_then(log_start_above) {
            let (name, partition, last) = (&topic.name, self.partition, log_start.0.saturating_sub(1));
            let missing = format!(
                "offsets {} to {last} of {name}/{partition} were deleted in the source before they were copied",
                request.offset
            );
            ensure!(copier.skip_deleted, "{missing}; continue without them with --skip-deleted");
            copier.meter.message(&format!("warning: {missing}"));
            request.offset = log_start;
            result = raw.fetch(topic.name.as_str(), &request).await;
        }
        let at = || format!("cannot read {}/{} at offset {}", topic.name, self.partition, request.offset);
        let FetchResponse { batches, next_offset, caught_up, .. } = result.with_context(at)?;
        ensure!(next_offset > request.offset || caught_up, "{}: no records before the end", at());
        let prepared = prepare(&batches, request.offset, topic.batch_bytes_max()).with_context(at)?;
        Ok(Chunk { prepared, next_offset })
    }

    /// Appends records together with the progress.
    async fn append(
        &self,
        copier: Copier<'_>,
        topic: &TopicPair,
        prepared: Option<Prepared>,
    ) -> anyhow::Result<Option<Appended>> {
        let Some(Prepared { batches, records, source }) = prepared else { return Ok(None) };
        let destination = self.destination_end..Offset(self.destination_end.0 + records);
        let span = self.offsets.extended(Span { source, destination });
        let progress = progress::encode(&topic.name, topic.route(self.partition), span.clone())?;
        let bytes = batches.len();
        let appended = topic.append(copier.destination, Some((self.partition, batches)), progress).await?;
        copier.meter.add(records, bytes);
        let destination_end = end_of(&appended, topic, self.partition).unwrap_or(span.destination.end);
        Ok(Some(Appended { span, destination_end }))
    }
}

/// The log start, if it is the reason of a failed fetch.
fn log_start_above(error: &RequestError) -> Option<Offset> {
    error.problem().filter(|_| error.is(ErrorCode::OffsetBelowLogStart))?.facts.log_start_offset
}

/// One past the appended records of a partition.
fn end_of(appended: &AtomicAppendResponse, topic: &TopicPair, partition: PartitionIndex) -> Option<Offset> {
    let mut results = appended.results.iter();
    let result =
        results.find(|result| result.topic_id == topic.destination_id && result.partition == partition)?;
    Some(Offset(result.base_offset.0 + u64::from(result.count)))
}
