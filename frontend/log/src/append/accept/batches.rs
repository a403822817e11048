//! Reads the record batches of a request and checks every record, so that all clients can read what is stored.
//!
//! Design: `docs/dev/design/append.md`.

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_core::record::{Batch, BatchError, BatchHeader, Compression, ContentHash};
use carnax_core::segment::CHUNK_BYTES_MIN;
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::{INLINE_BYTES_MAX, run_blocking};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::keys::KeyModulus;

use super::timestamp::check_range;
use super::values::check_batches;
use crate::append::key_fit::KeyFit;
use crate::append::writer::Batching;

/// Memory of a batch besides its bytes, from its parsing to the footer of its segment.
const BATCH_MEMORY_BYTES: usize = 400;
/// A compressed batch counts with at least this size, because its decoder takes time to start.
const COMPRESSED_BATCH_BYTES_MIN: usize = 4 * 1024;
/// A typical compression ratio, to decide whether a request needs a blocking task.
const EXPECTED_RATIO: usize = 4;
/// Records without a key whose positions are reported, per request.
const POSITIONS_MAX: usize = 10_000;
/// Bytes that repairs may add to a request.
const GROWTH_MAX: usize = limits::BATCH_BYTES_MAX;

/// Concatenated batches for one partition, as a client sent them.
#[derive(Debug)]
pub(crate) struct SentBatches {
    pub(crate) partition: PartitionIndex,
    pub(crate) bytes: Bytes,
    /// Whether the positions of records without a key are needed.
    pub(crate) lists_missing_keys: bool,
}

/// The valid batches for one partition.
#[derive(Debug)]
pub struct ValidBatches {
    pub partition: PartitionIndex,
    pub batches: Vec<Batch>,
    /// The positions of the first records without a key, counted over all batches, if they were requested.
    pub(crate) missing_keys: Vec<i32>,
    /// The smallest timestamp of each batch.
    min_timestamps: Vec<Option<Timestamp>>,
    /// The size of the largest batch after decompression.
    record_bytes_max: usize,
    pub(super) has_delivery_times: bool,
    /// The hash covers only the batches of idempotent producers.
    pub(super) content: ContentHash,
    has_all_keys: bool,
    key_fit: KeyFit,
    /// The bytes that repairs have added.
    growth: usize,
}

/// Checks and repairs all batches of a request; returns a result for each partition.
///
/// If one batch is repaired, all are copied, so that the caller frees the request by dropping it.
pub(crate) fn read_batches(request: &[SentBatches]) -> Vec<Result<ValidBatches, Problem>> {
    let expected_bytes = |sent: &SentBatches| {
        let is_compressed =
            BatchHeader::peek(&sent.bytes).is_ok_and(|(header, _)| header.attributes.codec() != 0);
        sent.bytes.len() * if is_compressed { EXPECTED_RATIO } else { 1 }
    };
    if request.iter().map(expected_bytes).sum::<usize>() <= INLINE_BYTES_MAX {
        let mut reader = BatchReader::new(INLINE_BYTES_MAX);
        let results = reader.read_all(request);
        if !reader.is_exhausted {
            return results;
        }
    }
    run_blocking(|| BatchReader::new(limits::REQUEST_DECOMPRESSED_BYTES_MAX).read_all(request))
}

impl ValidBatches {
    /// The memory that the batches need beyond the bytes of the request, without the overhead of the first `counted` ones.
    pub fn extra_memory(&self, counted: usize) -> usize {
        let lengths = self.batches.iter().skip(counted).map(|batch| batch.bytes().len());
        let memory =
            lengths.map(|length| BATCH_MEMORY_BYTES + if length < CHUNK_BYTES_MIN { length } else { 0 });
        self.growth + memory.sum::<usize>()
    }

    pub(super) fn add_to(&self, batching: &mut Batching) {
        self.batches.iter().for_each(|batch| batching.add(batch, self.record_bytes_max));
    }

    /// Checks the batches against the topic configuration: size, timestamps and keys.
    pub(super) fn check(&self, topic: &Topic, log_time: Timestamp) -> Result<(), Problem> {
        self.check_sizes(topic)?;
        self.check_timestamps(topic, log_time)?;
        self.check_keys(topic)?;
        check_batches(topic, &self.batches)
            .map_err(|invalid| invalid.problem.with(|facts| facts.partition = Some(self.partition)))
    }

    pub(super) fn check_sizes(&self, topic: &Topic) -> Result<(), Problem> {
        let lengths = self.batches.iter().map(|batch| batch.bytes().len());
        match lengths.max().filter(|length| *length > topic.message_bytes_max) {
            Some(length) => Err(too_long(topic, &format!("batch of {length} bytes"))),
            None => Ok(()),
        }
    }

    pub(super) fn check_timestamps(&self, topic: &Topic, log_time: Timestamp) -> Result<(), Problem> {
        let partition = self.partition;
        for (index, (batch, min_timestamp)) in self.batches.iter().zip(&self.min_timestamps).enumerate() {
            let subject = format_args!("batch {index} of partition {partition}");
            check_range(topic, subject, *min_timestamp, batch.max_timestamp(), log_time)?;
        }
        Ok(())
    }

    pub(super) fn check_keys(&self, topic: &Topic) -> Result<(), Problem> {
        if topic.compacted && !self.has_all_keys {
            return Err(no_key(topic));
        }
        self.key_fit.check(topic, self.partition)
    }

    pub(super) fn key_modulus(&self, topic: &Topic) -> KeyModulus {
        self.key_fit.modulus(topic.partition_count)
    }
}

/// Reads the batches of one request.
struct BatchReader {
    /// Decompressed bytes that may still be read.
    bytes_left: usize,
    is_exhausted: bool,
    positions_left: usize,
    growth_left: usize,
    has_repaired: bool,
}

impl BatchReader {
    fn new(bytes_max: usize) -> Self {
        Self {
            bytes_left: bytes_max,
            is_exhausted: false,
            positions_left: POSITIONS_MAX,
            growth_left: GROWTH_MAX,
            has_repaired: false,
        }
    }

    fn read_all(&mut self, request: &[SentBatches]) -> Vec<Result<ValidBatches, Problem>> {
        let mut results: Vec<_> = request.iter().map(|sent| self.read_partition(sent)).collect();
        if self.has_repaired {
            for batch in results.iter_mut().flatten().flat_map(|valid| &mut valid.batches) {
                let copy = Batch::parse_next(&mut Bytes::copy_from_slice(batch.bytes()));
                *batch = copy.ok().flatten().expect("a copy of a batch is valid");
            }
        }
        results
    }

    fn read_partition(&mut self, sent: &SentBatches) -> Result<ValidBatches, Problem> {
        let partition = sent.partition;
        let mut valid = ValidBatches {
            partition,
            batches: Vec::new(),
            missing_keys: Vec::new(),
            min_timestamps: Vec::new(),
            record_bytes_max: 0,
            has_delivery_times: false,
            content: ContentHash::default(),
            has_all_keys: true,
            key_fit: KeyFit::default(),
            growth: 0,
        };
        let (mut at, mut position) = (0, 0);
        for (index, batch) in split(sent)?.into_iter().enumerate() {
            let (bytes, records) = (batch.bytes().len(), batch.offset_count());
            let first_position = sent.lists_missing_keys.then_some(position);
            let added = self.add_batch(batch, first_position, &mut valid);
            added.map_err(|problem| in_batch(problem, partition, index, at))?;
            at += bytes;
            position += records;
        }
        Ok(valid)
    }

    /// Checks the records of a batch, and adds it or its repaired copy to `valid`.
    fn add_batch(
        &mut self,
        batch: Batch,
        first_position: Option<u32>,
        valid: &mut ValidBatches,
    ) -> Result<(), Problem> {
        let is_compressed = batch.compression() != Ok(Compression::None);
        let bytes_max = self.bytes_left.min(limits::BATCH_DECOMPRESSED_BYTES_MAX);
        let without_key = |index: u32| {
            valid.has_all_keys = false;
            if let Some(first) = first_position.filter(|_| self.positions_left > 0) {
                self.positions_left -= 1;
                valid.missing_keys.extend(i32::try_from(first + index).ok());
            }
        };
        let inspected = batch.inspect_keys(
            bytes_max,
            without_key,
            |key| valid.key_fit.add(key, valid.partition),
            &mut valid.has_delivery_times,
            (batch.header().producer_id >= 0).then_some(&mut valid.content),
        );
        // After an error, the bytes that were decompressed are unknown.
        let bytes = match &inspected {
            Ok(inspection) if is_compressed => inspection.bytes.max(COMPRESSED_BATCH_BYTES_MIN),
            Err(_) if is_compressed => bytes_max,
            Ok(_) | Err(_) => batch.bytes().len(),
        };
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        let inspection = inspected.map_err(|error| match error {
            BatchError::DecompressedTooLong if bytes_max < limits::BATCH_DECOMPRESSED_BYTES_MAX => {
                self.is_exhausted = true;
                too_large("append too large after decompression", limits::REQUEST_DECOMPRESSED_BYTES_MAX)
            }
            error => invalid(error),
        })?;
        if inspection.headers_max > limits::RECORD_HEADERS_MAX {
            let what = format!("too many record headers ({})", inspection.headers_max);
            return Err(too_large(&what, limits::RECORD_HEADERS_MAX));
        }
        let repaired = batch.repaired(&inspection).map_err(invalid)?;
        if let Some(repaired) = &repaired {
            self.has_repaired = true;
            // Records that are encoded again may compress less well.
            let growth = repaired.bytes().len().saturating_sub(batch.bytes().len());
            let left = self.growth_left.checked_sub(growth);
            self.growth_left =
                left.ok_or_else(|| too_large("too many bytes added by repairs", GROWTH_MAX))?;
            valid.growth += growth;
        }
        valid.batches.push(repaired.unwrap_or(batch));
        valid.min_timestamps.push(inspection.min_timestamp);
        valid.record_bytes_max = valid.record_bytes_max.max(inspection.bytes);
        Ok(())
    }
}

/// Splits the bytes into batches, and verifies their checksums and headers.
fn split(sent: &SentBatches) -> Result<Vec<Batch>, Problem> {
    let mut rest = sent.bytes.clone();
    let mut batches = Vec::new();
    let mut records: u32 = 0;
    loop {
        let (index, at) = (batches.len(), sent.bytes.len() - rest.len());
        let located = |problem| in_batch(problem, sent.partition, index, at);
        let Some(batch) = Batch::parse_next(&mut rest).map_err(invalid).map_err(located)? else {
            return Ok(batches);
        };
        batch.verify().map_err(invalid).map_err(located)?;
        // The record counts of small compressed batches can be huge.
        let sum = records.checked_add(batch.offset_count());
        records =
            sum.ok_or_else(|| located(too_large("too many records in one append", u32::MAX as usize)))?;
        batches.push(batch);
    }
}

fn in_batch(problem: Problem, partition: PartitionIndex, index: usize, at: usize) -> Problem {
    let detail = format!("batch {index} of partition {partition}, at byte {at}: {}", problem.detail);
    problem.with_detail(detail).with(|facts| facts.partition = Some(partition))
}

fn invalid(error: BatchError) -> Problem {
    Problem::new(error.code(), error)
}

fn too_large(what: &str, limit: usize) -> Problem {
    Problem::new(ErrorCode::TooLarge, format!("{what}: limit {limit}"))
        .with(|facts| facts.limit = Some(limit as u64))
}

pub(super) fn too_long(topic: &Topic, subject: &str) -> Problem {
    let detail = format!(
        "{subject}: limit {} bytes per batch (max.message.bytes of topic {})",
        topic.message_bytes_max, topic.name
    );
    Problem::new(ErrorCode::TooLarge, detail).with_reason(Reason::BatchTooLarge).with(|facts| {
        facts.topic = Some(topic.name.to_string());
        facts.limit = Some(topic.message_bytes_max as u64);
    })
}

pub(super) fn no_key(topic: &Topic) -> Problem {
    let detail = format!("record without a key: required because topic {} is compacted", topic.name);
    Problem::new(ErrorCode::InvalidValue, detail)
        .with_reason(Reason::KeyRequired)
        .with(|facts| facts.topic = Some(topic.name.to_string()))
}
