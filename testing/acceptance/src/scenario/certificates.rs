//! Replaces all TLS certificates and their authority while records are appended over new connections. No append may
//! fail.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use carnax::client::RetrySettings;
use carnax::{PartitionIndex, RequestError, Start};
use carnax_platform::network::{Network, TcpNetwork};
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::DescribeCluster;
use carnax_test_certificates::Authority;

use crate::certificates::{self, Certificates};
use crate::cluster::{Frontend, NODES, Plan, ProcessCluster};
use crate::flights::TOPIC;
use crate::report::Report;
use crate::setup::{PARTITIONS, Settings, repeat_during, start_with_topic};
use crate::traffic;
use crate::wait;

const RPC_TIMEOUT: Duration = Duration::from_secs(10);
/// Changes when a server has loaded new certificate files.
const LOADED_METRIC: &str = "tls_certificate_loaded_timestamp_seconds{certificate=\"cluster\"}";
/// Longer than the timeout of any request, so that none is retried.
const NO_RETRY: Duration = Duration::from_secs(600);

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("certificates");
    let folder = tempfile::tempdir()?;
    let mut authority = Authority::new("authority 0");
    let files = Certificates::write(folder.path(), &authority)?;
    let plan = Plan { certificates: Some(files.clone()), ..Plan::new(&settings.binaries) };
    let mut cluster = start_with_topic(&plan).await?;
    check_trust(&cluster, &authority, &Authority::new("unknown authority")).await?;
    report.add("nodes, frontends and clients reject certificates of an unknown authority");
    let mut appended = 0;
    for round in 1..=settings.rounds {
        let next = Authority::new(&format!("authority {round}"));
        let mut frontends = cluster.frontends.iter().cycle();
        repeat_during(replace(&cluster, &files, &authority, &next), async || {
            let frontend = frontends.next().context("no frontend")?;
            append_over_new_connection(frontend, &files).await.context("append during a replacement")?;
            appended += u64::from(PARTITIONS);
            Ok(())
        })
        .await?;
        check_trust(&cluster, &next, &authority).await?;
        authority = next;
        // All connections of this node are opened again with the new certificates.
        let node = &mut cluster.nodes[round % NODES].process;
        node.terminate().await?;
        node.start()?;
        cluster.wait_for_voters().await?;
        cluster.wait_ready().await?;
    }
    let admin = cluster.client(&[1])?.admin();
    let mut stored = 0;
    for partition in (0..PARTITIONS).map(PartitionIndex) {
        stored += admin.offset(TOPIC, partition, Start::Latest).await?.offset.0;
    }
    ensure!(stored == appended, "acknowledged {appended} records, stored {stored}");
    report.add(format!(
        "{} replacements of all certificates and their authority; {appended} records appended, no failures",
        settings.rounds
    ));
    cluster.end()?;
    Ok(report)
}

/// Trusts both authorities, replaces the certificates, and then distrusts the old authority. Each step waits until all
/// servers have loaded the files of the previous one.
async fn replace(
    cluster: &ProcessCluster,
    files: &Certificates,
    old: &Authority,
    new: &Authority,
) -> Result<()> {
    let before = load_times(cluster, files).await?;
    files.trust(&[old, new])?;
    let both_trusted = wait_until_loaded(cluster, files, &before).await?;
    files.issue(new)?;
    let issued = wait_until_loaded(cluster, files, &both_trusted).await?;
    let expected = files.site_certificate()?;
    for frontend in &cluster.frontends {
        wait::until("new connections get the new certificate", async || {
            let response = certificates::get(&frontend.address, "/readyz", &files.authorities()?).await?;
            Ok((response.certificate == expected).then_some(()))
        })
        .await?;
    }
    files.trust(&[new])?;
    wait_until_loaded(cluster, files, &issued).await.map(drop)
}

/// For each server, the time at which it has loaded its certificate files.
async fn load_times(cluster: &ProcessCluster, files: &Certificates) -> Result<Vec<String>> {
    let mut metrics = Vec::new();
    for node in &cluster.nodes {
        metrics.push(wait::get(&node.http, "/metrics").await.context("a node returns no metrics")?.1);
    }
    for frontend in &cluster.frontends {
        metrics.push(certificates::get(&frontend.address, "/metrics", &files.authorities()?).await?.body);
    }
    let mut times = Vec::new();
    for metrics in metrics {
        let line = metrics.lines().find(|line| line.contains(LOADED_METRIC));
        times.push(line.with_context(|| format!("no metric {LOADED_METRIC}"))?.to_owned());
    }
    Ok(times)
}

async fn wait_until_loaded(
    cluster: &ProcessCluster,
    files: &Certificates,
    before: &[String],
) -> Result<Vec<String>> {
    wait::until("all servers have loaded the new files", async || {
        let now = load_times(cluster, files).await?;
        Ok(now.iter().zip(before).all(|(now, before)| now != before).then_some(now))
    })
    .await
}

/// Appends a record to each partition, without retries.
async fn append_over_new_connection(frontend: &Frontend, files: &Certificates) -> Result<()> {
    let retry = RetrySettings { backoff_min: NO_RETRY, backoff_max: NO_RETRY };
    let builder = Certificates::client(std::slice::from_ref(&frontend.address), files.authorities()?);
    let client = builder.retry(retry).build()?;
    for partition in (0..PARTITIONS).map(PartitionIndex) {
        client.raw().append(TOPIC, partition, traffic::batch(&["certificates".to_owned()])?).await?;
    }
    Ok(())
}

/// Checks that nodes accept only frontends with a certificate of `trusted`, and that clients that trust only `other`
/// reject the frontends.
async fn check_trust(cluster: &ProcessCluster, trusted: &Authority, other: &Authority) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let valid = certificates::frontend_network(folder.path(), trusted, &[trusted])?;
    call_all_nodes(cluster, Arc::new(valid)).await.context("a node rejects a valid certificate")?;
    let invalid = certificates::frontend_network(folder.path(), other, &[trusted])?;
    let result = call_all_nodes(cluster, Arc::new(invalid)).await;
    ensure!(result.is_err(), "a node accepts a certificate of another authority");
    let result = call_all_nodes(cluster, Arc::new(TcpNetwork)).await;
    ensure!(result.is_err(), "a node accepts a connection without TLS");
    for frontend in &cluster.frontends {
        let address = std::slice::from_ref(&frontend.address);
        let client = Certificates::client(address, other.pem().into_bytes()).build()?;
        let result = client.admin().ready().await;
        ensure!(
            matches!(result, Err(RequestError::Untrusted { .. })),
            "a client accepts a certificate of an unknown authority: {result:?}"
        );
    }
    Ok(())
}

async fn call_all_nodes(cluster: &ProcessCluster, network: Arc<dyn Network>) -> Result<()> {
    for node in &cluster.nodes {
        let channel = Channel::new(Arc::clone(&network), &node.address, &ChannelSettings::default())?;
        channel.call(DescribeCluster {}, RPC_TIMEOUT).await?;
    }
    Ok(())
}
