//! What Kafka requires of the records of a partition, in addition to the checks of every append.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::record::{BatchError, BatchHeader, Compression};
use carnax_kafka::KafkaError;

use super::Failure;
use crate::kafka::producer_id::NO_TRANSACTIONS;

/// The first version of Produce with record batches. Earlier ones are for the message formats before Kafka 0.11.
const BATCHES_VERSION: i16 = 3;
/// The first version of Produce that allows zstd.
const ZSTD_VERSION: i16 = 7;
/// The position of the number of the format, in all formats.
const MAGIC_AT: usize = 16;

/// The rules for the partitions of one request.
#[derive(Debug)]
pub(super) struct Rules {
    pub(super) version: i16,
    pub(super) acks: i16,
    /// The limit for the records of all accepted partitions.
    pub(super) bytes_max: u64,
    pub(super) accepted_bytes: u64,
}

impl Rules {
    /// Checks the records of the next partition.
    pub(super) fn check(&mut self, records: &[u8]) -> Result<(), Failure> {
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
        check_batch(version, records)?;
        self.accepted_bytes = bytes;
        Ok(())
    }
}

fn check_batch(version: i16, records: &[u8]) -> Result<(), Failure> {
    if version < BATCHES_VERSION && matches!(records.get(MAGIC_AT), Some(0 | 1)) {
        let detail = "unsupported message format: configure the client for Kafka 0.11 or later";
        return Err(invalid(KafkaError::UnsupportedForMessageFormat, detail));
    }
    let (header, length) = BatchHeader::peek(records).map_err(|error| match error {
        BatchError::TooShort { .. } | BatchError::Magic { magic: ..0 | 3.. } => {
            Problem::new(ErrorCode::CorruptBatch, error)
        }
        error => Problem::new(error.code(), error),
    })?;
    let attributes = header.attributes;
    let (error, detail) = if attributes.is_transactional() {
        (KafkaError::TransactionalIdAuthorizationFailed, NO_TRANSACTIONS)
    } else if version < ZSTD_VERSION && attributes.compression() == Some(Compression::Zstd) {
        (KafkaError::UnsupportedCompressionType, "zstd needs version 7 of Produce or a later one")
    } else if length < records.len() {
        (KafkaError::InvalidRecord, "bytes after the record batch: expected one batch per partition")
    } else if header.base_offset != 0 {
        (KafkaError::InvalidRecord, "invalid base offset of record batch: expected 0")
    } else if attributes.is_log_append_time() {
        (KafkaError::InvalidTimestamp, "invalid timestamp type of record batch: expected CreateTime")
    } else {
        return Ok(());
    };
    Err(invalid(error, detail))
}

fn invalid(error: KafkaError, detail: &str) -> Failure {
    Failure { error, ..Problem::new(ErrorCode::InvalidValue, detail).into() }
}
