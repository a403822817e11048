//! Refuses records that a Lambda function could not return: they would stop every consumer that reads through it.

use carnax_core::error_code::ErrorCode;
use carnax_core::json_record::{Encoding, StoredRecord};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::{Batch, Compression, Header};
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::with_records;

use crate::append::submission::Content;
use crate::fetch::respond::{JsonSpace, ResponseLimit};

/// Room for what a response adds to a record: the header of a batch, a receipt, or the ids of events.
const ADDED_BYTES: usize = 16 * 1024;
/// Upper bound of the growth of a record from its batch to escaped JSON. Empty headers and control characters grow most.
const GROWTH_MAX: usize = 8;

/// Checks that each record fits into a response as a batch, and as JSON with `encoding=base64`.
///
/// # Errors
/// `too_large`.
pub(super) fn check(content: &Content, limit: ResponseLimit) -> Result<(), Problem> {
    match content {
        Content::Shared(shared) => shared.records.iter().try_for_each(|record| {
            check_record(record.key.as_deref(), record.value.as_deref(), &record.headers.unpack(), limit)
        }),
        Content::Unit(unit) => with_records(|budget| {
            let may_be_large = |batch: &&Batch| {
                batch.compression() != Ok(Compression::None) || !is_small(batch.bytes().len(), limit)
            };
            let invalid = |error| Problem::new(ErrorCode::Malformed, error);
            for batch in unit.parts.iter().flat_map(|part| &part.batches).filter(may_be_large) {
                for record in budget.records(batch).map_err(invalid)? {
                    let record = record.map_err(invalid)?;
                    check_record(record.key.as_deref(), record.value.as_deref(), &record.headers, limit)?;
                }
            }
            Ok(())
        }),
    }
}

fn check_record(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[Header],
    limit: ResponseLimit,
) -> Result<(), Problem> {
    let record = StoredRecord {
        topic: None,
        partition: None,
        offset: Offset::MAX,
        timestamp: Timestamp::EPOCH,
        key,
        value,
        headers,
    };
    let bytes = record.bytes() + 2 * headers.len();
    if is_small(bytes, limit) {
        return Ok(());
    }
    let bytes_max = limit.batch_bytes.saturating_sub(ADDED_BYTES as u64);
    if bytes as u64 > bytes_max {
        return Err(too_large(bytes, "bytes", bytes_max));
    }
    let mut text = Vec::new();
    record.write(&mut text, Encoding::Base64);
    let escaped = ResponseLimit::escaped_bytes(&text);
    let escaped_max = JsonSpace::of(Some(limit)).escaped_bytes.saturating_sub(ADDED_BYTES);
    if escaped > escaped_max {
        return Err(too_large(escaped, "bytes as JSON", escaped_max as u64));
    }
    Ok(())
}

fn is_small(bytes: usize, limit: ResponseLimit) -> bool {
    bytes <= limit.text_bytes / GROWTH_MAX
}

fn too_large(size: usize, unit: &str, limit: u64) -> Problem {
    let detail = format!(
        "record too large for the response of a Lambda function: {size} {unit}, limit {limit}; append and read it through \
         a frontend process"
    );
    Problem::new(ErrorCode::TooLarge, detail).with(|facts| facts.limit = Some(limit))
}
