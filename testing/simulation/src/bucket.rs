//! The object store of a simulation: a host with the objects, and its clients. Requests and responses use the simulated
//! network, so that they can be delayed and lost.

mod contents;
mod direct;
mod recording;
pub(crate) mod requests;
mod table_file;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_core::time::Timestamp;
use carnax_core::usage::StoreRequests;
use carnax_object_store::{
    FaultStore, GetRange, ListPage, ListedObject, ObjectHead, ObjectStore, ObjectStoreError, Payload,
    RequestCounter, StoreFuture, Verb, Version,
};
use carnax_platform::network::Network;
use carnax_platform::rpc::{CallError, Channel, ChannelSettings, Router, serve};
use carnax_rpc::{Call, Callers};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

pub(crate) use self::direct::DirectBucket;
pub(crate) use self::recording::RecordingStore;
use crate::world::{SimulatedNetwork, store_time};

const ADDRESS: &str = "bucket:9000";
const TIMEOUT: Duration = Duration::from_secs(5);

/// The objects, which are kept when the host crashes.
pub(crate) type Objects = Arc<FaultStore<RecordingStore>>;

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    PutIfAbsent { key: String, bytes: Bytes },
    CompareAndSwap { key: String, expected: Option<String>, bytes: Bytes },
    GetBytes { key: String, start: u64, length: u64 },
    GetWhole { key: String, limit: u64 },
    Head { key: String },
    List { prefix: String, start_after: String, limit: usize },
    DeleteMany { keys: Vec<String> },
    Time,
}

#[derive(Debug, Serialize, Deserialize)]
enum Response {
    Done,
    Version(String),
    Object(Bytes, String),
    Head { size: u64, version: String, crc32c: Option<u32> },
    Page { objects: Vec<(String, u64)>, more: bool },
    Deleted(Vec<Result<(), StoreFailure>>),
    Time(Timestamp),
    Failed(StoreFailure),
}

/// The errors of a store that callers distinguish.
#[derive(Debug, Serialize, Deserialize)]
enum StoreFailure {
    NotFound,
    AlreadyExists,
    VersionMismatch,
    ShortRead(u64),
    TooLarge(u64),
    Throttled,
    OutcomeUnknown,
    Other(String),
}

impl Call for Request {
    const NAME: &'static str = "SimulatedBucket";
    const CALLERS: Callers = Callers::All;
    type Reply = Response;
}

/// Runs the host of the bucket until it crashes.
pub(crate) async fn run(objects: Objects) -> std::io::Result<()> {
    let listener = SimulatedNetwork.listen("0.0.0.0:9000").await?;
    let router = Router::new().unary(move |request: Request| {
        let objects = Arc::clone(&objects);
        async move { Ok(handle(&objects, request).await) }
    });
    serve(listener, router, std::future::pending()).await
}

async fn handle(objects: &Objects, request: Request) -> Response {
    let result = match request {
        Request::PutIfAbsent { key, bytes } => {
            objects.put_if_absent(&key, Payload::from(bytes)).await.map(|()| Response::Done)
        }
        Request::CompareAndSwap { key, expected, bytes } => objects
            .compare_and_swap(&key, expected.map(Version::new), bytes)
            .await
            .map(|version| Response::Version(version.as_str().to_owned())),
        Request::GetBytes { key, start, length } => {
            objects.get(&key, ByteRange { start, length }.into()).await.map(object)
        }
        Request::GetWhole { key, limit } => objects.get(&key, GetRange::WholeUpTo(limit)).await.map(object),
        Request::Head { key } => objects.head(&key).await.map(|head| Response::Head {
            size: head.size,
            version: head.version.as_str().to_owned(),
            crc32c: head.crc32c,
        }),
        Request::List { prefix, start_after, limit } => {
            objects.list(&prefix, &start_after, limit).await.map(|page| Response::Page {
                objects: page.objects.into_iter().map(|object| (object.key, object.size)).collect(),
                more: page.more,
            })
        }
        Request::Time => Ok(Response::Time(store_time())),
        Request::DeleteMany { keys } => {
            let deleted = objects.delete_many(&keys).await;
            Ok(Response::Deleted(
                deleted
                    .into_iter()
                    .map(|deleted| deleted.map_err(|error| StoreFailure::from(&error)))
                    .collect(),
            ))
        }
    };
    result.unwrap_or_else(|error| Response::Failed(StoreFailure::from(&error)))
}

fn object((bytes, version): (Bytes, Version)) -> Response {
    Response::Object(bytes, version.as_str().to_owned())
}

impl From<&ObjectStoreError> for StoreFailure {
    fn from(error: &ObjectStoreError) -> Self {
        match error {
            ObjectStoreError::NotFound { .. } => Self::NotFound,
            ObjectStoreError::AlreadyExists { .. } => Self::AlreadyExists,
            ObjectStoreError::VersionMismatch { .. } => Self::VersionMismatch,
            ObjectStoreError::ShortRead { size, .. } => Self::ShortRead(*size),
            ObjectStoreError::TooLarge { size, .. } => Self::TooLarge(*size),
            ObjectStoreError::Throttled { .. } => Self::Throttled,
            ObjectStoreError::OutcomeUnknown { .. } => Self::OutcomeUnknown,
            other => Self::Other(other.to_string()),
        }
    }
}

/// A client of the bucket.
#[derive(Debug)]
pub(crate) struct RemoteStore {
    channel: Channel,
    requests: RequestCounter,
}

impl RemoteStore {
    pub(crate) fn new() -> std::io::Result<Self> {
        let settings = ChannelSettings::default();
        let channel = Channel::new(Arc::new(SimulatedNetwork), ADDRESS, &settings)?;
        Ok(Self { channel, requests: RequestCounter::default() })
    }

    async fn call(&self, verb: Verb, key: &str, request: Request) -> Result<Response, ObjectStoreError> {
        self.requests.count(verb);
        let key = key.to_owned();
        match self.channel.call(request, TIMEOUT).await {
            Ok(Response::Failed(failure)) => Err(error(verb, key, failure)),
            Ok(response) => Ok(response),
            Err(CallError::NoAnswer { reason, .. }) if verb.writes() => {
                Err(ObjectStoreError::OutcomeUnknown { verb, key, source: source(reason) })
            }
            Err(failed) => {
                Err(ObjectStoreError::Unavailable { verb, key, source: source(failed.to_string()) })
            }
        }
    }
}

fn source(text: String) -> carnax_object_store::SharedError {
    Arc::new(std::io::Error::other(text))
}

fn error(verb: Verb, key: String, failure: StoreFailure) -> ObjectStoreError {
    match failure {
        StoreFailure::NotFound => ObjectStoreError::NotFound { key },
        StoreFailure::AlreadyExists => ObjectStoreError::AlreadyExists { key },
        StoreFailure::VersionMismatch => ObjectStoreError::VersionMismatch { key, expected: None },
        StoreFailure::ShortRead(size) => {
            ObjectStoreError::ShortRead { key, range: ByteRange { start: 0, length: 0 }, size }
        }
        StoreFailure::TooLarge(size) => ObjectStoreError::TooLarge { key, size, limit: 0 },
        StoreFailure::Throttled => {
            ObjectStoreError::Throttled { verb, key, source: source("slow down".to_owned()) }
        }
        StoreFailure::OutcomeUnknown => {
            ObjectStoreError::OutcomeUnknown { verb, key, source: source("response lost".to_owned()) }
        }
        StoreFailure::Other(reason) => ObjectStoreError::Unavailable { verb, key, source: source(reason) },
    }
}

fn unexpected(response: &Response) -> ! {
    unreachable!("unexpected response of the bucket: {response:?}")
}

impl ObjectStore for RemoteStore {
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        let request = Request::PutIfAbsent { key: key.to_owned(), bytes: payload.to_bytes() };
        Box::pin(async move { self.call(Verb::PutIfAbsent, key, request).await.map(drop) })
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        let expected = expected.map(|version| version.as_str().to_owned());
        let request = Request::CompareAndSwap { key: key.to_owned(), expected, bytes };
        Box::pin(async move {
            match self.call(Verb::CompareAndSwap, key, request).await? {
                Response::Version(version) => Ok(Version::new(version)),
                other => unexpected(&other),
            }
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        let key_text = key.to_owned();
        let request = match range {
            GetRange::Bytes(ByteRange { start, length }) => {
                Request::GetBytes { key: key_text, start, length }
            }
            GetRange::WholeUpTo(limit) => Request::GetWhole { key: key_text, limit },
        };
        Box::pin(async move {
            match self.call(Verb::Get, key, request).await? {
                Response::Object(bytes, version) => Ok((bytes, Version::new(version))),
                other => unexpected(&other),
            }
        })
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        Box::pin(async move {
            match self.call(Verb::Head, key, Request::Head { key: key.to_owned() }).await? {
                Response::Head { size, version, crc32c } => {
                    Ok(ObjectHead { size, version: Version::new(version), crc32c })
                }
                other => unexpected(&other),
            }
        })
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        let request = Request::List { prefix: prefix.to_owned(), start_after: start_after.to_owned(), limit };
        Box::pin(async move {
            match self.call(Verb::List, prefix, request).await? {
                Response::Page { objects, more } => {
                    let objects = objects.into_iter().map(|(key, size)| ListedObject { key, size }).collect();
                    Ok(ListPage { objects, more })
                }
                other => unexpected(&other),
            }
        })
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        Box::pin(async move {
            let prefix = keys.first().map_or("", String::as_str);
            match self.call(Verb::DeleteMany, prefix, Request::DeleteMany { keys: keys.to_vec() }).await {
                Ok(Response::Deleted(deleted)) => {
                    let results = keys.iter().zip(deleted).map(|(key, deleted)| {
                        deleted.map_err(|failure| error(Verb::DeleteMany, key.clone(), failure))
                    });
                    results.collect()
                }
                Ok(other) => unexpected(&other),
                Err(failed) => keys.iter().map(|_| Err(failed.clone())).collect(),
            }
        })
    }

    fn time<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<Timestamp>> {
        Box::pin(async move {
            match self.call(Verb::Head, key, Request::Time).await? {
                Response::Time(time) => Ok(Some(time)),
                other => unexpected(&other),
            }
        })
    }

    fn take_requests(&self) -> StoreRequests {
        self.requests.take()
    }
}
