//! Measures fetches from a partition with a long history, most of it in manifest pages.
//!
//! Fetches from the start, the middle and the end are compared with a plain read of the same bytes from the object
//! store, with and without cached data.

mod generator;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_object_store::{GetRange, ObjectStore, S3Store};
use carnax_platform::network::TcpNetwork;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::{FetchFrom, FetchPlan, PlanFetch, TopicRef};
use carnax_s3_test_server::Operation;
use serde_json::Value;

use self::generator::{Generator, RECORDS_PER_SLICE};
use crate::api::{Api, Call};
use crate::bucket;
use crate::cluster::{Plan, ProcessCluster};
use crate::report::Report;
use crate::setup::{Settings, alter_settings};
use crate::wait;

const TOPIC: &str = "history";
const PARTITION: PartitionIndex = PartitionIndex(0);
const SLICES_MIN: usize = 200;
/// How often the frontend is restarted and measured for each latency.
const RESTARTS: usize = 15;
/// Additional latencies of the object store.
const STORE_LATENCIES: [Duration; 2] = [Duration::ZERO, Duration::from_millis(20)];

/// The measurements at one position.
#[derive(Debug)]
struct Position {
    name: &'static str,
    slice: u64,
    /// Seconds of a fetch without cached data.
    cold: Vec<f64>,
    /// Seconds of the same fetch again.
    warm: Vec<f64>,
    by_timestamp: Vec<f64>,
    /// Seconds of a plain read of the same bytes.
    plain: Vec<f64>,
    /// GET requests of each cold fetch.
    cold_gets: Vec<u64>,
}

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("history");
    ensure!(settings.rounds >= SLICES_MIN, "too few slices: {}, minimum {SLICES_MIN}", settings.rounds);
    let slices = u64::try_from(settings.rounds)?;
    let slices_per_page = (slices / 20).min(512);
    let mut cluster = ProcessCluster::start(&Plan::new(&settings.binaries)).await?;
    let client = cluster.client(&[0])?;
    let cluster_settings = [
        ("page.slices", slices_per_page.to_string()),
        ("delete.grace.ms", "1000".to_owned()),
        ("commit.deadline.ms", "60000".to_owned()),
        ("orphan.age.ms", "61000".to_owned()),
    ];
    alter_settings(&client, &cluster_settings).await?;
    client.admin().create_topic(TOPIC, 1, &[("retention.ms", "-1")]).await?;
    let leader = cluster.leader().await?;
    let network = carnax_object_store::with_stored_key(
        Arc::new(TcpNetwork),
        Arc::new(cluster.open_object_store().await?),
    );
    let leader = Channel::new(network, &cluster.nodes[leader].address, &ChannelSettings::default())?;
    let store = cluster.open_object_store().await?;
    let stored_slices = [0, slices / 2, slices - 1];
    report
        .add(format!("memory of the metadata leader before: {} MiB", leader_mebibytes(&mut cluster).await?));
    generate(&leader, &store, slices, &stored_slices).await?;
    let pages = wait_for_pages(&mut cluster, slices, slices_per_page).await?;
    report.add(format!(
        "one partition with {slices} merged slices, most of them in {pages} manifest pages; \
         memory of the metadata leader: {} MiB",
        leader_mebibytes(&mut cluster).await?
    ));
    for latency in STORE_LATENCIES {
        cluster.store()?.set_latency(latency);
        let [start, middle, end] = stored_slices;
        let mut positions =
            [Position::new("start", start), Position::new("middle", middle), Position::new("end", end)];
        for restart in 0..RESTARTS {
            // A new process has no cached data.
            cluster.frontends[0].process.kill()?;
            cluster.start_all().await?;
            // The first fetch opens connections, so each position is first in turn.
            positions.rotate_left(restart % stored_slices.len());
            for position in &mut positions {
                position.measure(&cluster, &leader, &store).await.context(position.name)?;
            }
        }
        positions.sort_by_key(|position| position.slice);
        for position in &positions {
            report.add(format!("store latency {latency:?}, {}: {}", position.name, position.summary()));
        }
        let [start, middle, end] =
            positions.each_ref().map(|position| position.cold_gets.iter().min().copied().unwrap_or(0));
        ensure!(
            start == middle && start <= end + 1,
            "a page needs more than one GET request: start {start}, middle {middle}, end {end}"
        );
    }
    cluster.end()?;
    Ok(report)
}

async fn generate(leader: &Channel, store: &dyn ObjectStore, slices: u64, stored: &[u64]) -> Result<()> {
    let topic = plan_fetch(leader, FetchFrom::Latest).await?.topic_id;
    let on = TopicPartition { topic, partition: PARTITION };
    let mut generator = Generator::new(leader.clone(), store, on, stored).await?;
    while generator.slices < slices {
        generator.add_block(slices - generator.slices).await?;
        tracing::debug!(slices = generator.slices, total = slices, "generating");
    }
    Ok(())
}

async fn plan_fetch(leader: &Channel, from: FetchFrom) -> Result<FetchPlan> {
    let topic = TopicRef { name: TOPIC.parse()?, id: None };
    let request =
        PlanFetch { topic, partition: PARTITION, from, max_bytes: 1, max_slices: 1, takes_inline: true };
    Ok(leader.call(request, Duration::from_secs(10)).await?)
}

/// Waits until all complete pages are written and the replaced segments are deleted. Returns the number of pages.
async fn wait_for_pages(cluster: &mut ProcessCluster, slices: u64, slices_per_page: u64) -> Result<u64> {
    let timeout = wait::PATIENCE + Duration::from_millis(slices);
    let pages_min = slices / slices_per_page - 2;
    wait::within(timeout, "old slices are in manifest pages", async || {
        let leader = cluster.leader().await?;
        let metrics = bucket::metrics(&cluster.nodes[leader].http).await;
        let metric = |name: &str| metrics.get(name).and_then(|value| value.to_string().parse::<u64>().ok());
        let is_clean = metric("carnax_metadata_dead_segments") == Some(0);
        Ok(metric("carnax_metadata_pages").filter(|pages| is_clean && *pages >= pages_min))
    })
    .await
}

async fn leader_mebibytes(cluster: &mut ProcessCluster) -> Result<u64> {
    let leader = cluster.leader().await?;
    Ok(cluster.nodes[leader].process.resident_bytes()? / 1_024 / 1_024)
}

impl Position {
    fn new(name: &'static str, slice: u64) -> Self {
        Self {
            name,
            slice,
            cold: Vec::new(),
            warm: Vec::new(),
            by_timestamp: Vec::new(),
            plain: Vec::new(),
            cold_gets: Vec::new(),
        }
    }

    async fn measure(&mut self, cluster: &ProcessCluster, leader: &Channel, store: &S3Store) -> Result<()> {
        let server = cluster.store()?;
        let api = Api::new([cluster.frontends[0].address.clone()]);
        let first_offset = self.slice * u64::from(RECORDS_PER_SLICE);
        let offset = first_offset + u64::from(RECORDS_PER_SLICE) / 2;
        // Opens the connections to the frontend and from there to the metadata leader.
        api.call::<Value>(0, &fetch_call("at=latest")).await?;
        let gets = server.requests(Operation::Get);
        self.cold.push(fetch(&api, &format!("offset={offset}"), offset).await?);
        self.cold_gets.push(server.requests(Operation::Get) - gets);
        self.warm.push(fetch(&api, &format!("offset={offset}"), offset).await?);
        let timestamp = Generator::timestamp(self.slice).millis();
        self.by_timestamp.push(fetch(&api, &format!("at={timestamp}"), first_offset).await?);
        self.plain.push(read_plain(leader, store).await?);
        Ok(())
    }

    fn summary(&self) -> String {
        let plain = median(&self.plain);
        format!(
            "times relative to a plain read of {:.1} ms: cold fetch {:.2} ({} to {} GET requests), \
             warm fetch {:.2}, fetch by timestamp {:.2}",
            plain * 1_000.0,
            median(&self.cold) / plain,
            self.cold_gets.iter().min().unwrap_or(&0),
            self.cold_gets.iter().max().unwrap_or(&0),
            median(&self.warm) / plain,
            median(&self.by_timestamp) / plain
        )
    }
}

fn fetch_call(position: &str) -> Call {
    Call::get(format!("/v1/topics/{TOPIC}/partitions/{PARTITION}/records?{position}&max_records=1"))
}

/// Fetches one record and returns the time in seconds.
async fn fetch(api: &Api, position: &str, expected_offset: u64) -> Result<f64> {
    let started = Instant::now();
    let response: Value = api.call(0, &fetch_call(position)).await?;
    let elapsed = started.elapsed().as_secs_f64();
    let offset = &response["records"][0]["offset"];
    ensure!(*offset == expected_offset, "{position}: expected offset {expected_offset}, actual {offset}");
    Ok(elapsed)
}

/// Reads as many bytes as a fetch needs from the newest segment, and returns the time in seconds.
async fn read_plain(leader: &Channel, store: &S3Store) -> Result<f64> {
    let newest = plan_fetch(leader, FetchFrom::Last(1)).await?.slices;
    let slice = newest.first().context("no slices")?;
    let mut range = slice.bytes;
    range.length /= u64::from(RECORDS_PER_SLICE);
    let started = Instant::now();
    let (bytes, _) = store.get(&slice.segment.to_string(), GetRange::Bytes(range)).await?;
    let elapsed = started.elapsed().as_secs_f64();
    ensure!(
        bytes.len() as u64 == range.length,
        "short read: {} bytes, expected {}",
        bytes.len(),
        range.length
    );
    Ok(elapsed)
}

fn median(times: &[f64]) -> f64 {
    let mut times = times.to_vec();
    times.sort_by(f64::total_cmp);
    times.get(times.len() / 2).copied().unwrap_or(f64::NAN)
}
