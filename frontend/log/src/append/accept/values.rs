//! Validates values against registered schemas, and encodes them. Topics without rules cost nothing here.

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::record::{Batch, BatchError};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_schema::VALUE_HEADER;

use crate::append::json_body::ValueKind;
use crate::append::packed_headers::PackedHeaders;
use crate::append::topic_batch_builder::RoutedRecord;

/// Prepares the values of one request.
#[derive(Debug, Default)]
pub(super) struct Values {
    /// Defaults of a schema can make a value far larger than its JSON.
    encoded_bytes: usize,
}

/// The first invalid record of some batches.
#[derive(Debug)]
pub(super) struct InvalidRecord {
    /// Counted over all batches.
    pub(super) position: i32,
    pub(super) problem: Problem,
}

impl Values {
    /// Validates or encodes the value of a record. Tombstones pass.
    ///
    /// # Errors
    /// `invalid_value`, and `too_large` if the encoded values exceed the limit of a request.
    pub(super) fn prepare(
        &mut self,
        topic: &Topic,
        kind: ValueKind,
        record: &mut RoutedRecord,
    ) -> Result<(), Problem> {
        let (Some(rules), Some(value)) = (&topic.value_rules, &mut record.value) else { return Ok(()) };
        let mut headers = record.headers.unpack();
        match kind {
            ValueKind::Bytes => return rules.check(value, &headers),
            ValueKind::DeadLetter => return Ok(()),
            ValueKind::ToEncode => *value = rules.encode(value)?.into(),
        }
        // A fetched record can have this header, which readers would prefer to the new prefix.
        headers.retain(|header| header.key != VALUE_HEADER);
        record.headers = PackedHeaders::new(&headers);
        self.encoded_bytes += value.len();
        let limit = limits::REQUEST_BODY_BYTES_MAX;
        if self.encoded_bytes > limit {
            let detail = format!("encoded values too large: limit {limit} bytes; send several requests");
            return Err(
                Problem::new(ErrorCode::TooLarge, detail).with(|facts| facts.limit = Some(limit as u64))
            );
        }
        Ok(())
    }
}

/// Validates the values of batches, which decompresses them.
pub(super) fn check_batches(topic: &Topic, batches: &[Batch]) -> Result<(), InvalidRecord> {
    let Some(rules) = &topic.value_rules else { return Ok(()) };
    let unreadable = |error: BatchError| Problem::new(error.code(), error);
    let mut position = 0_i32;
    let checked = batches.iter().try_for_each(|batch| {
        for record in batch.record_stream().map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            if let Some(value) = &record.value {
                rules.check(value, &record.headers)?;
            }
            position = position.saturating_add(1);
        }
        Ok(())
    });
    checked.map_err(|problem: Problem| {
        let detail = format!("record {position}: {}", problem.detail);
        InvalidRecord { position, problem: problem.with_detail(detail) }
    })
}
