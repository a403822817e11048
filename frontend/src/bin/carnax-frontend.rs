//! The `carnax-frontend` binary.

use std::sync::Arc;

use anyhow::Context;
use carnax_frontend::{Components, Options, run};
use carnax_object_store::ObjectStoreSettings;
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::TcpNetwork;
use carnax_sqs::SqsQueues;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Options { mut settings, ingest, log, watchdog } = carnax_platform::arguments::parse();
    settings.ingest = ingest;
    let _telemetry = log.start_with_spans("carnax-frontend", "info")?;
    watchdog.start();
    settings.fit_server();
    carnax_platform::open_files::allow_connections(settings.http.connections_max as u64);
    let store_settings = ObjectStoreSettings { s3_path_style: settings.s3_path_style, s3_hedging: true };
    let object_store = carnax_object_store::open(&settings.object_store, &store_settings).await;
    let components = Components {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        network: Arc::new(TcpNetwork),
        object_store: object_store
            .with_context(|| format!("failed to open object store {}", settings.object_store))?,
        queues: Arc::new(SqsQueues::default()),
    };
    let mut terminate = signal(SignalKind::terminate()).context("failed to install signal handler")?;
    let shutdown = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    Box::pin(run(settings, components, |_| {}, shutdown)).await?;
    Ok(())
}
