//! A bucket of Google Cloud Storage, after the documentation of its XML API: generations, `x-goog-if-generation-match`, `x-goog-hash`, user
//! metadata, ranges, listings, and the limit of one write per second to the same object. The published emulators serve only the JSON API.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write;
use std::io;
use std::net::SocketAddr;
use std::ops::Bound;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use crate::lifecycle::EXPIRY_DATE;
use crate::{BUCKET, Fault};

/// The OAuth token with all permissions.
pub const GOOGLE_TOKEN: &str = "test-token";
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The status and the code of an error.
type Refusal = (u16, &'static str);
type Answer = Result<http::Result<Response<Full<Bytes>>>, Refusal>;

/// The server. Dropping it closes all connections.
#[derive(Debug)]
pub struct GoogleTestServer {
    address: SocketAddr,
    bucket: Arc<Mutex<Bucket>>,
    serving: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Bucket {
    objects: BTreeMap<String, Object>,
    generation: u64,
    script: VecDeque<Fault>,
    expires: bool,
}

#[derive(Debug)]
struct Object {
    bytes: Bytes,
    generation: u64,
    written: Instant,
    metadata: Vec<(HeaderName, HeaderValue)>,
}

impl GoogleTestServer {
    /// Starts the server on this address.
    ///
    /// # Errors
    /// The address is not available.
    pub async fn start_at(address: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let bucket = Arc::<Mutex<Bucket>>::default();
        Ok(Self {
            address: listener.local_addr()?,
            bucket: Arc::clone(&bucket),
            serving: tokio::spawn(serve(listener, bucket)),
        })
    }

    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Adds or removes a lifecycle rule that deletes objects by their age. Reads announce it, but it deletes nothing.
    pub fn set_expiration(&self, expires: bool) {
        self.bucket.lock().unwrap_or_else(PoisonError::into_inner).expires = expires;
    }

    /// Adds faults for the next requests of any kind. Only those with `Fail` or `Vanish` in their name have an effect.
    pub fn script(&self, faults: impl IntoIterator<Item = Fault>) {
        self.bucket.lock().unwrap_or_else(PoisonError::into_inner).script.extend(faults);
    }
}

impl Drop for GoogleTestServer {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

async fn serve(listener: TcpListener, bucket: Arc<Mutex<Bucket>>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        while connections.try_join_next().is_some() {}
        let _ = stream.set_nodelay(true);
        let bucket = Arc::clone(&bucket);
        let answer = service_fn(move |request| answer(Arc::clone(&bucket), request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), answer));
    }
}

/// An error closes the connection without a response.
async fn answer(bucket: Arc<Mutex<Bucket>>, request: Request<Incoming>) -> io::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let mut bucket = bucket.lock().unwrap_or_else(PoisonError::into_inner);
    let fault = bucket.script.pop_front().unwrap_or(Fault::None);
    let is_executed = !matches!(fault, Fault::FailBefore | Fault::VanishBefore);
    let answer = is_executed.then(|| bucket.execute(&head, body)).filter(|_| fault != Fault::FailAfter);
    if matches!(fault, Fault::VanishBefore | Fault::VanishAfter) {
        return Err(io::Error::other("connection closed by a fault"));
    }
    let response = answer.unwrap_or(Err((500, "InternalError"))).unwrap_or_else(|(status, code)| {
        Response::builder()
            .status(status)
            .body(format!("<Error><Code>{code}</Code><Message>Refused.</Message></Error>").into())
    });
    response.map_err(io::Error::other)
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

impl Bucket {
    fn execute(&mut self, head: &Parts, body: Bytes) -> Answer {
        if header(head, "authorization") != Some(&format!("Bearer {GOOGLE_TOKEN}")) {
            return Err((401, "AuthenticationRequired"));
        }
        let path = percent_encoding::percent_decode_str(&head.uri.path()[1..]).decode_utf8_lossy();
        let (bucket, key) = path.split_once('/').unwrap_or((&path, ""));
        match head.method {
            _ if bucket != BUCKET => Err((404, "NoSuchBucket")),
            Method::GET if key.is_empty() => Ok(self.list(head.uri.query().unwrap_or_default())),
            Method::GET | Method::HEAD => self.get(key, header(head, "range")),
            Method::PUT => self.put(key, head, body),
            Method::DELETE => {
                self.objects.remove(key).ok_or((404, "NoSuchKey"))?;
                Ok(Response::builder().status(204).body(Full::default()))
            }
            _ => Err((405, "MethodNotAllowed")),
        }
    }

    fn put(&mut self, key: &str, head: &Parts, bytes: Bytes) -> Answer {
        let hash = format!("crc32c={}", BASE64_STANDARD.encode(crc32c::crc32c(&bytes).to_be_bytes()));
        if header(head, "x-goog-hash").is_some_and(|sent| sent != hash) {
            return Err((400, "BadDigest"));
        }
        let current = self.objects.get(key);
        // The documentation does not say whether the rate or the condition is checked first. This order is harder for clients.
        if current.is_some_and(|object| object.written.elapsed() < WRITE_INTERVAL) {
            return Err((429, "TooManyRequests"));
        }
        let generation = current.map_or(0, |object| object.generation).to_string();
        if header(head, "x-goog-if-generation-match").is_some_and(|expected| expected != generation) {
            return Err((412, "PreconditionFailed"));
        }
        self.generation += 1;
        let metadata = head.headers.iter().filter(|(name, _)| name.as_str().starts_with("x-goog-meta-"));
        let metadata = metadata.map(|(name, value)| (name.clone(), value.clone())).collect();
        let object = Object { bytes, generation: self.generation, written: Instant::now(), metadata };
        let response = object.response().body(Full::default());
        self.objects.insert(key.to_owned(), object);
        Ok(response)
    }

    fn get(&self, key: &str, range: Option<&str>) -> Answer {
        let object = self.objects.get(key).ok_or((404, "NoSuchKey"))?;
        let size = object.bytes.len();
        let range = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
        let (response, bytes) = match range
            .and_then(|(first, last)| first.parse::<usize>().ok().zip(last.parse::<usize>().ok()))
        {
            None => (object.response(), object.bytes.clone()),
            Some((first, _)) if first >= size => return Err((416, "InvalidRange")),
            Some((first, last)) => {
                let last = last.min(size - 1);
                let response = object
                    .response()
                    .status(206)
                    .header("content-range", format!("bytes {first}-{last}/{size}"));
                (response, object.bytes.slice(first..=last))
            }
        };
        let response =
            if self.expires { response.header("x-goog-expiration", EXPIRY_DATE) } else { response };
        Ok(response.header("content-length", bytes.len()).body(bytes.into()))
    }

    fn list(&self, query: &str) -> http::Result<Response<Full<Bytes>>> {
        let query: BTreeMap<_, _> = form_urlencoded::parse(query.as_bytes()).collect();
        let parameter = |name: &str| query.get(name).map_or("", AsRef::as_ref);
        let after = parameter("continuation-token").max(parameter("start-after"));
        let objects = self.objects.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        let mut objects = objects.filter(|(key, _)| key.starts_with(parameter("prefix")));
        let (mut xml, mut last) = (String::from("<ListBucketResult>"), String::new());
        for (key, object) in objects.by_ref().take(parameter("max-keys").parse().unwrap_or(1_000)) {
            last = key.replace('&', "&amp;").replace('<', "&lt;");
            let size = object.bytes.len();
            let _ = write!(
                xml,
                "<Contents><Key>{last}</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified><Size>{size}</Size></Contents>"
            );
        }
        if objects.next().is_some() {
            let _ = write!(
                xml,
                "<IsTruncated>true</IsTruncated><NextContinuationToken>{last}</NextContinuationToken>"
            );
        }
        Response::builder().body((xml + "</ListBucketResult>").into())
    }
}

impl Object {
    fn response(&self) -> http::response::Builder {
        let response = Response::builder()
            .header("etag", format!("\"{:08x}\"", crc32c::crc32c(&self.bytes)))
            .header("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")
            .header("x-goog-generation", self.generation);
        self.metadata.iter().fold(response, |response, (name, value)| response.header(name, value))
    }
}
