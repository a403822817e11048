//! A metadata node and a frontend in this process.

mod network;
mod storage;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use carnax_core::http::ClusterStatus;
use carnax_frontend::{AccessRule, CorsSettings, HttpsSettings, KafkaSettings, MirrorSettings};
use carnax_metadata_node::{ADMIN_TOKEN_VARIABLE, Disk};
use carnax_object_store::ObjectStore;
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::{Network, is_loopback};
use carnax_sqs::SqsQueues;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::network::{EmbeddedNetwork, NODE_ADDRESS, NODE_HTTP_ADDRESS};

pub(crate) use network::NodeSocket;
pub(crate) use storage::Storage;

/// Short, because a single node has no other candidate.
const ELECTION: Duration = Duration::from_millis(300);
/// Small, because the operating system caches the files of the folder anyway.
const CACHE_BYTES: u64 = 64 * 1024 * 1024;
const READY_TIMEOUT: Duration = Duration::from_secs(10);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(10);
const ANY_LOOPBACK_PORT: &str = "127.0.0.1:0";

pub(crate) struct Embedded {
    kafka: Option<SocketAddr>,
    frontend: Server,
    node: Server,
    socket: AbortOnDropHandle<()>,
}

/// Where the frontend listens, which requests it accepts, and the few settings of its metadata node.
pub(crate) struct FrontendOptions {
    pub(crate) listen: String,
    pub(crate) kafka: KafkaSettings,
    pub(crate) access: Option<AccessRule>,
    pub(crate) identity: Option<PathBuf>,
    pub(crate) cors: CorsSettings,
    pub(crate) https: HttpsSettings,
    pub(crate) mirrors: MirrorSettings,
    pub(crate) plaintext_between_machines: bool,
    pub(crate) skip_entry: Vec<u64>,
    pub(crate) admin_token: Option<String>,
}

impl FrontendOptions {
    /// A free port that only this machine can reach, without access tokens.
    pub(crate) fn loopback() -> Self {
        Self {
            listen: ANY_LOOPBACK_PORT.to_owned(),
            kafka: KafkaSettings::default(),
            access: None,
            identity: None,
            cors: CorsSettings::default(),
            https: HttpsSettings::default(),
            mirrors: MirrorSettings::default(),
            plaintext_between_machines: false,
            skip_entry: Vec::new(),
            admin_token: None,
        }
    }
}

struct Server {
    address: SocketAddr,
    shutdown: CancellationToken,
    task: JoinHandle<Result<()>>,
}

impl Embedded {
    /// Starts both servers. They serve requests when it returns.
    ///
    /// # Errors
    /// A server cannot start, or other machines can reach the address and no access rule or token is set.
    pub(crate) async fn start(storage: Storage, options: FrontendOptions) -> Result<Self> {
        let mut settings = storage.node_settings();
        settings.heartbeat = ELECTION / 5;
        settings.election = ELECTION;
        settings.upgrade_wait = Duration::ZERO;
        settings.skip_entry.clone_from(&options.skip_entry);
        settings.read_admin_token(options.admin_token.clone())?;
        ensure!(
            is_loopback(&options.listen) || options.access.is_some() || settings.admin_token.is_some(),
            "other machines can reach {}, and no access token exists: set {ADMIN_TOKEN_VARIABLE} to a new token \
             (carnax_<id>_<secret>), or use --access open-to-the-network",
            options.listen
        );
        ensure!(
            options.identity.is_none() || settings.admin_token.is_some(),
            "--identity needs an administrator who grants permissions: set {ADMIN_TOKEN_VARIABLE} to a new token (carnax_<id>_<secret>)"
        );
        storage.check().await?;
        let network = Arc::new(EmbeddedNetwork::default());
        let mut node = start_node(settings, &storage.store, &network).await?;
        tokio::select! {
            () = wait_until_ready(&network) => {}
            stopped = &mut node.task => return Err(stop_reason(stopped)),
        }

        let socket = AbortOnDropHandle::new(tokio::spawn(serve_socket(Arc::clone(&network))));
        let (frontend, kafka) = start_frontend(options, network, storage).await?;
        Ok(Self { kafka, frontend, node, socket })
    }

    /// The HTTP address of the frontend.
    pub(crate) fn address(&self) -> SocketAddr {
        self.frontend.address
    }

    /// The address for Kafka clients, if they are served.
    pub(crate) fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka
    }

    /// Waits until a server stops by itself.
    pub(crate) async fn failure(&mut self) -> anyhow::Error {
        let result = tokio::select! {
            result = &mut self.frontend.task => result,
            result = &mut self.node.task => result,
        };
        stop_reason(result)
    }

    /// Completes the accepted requests and stops. The frontend stops first, because it still needs the metadata node.
    pub(crate) async fn stop(self) -> Result<()> {
        self.socket.abort();
        self.frontend.shutdown.cancel();
        self.frontend.task.await??;
        self.node.shutdown.cancel();
        self.node.task.await?
    }
}

/// Waits until the metadata node serves requests. An earlier frontend could cache that the cluster has no tokens yet.
async fn wait_until_ready(network: &EmbeddedNetwork) {
    let deadline = Instant::now() + READY_TIMEOUT;
    while let Err(error) = ask_node(network, "/readyz").await {
        if Instant::now() >= deadline {
            // Records can still be read, for example if the disk is full.
            return tracing::warn!(%error, "metadata node is not ready");
        }
        tokio::time::sleep(READY_POLL_INTERVAL).await;
    }
}

/// The body of a successful response of the node's HTTP API.
async fn ask_node(network: &EmbeddedNetwork, path: &str) -> Result<String> {
    let mut connection = network.connect(NODE_HTTP_ADDRESS).await?;
    connection.write_all(format!("GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n").as_bytes()).await?;
    let mut response = String::new();
    connection.read_to_string(&mut response).await?;

    let (head, body) = response.split_once("\r\n\r\n").context("incomplete response")?;
    ensure!(head.starts_with("HTTP/1.0 200"), "{body}");
    Ok(body.to_owned())
}

async fn serve_socket(network: Arc<EmbeddedNetwork>) {
    let served = async {
        let status: ClusterStatus = serde_json::from_str(&ask_node(&network, "/v1/cluster").await?)?;
        let cluster = status.cluster.context("the cluster has no id yet")?;
        anyhow::Ok(NodeSocket::new(cluster).serve(network).await?)
    };
    if let Err(error) = served.await {
        tracing::warn!(%error, "failed to open the socket for `carnax cluster verify`");
    }
}

async fn start_node(
    settings: carnax_metadata_node::Settings,
    store: &Arc<dyn ObjectStore>,
    network: &Arc<EmbeddedNetwork>,
) -> Result<Server> {
    let components = carnax_metadata_node::Components {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        network: Arc::<EmbeddedNetwork>::clone(network),
        object_store: Arc::clone(store),
        queues: Arc::new(SqsQueues::default()),
        disk: Disk::Directory(settings.dir.clone()),
    };
    let (sender, address) = oneshot::channel();
    let on_listening = move |addresses: carnax_metadata_node::Listening| {
        let _ = sender.send(addresses.node);
    };
    let shutdown = CancellationToken::new();
    let node = Box::pin(carnax_metadata_node::run(settings, components, shutdown.clone(), on_listening));
    start(shutdown, address, async { node.await.context("metadata node failed") }).await
}

async fn start_frontend(
    options: FrontendOptions,
    network: Arc<EmbeddedNetwork>,
    storage: Storage,
) -> Result<(Server, Option<SocketAddr>)> {
    let mut settings = carnax_frontend::Settings::new(vec![NODE_ADDRESS.to_owned()], storage.url);
    settings.listen = options.listen;
    settings.kafka.kafka_listen = options.kafka.kafka_listen;
    settings.kafka.kafka_advertise = options.kafka.kafka_advertise;
    settings.kafka.kafka_is_optional = options.kafka.kafka_is_optional;
    settings.access = options.access;
    settings.identity = options.identity;
    settings.cors = options.cors;
    settings.https = options.https;
    settings.mirrors = options.mirrors;
    settings.tls.plaintext_between_machines = options.plaintext_between_machines;
    settings.memory.cache_bytes = (!storage.is_separate).then_some(CACHE_BYTES);
    settings.fit_server();
    let components = carnax_frontend::Components {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        network,
        object_store: storage.store,
        queues: Arc::new(SqsQueues::default()),
    };
    let (sender, address) = oneshot::channel();
    let (kafka_sender, kafka_address) = oneshot::channel();
    let on_listening = move |listening: carnax_frontend::Listening| {
        let _ = sender.send(listening.http);
        let _ = kafka_sender.send(listening.kafka);
    };
    let shutdown = CancellationToken::new();
    let cancelled = shutdown.clone().cancelled_owned();
    let frontend = Box::pin(carnax_frontend::run(settings, components, on_listening, cancelled));
    let server = start(shutdown, address, async { frontend.await.context("frontend failed") }).await?;
    Ok((server, kafka_address.await?))
}

/// Runs a server in a task and waits until it listens or fails.
async fn start(
    shutdown: CancellationToken,
    address: oneshot::Receiver<SocketAddr>,
    server: impl Future<Output = Result<()>> + Send + 'static,
) -> Result<Server> {
    let task = tokio::spawn(server);
    match address.await {
        Ok(address) => Ok(Server { address, shutdown, task }),
        Err(_) => Err(stop_reason(task.await)),
    }
}

fn stop_reason(result: Result<Result<()>, JoinError>) -> anyhow::Error {
    match result {
        Ok(Ok(())) => anyhow!("server stopped unexpectedly"),
        Ok(Err(error)) => error,
        Err(panic) => panic.into(),
    }
}
