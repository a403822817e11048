//! The stored objects and the injected faults.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use http::{HeaderMap, StatusCode};
use s3s::dto::{
    DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETag, ETagCondition,
    GetBucketLifecycleConfigurationInput, GetBucketLifecycleConfigurationOutput, GetObjectInput,
    GetObjectOutput, HeadObjectInput, HeadObjectOutput, ListObjectsV2Input, ListObjectsV2Output, Metadata,
    Object, PutObjectInput, PutObjectOutput, StreamingBlob,
};
use s3s::{S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

use crate::bandwidth::Bandwidth;
use crate::latency::{Latency, PairedPuts, ResponseTimes, mix};
use crate::lifecycle::Lifecycle;
use crate::{BUCKET, Fault, Operation, Quirk};

/// A status that closes the connection instead of being sent.
pub(crate) const CLOSE_CONNECTION: u16 = 599;

/// The state shared by the server and its handle.
#[derive(Default)]
pub(crate) struct Shared {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Stored>,
    requests: BTreeMap<Operation, u64>,
    /// Bytes of objects that were received or sent.
    bytes: BTreeMap<Operation, u64>,
    script: BTreeMap<Operation, VecDeque<Fault>>,
    latency: Latency,
    bandwidth: Option<Bandwidth>,
    paired: PairedPuts,
    response_times: BTreeMap<Operation, Vec<Duration>>,
    /// Percentage of requests that are answered with 503.
    slow_down: u64,
    slowed_down: u64,
    /// Number of requests without a scripted fault.
    unscripted: u64,
    /// Puts are rejected if their key contains one of these strings.
    refused: Vec<String>,
    /// Number of received requests and stored objects, to order them.
    events: u64,
    quirk: Option<Quirk>,
    lifecycle: Option<Lifecycle>,
}

#[derive(Clone)]
struct Stored {
    /// The event that stored the object.
    event: u64,
    bytes: Bytes,
    /// The checksum, if the client has sent one.
    checksum: Option<String>,
    metadata: Option<Metadata>,
    tag: String,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl Shared {
    pub(crate) fn script(&self, operation: Operation, faults: impl IntoIterator<Item = Fault>) {
        self.state().script.entry(operation).or_default().extend(faults);
    }

    pub(crate) fn imitate(&self, quirk: Quirk) {
        self.state().quirk = Some(quirk);
    }

    pub(crate) fn set_lifecycle(&self, lifecycle: Option<Lifecycle>) {
        self.state().lifecycle = lifecycle;
    }

    fn expiration(&self, key: &str) -> Option<String> {
        let state = self.state();
        state.lifecycle?.expiration(key, state.quirk == Some(Quirk::ExpirationOfNoncurrentVersions))
    }

    fn check_headers(&self, headers: &HeaderMap) -> S3Result<()> {
        let is_quoted = headers.get("if-match").is_some_and(|tag| tag.as_bytes().starts_with(b"\""));
        let has_crc = headers.keys().any(|name| name.as_str().starts_with("x-amz-checksum-crc32"));
        match self.state().quirk {
            Some(Quirk::UnquotedTags) if is_quoted => Err(s3_error!(PreconditionFailed)),
            Some(Quirk::NoCrcChecksums) if has_crc => {
                Err(s3_error!(NotImplemented, "Header 'x-amz-checksum-crc32c' not implemented"))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn set_latency(&self, latency: Latency) {
        self.state().latency = latency;
    }

    pub(crate) fn set_bandwidth(&self, bandwidth: Option<Bandwidth>) {
        self.state().bandwidth = bandwidth;
    }

    fn bandwidth(&self) -> Option<Bandwidth> {
        self.state().bandwidth
    }

    pub(crate) fn pair_puts(&self, paired: PairedPuts) {
        self.state().paired = paired;
    }

    pub(crate) fn take_response_times(&self, operation: Operation) -> ResponseTimes {
        ResponseTimes::new(self.state().response_times.remove(&operation).unwrap_or_default())
    }

    pub(crate) fn take_bytes(&self, operation: Operation) -> u64 {
        self.state().bytes.remove(&operation).unwrap_or(0)
    }

    fn count_bytes(&self, operation: Operation, bytes: &Bytes) {
        *self.state().bytes.entry(operation).or_default() += bytes.len() as u64;
    }

    pub(crate) fn refuse_puts(&self, parts: Vec<String>) {
        self.state().refused = parts;
    }

    pub(crate) fn requests(&self, operation: Operation) -> u64 {
        self.state().requests.get(&operation).copied().unwrap_or(0)
    }

    pub(crate) fn slow_down(&self, percent: u64) {
        self.state().slow_down = percent;
    }

    pub(crate) fn slowed_down(&self) -> u64 {
        self.state().slowed_down
    }

    pub(crate) fn objects(&self) -> Vec<(String, u64)> {
        let state = self.state();
        state.objects.iter().map(|(key, stored)| (key.clone(), stored.bytes.len() as u64)).collect()
    }

    pub(crate) fn keys(&self) -> Vec<String> {
        self.state().objects.keys().cloned().collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// The random fault of a request without a scripted one.
    fn random_fault(&mut self) -> Fault {
        self.unscripted += 1;
        if mix(self.unscripted) % 100 >= self.slow_down {
            return Fault::None;
        }
        self.slowed_down += 1;
        Fault::SlowDown
    }

    /// The error of a conditional write whose condition does not hold because of `stored`.
    fn failed_condition(&self, write: &Request, stored: &Stored) -> S3Error {
        let is_concurrent = stored.event > write.event;
        match self.latency {
            Latency::S3 { .. } if is_concurrent && mix(write.event).is_multiple_of(2) => conflict(),
            Latency::S3 { .. } | Latency::Fixed(_) => s3_error!(PreconditionFailed),
        }
    }
}

/// A request in progress. Its response time is recorded on drop.
struct Request {
    shared: Arc<Shared>,
    operation: Operation,
    event: u64,
    received: Instant,
}

impl Drop for Request {
    fn drop(&mut self) {
        let elapsed = self.received.elapsed();
        self.shared.state().response_times.entry(self.operation).or_default().push(elapsed);
    }
}

/// The S3 service.
pub(crate) struct Bucket {
    shared: Arc<Shared>,
}

impl Bucket {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Counts and delays a request, and applies faults that occur before execution. Returns the fault to apply
    /// afterwards. `number` selects the delay, instead of the position among all requests.
    async fn before_execution(
        &self,
        operation: Operation,
        bucket: &str,
        number: Option<u64>,
    ) -> S3Result<(Fault, Request)> {
        let received = Instant::now();
        let (fault, delay, event) = {
            let mut state = self.shared.state();
            state.events += 1;
            *state.requests.entry(operation).or_default() += 1;
            let fault = state.script.get_mut(&operation).and_then(VecDeque::pop_front);
            let fault = fault.unwrap_or_else(|| state.random_fault());
            (fault, state.latency.of_request(number.unwrap_or(state.events)), state.events)
        };
        let request = Request { shared: Arc::clone(&self.shared), operation, event, received };
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if bucket != BUCKET {
            return Err(s3_error!(NoSuchBucket));
        }
        match fault {
            Fault::SlowDown => Err(s3_error!(SlowDown)),
            Fault::FailBefore => Err(s3_error!(InternalError)),
            Fault::Deny => Err(s3_error!(AccessDenied)),
            Fault::VanishBefore => Err(close_connection()),
            Fault::Conflict => Err(conflict()),
            Fault::None
            | Fault::FailAfter
            | Fault::VanishAfter
            | Fault::HangAfter
            | Fault::ShortBody
            | Fault::EmptyPage => Ok((fault, request)),
        }
    }

    fn find(&self, key: &str) -> S3Result<Stored> {
        self.shared.state().objects.get(key).cloned().ok_or_else(|| s3_error!(NoSuchKey))
    }
}

/// Applies faults that occur after execution.
async fn after_execution<T>(fault: Fault, output: T) -> S3Result<S3Response<T>> {
    match fault {
        Fault::FailAfter => Err(s3_error!(InternalError)),
        Fault::VanishAfter => Err(close_connection()),
        Fault::HangAfter => futures::future::pending().await,
        _ => Ok(S3Response::new(output)),
    }
}

/// The response to a conditional write during which another operation changed the object.
fn conflict() -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::Custom("ConditionalRequestConflict".into()));
    error.set_status_code(StatusCode::CONFLICT);
    error
}

fn close_connection() -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::InternalError);
    if let Ok(status) = StatusCode::from_u16(CLOSE_CONNECTION) {
        error.set_status_code(status);
    }
    error
}

#[async_trait::async_trait]
impl S3 for Bucket {
    async fn put_object(&self, request: S3Request<PutObjectInput>) -> S3Result<S3Response<PutObjectOutput>> {
        let input = request.input;
        let number = self.shared.state().paired.number_of(&input.key);
        let (fault, write) = self.before_execution(Operation::Put, &input.bucket, number).await?;
        let bytes = collect(input.body).await?;
        if let Some(bandwidth) = self.shared.bandwidth() {
            tokio::time::sleep(bandwidth.transfer_time(bytes.len())).await;
        }
        self.shared.count_bytes(Operation::Put, &bytes);
        self.shared.check_headers(&request.headers)?;
        // Base64, as in the request header.
        let checksum = BASE64_STANDARD.encode(crc32c::crc32c(&bytes).to_be_bytes());
        if input.checksum_crc32c.as_ref().is_some_and(|sent| *sent != checksum) {
            return Err(s3_error!(BadDigest));
        }
        // As in Amazon S3, equal content has equal entity tags.
        let tag = format!("{:08x}{:x}", crc32c::crc32c(&bytes), bytes.len());
        let expiration = self.shared.expiration(&input.key);
        {
            let mut state = self.shared.state();
            if state.refused.iter().any(|part| input.key.contains(part.as_str())) {
                return Err(s3_error!(AccessDenied));
            }
            let current = state.objects.get(&input.key);
            match (&input.if_none_match, &input.if_match, current) {
                (Some(ETagCondition::Any), _, Some(stored)) => {
                    return Err(state.failed_condition(&write, stored));
                }
                (_, Some(_), None) => return Err(s3_error!(NoSuchKey)),
                (_, Some(ETagCondition::ETag(expected)), Some(stored)) if expected.value() != stored.tag => {
                    return Err(state.failed_condition(&write, stored));
                }
                _ => {}
            }
            state.events += 1;
            let event = state.events;
            let stored = Stored {
                event,
                bytes,
                checksum: input.checksum_crc32c,
                metadata: input.metadata,
                tag: tag.clone(),
            };
            state.objects.insert(input.key, stored);
        }
        let output = PutObjectOutput {
            e_tag: Some(ETag::Strong(tag)),
            checksum_crc32c: Some(checksum),
            expiration,
            ..PutObjectOutput::default()
        };
        after_execution(fault, output).await
    }

    async fn get_object(&self, request: S3Request<GetObjectInput>) -> S3Result<S3Response<GetObjectOutput>> {
        let input = request.input;
        let (fault, _request) = self.before_execution(Operation::Get, &input.bucket, None).await?;
        let stored = self.find(&input.key)?;
        let size = stored.bytes.len();
        let (bytes, content_range) = match input.range {
            None => (stored.bytes, None),
            Some(range) => {
                let range = range.check(size as u64).map_err(|_| s3_error!(InvalidRange))?;
                let start = position(range.start);
                let end = position(range.end);
                let content_range = format!("bytes {start}-{}/{size}", end - 1);
                (stored.bytes.slice(start..end), Some(content_range))
            }
        };
        self.shared.count_bytes(Operation::Get, &bytes);
        let output = GetObjectOutput {
            content_length: i64::try_from(bytes.len()).ok(),
            content_range,
            e_tag: Some(ETag::Strong(stored.tag)),
            body: Some(body(bytes, fault == Fault::ShortBody, self.shared.bandwidth())),
            expiration: self.shared.expiration(&input.key),
            ..GetObjectOutput::default()
        };
        after_execution(fault, output).await
    }

    async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        let input = request.input;
        let (fault, _request) = self.before_execution(Operation::Head, &input.bucket, None).await?;
        let stored = self.find(&input.key)?;
        let output = HeadObjectOutput {
            content_length: i64::try_from(stored.bytes.len()).ok(),
            checksum_crc32c: input.checksum_mode.and(stored.checksum),
            metadata: stored.metadata,
            e_tag: Some(ETag::Strong(stored.tag)),
            expiration: self.shared.expiration(&input.key),
            ..HeadObjectOutput::default()
        };
        after_execution(fault, output).await
    }

    async fn get_bucket_lifecycle_configuration(
        &self,
        request: S3Request<GetBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketLifecycleConfigurationOutput>> {
        let (fault, _request) = self.before_execution(Operation::Get, &request.input.bucket, None).await?;
        let lifecycle =
            self.shared.state().lifecycle.ok_or_else(|| s3_error!(NoSuchLifecycleConfiguration))?;
        after_execution(fault, lifecycle.configuration()?).await
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let input = request.input;
        let (fault, _request) = self.before_execution(Operation::List, &input.bucket, None).await?;
        let prefix = input.prefix.unwrap_or_default();
        // A token is never empty.
        let resumed =
            input.continuation_token.and_then(|token| Some(token.strip_prefix("after:")?.to_owned()));
        let after = resumed.or(input.start_after).unwrap_or_default();
        if fault == Fault::EmptyPage {
            let empty = ListObjectsV2Output {
                is_truncated: Some(true),
                next_continuation_token: Some(format!("after:{after}")),
                ..ListObjectsV2Output::default()
            };
            return Ok(S3Response::new(empty));
        }
        let limit = usize::try_from(input.max_keys.unwrap_or(1_000)).unwrap_or(0).min(1_000);
        let from = if prefix > after { Bound::Included(prefix.clone()) } else { Bound::Excluded(after) };
        let output = {
            let state = self.shared.state();
            let mut found = state.objects.range((from, Bound::Unbounded));
            let mut found = found.by_ref().take_while(|(key, _)| key.starts_with(&prefix));
            let contents: Vec<Object> =
                found.by_ref().take(limit).map(|(key, stored)| listed(key, stored)).collect();
            let is_truncated = found.next().is_some();
            let last = contents.last().and_then(|object| object.key.as_ref()).filter(|_| is_truncated);
            ListObjectsV2Output {
                is_truncated: Some(is_truncated),
                next_continuation_token: last.map(|key| format!("after:{key}")),
                key_count: i32::try_from(contents.len()).ok(),
                contents: Some(contents),
                ..ListObjectsV2Output::default()
            }
        };
        after_execution(fault, output).await
    }

    async fn delete_objects(
        &self,
        request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        self.shared.check_headers(&request.headers)?;
        let input = request.input;
        let (fault, _request) = self.before_execution(Operation::Delete, &input.bucket, None).await?;
        if input.delete.objects.len() > 1_000 {
            return Err(s3_error!(MalformedXML));
        }
        let mut deleted = Vec::new();
        {
            let mut state = self.shared.state();
            for object in input.delete.objects {
                state.objects.remove(&object.key);
                deleted.push(DeletedObject { key: Some(object.key), ..DeletedObject::default() });
            }
        }
        after_execution(
            fault,
            DeleteObjectsOutput { deleted: Some(deleted), ..DeleteObjectsOutput::default() },
        )
        .await
    }
}

fn listed(key: &str, stored: &Stored) -> Object {
    Object { key: Some(key.to_owned()), size: i64::try_from(stored.bytes.len()).ok(), ..Object::default() }
}

async fn collect(body: Option<StreamingBlob>) -> S3Result<Bytes> {
    let mut bytes = BytesMut::new();
    if let Some(mut body) = body {
        while let Some(chunk) = body.next().await {
            bytes.extend_from_slice(&chunk.map_err(|_| s3_error!(IncompleteBody))?);
        }
    }
    Ok(bytes.freeze())
}

fn body(bytes: Bytes, truncated: bool, bandwidth: Option<Bandwidth>) -> StreamingBlob {
    if !truncated {
        return match bandwidth {
            Some(bandwidth) => StreamingBlob::wrap(bandwidth.pace(bytes).map(Ok::<_, std::io::Error>)),
            None => StreamingBlob::wrap(stream::iter([Ok::<_, std::io::Error>(bytes)])),
        };
    }
    let half = bytes.slice(..bytes.len() / 2);
    StreamingBlob::wrap(stream::iter([Ok(half), Err(std::io::Error::other("truncated by a fault"))]))
}

fn position(position: u64) -> usize {
    usize::try_from(position).unwrap_or(usize::MAX)
}
