//! Starts the server for Kafka clients.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::config::{Role, Settings, TokenRequirement};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_http::Api;
use carnax_frontend_kafka::{
    AdvertisedAddress, Answer, Engines, IsolationLevel, KafkaServer, ListedOffset, Shutdown, WantedOffset,
    serve,
};
use carnax_frontend_log::append::accept::partitions::PartitionAppend;
use carnax_platform::network::{Listener, Network};
use carnax_rpc::{TrimPartition, TrimmedPartition};
use futures::future::BoxFuture;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{Frontend, RunError, log_task_failure};

/// The listeners for Kafka clients.
pub(super) struct Listeners {
    main: Port,
    external: Option<Port>,
}

struct Port {
    listener: Box<dyn Listener>,
    address: SocketAddr,
    advertised: AdvertisedAddress,
    requirement: TokenRequirement,
}

/// Opens the listeners for Kafka clients, if they are configured and the frontend serves clients.
pub(super) async fn listen(
    settings: &Settings,
    network: &dyn Network,
) -> Result<Option<Listeners>, RunError> {
    let kafka = &settings.kafka;
    let address = kafka.kafka_listen.as_ref().filter(|_| settings.roles.contains(&Role::Serve));
    let Some(address) = address else { return Ok(None) };
    let main = match open(settings, network, address, kafka.kafka_advertise.as_deref()).await {
        Err(RunError::Listen { source, .. })
            if kafka.kafka_is_optional && source.kind() == io::ErrorKind::AddrInUse =>
        {
            return Ok(None);
        }
        opened => opened?,
    };
    let external = match &kafka.kafka_external_listen {
        Some(address) => {
            Some(open(settings, network, address, kafka.kafka_external_advertise.as_deref()).await?)
        }
        None => None,
    };
    Ok(Some(Listeners { main, external }))
}

async fn open(
    settings: &Settings,
    network: &dyn Network,
    listen: &str,
    advertise: Option<&str>,
) -> Result<Port, RunError> {
    let listen_error = |source| RunError::Listen { address: listen.to_owned(), source };
    let listener = network.listen(listen).await.map_err(listen_error)?;
    let address = listener.local_address().map_err(listen_error)?;
    let advertised = AdvertisedAddress::new(advertise, address)?;
    let requirement = settings.token_requirement_on(listen).unwrap_or(TokenRequirement::Always);
    Ok(Port { listener, address, advertised, requirement })
}

/// A running server for Kafka clients.
#[derive(Debug)]
pub(super) struct Serving {
    pub(super) address: SocketAddr,
    leaving: CancellationToken,
    task: JoinHandle<()>,
}

impl Serving {
    /// Lets clients change to other frontends, completes their requests, and closes all connections.
    pub(super) async fn finish(self) {
        self.leaving.cancel();
        log_task_failure("Kafka server", self.task.await);
    }
}

impl Frontend {
    /// Serves Kafka clients.
    pub(super) fn serve_kafka(&self, Listeners { main, external }: Listeners) -> Serving {
        let leaving = self.draining.child_token();
        let shutdown = Shutdown {
            leaving: leaving.clone(),
            closing: self.closing.child_token(),
            abort: self.abort.child_token(),
        };
        let engines = Arc::new(SharedEngines(Arc::clone(&self.api)));
        let server = KafkaServer::new(
            Arc::clone(&self.services),
            engines,
            &main.advertised,
            main.requirement,
            shutdown,
        );
        tracing::info!(address = %main.address, "serving Kafka clients");
        let external = external.map(|port| {
            tracing::info!(address = %port.address, "serving external Kafka clients");
            (server.external(&port.advertised, port.requirement), self.tls.listener(port.listener))
        });
        let task = tokio::spawn(serve(server, self.tls.listener(main.listener), external));
        Serving { address: main.address, leaving, task }
    }
}

/// The tables and mirrors that Kafka clients share with the HTTP API.
#[derive(Debug)]
struct SharedEngines(Arc<Api>);

impl Engines for SharedEngines {
    fn trim(&self, command: TrimPartition) -> BoxFuture<'_, Result<TrimmedPartition, Problem>> {
        self.0.tables.trim(command)
    }

    fn check_creation<'a>(
        &'a self,
        name: &'a TopicName,
        is_automatic: bool,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        self.0.mirrors.check_creation(name, is_automatic)
    }

    fn forward<'a>(&'a self, appends: &'a [&'a PartitionAppend]) -> BoxFuture<'a, Vec<Answer>> {
        self.0.mirrors.forward(appends)
    }

    fn source_offsets<'a>(
        &'a self,
        wanted: &'a [(&'a Topic, WantedOffset)],
        isolation: IsolationLevel,
    ) -> BoxFuture<'a, Vec<Result<ListedOffset, Problem>>> {
        self.0.mirrors.source_offsets(wanted, isolation)
    }
}
