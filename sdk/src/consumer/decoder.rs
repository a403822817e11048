//! Decodes the records of a chunk, one batch at a time.

use carnax_core::offset::Offset;
use carnax_core::record::{Batch, RecordStream};

use super::chunk::{Chunk, Source, base_offset, end_offset};
use super::error::ConsumeError;
use super::record::ConsumedRecord;

#[derive(Debug)]
pub(super) struct ChunkDecoder {
    chunk: Chunk,
    batch: Option<BatchDecoder>,
}

#[derive(Debug)]
struct BatchDecoder {
    records: RecordStream,
    base_offset: Offset,
    end_offset: Offset,
}

impl ChunkDecoder {
    pub(super) fn new(chunk: Chunk) -> Self {
        Self { chunk, batch: None }
    }

    pub(super) fn source(&self) -> &Source {
        &self.chunk.source
    }

    pub(super) fn next_offset(&self) -> Offset {
        self.chunk.next_offset
    }

    pub(super) fn is_failure_next(&self) -> bool {
        self.batch.is_none() && self.chunk.batches.is_empty() && self.chunk.failure.is_some()
    }

    /// Returns the next record at or after `position`, or none at the end of the chunk.
    pub(super) fn next(&mut self, position: Offset) -> Option<Result<ConsumedRecord, ConsumeError>> {
        let source = &self.chunk.source;
        loop {
            let Some(batch) = &mut self.batch else {
                let Some(batch) = self.chunk.batches.pop_front() else {
                    return self.chunk.failure.take().map(Err);
                };
                match BatchDecoder::new(&batch, source, position) {
                    Ok(decoder) => self.batch = Some(decoder),
                    Err(error) => return Some(Err(error)),
                }
                continue;
            };
            match batch.records.next() {
                None => self.batch = None,
                Some(Err(error)) => {
                    let offset = position.max(batch.base_offset);
                    return Some(Err(source.damaged(offset, batch.end_offset, &error)));
                }
                Some(Ok(record)) => {
                    let offset = Offset(batch.base_offset.0 + u64::from(record.offset_delta));
                    if offset >= position {
                        return Some(Ok(ConsumedRecord {
                            topic: source.topic.clone(),
                            partition: source.id.partition,
                            offset,
                            timestamp: record.timestamp,
                            key: record.key,
                            value: record.value,
                            headers: record.headers,
                        }));
                    }
                }
            }
        }
    }
}

impl BatchDecoder {
    fn new(batch: &Batch, source: &Source, position: Offset) -> Result<Self, ConsumeError> {
        let base_offset = base_offset(batch);
        let end_offset = end_offset(batch);
        match batch.record_stream() {
            Ok(records) => Ok(Self { records, base_offset, end_offset }),
            Err(error) => Err(source.damaged(position.max(base_offset), end_offset, &error)),
        }
    }
}
