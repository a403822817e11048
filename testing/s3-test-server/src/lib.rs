//! An S3 server on loopback for tests. It verifies signatures and checksums, supports conditional writes, stores
//! objects in memory, injects faults and can respond as slowly as Amazon S3. As some servers do, it refuses to delete
//! objects without `Content-MD5`. The program of the same name serves it to
//! other processes. [`GoogleTestServer`] is a bucket of Google Cloud Storage.
//!
//! Protocol and signatures are implemented by the crate `s3s`. Only the bucket [`BUCKET`] exists. The crate has no
//! Carnax dependencies, so that tests of any crate can use it.

mod authorizer;
mod bandwidth;
mod bucket;
mod google;
mod latency;
mod lifecycle;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use md5::{Digest, Md5};
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use authorizer::{AuthorizedBucket, Authorizer};
pub use bandwidth::Bandwidth;
use bucket::{Bucket, CLOSE_CONNECTION, Shared};
pub use google::{GOOGLE_TOKEN, GoogleTestServer};
use latency::PairedPuts;
pub use latency::{Latency, ResponseTimes};
pub use lifecycle::{Lifecycle, RuleAction};

/// The only bucket.
pub const BUCKET: &str = "test-bucket";
/// The access key id with all permissions.
pub const ACCESS_KEY: &str = "test-access-key";
/// The secret access key.
pub const SECRET_KEY: &str = "test-secret-key";

/// The body of the response to a request without `Content-MD5`.
const MISSING_MD5: &str = "<Error><Code>InvalidRequest</Code><Message>Missing required header for this request: Content-MD5</Message></Error>";

/// The kinds of requests that are counted and can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// `PutObject`
    Put,
    /// `GetObject`
    Get,
    /// `HeadObject`
    Head,
    /// `ListObjectsV2`
    List,
    /// `DeleteObjects`
    Delete,
}

impl Operation {
    /// All operations.
    pub const ALL: [Self; 5] = [Self::Put, Self::Get, Self::Head, Self::List, Self::Delete];
}

/// The fault of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// No fault, for scripts in which only some requests fail.
    None,
    /// 503 `SlowDown`; the request is not executed.
    SlowDown,
    /// 500 `InternalError`; the request is not executed.
    FailBefore,
    /// 500 `InternalError`; the request is executed.
    FailAfter,
    /// 409 `ConditionalRequestConflict`; the request is not executed.
    Conflict,
    /// 403 `AccessDenied`; the request is not executed.
    Deny,
    /// The request is executed, then the connection closes without a response.
    VanishAfter,
    /// The connection closes without a response; the request is not executed.
    VanishBefore,
    /// The request is executed, but never answered.
    HangAfter,
    /// The body of a get response is truncated.
    ShortBody,
    /// A listing returns no keys, although there are more.
    EmptyPage,
}

/// A difference from Amazon S3 that another provider has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quirk {
    /// `If-Match` fails for an entity tag in quotes, as on DigitalOcean Spaces and some versions of Ceph.
    UnquotedTags,
    /// Headers with a CRC32 or CRC32C get status 501.
    NoCrcChecksums,
    /// Rules for noncurrent versions cause the header `x-amz-expiration` too, as in some versions of Ceph.
    ExpirationOfNoncurrentVersions,
}

/// The server. Dropping it closes all connections.
#[derive(Debug)]
pub struct S3TestServer {
    address: SocketAddr,
    shared: Arc<Shared>,
    serving: JoinHandle<()>,
}

impl S3TestServer {
    /// Starts the server on a free loopback port.
    ///
    /// # Panics
    /// If there is no free port.
    pub async fn start() -> Self {
        Self::start_at((Ipv4Addr::LOCALHOST, 0).into(), None).await.expect("a free loopback port")
    }

    /// Starts the server on this address. The program at `authorizer` decides on the permissions of access keys other than
    /// [`ACCESS_KEY`]; `authorizer.rs` describes the protocol.
    ///
    /// # Errors
    /// The address is not available.
    pub async fn start_at(address: SocketAddr, authorizer: Option<SocketAddr>) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared::default());
        let bucket = Bucket::new(Arc::clone(&shared));
        let builder = if let Some(authorizer) = authorizer.map(Authorizer) {
            let mut builder = S3ServiceBuilder::new(AuthorizedBucket { bucket, authorizer });
            builder.set_auth(authorizer);
            builder.set_access(authorizer);
            builder
        } else {
            let mut builder = S3ServiceBuilder::new(bucket);
            builder.set_auth(SimpleAuth::from_single(ACCESS_KEY, SECRET_KEY));
            builder
        };
        let serving = tokio::spawn(serve(listener, builder.build()));
        Ok(Self { address, shared, serving })
    }

    /// The endpoint URL; requires path style.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Adds faults for the next requests of an operation, one per request.
    pub fn script(&self, operation: Operation, faults: impl IntoIterator<Item = Fault>) {
        self.shared.script(operation, faults);
    }

    /// Behaves like another provider from now on.
    pub fn imitate(&self, quirk: Quirk) {
        self.shared.imitate(quirk);
    }

    /// Replaces or removes the lifecycle configuration. Reading it counts as a get.
    pub fn set_lifecycle(&self, lifecycle: Option<Lifecycle>) {
        self.shared.set_lifecycle(lifecycle);
    }

    /// Rejects all puts whose key contains one of these strings with 403 `AccessDenied`. Replaces the previous list.
    pub fn refuse_puts(&self, parts: &[&str]) {
        self.shared.refuse_puts(parts.iter().map(|part| (*part).to_owned()).collect());
    }

    /// Answers this percentage of all requests with 503 `SlowDown`, at random. Replaces the previous value.
    pub fn slow_down(&self, percent: u64) {
        self.shared.slow_down(percent);
    }

    /// Delays all future requests, each independently of the others.
    ///
    /// With [`Latency::S3`], a conditional write that loses against another write of its key gets 409 or 412 at random,
    /// if both were in progress at the same time. Amazon S3 documents both answers.
    pub fn set_latency(&self, latency: impl Into<Latency>) {
        self.shared.set_latency(latency.into());
    }

    /// Limits the speed at which each connection uploads and downloads objects, for all future requests.
    pub fn set_bandwidth(&self, bandwidth: Option<Bandwidth>) {
        self.shared.set_bandwidth(bandwidth);
    }

    /// Gives the same sequence of delays to the keys that contain each of these strings, so that a comparison of two
    /// clients depends less on chance. Further puts of a key have independent delays.
    pub fn pair_puts(&self, parts: &[&str]) {
        self.shared.pair_puts(PairedPuts::new(parts));
    }

    /// Returns the response times of an operation since the previous call, including the upload of the body but not
    /// its download.
    pub fn take_response_times(&self, operation: Operation) -> ResponseTimes {
        self.shared.take_response_times(operation)
    }

    /// Returns the bytes of objects that an operation has received or sent since the previous call.
    pub fn take_bytes(&self, operation: Operation) -> u64 {
        self.shared.take_bytes(operation)
    }

    /// Number of received requests of an operation.
    pub fn requests(&self, operation: Operation) -> u64 {
        self.shared.requests(operation)
    }

    /// Number of received requests.
    pub fn requests_total(&self) -> u64 {
        Operation::ALL.map(|operation| self.requests(operation)).iter().sum()
    }

    /// Number of requests rejected due to [`slow_down`](Self::slow_down).
    pub fn slowed_down(&self) -> u64 {
        self.shared.slowed_down()
    }

    /// Keys and sizes of all objects, in key order.
    pub fn objects(&self) -> Vec<(String, u64)> {
        self.shared.objects()
    }

    /// Keys of all objects, in order.
    pub fn keys(&self) -> Vec<String> {
        self.shared.keys()
    }
}

impl Drop for S3TestServer {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Accepts connections until it is cancelled.
async fn serve(listener: TcpListener, s3: S3Service) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        while connections.try_join_next().is_some() {}
        // Sends small responses without waiting for earlier acknowledgements.
        let _ = stream.set_nodelay(true);
        let s3 = s3.clone();
        let answer = service_fn(move |request| answer(s3.clone(), request));
        connections.spawn(async move {
            // Errors are handled by the client.
            let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), answer).await;
        });
    }
}

/// Handles a request. An error closes the connection without a response.
async fn answer(s3: S3Service, request: Request<Incoming>) -> io::Result<Response<s3s::Body>> {
    let Some(request) = verified(request).await? else {
        let mut refused = Response::new(s3s::Body::from(MISSING_MD5.to_owned()));
        *refused.status_mut() = StatusCode::BAD_REQUEST;
        return Ok(refused);
    };
    match s3.call(request).await {
        Ok(response) if response.status().as_u16() == CLOSE_CONNECTION => {
            Err(io::Error::other("connection closed by a fault"))
        }
        Ok(response) => Ok(response),
        Err(error) => Err(io::Error::other(format!("{error:?}"))),
    }
}

/// Verifies `Content-MD5` if the request is `DeleteObjects`, the only one with the method POST. `None` if it is missing
/// or wrong.
async fn verified(request: Request<Incoming>) -> io::Result<Option<Request<s3s::Body>>> {
    if *request.method() != Method::POST {
        return Ok(Some(request.map(s3s::Body::from)));
    }
    let (parts, body) = request.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let digest = BASE64_STANDARD.encode(Md5::digest(&body));
    let is_correct =
        parts.headers.get("content-md5").is_some_and(|sent| sent.as_bytes() == digest.as_bytes());
    Ok(is_correct.then(|| Request::from_parts(parts, s3s::Body::from(body))))
}
