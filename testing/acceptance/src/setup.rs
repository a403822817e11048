//! The settings of the scenarios, and steps that several of them share.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use carnax::Client;
use carnax::admin::{AlterSettingsRequest, ConfigValue};
use clap::ValueEnum;

use crate::binaries::Binaries;
use crate::cluster::{Plan, ProcessCluster};
use crate::flights::{Flights, TOPIC};
use crate::wait;

/// Partitions of the topic of the flights.
pub(crate) const PARTITIONS: u32 = 12;

/// The input and the size of a scenario.
#[derive(Debug, Clone)]
pub struct Settings {
    pub binaries: Binaries,
    /// The previous version for `upgrade`. Without it, `binaries` are started with a lower feature level.
    pub old_binaries: Option<Binaries>,
    pub flights: Arc<Flights>,
    /// The size of the scenario, in the unit given for each [`Scenario`](crate::scenario::Scenario).
    pub rounds: usize,
    /// Records per batch of a group member. Producers send a tenth of it per request.
    pub chunk: usize,
    pub seed: u64,
    /// The folder for the measurements of `steady`.
    pub output: Option<PathBuf>,
    /// References for `benchmark`.
    pub other_programs: OtherPrograms,
    /// The comparisons of `benchmark`; empty for all.
    pub parts: Vec<BenchmarkPart>,
    /// The workloads of [`BenchmarkPart::Kafka`]; empty for all.
    pub rows: Vec<String>,
}

/// A group of comparisons of `benchmark`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BenchmarkPart {
    /// Kafka clients with their defaults, on a store with the latency of Amazon S3
    Kafka,
    /// One writer, relative to raw uploads
    Latency,
    /// Requests of 1 MiB, relative to raw uploads and nginx
    Throughput,
    /// Small appends with and without an upload
    Small,
    /// Writers of single records, relative to s2-lite
    Records,
    /// Workers of a queue, with batches and with single messages
    Queues,
}

/// Programs that are not part of Carnax. Without one of them, its comparisons are left out.
#[derive(Debug, Clone, Default)]
pub struct OtherPrograms {
    /// `weed` of SeaweedFS, the object store.
    pub weed: Option<PathBuf>,
    /// The folder in which the object store keeps its data, instead of the temporary one.
    pub store_dir: Option<PathBuf>,
    /// `nginx`, a proxy in front of the object store.
    pub nginx: Option<PathBuf>,
    /// `s2`, which includes s2-lite.
    pub s2: Option<PathBuf>,
}

/// Starts a cluster and creates the topic of the flights.
pub(crate) async fn start_with_topic(plan: &Plan) -> Result<ProcessCluster> {
    let cluster = ProcessCluster::start(plan).await.context("failed to start a cluster")?;
    // Some flights have old timestamps.
    let config = [("retention.ms", "-1")];
    let admin = cluster.client(&[0, 1])?.admin();
    admin.create_topic(TOPIC, PARTITIONS, &config).await.context("failed to create the topic")?;
    Ok(cluster)
}

pub(crate) async fn alter_settings<V: AsRef<str>>(client: &Client, settings: &[(&str, V)]) -> Result<()> {
    let settings = settings.iter().map(|(name, value)| {
        let value = ConfigValue(value.as_ref().to_owned());
        ((*name).to_owned(), Some(value))
    });
    client.admin().alter_settings(&AlterSettingsRequest { settings: settings.collect() }).await?;
    Ok(())
}

/// Waits until all wake-up events of the topic of the flights were sent.
pub(crate) async fn wait_for_wakeups(client: &Client) -> Result<()> {
    wait::until("all wake-up events were sent", async || {
        let wakeups = client.admin().wakeup_details(TOPIC).await?;
        Ok(wakeups.iter().all(|details| details.wakeup.pending_records == 0).then_some(()))
    })
    .await
}

/// Repeats `step` until `work` completes. The last step is completed as well.
pub(crate) async fn repeat_during<T>(
    work: impl Future<Output = Result<T>>,
    mut step: impl AsyncFnMut() -> Result<()>,
) -> Result<T> {
    let is_done = AtomicBool::new(false);
    let working = async {
        let result = work.await;
        is_done.store(true, Ordering::Relaxed);
        result
    };
    let repeating = async {
        while !is_done.load(Ordering::Relaxed) {
            step().await?;
        }
        Ok(())
    };
    let (result, ()) = tokio::try_join!(working, repeating)?;
    Ok(result)
}
