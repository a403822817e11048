//! The put request, with a checksum that the server accepts.

use std::sync::atomic::Ordering;

use aws_sdk_s3::primitives::{ByteStream, SdkBody};
use aws_sdk_s3::types::ChecksumAlgorithm;
use aws_smithy_types::base64;
use md5::{Digest, Md5};

use super::bucket::Bucket;
use crate::buffer_body::BufferBody;
use crate::error::ObjectStoreError;
use crate::payload::{CRC32C_METADATA, Payload};
use crate::remote::attempt::{Cause, FailedAttempt};
use crate::version::Version;

impl Bucket {
    /// Cloudflare R2 does not document CRC32C as the checksum of a whole object.
    pub(super) async fn put_with_any_checksum(
        &self,
        key: &str,
        payload: &Payload,
        if_match: Option<&str>,
    ) -> Result<Version, FailedAttempt> {
        if self.needs_md5.load(Ordering::Relaxed) {
            return self.send_put(key, payload, if_match, Checksum::Md5).await;
        }
        match self.send_put(key, payload, if_match, Checksum::Crc32c).await {
            Err(failed)
                if matches!(failed.cause, Cause::Misconfigured(_))
                    && failed.to_string().to_lowercase().contains("checksum") =>
            {
                let version = self.send_put(key, payload, if_match, Checksum::Md5).await?;
                self.needs_md5.store(true, Ordering::Relaxed);
                Ok(version)
            }
            result => result,
        }
    }

    /// Without `if_match`, the condition is that the object does not exist.
    async fn send_put(
        &self,
        key: &str,
        payload: &Payload,
        if_match: Option<&str>,
        checksum: Checksum,
    ) -> Result<Version, FailedAttempt> {
        let length = i64::try_from(payload.length())
            .map_err(|_| ObjectStoreError::invalid(key, "object size must be less than 2^63 bytes"))?;
        let put =
            self.client.put_object().bucket(&self.name).key(self.prefix.join(key)).content_length(length);
        let put = match checksum {
            // The SDK does not recompute a given checksum; some servers store it only if the algorithm is set, too.
            Checksum::Crc32c => put
                .checksum_algorithm(ChecksumAlgorithm::Crc32C)
                .checksum_crc32_c(base64::encode(payload.crc32c().to_be_bytes())),
            Checksum::Md5 => {
                let digest = payload.chunks().iter().fold(Md5::new(), Digest::chain_update).finalize();
                put.content_md5(base64::encode(digest))
                    .metadata(CRC32C_METADATA, payload.crc32c().to_string())
            }
        };
        let put = match if_match {
            Some(tag) => put.if_match(tag),
            None => put.if_none_match("*"),
        };
        let body = ByteStream::new(SdkBody::from_body_1_x(BufferBody::of_payload(payload)));
        let tag = put.body(body).send().await?.e_tag;
        tag.map(Version::new).ok_or_else(|| FailedAttempt::unavailable("response without entity tag"))
    }
}

#[derive(Debug, Clone, Copy)]
enum Checksum {
    Crc32c,
    /// The CRC32C is then stored as user metadata.
    Md5,
}
