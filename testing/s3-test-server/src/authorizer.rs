//! Enforces permissions. This module knows which permissions Amazon S3 requires for a request, and another program, the
//! *authorizer*, decides whether an access key has them.
//!
//! A question is a line of form-encoded fields on a TCP connection: `key`, `action`, `resource`, and the condition key
//! `s3:prefix` if the request has it. The answer is the line `allow`, or `throttle` for 503 `SlowDown`; any other line
//! denies. A late answer delays the request. All access keys have the secret [`SECRET_KEY`], and [`ACCESS_KEY`] has all
//! permissions.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::dto::{
    DeleteObjectsInput, DeleteObjectsOutput, GetBucketLifecycleConfigurationInput,
    GetBucketLifecycleConfigurationOutput, GetObjectInput, GetObjectOutput, HeadObjectInput,
    HeadObjectOutput, ListObjectsV2Input, ListObjectsV2Output, PutObjectInput, PutObjectOutput,
};
use s3s::{S3, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::bucket::Bucket;
use crate::{ACCESS_KEY, BUCKET, SECRET_KEY};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
/// The operations that [`AuthorizedBucket`] implements.
const OPERATIONS: [&str; 6] = [
    "PutObject",
    "GetObject",
    "HeadObject",
    "ListObjectsV2",
    "DeleteObjects",
    "GetBucketLifecycleConfiguration",
];

/// The address of the program that decides.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Authorizer(pub(crate) SocketAddr);

/// A bucket that executes only permitted requests.
pub(crate) struct AuthorizedBucket {
    pub(crate) bucket: Bucket,
    pub(crate) authorizer: Authorizer,
}

enum Resource<'a> {
    Bucket { prefix: Option<&'a str> },
    Object(&'a str),
}

impl Authorizer {
    async fn allows(self, caller: Option<&Credentials>, action: &str, on: Resource<'_>) -> S3Result<bool> {
        let Some(Credentials { access_key, .. }) = caller else { return Ok(false) };
        if access_key == ACCESS_KEY {
            return Ok(true);
        }
        match tokio::time::timeout(ANSWER_TIME_MAX, self.ask(&question(access_key, action, &on))).await {
            Ok(Ok(answer)) if answer == "throttle\n" => Err(s3_error!(SlowDown)),
            Ok(Ok(answer)) => Ok(answer == "allow\n"),
            Ok(Err(error)) => Err(s3_error!(InternalError, "failed to ask the authorizer: {error}")),
            Err(_) => Err(s3_error!(InternalError, "no answer from the authorizer")),
        }
    }

    async fn require(self, caller: Option<&Credentials>, action: &str, on: Resource<'_>) -> S3Result<()> {
        if self.allows(caller, action, on).await? { Ok(()) } else { Err(s3_error!(AccessDenied)) }
    }

    /// Replaces the error for a missing object by a denial, unless the caller may list the bucket.
    async fn conceal_absence<T>(self, caller: Option<&Credentials>, result: S3Result<T>) -> S3Result<T> {
        if result.as_ref().is_err_and(|error| *error.code() == S3ErrorCode::NoSuchKey) {
            self.require(caller, "s3:ListBucket", Resource::Bucket { prefix: None }).await?;
        }
        result
    }

    async fn ask(self, question: &str) -> io::Result<String> {
        let mut connection = TcpStream::connect(self.0).await?;
        connection.write_all(question.as_bytes()).await?;
        let mut answer = String::new();
        BufReader::new(connection).read_line(&mut answer).await?;
        Ok(answer)
    }
}

fn question(access_key: &str, action: &str, on: &Resource<'_>) -> String {
    let (path, prefix) = match on {
        Resource::Bucket { prefix } => (BUCKET.to_owned(), *prefix),
        Resource::Object(key) => (format!("{BUCKET}/{key}"), None),
    };
    let resource = format!("arn:aws:s3:::{path}");
    let mut fields = form_urlencoded::Serializer::new(String::new());
    fields.extend_pairs([("key", access_key), ("action", action), ("resource", &resource)]);
    fields.extend_pairs(prefix.map(|prefix| ("s3:prefix", prefix))).finish() + "\n"
}

#[async_trait::async_trait]
impl S3Auth for Authorizer {
    async fn get_secret_key(&self, _access_key: &str) -> S3Result<SecretKey> {
        Ok(SECRET_KEY.into())
    }
}

#[async_trait::async_trait]
impl S3Access for Authorizer {
    /// Other operations are not implemented, but the authorizer must learn that they were attempted.
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let operation = context.s3_op().name();
        if OPERATIONS.contains(&operation) {
            return Ok(());
        }
        let on = Resource::Bucket { prefix: None };
        self.require(context.credentials(), &format!("s3:{operation}"), on).await
    }
}

#[async_trait::async_trait]
impl S3 for AuthorizedBucket {
    async fn put_object(&self, request: S3Request<PutObjectInput>) -> S3Result<S3Response<PutObjectOutput>> {
        let (caller, key) = (request.credentials.as_ref(), &request.input.key);
        self.authorizer.require(caller, "s3:PutObject", Resource::Object(key)).await?;
        // The outcome of the condition reveals the entity tag.
        if request.input.if_match.is_some() {
            self.authorizer.require(caller, "s3:GetObject", Resource::Object(key)).await?;
        }
        self.bucket.put_object(request).await
    }

    async fn get_object(&self, request: S3Request<GetObjectInput>) -> S3Result<S3Response<GetObjectOutput>> {
        let caller = request.credentials.clone();
        let object = Resource::Object(&request.input.key);
        self.authorizer.require(caller.as_ref(), "s3:GetObject", object).await?;
        self.authorizer.conceal_absence(caller.as_ref(), self.bucket.get_object(request).await).await
    }

    async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        let caller = request.credentials.clone();
        let object = Resource::Object(&request.input.key);
        self.authorizer.require(caller.as_ref(), "s3:GetObject", object).await?;
        self.authorizer.conceal_absence(caller.as_ref(), self.bucket.head_object(request).await).await
    }

    async fn get_bucket_lifecycle_configuration(
        &self,
        request: S3Request<GetBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketLifecycleConfigurationOutput>> {
        let bucket = Resource::Bucket { prefix: None };
        self.authorizer.require(request.credentials.as_ref(), "s3:GetLifecycleConfiguration", bucket).await?;
        self.bucket.get_bucket_lifecycle_configuration(request).await
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let bucket = Resource::Bucket { prefix: request.input.prefix.as_deref() };
        self.authorizer.require(request.credentials.as_ref(), "s3:ListBucket", bucket).await?;
        self.bucket.list_objects_v2(request).await
    }

    /// Each key is authorized separately, and the response has status 200 even if all are denied.
    async fn delete_objects(
        &self,
        mut request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let mut errors = Vec::new();
        for object in std::mem::take(&mut request.input.delete.objects) {
            let caller = request.credentials.as_ref();
            if self.authorizer.allows(caller, "s3:DeleteObject", Resource::Object(&object.key)).await? {
                request.input.delete.objects.push(object);
            } else {
                errors.push(s3s::dto::Error {
                    code: Some("AccessDenied".to_owned()),
                    key: Some(object.key),
                    message: Some("Access Denied".to_owned()),
                    version_id: None,
                });
            }
        }
        let mut response = self.bucket.delete_objects(request).await?;
        response.output.errors = Some(errors);
        Ok(response)
    }
}
