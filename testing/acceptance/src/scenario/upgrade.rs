//! Upgrades a cluster of the previous release under load, downgrades it, and upgrades it again. Then raises the feature
//! level, after which a node of the old version must refuse to start.
//!
//! Without `--old-bin-dir`, the old version is this build, held at the floor, and there is no downgrade.
//! Servers are replaced one at a time in random order, so that all combinations of old and new servers occur.

mod access;
mod copies;
mod load;
mod pairs;
mod table;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use carnax::{Client, ErrorCode};

use self::access::Access;
use self::load::{Load, Pace, RecordCounts};
use crate::binaries::Binaries;
use crate::cluster::replace::{self, Server};
use crate::cluster::{NODES, Plan, ProcessCluster};
use crate::random::Random;
use crate::report::Report;
use crate::setup::Settings;
use crate::wait;

const SERVERS: [Server; NODES + 2] =
    [Server::Frontend(0), Server::Node(0), Server::Node(1), Server::Frontend(1), Server::Node(2)];
/// Upgrade, downgrade, and upgrade again.
const PASSES: usize = 3;
const PASSES_WITH_ONE_BUILD: usize = 1;
/// Time between SIGTERM and SIGKILL. Enough to transfer leadership; a node would wait longer for requests in progress.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
struct Version {
    binaries: Binaries,
    /// Environment variables of all servers.
    variables: Vec<(&'static str, String)>,
    level_max: u32,
}

#[derive(Debug)]
struct Versions {
    old: Version,
    new: Version,
    /// How often all servers are replaced.
    passes: usize,
}

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("upgrade");
    let versions = Versions::new(settings).await?;
    let mut counts = RecordCounts::default();
    let mut longest = Duration::ZERO;
    for round in 0..settings.rounds {
        let started = Instant::now();
        let seed = settings.seed.wrapping_add(round as u64);
        let upgraded = Box::pin(upgrade_cluster(settings, &versions, seed)).await;
        counts.add(&upgraded.with_context(|| format!("upgrade {} (--seed {seed})", round + 1))?);
        longest = longest.max(started.elapsed());
    }
    report.add(format!(
        "clusters: {}; replacements of each server: {}; slowest cluster: {} s",
        settings.rounds,
        versions.passes,
        longest.as_secs()
    ));
    report.add(if versions.differ() {
        let Versions { old, new, .. } = &versions;
        format!(
            "feature level raised from {} to {}; then an old node did not start",
            old.level_max, new.level_max
        )
    } else {
        format!("both versions have feature level {}", versions.new.level_max)
    });
    report.add(counts.to_string());
    Ok(report)
}

impl Versions {
    async fn new(settings: &Settings) -> Result<Self> {
        let binaries = settings.binaries.clone();
        let level_max = replace::feature_level_max(&binaries).await?;
        let new = Version { binaries, variables: access::variables(), level_max };
        let mut old = new.clone();
        let Some(binaries) = settings.old_binaries.clone() else {
            old.level_max = level_max - 1;
            old.variables.push(("CARNAX_FEATURE_LEVEL_MAX", old.level_max.to_string()));
            return Ok(Self { old, new, passes: PASSES_WITH_ONE_BUILD });
        };
        old.level_max = replace::feature_level_max(&binaries).await?;
        old.binaries = binaries;
        ensure!(old.level_max <= level_max, "the old version has a higher feature level: {}", old.level_max);
        Ok(Self { old, new, passes: PASSES })
    }

    /// Whether the feature levels differ.
    fn differ(&self) -> bool {
        self.old.level_max < self.new.level_max
    }
}

/// Starts a cluster of the old version and upgrades it. Returns the number of records that were written and checked.
async fn upgrade_cluster(settings: &Settings, versions: &Versions, seed: u64) -> Result<RecordCounts> {
    let Version { binaries, variables, .. } = versions.old.clone();
    let plan = Plan { linger: Some(Duration::from_millis(20)), variables, ..Plan::new(&binaries) };
    let mut cluster = ProcessCluster::start(&plan).await.context("failed to start the old version")?;
    let api = cluster.api();
    let access = Access::create(&mut cluster, &api).await?;
    load::create_topics(&cluster.client(&[0])?).await?;
    let load = Load::new(&mut cluster, &api, &access)?;
    let mut pace = Pace::new(settings, versions.passes * SERVERS.len() + 1);
    let progress = pace.progress.clone();
    let parts_released = pace.parts.subscribe();
    let upgrading = async {
        replace_all(&mut cluster, versions, &access, &mut pace, seed).await?;
        pace.wait_for_next_step().await?;
        if versions.differ() {
            raise_level(&cluster.client(&[1])?, versions)
                .await
                .context("failed to raise the feature level")?;
        }
        Ok(())
    };
    let acknowledged = Box::pin(load.run(settings, &progress, &parts_released, upgrading)).await?;
    if versions.differ() {
        check_old_node_does_not_start(&mut cluster, versions).await?;
    }
    access.check().await?;
    let counts = acknowledged.check(&cluster, settings).await?;
    cluster.end()?;
    Ok(counts)
}

/// Replaces every server once per pass, one at a time.
async fn replace_all(
    cluster: &mut ProcessCluster,
    versions: &Versions,
    access: &Access,
    pace: &mut Pace,
    seed: u64,
) -> Result<()> {
    let mut random = Random::new(seed);
    for pass in 0..versions.passes {
        let is_upgrade = pass % 2 == 0;
        let version = if is_upgrade { &versions.new } else { &versions.old };
        let mut remaining = SERVERS.to_vec();
        while !remaining.is_empty() {
            let server = remaining.swap_remove(random.below(remaining.len()));
            let remaining_nodes = remaining.iter().filter(|server| matches!(server, Server::Node(_))).count();
            pace.wait_for_next_step().await?;
            let replacing = async {
                match server {
                    // A downgrade may follow a crash.
                    Server::Node(_) if !is_upgrade => cluster.server(server).kill()?,
                    // The maintenance jobs of a killed frontend are blocked for a minute.
                    _ => cluster.server(server).stop_within(STOP_TIMEOUT).await?,
                }
                // The first new node starts with an empty disk, as on a new machine. Old nodes must accept it.
                if let Server::Node(node) = server
                    && pass > 0
                    && is_upgrade
                    && remaining_nodes + 1 == NODES
                {
                    cluster.wipe_disk(node)?;
                }
                cluster.replace(server, &version.binaries, &version.variables).await?;
                cluster.wait_for_voters().await?;
                cluster.wait_ready().await?;
                access.check().await?;
                let old_nodes = if is_upgrade { remaining_nodes } else { NODES - remaining_nodes };
                if versions.differ() && old_nodes > 0 {
                    check_level_is_unavailable(&cluster.client(&[0, 1])?, versions).await?;
                }
                anyhow::Ok(())
            };
            replacing.await.with_context(|| format!("failed to replace {server:?} in pass {}", pass + 1))?;
        }
    }
    Ok(())
}

/// Checks that the new feature level cannot be used while there is an old node.
async fn check_level_is_unavailable(client: &Client, versions: &Versions) -> Result<()> {
    match client.admin().upgrade_cluster(false).await {
        // An old frontend and an old leader know no higher level.
        Ok(upgraded) => {
            ensure!(upgraded.to == versions.old.level_max, "raised beside an old node: {upgraded:?}");
        }
        Err(error) => ensure!(
            error.to_string().contains("knows feature levels up to"),
            "the error does not name the old node: {error}"
        ),
    }
    Ok(())
}

async fn raise_level(client: &Client, versions: &Versions) -> Result<()> {
    // The leader may not know the version of the last node yet.
    let raised = wait::until("the feature level is raised", async || {
        match client.admin().upgrade_cluster(false).await {
            Ok(raised) => Ok(Some(raised)),
            Err(error) if error.is(ErrorCode::Conflict) => Ok(None),
            Err(error) => Err(error.into()),
        }
    });
    let raised = raised.await?;
    let is_expected =
        raised.raised && raised.from == versions.old.level_max && raised.to == versions.new.level_max;
    ensure!(is_expected, "wrong feature levels: {raised:?}");
    Ok(())
}

/// Starts a node of the old version, which must log an error and exit. Then starts the new version again.
async fn check_old_node_does_not_start(cluster: &mut ProcessCluster, versions: &Versions) -> Result<()> {
    let Versions { old, new, .. } = versions;
    let log_bytes = cluster.nodes[0].process.log().len();
    cluster.replace(Server::Node(0), &old.binaries, &old.variables).await?;
    wait::until("the old node exits", async || Ok(cluster.nodes[0].process.has_exited()?.then_some(())))
        .await?;
    let log = cluster.nodes[0].process.log();
    let log = log.get(log_bytes..).unwrap_or_default();
    let reason = format!("needs feature level {}", new.level_max);
    ensure!(log.contains(&reason), "the old node has not logged {reason:?}:\n{log}");
    cluster.replace(Server::Node(0), &new.binaries, &new.variables).await?;
    cluster.wait_for_voters().await?;
    cluster.wait_ready().await
}
