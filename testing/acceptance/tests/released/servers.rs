//! Metadata nodes and a frontend in this process. They run until the test ends.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use carnax_acceptance::api::{Api, Call};
use carnax_acceptance::wait;
use carnax_core::time::Timestamp;
use carnax_metadata_node::Disk;
use carnax_metadata_node::standby::Bucket;
use carnax_platform::clock::{Clock, SystemClock};
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::{Connection, Listener, MemoryNetwork, Network, TcpNetwork};
use carnax_sqs::MemoryQueues;
use carnax_test_support::{DEADLINE, Deadline};
use clap::{Args, Command, FromArgMatches};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// The administrator's token in all samples.
const TOKEN: &str = "carnax_ops_0000000000000000000000000000000000000000";
pub(crate) const ANY_PORT: &str = "127.0.0.1:0";

/// What the servers of one cluster share.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) bucket: Bucket,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) network: Arc<dyn Network>,
}

/// A client of the frontend.
#[derive(Debug)]
pub(crate) struct Client {
    address: String,
    api: Api,
}

impl Site {
    pub(crate) fn new(bucket: Bucket, time: Timestamp) -> Self {
        let clock = ShiftedClock { start: time, system: SystemClock::new() };
        Self { bucket, clock: Arc::new(clock), network: Arc::new(PrivateNetwork::default()) }
    }

    pub(crate) fn start_node(&self, folder: &Path, address: &str, options: &[&str]) -> Result<()> {
        let url = self.bucket.url.to_string();
        let path = folder.to_string_lossy();
        let addresses = ["--node-listen", address, "--http-listen", ANY_PORT, "--bootstrap", address];
        let storage = ["--object-store", &url, "--dir", &path, "--backup-interval-ms", "200"];
        let settings = parse(&[&addresses[..], &storage, options].concat())?;

        let components = carnax_metadata_node::Components {
            clock: Arc::clone(&self.clock),
            entropy: Arc::new(SystemEntropy),
            network: Arc::clone(&self.network),
            object_store: Arc::clone(&self.bucket.store),
            queues: Arc::new(MemoryQueues::default()),
            disk: Disk::Directory(folder.to_owned()),
        };
        let node = Box::pin(carnax_metadata_node::run(settings, components, CancellationToken::new(), drop));
        tokio::spawn(async { node.await.expect("metadata node failed") });
        Ok(())
    }

    /// Returns once the frontend is ready.
    pub(crate) async fn start_frontend(&self, nodes: Vec<String>) -> Result<Client> {
        let mut settings = carnax_frontend::Settings::new(nodes, self.bucket.url.clone());
        ANY_PORT.clone_into(&mut settings.listen);
        let components = carnax_frontend::Components {
            clock: Arc::clone(&self.clock),
            entropy: Arc::new(SystemEntropy),
            network: Arc::clone(&self.network),
            object_store: Arc::clone(&self.bucket.store),
            queues: Arc::new(MemoryQueues::default()),
        };

        let (sender, address) = oneshot::channel();
        let listening = move |listening: carnax_frontend::Listening| {
            let _ = sender.send(listening.http);
        };
        let frontend =
            Box::pin(carnax_frontend::run(settings, components, listening, std::future::pending()));
        tokio::spawn(async { frontend.await.expect("frontend failed") });

        let address = address.await.context("the frontend did not start")?.to_string();
        wait::until("the frontend is ready", async || {
            Ok(wait::get(&address, "/readyz").await.filter(|(status, _)| *status == 200))
        })
        .await?;
        Ok(Client { api: Api::new([address.clone()]).with_token(TOKEN), address })
    }
}

impl Client {
    pub(crate) fn with_token(&self, token: &str) -> Self {
        Self { address: self.address.clone(), api: self.api.clone().with_token(token) }
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        self.send(&Call::get(path)).await.with_context(|| format!("GET {path}"))
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.send(&Call::post(path, body)?).await.with_context(|| format!("POST {path}"))
    }

    /// Appends once, even if the request is repeated. Returns the first offset.
    pub(crate) async fn append(&self, topic: &str, records: Value) -> Result<u64> {
        let body = json!({"records": records});
        let key = format!("{topic}-{:x}", crc32c::crc32c(body.to_string().as_bytes()));
        let call = Call::post(format!("/v1/topics/{topic}/records"), &body)?.header("idempotency-key", key);

        let response = self.send(&call).await.with_context(|| format!("append to {topic}"))?;
        response["results"][0]["base_offset"].as_u64().context("no offset in the response")
    }

    /// Repeats the call while its failure is retryable.
    pub(crate) async fn send(&self, call: &Call) -> Result<Value> {
        let deadline = Deadline::after(DEADLINE, "a response");
        loop {
            match self.api.call(0, call).await {
                Err(failure) if failure.retryable() => deadline.pause().await.context(failure)?,
                response => return Ok(response?),
            }
        }
    }

    pub(crate) async fn change_setting(&self, name: &str, value: &str) -> Result<()> {
        let sdk =
            carnax::Client::builder().endpoints([format!("http://{}", self.address)]).token(TOKEN).build()?;
        sdk.admin().alter_settings(&serde_json::from_value(json!({"settings": {name: value}}))?).await?;
        Ok(())
    }

    pub(crate) async fn feature_level(&self) -> Result<u32> {
        Ok(serde_json::from_value(self.get("/v1/cluster").await?["metadata"]["feature_level"].take())?)
    }
}

/// The settings of a command with these options.
pub(crate) fn parse<T: Args + FromArgMatches>(options: &[&str]) -> Result<T> {
    let command = T::augment_args(Command::new("test").no_binary_name(true));
    Ok(T::from_arg_matches(&command.try_get_matches_from(options)?)?)
}

/// A clock that starts at another time.
#[derive(Debug)]
struct ShiftedClock {
    start: Timestamp,
    system: SystemClock,
}

impl Clock for ShiftedClock {
    fn wall(&self) -> Timestamp {
        self.start.saturating_add(self.system.monotonic())
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }
}

/// Connects servers in memory, so that nodes keep their stored addresses while tests run side by side. Only [`ANY_PORT`] is a real
/// port, for the test's client.
#[derive(Debug, Default)]
struct PrivateNetwork(MemoryNetwork);

impl Network for PrivateNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        self.0.connect(address)
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        if address == ANY_PORT { TcpNetwork.listen(address) } else { self.0.listen(address) }
    }
}
