//! Signs reads that other programs send.
//!
//! The signature is in the headers. In a URL, AWS's library never covers `x-amz-checksum-mode`, which engines send, and S3 refuses
//! a request with an unsigned `x-amz-` header.

use std::time::Duration;

use aws_runtime::auth::{HttpSignatureType, SigV4OperationSigningConfig};
use aws_sdk_s3::config::interceptors::BeforeTransmitInterceptorContextMut;
use aws_sdk_s3::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_s3::error::BoxError;
use aws_sdk_s3::presigning::PresigningConfig;
use http::HeaderValue;

use super::bucket::Bucket;
use crate::remote::attempt::FailedAttempt;
use crate::store::{DelegatedRead, SignedRead};

/// S3 fixes this for signatures in headers.
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);

pub(super) async fn sign(bucket: &Bucket, read: &DelegatedRead) -> Result<SignedRead, FailedAttempt> {
    let config = PresigningConfig::expires_in(SIGNATURE_LIFETIME).expect("the limit is a week");
    let key = bucket.prefix.join(&read.key);
    let in_headers = SignInHeaders(read.headers.clone());
    let signed = if read.is_head {
        let head = bucket.client.head_object().bucket(&bucket.name).key(key).customize();
        head.interceptor(in_headers).presigned(config).await?
    } else {
        let get = bucket.client.get_object().bucket(&bucket.name).key(key).customize();
        get.interceptor(in_headers).presigned(config).await?
    };

    let added = signed.headers().filter(|(name, _)| read.headers.iter().all(|(sent, _)| sent != name));
    let headers = added.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok(SignedRead { url: signed.uri().to_owned(), headers })
}

/// Adds the headers of the other program, and moves the signature from the URL to the headers.
#[derive(Debug)]
struct SignInHeaders(Vec<(&'static str, HeaderValue)>);

impl Intercept for SignInHeaders {
    fn name(&self) -> &'static str {
        "SignInHeaders"
    }

    fn modify_before_signing(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _components: &RuntimeComponents,
        settings: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        for (name, value) in &self.0 {
            context.request_mut().headers_mut().insert(*name, value.to_str().unwrap_or_default().to_owned());
        }

        let mut signing =
            settings.load::<SigV4OperationSigningConfig>().ok_or("no signing settings")?.clone();
        signing.signing_options.signature_type = HttpSignatureType::HttpRequestHeaders;
        settings.interceptor_state().store_put(signing);
        Ok(())
    }
}
