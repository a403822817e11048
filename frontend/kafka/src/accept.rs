//! Accepts Kafka connections, within limits, until shutdown.

use std::sync::Arc;
use std::time::Duration;

use carnax_frontend_base::access::Evidence;
use carnax_platform::network::Listener;
use carnax_platform::timeout_stream::TimeoutStream;
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use super::client::log::CLOSED;
use super::connection;
use super::server::{KafkaServer, Shutdown};

/// Delay after a failed accept, usually because no file descriptors are left.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Serves clients until shutdown, and returns when all connections are closed. The listeners share the limit of
/// connections.
pub fn serve(
    server: KafkaServer,
    listener: Box<dyn Listener>,
    external: Option<(KafkaServer, Box<dyn Listener>)>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let server = Arc::new(server);
        let connections = TaskTracker::new();
        let producers = server.waiting_producers.clone();
        let services = Arc::clone(&server.services);
        let _reporting =
            AbortOnDropHandle::new(tokio::spawn(async move { producers.run(&services.client).await }));
        let Shutdown { leaving, closing, abort } = &server.shutdown;
        let announcing = async {
            let until_left = async {
                server.brokers.run(&server.services, leaving).await;
                server.hand_over.run(&server.brokers, &server.services.client, &connections).await;
            };
            abort.run_until_cancelled(until_left).await;
            closing.cancel();
        };
        let permits = Arc::new(Semaphore::new(server.services.settings.http.connections_max));
        let accept_external = async {
            if let Some((server, listener)) = external {
                accept(&Arc::new(server), listener, &permits, &connections).await;
            }
        };
        tokio::join!(announcing, accept(&server, listener, &permits, &connections), accept_external);
        connections.close();
        let drain = server.services.settings.http.drain;
        if tokio::time::timeout(drain, connections.wait()).await.is_err() {
            tracing::warn!(
                connections = connections.len(),
                "closing Kafka connections after the drain timeout"
            );
            abort.cancel();
            connections.wait().await;
        }
    })
}

/// Accepts connections until shutdown. Above the limit, new ones are closed at once.
async fn accept(
    server: &Arc<KafkaServer>,
    mut listener: Box<dyn Listener>,
    permits: &Arc<Semaphore>,
    connections: &TaskTracker,
) {
    let settings = &server.services.settings.http;
    loop {
        let accepted = tokio::select! {
            () = server.shutdown.closing.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (connection, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept Kafka connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let Ok(permit) = Arc::clone(permits).try_acquire_owned() else {
            server.services.health.requests.count_refused_connection(settings.connections_max);
            server.client_log.warn(CLOSED, peer.ip(), "", &"too many connections (--connections-max)");
            continue;
        };
        let certificate = Evidence::of_connection(&connection);
        let stream = TimeoutStream::new(connection, settings.header_timeout, settings.write_timeout);
        let server = Arc::clone(server);
        connections.spawn(async move {
            let gauge = server.services.metrics.kafka.connections.clone();
            gauge.inc();
            tokio::select! {
                biased;
                () = server.shutdown.abort.cancelled() => {}
                () = connection::serve(Arc::clone(&server), stream, peer.ip(), certificate) => {}
            }
            gauge.dec();
            drop(permit);
        });
    }
}
