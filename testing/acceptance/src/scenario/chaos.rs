//! Kills, pauses and disconnects servers at random while idempotent producers write, and then compares every record.
//!
//! In each round a server is killed. At the same time, another one may be paused or disconnected, a disk may be full,
//! and the object store may be slow, refuse requests or close connections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use carnax::admin::AlterTopic;
use carnax_s3_test_server::{Fault, Operation};
use tokio::sync::watch;

use crate::cluster::{NODES, Plan, ProcessCluster};
use crate::flights::{Flights, TOPIC};
use crate::isolation::{self, BlockedPort, SmallDisk};
use crate::random::Random;
use crate::report::Report;
use crate::setup::{Settings, start_with_topic};
use crate::traffic::{self, Progress, check_flights};
use crate::wait;

const PRODUCERS: usize = 4;
/// Records per round, in units of `--chunk`.
const CHUNKS_PER_ROUND: usize = 10;
/// The node whose disk can be filled.
const NODE_WITH_SMALL_DISK: usize = 0;
const SMALL_DISK_MEBIBYTES: usize = 384;
/// All servers are killed at the same time in this round, and in some others.
const ROUND_WITHOUT_SERVERS: usize = 1;
/// After this many rounds, all servers must be running, and one node loses its disk.
const ROUNDS_BETWEEN_RECOVERIES: usize = 5;
const STORE_LATENCY_MS: std::ops::Range<u64> = 100..800;

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("chaos");
    let lines = settings.rounds * CHUNKS_PER_ROUND * settings.chunk;
    let settings = Settings { flights: Arc::new(settings.flights.repeat_to(lines)), ..settings.clone() };
    let mut cluster = start_with_topic(&Plan::new(&settings.binaries)).await?;
    let disk = mount_small_disk(&mut cluster).await?;
    if disk.is_none() {
        report.add("no connections were cut and no disks were filled: this requires root, unshare and ip");
    }
    let mut clients = Vec::new();
    for producer in 0..PRODUCERS {
        clients.push(cluster.client(&[producer % 2, (producer + 1) % 2])?);
    }

    let started = Instant::now();
    let progress = Progress::new(&settings.flights);
    let parts = watch::Sender::new(0);
    let parts_released = parts.subscribe();
    let mut chaos = Chaos {
        cluster,
        disk,
        random: Random::new(settings.seed),
        faults: BTreeMap::new(),
        is_disk_full: false,
    };
    let disturbing = async {
        for round in 0..settings.rounds {
            parts.send_replace(round);
            progress.wait_for_half_of_part(round, settings.rounds).await?;
            chaos.run_round(round).await.with_context(|| format!("round {round}, seed {}", settings.seed))?;
        }
        chaos.recover().await
    };
    let writing = traffic::write_flights(&clients, &settings, &progress, &parts_released);
    let (ledger, ()) = tokio::try_join!(writing, disturbing)?;
    let Chaos { cluster, disk, faults, .. } = chaos;
    let faults: Vec<String> = faults.into_iter().map(|(fault, count)| format!("{fault}: {count}")).collect();
    report.add(format!(
        "{} rounds in {:.0} s; {}",
        settings.rounds,
        started.elapsed().as_secs_f64(),
        faults.join(", ")
    ));
    check_flights(&cluster, &settings, &ledger).await?;
    let Flights(lines) = &*settings.flights;
    report.add(format!(
        "{} acknowledged records are stored once, at their acknowledged offsets, in the order of each key",
        lines.len()
    ));
    // Before the folder of the cluster is deleted.
    drop(disk);
    cluster.end()?;
    Ok(report)
}

/// Moves the folder of a node to a small disk, if this program is isolated.
async fn mount_small_disk(cluster: &mut ProcessCluster) -> Result<Option<SmallDisk>> {
    if !isolation::is_isolated() {
        return Ok(None);
    }
    cluster.nodes[NODE_WITH_SMALL_DISK].process.terminate().await?;
    let disk = SmallDisk::mount(&cluster.nodes[NODE_WITH_SMALL_DISK].disk, SMALL_DISK_MEBIBYTES)?;
    cluster.start_all().await?;
    Ok(Some(disk))
}

struct Chaos {
    cluster: ProcessCluster,
    disk: Option<SmallDisk>,
    random: Random,
    /// The number of faults by kind.
    faults: BTreeMap<&'static str, usize>,
    is_disk_full: bool,
}

impl Chaos {
    async fn run_round(&mut self, round: usize) -> Result<()> {
        self.change_durability().await?;
        tokio::time::sleep(self.random.millis(0..400)).await;
        self.disturb_store()?;
        let blocked = self.block_port()?;
        self.fill_disk()?;
        let paused = self.pause()?;
        self.kill(round == ROUND_WITHOUT_SERVERS)?;
        tokio::time::sleep(self.random.millis(100..2_000)).await;

        drop(blocked);
        let store = self.cluster.store()?;
        store.slow_down(0);
        store.set_latency(Duration::ZERO);
        if let Some(disk) = self.disk.as_ref().filter(|_| self.is_disk_full) {
            disk.free()?;
        }
        if let Some(process) = paused.and_then(|index| self.cluster.processes().nth(index))
            // It may have been killed in the meantime.
            && process.should_run()
        {
            process.resume()?;
        }
        self.start_stopped()?;
        self.is_disk_full = false;
        if round.is_multiple_of(ROUNDS_BETWEEN_RECOVERIES) {
            self.recover().await?;
            self.lose_disk().await?;
        }
        Ok(())
    }

    /// In some rounds, the metadata nodes store small appends.
    async fn change_durability(&mut self) -> Result<()> {
        let durability = if self.random.chance(60) { "quorum" } else { "bucket" };
        let change = AlterTopic::default().set("append.durability", durability);
        // Fails if the servers are still starting.
        if self.cluster.client(&[0, 1])?.admin().alter_topic(TOPIC, &change).await.is_ok() {
            self.count(if durability == "quorum" { "rounds with small appends" } else { "other rounds" });
        }
        Ok(())
    }

    fn disturb_store(&mut self) -> Result<()> {
        if self.random.chance(25) {
            let percent = 10 + self.random.below(50) as u64;
            self.cluster.store()?.slow_down(percent);
            self.count("throttled object store");
        }
        if self.random.chance(25) {
            let latency = self.random.millis(STORE_LATENCY_MS);
            self.cluster.store()?.set_latency(latency);
            self.count("slow object store");
        }
        if self.random.chance(25) {
            let faults = [Fault::VanishAfter, Fault::None, Fault::VanishBefore, Fault::FailAfter];
            self.cluster.store()?.script(Operation::Put, faults);
            self.count("lost responses of the object store");
        }
        Ok(())
    }

    /// Disconnects a server from new requests. It can still send its own.
    fn block_port(&mut self) -> Result<Option<BlockedPort>> {
        if !isolation::is_isolated() || !self.random.chance(25) {
            return Ok(None);
        }
        let nodes = self.cluster.nodes.iter().map(|node| &node.address);
        let addresses: Vec<&String> =
            nodes.chain(self.cluster.frontends.iter().map(|frontend| &frontend.address)).collect();
        let blocked = BlockedPort::of(addresses[self.random.below(addresses.len())])?;
        self.count("disconnected");
        Ok(Some(blocked))
    }

    fn fill_disk(&mut self) -> Result<()> {
        if self.random.chance(15)
            && let Some(disk) = &self.disk
        {
            disk.fill()?;
            self.is_disk_full = true;
            self.count("full disks");
        }
        Ok(())
    }

    /// Returns the index of the paused process.
    fn pause(&mut self) -> Result<Option<usize>> {
        if !self.random.chance(25) {
            return Ok(None);
        }
        let index = self.random.below(self.cluster.processes().count());
        let process = self.cluster.processes().nth(index).context("no such process")?;
        if process.has_exited()? || !process.should_run() {
            return Ok(None);
        }
        process.pause()?;
        self.count("paused");
        Ok(Some(index))
    }

    fn kill(&mut self, all: bool) -> Result<()> {
        let all = self.random.chance(5) || all;
        let victim = self.random.below(self.cluster.processes().count());
        for (index, process) in self.cluster.processes().enumerate() {
            if (all || index == victim) && !process.has_exited()? && process.should_run() {
                process.kill()?;
            }
        }
        self.count(if all { "all killed" } else { "killed" });
        Ok(())
    }

    /// Starts the servers that were killed, or that have exited because their disk was full.
    fn start_stopped(&mut self) -> Result<()> {
        let mut exited = 0;
        for process in self.cluster.processes() {
            exited += usize::from(process.has_exited()?);
            if !process.should_run() {
                process.start()?;
            }
        }
        let may_exit = self.faults.contains_key("full disks");
        ensure!(exited == 0 || may_exit, "{exited} servers exited, but no disk was full");
        if exited > 0 {
            *self.faults.entry("exited because of a full disk").or_default() += exited;
        }
        Ok(())
    }

    /// Waits until all servers are ready. A node whose disk was full may exit only now.
    async fn recover(&mut self) -> Result<()> {
        wait::until("all nodes are voters again, and all servers are ready", async || {
            self.start_stopped()?;
            let recovery = async {
                self.cluster.wait_for_voters().await?;
                self.cluster.wait_ready().await
            };
            Ok(tokio::time::timeout(Duration::from_secs(5), recovery).await.ok().and_then(Result::ok))
        })
        .await
    }

    /// Restarts a node with an empty disk. The other two nodes must replace it with a new member.
    async fn lose_disk(&mut self) -> Result<()> {
        let others: Vec<usize> = (0..NODES).filter(|node| *node != NODE_WITH_SMALL_DISK).collect();
        let node = others[self.random.below(others.len())];
        self.cluster.nodes[node].process.kill()?;
        self.cluster.wipe_disk(node)?;
        self.cluster.nodes[node].process.start()?;
        self.count("lost disks");
        self.recover().await
    }

    fn count(&mut self, fault: &'static str) {
        *self.faults.entry(fault).or_default() += 1;
    }
}
