//! What Kafka requires of the records of a partition, in addition to the checks of every append.

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::TransactionalId;
use carnax_core::problem::Problem;
use carnax_core::record::{BatchError, BatchHeader, Compression, MessageFormat, message_set_to_batch};
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_kafka::{ApiKey, KafkaError};
use carnax_rpc::UnitTransaction;

use super::Failure;
use crate::error;

/// The first version of Produce with record batches. Earlier ones are for the message formats before Kafka 0.11.
const BATCHES_VERSION: i16 = 3;
/// The first version of Produce that allows zstd.
const ZSTD_VERSION: i16 = 7;
/// The first version of Produce that adds its partitions to the transaction.
const ADDS_VERSION: i16 = 12;

/// The rules for the partitions of one request.
#[derive(Debug)]
pub(super) struct Rules {
    version: i16,
    acks: i16,
    /// The transactional id of the request, or why it cannot be used.
    transactional_id: Option<Result<TransactionalId, Problem>>,
    /// The limit for the records of all accepted partitions.
    bytes_max: u64,
    accepted_bytes: u64,
    /// What messages may still decompress to.
    decompressed_bytes_left: usize,
    /// The size of the batches that were made of messages, which is in addition to that of the request.
    pub(super) converted_bytes: usize,
}

impl Rules {
    pub(super) fn new(
        version: i16,
        acks: i16,
        transactional_id: Option<Result<TransactionalId, Problem>>,
        bytes_max: u64,
    ) -> Self {
        Self {
            version,
            acks,
            transactional_id,
            bytes_max,
            accepted_bytes: 0,
            decompressed_bytes_left: limits::BATCH_DECOMPRESSED_BYTES_MAX,
            converted_bytes: 0,
        }
    }

    /// Checks the records of the next partition, and returns them as one batch, with its transaction.
    pub(super) fn check(&mut self, mut records: Bytes) -> Result<(Bytes, Option<UnitTransaction>), Failure> {
        let Self { version, acks, bytes_max, .. } = *self;
        if !(-1..=1).contains(&acks) {
            let detail = format!("invalid acks {acks}: expected -1, 0 or 1");
            return Err(invalid(KafkaError::InvalidRequiredAcks, &detail));
        }
        let bytes = self.accepted_bytes + records.len() as u64;
        if bytes > bytes_max {
            let detail = format!("append too large: {bytes} bytes, limit {bytes_max} (--body-bytes-max)");
            return Err(Problem::new(ErrorCode::TooLarge, detail).into());
        }
        if version < BATCHES_VERSION && MessageFormat::of(&records).is_some() {
            let converted = run_blocking(|| message_set_to_batch(records, &mut self.decompressed_bytes_left));
            records = converted.map_err(|error| Problem::new(error.code(), error))?;
            self.converted_bytes += records.len();
        }
        let header = check_batch(version, &records)?;
        let transaction =
            if header.attributes.is_transactional() { Some(self.transaction(&header)?) } else { None };
        self.accepted_bytes += records.len() as u64;
        Ok((records, transaction))
    }

    fn transaction(&self, header: &BatchHeader) -> Result<UnitTransaction, Failure> {
        match self.transactional_id.clone() {
            None => Err(invalid(
                KafkaError::TransactionalIdAuthorizationFailed,
                "transactional batch in a request without a transactional id",
            )),
            Some(Err(problem)) if problem.code.retryable() => Err(problem.into()),
            Some(Err(problem)) => {
                let error = error::transaction(problem.code, ApiKey::Produce, self.version);
                Err(Failure { error, ..problem.into() })
            }
            Some(Ok(_)) if header.producer_id < 0 => {
                Err(invalid(KafkaError::InvalidRecord, "transactional batch without a producer id"))
            }
            Some(Ok(id)) => Ok(UnitTransaction { id, adds: self.version >= ADDS_VERSION }),
        }
    }
}

fn check_batch(version: i16, records: &[u8]) -> Result<BatchHeader, Failure> {
    let (header, length) = BatchHeader::peek(records).map_err(|error| match error {
        BatchError::TooShort { .. } | BatchError::Magic { magic: ..0 | 3.. } => {
            Problem::new(ErrorCode::CorruptBatch, error)
        }
        error => Problem::new(error.code(), error),
    })?;
    let attributes = header.attributes;
    let (error, detail) = if version < ZSTD_VERSION && attributes.compression() == Some(Compression::Zstd) {
        (KafkaError::UnsupportedCompressionType, "zstd needs version 7 of Produce or a later one")
    } else if length < records.len() {
        (KafkaError::InvalidRecord, "bytes after the record batch: expected one batch per partition")
    } else if header.base_offset != 0 {
        (KafkaError::InvalidRecord, "invalid base offset of record batch: expected 0")
    } else if attributes.is_log_append_time() {
        (KafkaError::InvalidTimestamp, "invalid timestamp type of record batch: expected CreateTime")
    } else {
        return Ok(header);
    };
    Err(invalid(error, detail))
}

fn invalid(error: KafkaError, detail: &str) -> Failure {
    Failure { error, ..Problem::new(ErrorCode::InvalidValue, detail).into() }
}
