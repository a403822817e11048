//! The requests for objects, in the forms that servers other than Amazon S3 need.

use async_trait::async_trait;
use aws_sdk_s3::operation::get_object::GetObjectOutput;
use aws_sdk_s3::types::{ChecksumMode, Delete, Error as KeyError, ObjectIdentifier};
use aws_smithy_runtime_api::http::Request;
use aws_smithy_types::base64;
use bytes::Bytes;
use carnax_core::offset::ByteRange;
use md5::{Digest, Md5};

use super::bucket::Bucket;
use super::errors::is_lookup_failure;
use crate::error::ErrorMessage;
use crate::failure_cause::FailureCause;
use crate::payload::{CRC32C_METADATA, Payload};
use crate::remote::attempt::{Cause, FailedAttempt};
use crate::remote::body;
use crate::remote::service::{ListRequest, Listed, Service};
use crate::store::{DELETE_BATCH_KEYS_MAX, DelegatedRead, GetRange, ListedObject, ObjectHead, SignedRead};
use crate::version::Version;

#[async_trait]
impl Service for Bucket {
    async fn put(
        &self,
        key: &str,
        payload: &Payload,
        expected: Option<&Version>,
    ) -> Result<Version, FailedAttempt> {
        let result = self.put_with_any_checksum(key, payload, expected.map(Version::as_str)).await;
        let (Err(FailedAttempt { cause: Cause::ConditionFailed, .. }), Some(expected)) = (&result, expected)
        else {
            return result;
        };
        // DigitalOcean Spaces and some versions of Ceph do not remove the quotes before they compare. Other servers could ignore a tag
        // without quotes, so only those get one that have refused the current version.
        if self.head(key).await?.version != *expected {
            return result;
        }
        let mut result =
            self.put_with_any_checksum(key, payload, Some(expected.as_str().trim_matches('"'))).await;

        // Ceph 16 refuses every tag if the bucket has versioning. The caller would take that for another writer.
        if let Err(failed @ FailedAttempt { cause: Cause::ConditionFailed, .. }) = &mut result
            && self.head(key).await?.version == *expected
        {
            failed.cause = Cause::Diagnosed(FailureCause::BrokenConditions);
        }
        result
    }

    async fn get(
        &self,
        key: &str,
        range: GetRange,
        buffer_bytes: usize,
    ) -> Result<(Vec<Bytes>, Version), FailedAttempt> {
        let get = self.client.get_object().bucket(&self.name).key(self.prefix.join(key));
        let header = body::positions(range).map(|range| format!("bytes={}-{}", range.start, range.end - 1));
        let mut response = get.set_range(header).send().await?;
        let version = response.e_tag.take().map(Version::new);
        let version = version.ok_or_else(|| FailedAttempt::unavailable("response without entity tag"))?;
        let (received, size) = received_range(&response)?;
        body::check_range(key, range, received, size)?;
        let chunks =
            futures::stream::poll_fn(|context| std::pin::Pin::new(&mut response.body).poll_next(context));
        Ok((body::collect(chunks, received.length, buffer_bytes).await?, version))
    }

    async fn head(&self, key: &str) -> Result<ObjectHead, FailedAttempt> {
        let head = self.client.head_object().bucket(&self.name).key(self.prefix.join(key));
        let response = head.checksum_mode(ChecksumMode::Enabled).send().await?;
        let size = response.content_length.and_then(|length| u64::try_from(length).ok());
        let (Some(size), Some(tag)) = (size, response.e_tag()) else {
            return Err(FailedAttempt::unavailable("response without length or entity tag"));
        };
        let crc32c = response.checksum_crc32_c().and_then(decode_checksum);
        let crc32c = crc32c.or_else(|| response.metadata()?.get(CRC32C_METADATA)?.parse().ok());
        Ok(ObjectHead { size, version: Version::new(tag), crc32c })
    }

    async fn list(&self, request: ListRequest<'_>) -> Result<Listed, FailedAttempt> {
        let ListRequest { prefix, start_after, token, limit } = request;
        let list = self.client.list_objects_v2().bucket(&self.name).prefix(self.prefix.join(prefix));
        let list = list.max_keys(i32::try_from(limit).unwrap_or(i32::MAX));
        let list =
            if start_after.is_empty() { list } else { list.start_after(self.prefix.join(start_after)) };
        let response = list.set_continuation_token(token.map(str::to_owned)).send().await?;
        let objects = response.contents().iter().filter_map(|object| {
            let key = self.prefix.strip(object.key()?)?.to_owned();
            Some(ListedObject { key, size: u64::try_from(object.size()?).ok()? })
        });
        let objects = objects.collect();
        Ok(Listed {
            objects,
            more: response.is_truncated().unwrap_or(false),
            next: response.next_continuation_token,
        })
    }

    async fn sign_read(&self, read: &DelegatedRead) -> Result<Option<SignedRead>, FailedAttempt> {
        super::signing::sign(self, read).await.map(Some)
    }

    async fn harmful_rules(&self) -> Result<Option<Vec<String>>, FailedAttempt> {
        match self.read_harmful_rules().await {
            // The caller lacks the permission, or the server lacks the request.
            Err(failed) if !failed.is_transient() => Ok(None),
            rules => rules.map(Some),
        }
    }

    fn review(&self, failed: &mut FailedAttempt) {
        if let Some(credentials) = &self.credentials {
            credentials.note(failed);
        }
        if self.may_need_path_style && is_lookup_failure(failed) {
            failed.cause = Cause::Diagnosed(FailureCause::MissingPathStyle);
        }
    }

    fn delete_keys_max(&self) -> usize {
        DELETE_BATCH_KEYS_MAX
    }

    async fn delete<'k>(&self, keys: &[&'k str]) -> Result<Vec<(&'k str, FailedAttempt)>, FailedAttempt> {
        let identify = |key: &&str| ObjectIdentifier::builder().key(self.prefix.join(key)).build();
        let objects: Result<Vec<_>, _> = keys.iter().map(identify).collect();
        let delete =
            objects.and_then(|objects| Delete::builder().set_objects(Some(objects)).quiet(true).build());
        let delete = delete.map_err(|error| FailedAttempt::unavailable(error.to_string()))?;
        let request = self.client.delete_objects().bucket(&self.name).delete(delete).customize();
        let response = request.mutate_request(use_content_md5).send().await?;
        let failures = response.errors().iter().filter_map(|error| {
            let named = self.prefix.strip(error.key()?)?;
            Some((*keys.iter().find(|key| **key == named)?, key_failure(error)?))
        });
        Ok(failures.collect())
    }
}

/// The byte range of a response, and the size of its object.
fn received_range(response: &GetObjectOutput) -> Result<(ByteRange, u64), FailedAttempt> {
    let length = response.content_length().and_then(|length| u64::try_from(length).ok());
    let length = length.ok_or_else(|| FailedAttempt::unavailable("response without length"))?;
    let (start, size) = match response.content_range() {
        Some(text) => parse_content_range(text)
            .ok_or_else(|| FailedAttempt::unavailable("invalid content range in response"))?,
        None => (0, length),
    };
    Ok((ByteRange { start, length }, size))
}

/// Returns the start and the object size of a content range such as `bytes 3-6/10`.
fn parse_content_range(text: &str) -> Option<(u64, u64)> {
    let (range, size) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (start, _) = range.split_once('-')?;
    Some((start.parse().ok()?, size.parse().ok()?))
}

/// Decodes the checksum of a whole object. Checksums of multipart uploads contain a hyphen and are ignored.
fn decode_checksum(text: &str) -> Option<u32> {
    let bytes = base64::decode(text).ok()?;
    Some(u32::from_be_bytes(bytes.try_into().ok()?))
}

/// Replaces the checksum of the SDK by `Content-MD5`. Some servers require that header for `DeleteObjects`, and others refuse two checksums.
fn use_content_md5(request: &mut Request) {
    if let Some(body) = request.body().bytes() {
        let digest = base64::encode(Md5::digest(body));
        let headers = request.headers_mut();
        headers.insert("content-md5", digest);
        headers.remove("x-amz-checksum-crc32");
        headers.remove("x-amz-sdk-checksum-algorithm");
    }
}

fn key_failure(error: &KeyError) -> Option<FailedAttempt> {
    let code = error.code().unwrap_or("no code");
    let cause = match code {
        "NoSuchKey" => return None,
        "InternalError" | "SlowDown" | "ServiceUnavailable" => Cause::Throttled,
        _ => Cause::Denied,
    };
    let message = format!("{code}: {}", error.message().unwrap_or("no message"));
    Some(FailedAttempt::new(cause, false, ErrorMessage::shared(message)))
}
