//! Starts the server for Kafka clients.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use carnax_platform::network::{Listener, Network};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{Frontend, RunError, log_task_failure};
use crate::config::{Role, Settings, TokenRequirement};
use crate::kafka::{self, AdvertisedAddress, KafkaServer, Shutdown};

/// Opens the listener for Kafka clients, if it is configured and the frontend serves clients.
pub(super) async fn listen(
    settings: &Settings,
    network: &dyn Network,
) -> Result<Option<Box<dyn Listener>>, RunError> {
    let address = settings.kafka.kafka_listen.as_ref().filter(|_| settings.roles.contains(&Role::Serve));
    let Some(address) = address else { return Ok(None) };
    match network.listen(address).await {
        Ok(listener) => Ok(Some(listener)),
        Err(error) if settings.kafka.kafka_is_optional && error.kind() == io::ErrorKind::AddrInUse => {
            Ok(None)
        }
        Err(source) => Err(RunError::Listen { address: address.clone(), source }),
    }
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
    pub(super) fn serve_kafka(&self, listener: Box<dyn Listener>) -> Result<Serving, RunError> {
        let settings = &self.api.settings;
        let listen = settings.kafka.kafka_listen.as_deref().unwrap_or_default();
        let listen_error = |source| RunError::Listen { address: listen.to_owned(), source };
        let address = listener.local_address().map_err(listen_error)?;
        let advertised = AdvertisedAddress::new(settings.kafka.kafka_advertise.as_deref(), address)?;
        let requirement = settings.token_requirement_on(listen).unwrap_or(TokenRequirement::Always);
        let leaving = self.draining.child_token();
        let shutdown = Shutdown {
            leaving: leaving.clone(),
            closing: self.closing.child_token(),
            abort: self.abort.child_token(),
        };
        let server = KafkaServer::new(Arc::clone(&self.api), &advertised, requirement, shutdown);
        tracing::info!(%address, "serving Kafka clients");
        let task = tokio::spawn(kafka::serve(server, self.tls.listener(listener)));
        Ok(Serving { address, leaving, task })
    }
}
