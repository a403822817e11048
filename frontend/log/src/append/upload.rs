//! Uploads sealed segments to the object store under unique ids.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::SegmentId;
use carnax_core::object_key::SegmentKey;
use carnax_core::problem::Problem;
use carnax_core::time::Backoff;
use carnax_object_store::{ObjectStore, ObjectStoreError};

use super::accumulate::UnitContent;
use super::context::AppendContext;
use super::seal::{SealedObject, seal};

const BACKOFF: Backoff = Backoff { first: Duration::from_millis(20), max: Duration::from_secs(1) };

#[derive(Debug)]
pub(crate) enum Upload {
    /// A closed segment to be sealed and uploaded.
    New(Vec<UnitContent>),
    /// A sealed segment to be uploaded under a new id, because the state machine rejected the previous one as too old, or
    /// did not store the segment itself.
    Again(SealedObject),
}

/// A segment that can be committed.
#[derive(Debug, Clone)]
pub(crate) struct ReadySegment {
    pub(crate) key: SegmentKey,
    pub(crate) object: SealedObject,
    /// Whether it was not uploaded, so that its commit must contain it.
    pub(crate) inline: bool,
}

/// Seals a segment if needed and uploads it, with retries until the upload deadline or until the retry budget
/// of the object store is empty.
///
/// Cancellation: may leave an unreferenced object, which is collected later.
///
/// # Errors
/// `object_store_unavailable`: the records are not and will not be committed.
pub(crate) async fn upload(context: &AppendContext, upload: Upload) -> Result<ReadySegment, Problem> {
    let started = tokio::time::Instant::now();
    let object = match upload {
        Upload::New(units) => seal(units)?,
        Upload::Again(object) => object,
    };
    let limit = context.settings.upload_deadline;
    let mut last_error = None;
    let uploaded = tokio::time::timeout(limit, put(context, &object, &mut last_error)).await;
    let key = uploaded.unwrap_or_else(|_| Err(timed_out(limit, last_error.as_ref())))?;
    context.metrics.upload_seconds.observe(started.elapsed().as_secs_f64());
    context.upload_load.add(context.clock.monotonic(), started.elapsed());
    context.cache.insert_object(key, &object.payload);
    tracing::debug!(segment = %key.segment, bytes = object.payload.length(), "segment uploaded");
    Ok(ReadySegment { key, object, inline: false })
}

/// Uploads an object, and repeats calls that failed with transient errors while the store allows it.
async fn put(
    context: &AppendContext,
    object: &SealedObject,
    last_error: &mut Option<ObjectStoreError>,
) -> Result<SegmentKey, Problem> {
    let mut failures = 0;
    let mut key = new_key(context)?;
    loop {
        let stored = match context.bucket.confirm(key.incarnation).await {
            Ok(()) => context.object_store.put_if_absent(&key.to_string(), object.payload.clone()).await,
            refused => refused,
        };
        match stored {
            Ok(()) => return Ok(key),
            Err(ObjectStoreError::AlreadyExists { .. }) => {
                match is_uploaded(context.object_store.as_ref(), &key.to_string(), object).await {
                    Some(true) => return Ok(key),
                    Some(false) => key = new_key(context)?,
                    None => {}
                }
            }
            Err(error) if error.is_transient() => {
                tracing::debug!(%error, segment = %key.segment, "segment upload failed, retrying");
                *last_error = Some(error);
            }
            Err(error) => {
                tracing::warn!(%error, segment = %key.segment, "segment upload failed");
                return Err(unavailable(&error.to_string()));
            }
        }
        if !context.object_store.take_retry() {
            let last_error = describe(last_error.as_ref());
            // In an outage, this happens to every segment.
            tracing::debug!(last_error, segment = %key.segment, "segment upload failed, retry budget empty");
            return Err(unavailable(&format!("retry budget empty; last error: {last_error}")));
        }
        failures += 1;
        tokio::time::sleep(BACKOFF.delay(failures)).await;
    }
}

/// Whether the existing object is this one, uploaded by an earlier attempt; `None` if the store cannot be read.
async fn is_uploaded(store: &dyn ObjectStore, key: &str, object: &SealedObject) -> Option<bool> {
    match store.head(key).await {
        Ok(head) => {
            Some(head.size == object.payload.length() && head.crc32c == Some(object.payload.crc32c()))
        }
        Err(ObjectStoreError::NotFound { .. }) => Some(false),
        Err(_) => None,
    }
}

/// A key with entropy from the operating system: a virtual machine restored from a snapshot repeats all other state.
pub(super) fn new_key(context: &AppendContext) -> Result<SegmentKey, Problem> {
    let (incarnation, time) = context
        .log_clock
        .segment_time(context.clock.as_ref())
        .ok_or_else(|| Problem::new(ErrorCode::StaleIncarnation, "cluster restored during the upload"))?;
    Ok(SegmentKey::appended(incarnation, SegmentId::from_parts(time, context.entropy.next_u128())))
}

fn timed_out(limit: Duration, last_error: Option<&ObjectStoreError>) -> Problem {
    let last_error = describe(last_error);
    tracing::warn!(?limit, last_error, "segment upload timed out");
    unavailable(&format!("timeout after {limit:?}; last error: {last_error}"))
}

fn describe(last_error: Option<&ObjectStoreError>) -> String {
    last_error.map_or_else(|| "no response".to_owned(), ToString::to_string)
}

fn unavailable(reason: &str) -> Problem {
    Problem::new(ErrorCode::ObjectStoreUnavailable, format!("segment upload failed: {reason}"))
        .with(|facts| facts.retry_after_seconds = Some(1))
}
