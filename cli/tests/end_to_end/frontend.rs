//! A frontend, and its clients: HTTP requests and the program `carnax`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};

use carnax_frontend::{Components, Listening, Settings, run};
use carnax_metadata_node::standby::Bucket;
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::TcpNetwork;
use carnax_sqs::MemoryQueues;
use carnax_test_support::{DEADLINE, Machine, block_until};
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// Dropping it kills the frontend.
pub(crate) struct Frontend {
    pub(crate) http: SocketAddr,
    pub(crate) kafka: SocketAddr,
    _server: Machine,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Frontend {
    pub(crate) fn start(cluster: &Cluster) -> Self {
        Self::start_with(cluster, |_| {})
    }

    /// Returns when the frontend is ready, and the cluster has all its voters.
    pub(crate) fn start_with(cluster: &Cluster, change: impl FnOnce(&mut Settings)) -> Self {
        let frontend = Self::launch(cluster, cluster.bucket(), change);
        block_until("a ready frontend", || frontend.get("/readyz").status == 200);
        block_until("all voters", || {
            frontend.get("/v1/cluster").body.matches("\"voter\"").count() == cluster.nodes.len()
        });
        frontend
    }

    /// Returns when the frontend listens.
    pub(crate) fn launch(cluster: &Cluster, bucket: Bucket, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings::new(cluster.addresses.clone(), bucket.url);
        "127.0.0.1:0".clone_into(&mut settings.listen);
        settings.kafka.kafka_listen = Some(settings.listen.clone());
        change(&mut settings);
        let components = Components {
            clock: Arc::new(SystemClock::new()),
            entropy: Arc::new(SystemEntropy),
            network: Arc::new(TcpNetwork),
            object_store: bucket.store,
            queues: Arc::new(MemoryQueues::default()),
        };

        let (sender, listening) = mpsc::channel();
        let on_listening = move |addresses: Listening| sender.send(addresses).unwrap();
        let running = run(settings, components, on_listening, std::future::pending());
        let server = Machine::start(async { running.await.unwrap() });
        let Listening { http, kafka, .. } = listening.recv_timeout(DEADLINE).unwrap();
        Self { http, kafka: kafka.unwrap(), _server: server }
    }

    /// Runs `carnax` with these words, and returns its standard output.
    #[track_caller]
    pub(crate) fn carnax(&self, arguments: &str) -> String {
        self.carnax_as("", arguments)
    }

    #[track_caller]
    pub(crate) fn carnax_as(&self, token: &str, arguments: &str) -> String {
        self.outputs_as(token, arguments).0
    }

    /// The standard output and the standard error of `carnax`, without the notice about a late response on a busy machine.
    #[track_caller]
    pub(crate) fn outputs_as(&self, token: &str, arguments: &str) -> (String, String) {
        let output = Command::new(env!("CARGO_BIN_EXE_carnax"))
            .args(arguments.split(' '))
            .env_clear()
            .env("CARNAX_ENDPOINT", format!("http://{}", self.http))
            .env("CARNAX_TOKEN", token)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let messages = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{arguments}: {messages}");

        let messages = messages.split_inclusive('\n').filter(|line| !line.starts_with("waiting up to "));
        (String::from_utf8(output.stdout).unwrap(), messages.collect())
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        request(self.http, &format!("GET {path}"), &[], &Value::Null).unwrap()
    }

    pub(crate) fn post(&self, path: &str, headers: &[&str], body: &Value) -> Response {
        request(self.http, &format!("POST {path}"), headers, body).unwrap()
    }

    /// Appends one record, and returns its offset. Like an SDK, it retries with an idempotency key, which is the value.
    pub(crate) fn append(&self, topic: &str, value: &str) -> u64 {
        let (path, key) =
            (format!("/v1/topics/{topic}/records"), format!("idempotency-key: {topic}-{value}"));
        let body = json!({"records": [{"key": value, "value": value}]});
        retried(|| self.post(&path, &[&key], &body))["results"][0]["base_offset"].as_u64().unwrap()
    }

    /// The values of the first partition.
    pub(crate) fn values(&self, topic: &str) -> Vec<String> {
        let page = retried(|| self.get(&format!("/v1/topics/{topic}/partitions/0/records?at=earliest")));
        assert_eq!(page["caught_up"], true);
        let records = page["records"].as_array().unwrap();
        records.iter().map(|record| record["value"].as_str().unwrap().to_owned()).collect()
    }
}

impl Response {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// `line` has the method and the path. With HTTP/1.0, the body of the response ends with the connection.
pub(crate) fn request(
    address: SocketAddr,
    line: &str,
    headers: &[&str],
    body: &Value,
) -> io::Result<Response> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let mut head = format!("{line} HTTP/1.0\r\nhost: {address}\r\ncontent-type: application/json\r\n");
    head.extend(headers.iter().flat_map(|header| [*header, "\r\n"]));

    let mut connection = TcpStream::connect(address)?;
    connection.set_read_timeout(Some(DEADLINE))?;
    connection.write_all(format!("{head}content-length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
    let mut response = String::new();
    connection.read_to_string(&mut response)?;

    let (head, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Ok(Response { status, head: head.to_owned(), body: body.to_owned() })
}

/// Repeats a request while the server says that it can be retried, and returns the successful response.
fn retried(send: impl Fn() -> Response) -> Value {
    let mut response = send();
    block_until("a final response", || {
        let is_final = response.json()["retryable"] != true;
        if !is_final {
            response = send();
        }
        is_final
    });
    assert_eq!(response.status, 200, "{response:?}");
    response.json()
}
