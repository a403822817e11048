//! Starts frontends and sends HTTP requests to them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::id::Incarnation;
use carnax_core::object_key;
use carnax_core::record::{BatchBuilder, Compression, NewRecord};
use carnax_core::time::Timestamp;
use carnax_frontend::{Components, Listening, Role, Settings, run};
use carnax_object_store::{FaultStore, MemoryStore, ObjectStore as _};
use carnax_platform::entropy::SystemEntropy;
use carnax_rpc::outcome::Outcomes;
use carnax_sqs::{MemoryQueues, Queues};
use carnax_test_support::{Deadline, TestClock};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use serde_json::Value;
use tokio::sync::oneshot;

use super::bootstrapped_store::BootstrappedStore;
use super::fake_metadata::FakeMetadata;
use super::network;

/// The limit of each request and wait. Tests rely on it: a step that ends has not waited for a longer timer.
pub const DEADLINE: Duration = Duration::from_secs(30);

pub struct Frontend {
    pub address: String,
    /// The address for Kafka clients, if it is configured.
    pub kafka: Option<SocketAddr>,
    pub store: Arc<FaultStore<MemoryStore>>,
    pub metadata: FakeMetadata,
    pub clock: Arc<TestClock>,
    client: network::HttpClient,
    stop: Option<oneshot::Sender<()>>,
    running: tokio::task::JoinHandle<()>,
}

#[derive(Debug)]
pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// Starts a frontend with a new cluster and short deadlines.
pub async fn start() -> Frontend {
    start_with(|_| {}).await
}

pub async fn start_with(change: impl FnOnce(&mut Settings)) -> Frontend {
    let store = Arc::new(FaultStore::new(MemoryStore::new()));
    start_on_cluster(FakeMetadata::start().await, store, change).await
}

/// For tests that cannot pause their time, because they need sockets or several threads. Calls outlast a busy machine.
pub async fn start_in_real_time(change: impl FnOnce(&mut Settings)) -> Frontend {
    start_with(|settings| {
        settings.calls.try_timeout = DEADLINE;
        settings.calls.deadline = DEADLINE;
        change(settings);
    })
    .await
}

pub async fn start_on_cluster(
    metadata: FakeMetadata,
    store: Arc<FaultStore<MemoryStore>>,
    change: impl FnOnce(&mut Settings),
) -> Frontend {
    start_with_queues(metadata, store, MemoryQueues::default(), change).await
}

pub async fn start_with_queues(
    metadata: FakeMetadata,
    store: Arc<FaultStore<MemoryStore>>,
    queues: impl Queues + 'static,
    change: impl FnOnce(&mut Settings),
) -> Frontend {
    let mut settings = Settings::new(vec![metadata.address.clone()], "memory://test".parse().unwrap());
    "127.0.0.1:0".clone_into(&mut settings.listen);
    settings.roles = vec![Role::Serve];
    settings.calls.try_timeout = Duration::from_millis(200);
    change(&mut settings);
    launch(metadata, store, Arc::new(queues), settings).await
}

/// Not generic, so that it is not compiled again for each test.
async fn launch(
    metadata: FakeMetadata,
    store: Arc<FaultStore<MemoryStore>>,
    queues: Arc<dyn Queues>,
    settings: Settings,
) -> Frontend {
    let document = super::jobs::maintenance::incarnation_document(Incarnation(1)).into();
    // Fails if the bucket has one already, from an earlier frontend.
    let _written = store.inner().put_if_absent(object_key::INCARNATION, document).await;
    let clock = Arc::new(TestClock::new());
    let components = Components {
        clock: Arc::clone(&clock) as Arc<_>,
        entropy: Arc::new(SystemEntropy),
        network: network::current(),
        object_store: Arc::new(BootstrappedStore::new(Arc::clone(&store))),
        queues,
    };
    let (listening, address) = oneshot::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let listening = move |addresses: Listening| listening.send(addresses).unwrap();
    let running = tokio::spawn(async move {
        let stopped = async {
            let _ = stopped.await;
        };
        Box::pin(run(settings, components, listening, stopped)).await.unwrap();
    });
    let Listening { http, kafka } = address.await.unwrap();
    let address = http.to_string();
    let client = network::http_client();
    Frontend { address, kafka, store, metadata, clock, client, stop: Some(stop), running }
}

impl Frontend {
    /// Starts another frontend, with an empty cache, on the same cluster and object store.
    pub async fn start_another(&self) -> Self {
        start_on_cluster(self.metadata.clone(), Arc::clone(&self.store), |_| {}).await
    }

    pub async fn send(&self, request: Request<Full<Bytes>>) -> Response {
        let response = in_time("the response arrives", self.client.request(request)).await.unwrap();
        let (parts, body) = response.into_parts();
        let body = in_time("the body ends", body.collect()).await.unwrap().to_bytes();
        Response { status: parts.status, headers: parts.headers, body }
    }

    /// Sends a request. The body is JSON unless a `content-type` header is given.
    pub async fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Response {
        let mut request = Request::builder().method(method).uri(format!("http://{}{path}", self.address));
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let body = body.into();
        if !body.is_empty() && headers.iter().all(|(name, _)| *name != "content-type") {
            request = request.header("content-type", "application/json");
        }
        self.send(request.body(Full::new(body)).unwrap()).await
    }

    pub async fn get(&self, path: &str) -> Response {
        self.call("GET", path, &[], "").await
    }

    pub async fn post(&self, path: &str, body: Value) -> Response {
        self.call("POST", path, &[], body.to_string()).await
    }

    pub async fn create_topic(&self, topic: &str, partitions: u32) {
        let body = format!("{{\"partitions\":{partitions}}}");
        let response = self.call("PUT", &format!("/v1/topics/{topic}"), &[], body).await;
        assert_eq!(response.status, StatusCode::CREATED, "{response:?}");
    }

    /// Appends one record to partition 0 and returns its offset.
    pub async fn append(&self, topic: &str, value: &str) -> Result<u64, Response> {
        let body = format!("{{\"records\":[{{\"value\":\"{value}\"}}]}}");
        let path = format!("/v1/topics/{topic}/partitions/0/records");
        let response = self.call("POST", &path, &[], body).await;
        if response.status != StatusCode::OK {
            return Err(response);
        }
        Ok(response.json()["results"][0]["base_offset"].as_u64().unwrap())
    }

    /// Returns the values of all records in partition 0, in order.
    pub async fn values(&self, topic: &str) -> Vec<String> {
        let response = self.get(&format!("/v1/topics/{topic}/partitions/0/records?offset=0")).await;
        assert_eq!(response.status, StatusCode::OK, "{response:?}");
        let records = response.json()["records"].as_array().unwrap().clone();
        records.iter().map(|record| record["value"].as_str().unwrap().to_owned()).collect()
    }

    /// Lets two reports pass on the paused clock, and returns the requests since the last call. The first call returns none.
    pub async fn reported(&self) -> BTreeMap<String, Outcomes> {
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.metadata.take_outcomes()
    }

    /// Returns the value of a metric. The name may include labels, but not the prefix `carnax_frontend_`.
    pub async fn metric(&self, name: &str) -> u64 {
        let body = self.get("/metrics").await.body;
        let text = std::str::from_utf8(&body).unwrap();
        let prefix = format!("carnax_frontend_{name} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&prefix));
        value.unwrap_or_else(|| panic!("no metric {name}: {text}")).parse().unwrap()
    }

    /// Starts the shutdown; [`Self::wait_for_exit`] waits for its end.
    pub fn begin_stop(&mut self) {
        self.stop.take().unwrap().send(()).unwrap();
    }

    pub async fn wait_for_exit(self) {
        in_time("the frontend exits", self.running).await.unwrap();
    }

    pub async fn stop(mut self) {
        self.begin_stop();
        // Closes the idle connections of the client.
        drop(std::mem::replace(&mut self.client, network::http_client()));
        self.wait_for_exit().await;
    }
}

impl Response {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Returns the body after checking that the status is 200.
    #[track_caller]
    pub fn ok(&self) -> Value {
        assert_eq!(self.status, StatusCode::OK, "{self:?}");
        self.json()
    }

    /// Returns the body after checking that it is a well-formed problem with this code.
    #[track_caller]
    pub fn problem(&self, code: &str) -> Value {
        let problem = self.json();
        assert_eq!(problem["code"], code, "{self:?}");
        assert_eq!(problem["status"], self.status.as_u16(), "{self:?}");
        assert_eq!(self.headers["content-type"], "application/problem+json");
        assert_eq!(problem["request_id"], self.headers["carnax-request-id"].to_str().unwrap());
        problem
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }
}

/// Encodes a batch of records with these values and with timestamps from 1,000 on.
pub fn batch(values: &[&str], compression: Compression) -> Bytes {
    let mut builder = BatchBuilder::new(1 << 20);
    for (index, value) in (0i64..).zip(values) {
        let timestamp = Timestamp::from_millis(1_000 + index);
        let value = Some(value.as_bytes());
        builder.push(&NewRecord { timestamp, key: None, value, headers: &[] }).unwrap();
    }
    builder.build(compression)
}

/// Polls a condition until it holds.
pub async fn wait_until(condition: &str, holds: impl AsyncFnMut() -> bool) {
    Deadline::after(DEADLINE, condition).until(holds).await.unwrap_or_else(|error| panic!("{error}"));
}

/// Returns the output of a future that must end within the deadline.
pub async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    Deadline::after(DEADLINE, what).run(future).await.unwrap_or_else(|error| panic!("{error}"))
}
