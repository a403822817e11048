//! Opens thousands of idle connections to a frontend and sends malicious requests.
//!
//! Memory must stay limited, each request must get the response of `docs/reference/limits.md`, and a normal client must not fail.

mod attack;

use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use carnax::{Client, Record, Start};
use carnax_core::http::content_type;
use carnax_core::record::Compression;
use futures::future::try_join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use self::attack::{Attack, COMPACTED};
use crate::cluster::{Plan, ProcessCluster};
use crate::flights::TOPIC;
use crate::process::Process;
use crate::report::Report;
use crate::setup::{Settings, repeat_during};
use crate::wait;

const MIB: u64 = 1 << 20;
/// The memory limit of appends, and that of fetches.
const MEMORY_LIMIT: u64 = 64 * MIB;
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
/// The attacks are repeated in waves. Memory must not grow from wave to wave.
const WAVES: usize = 4;
/// Simultaneous copies of each attack.
const COPIES: usize = 8;
/// Readers per wave that request a large response and do not read it.
const STALLED_READERS: usize = 32;
/// Records of 7 MiB in such a response.
const LARGE_RECORDS: usize = 5;
/// Memory of an idle connection.
const CONNECTION_BYTES: u64 = 32 * 1_024;
/// Memory that is not counted by the limits: each thread may decompress a batch and write a response.
const UNCOUNTED_BYTES: u64 = 768 * MIB;
/// Idle connections to each port of a metadata node.
const NODE_CONNECTIONS: usize = 300;
const BASELINE_DURATION: Duration = Duration::from_secs(5);
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("hostile");
    carnax_platform::open_files::allow_connections(settings.rounds as u64);
    let mut cluster = ProcessCluster::start(&plan(settings)).await?;
    let client = cluster.client(&[0])?;
    client.admin().create_topic(TOPIC, 1, &[("max.message.bytes", "8388608")]).await?;
    let compacted = [("cleanup.policy", "compact"), ("max.message.bytes", "8388608")];
    client.admin().create_topic(COMPACTED, 1, &compacted).await?;
    let address = cluster.frontends[0].address.clone();
    append_large_records(&address).await?;

    let (baseline, ()) = measure_during(&client, async {
        tokio::time::sleep(BASELINE_DURATION).await;
        Ok(())
    })
    .await?;
    let process = &cluster.frontends[0].process;
    let before = process.resident_bytes()?;
    let (latency, peaks) =
        measure_during(&client, attack_frontend(process, &address, settings, &mut report)).await?;
    let limit = before + 3 * MEMORY_LIMIT + settings.rounds as u64 * CONNECTION_BYTES + UNCOUNTED_BYTES;
    let peak = peaks.iter().copied().max().context("no waves")?;
    ensure!(peak <= limit, "memory of the frontend: {} MiB, limit {} MiB", peak / MIB, limit / MIB);
    // The peaks vary with the timing. Leaked memory is present in all later waves.
    let (first, last) = peaks.split_at(WAVES / 2);
    let first_max = first.iter().max().copied().context("no waves")?;
    let last_min = last.iter().min().copied().context("no waves")?;
    ensure!(last_min <= first_max + first_max / 4, "memory grows from wave to wave: {peaks:?}");
    report.add(format!(
        "memory: {} MiB before, at most {:?} MiB in each wave, {} MiB at the end",
        before / MIB,
        peaks.iter().map(|peak| peak / MIB).collect::<Vec<_>>(),
        process.resident_bytes()? / MIB
    ));
    report.add(format!(
        "a normal client has appended and read {} records; median latency relative to before: {:.1}, \
         maximum {:.1} s",
        latency.count,
        latency.median.as_secs_f64() / baseline.median.as_secs_f64(),
        latency.max.as_secs_f64()
    ));
    open_idle_connections_to_leader(&mut cluster, &client, &mut report).await?;
    cluster.end()?;
    Ok(report)
}

fn plan(settings: &Settings) -> Plan {
    let variables = vec![
        ("CARNAX_APPEND_MEMORY_BYTES", MEMORY_LIMIT.to_string()),
        ("CARNAX_FETCH_MEMORY_BYTES", MEMORY_LIMIT.to_string()),
        ("CARNAX_HEADER_TIMEOUT_MS", HEADER_TIMEOUT.as_millis().to_string()),
        ("CARNAX_BODY_TIMEOUT_MS", BODY_TIMEOUT.as_millis().to_string()),
    ];
    Plan { frontends: 1, variables, ..Plan::new(&settings.binaries) }
}

/// Appends records that are small when compressed and very large in JSON.
async fn append_large_records(address: &str) -> Result<()> {
    let batches = attack::batch(&vec![b'x'; attack::VALUE_BYTES], Compression::Zstd)?.repeat(LARGE_RECORDS);
    let head = format!(
        "POST /v1/topics/{TOPIC}/partitions/0/records HTTP/1.1\r\nhost: x\r\ncontent-type: {}\r\n\
         content-length: {}\r\nconnection: close\r\n\r\n",
        content_type::BATCHES,
        batches.len()
    );
    let mut connection = connect_and_send(address, &[head.as_bytes(), &batches].concat()).await?;
    let mut response = String::new();
    connection.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.1 200"), "failed to append large records: {response}");
    Ok(())
}

/// Runs all attacks among idle connections. Returns the peak memory of each wave.
async fn attack_frontend(
    process: &Process,
    address: &str,
    settings: &Settings,
    report: &mut Report,
) -> Result<Vec<u64>> {
    let connections = open_idle_connections(address, settings.rounds).await.context("idle connections")?;
    let count = connections.len();
    report.add(format!("{count} idle connections; memory: {} MiB", process.resident_bytes()? / MIB));
    let attacks = attack::all(TOPIC)?;
    let (slow, fast): (Vec<&Attack>, Vec<&Attack>) = attacks.iter().partition(|attack| attack.is_slow());
    let (_, peaks) =
        tokio::try_join!(run_copies(&slow, WAVES * COPIES, address), run_waves(process, address, &fast))?;
    for attack in &attacks {
        report.add(format!("{} times: {}", WAVES * COPIES, attack.name));
    }
    wait_until_closed(connections).await?;
    report.add(format!("all {count} idle connections were closed"));
    Ok(peaks)
}

/// Runs each attack alone, and then all of them at the same time, wave after wave.
async fn run_waves(process: &Process, address: &str, attacks: &[&Attack]) -> Result<Vec<u64>> {
    for attack in attacks {
        attack.run_alone(address).await?;
    }
    let request = attack::stalled_request(&format!("/v1/topics/{TOPIC}/partitions/0/records?offset=0"));
    let mut peaks = Vec::new();
    for _ in 0..WAVES {
        let peak = AtomicU64::new(0);
        let wave = async {
            let readers = (0..STALLED_READERS).map(|_| connect_and_send(address, &request));
            let readers = try_join_all(readers).await?;
            run_copies(attacks, COPIES, address).await?;
            drop(readers);
            Ok(())
        };
        process.track_memory(&peak, wave).await?;
        peaks.push(peak.into_inner());
    }
    Ok(peaks)
}

async fn run_copies(attacks: &[&Attack], copies: usize, address: &str) -> Result<()> {
    let all = attacks.iter().flat_map(|attack| std::iter::repeat_n(attack, copies));
    try_join_all(all.map(|attack| attack.run_under_load(address))).await.map(drop)
}

/// Opens connections without a request, with an incomplete or a complete request, and with a long poll.
async fn open_idle_connections(address: &str, count: usize) -> Result<Vec<TcpStream>> {
    let long_poll = format!(
        "GET /v1/topics/{COMPACTED}/partitions/0/records?offset=0&wait_ms=20000 HTTP/1.1\r\nhost: x\r\n\r\n"
    );
    let complete = "GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n";
    let openings = ["", "PRI * HT", "GET /healthz HTTP/1.1\r\nhost", complete, &long_poll];
    let mut connections = Vec::new();
    for opening in openings.into_iter().cycle().take(count) {
        connections.push(connect_and_send(address, opening.as_bytes()).await?);
    }
    Ok(connections)
}

async fn connect_and_send(address: &str, bytes: &[u8]) -> Result<TcpStream> {
    let mut connection = TcpStream::connect(address).await?;
    connection.write_all(bytes).await?;
    Ok(connection)
}

/// Waits until the server has closed all connections.
async fn wait_until_closed(connections: Vec<TcpStream>) -> Result<()> {
    let closed = connections.into_iter().map(async |mut connection: TcpStream| {
        let mut buffer = [0; 4_096];
        while connection.read(&mut buffer).await.is_ok_and(|read| read > 0) {}
    });
    let closed = tokio::time::timeout(wait::PATIENCE, futures::future::join_all(closed)).await;
    closed.context("idle connections are not closed").map(drop)
}

/// Latencies of a normal client.
struct Latency {
    count: usize,
    median: Duration,
    max: Duration,
}

/// Appends and reads one record after the other while `work` is running.
async fn measure_during<T>(client: &Client, work: impl Future<Output = Result<T>>) -> Result<(Latency, T)> {
    let producer = client.producer(COMPACTED).linger(Duration::ZERO).build().await?;
    let mut consumer = client.consumer(COMPACTED).start(Start::Latest).build().await?;
    let mut interval = tokio::time::interval(REQUEST_INTERVAL);
    let mut latencies = Vec::new();
    let result = repeat_during(work, async || {
        interval.tick().await;
        let started = Instant::now();
        let delivery = producer.send(Record::new(vec![b'y'; 100]).with_key("k")).await?;
        delivery.await.context("append of a normal client")?;
        let records = consumer.poll(1, wait::PATIENCE).await.context("fetch of a normal client")?;
        ensure!(records.len() == 1, "an acknowledged record is not returned");
        latencies.push(started.elapsed());
        Ok(())
    })
    .await?;
    producer.try_close().await?;
    latencies.sort_unstable();
    let max = latencies.last().copied().context("no records")?;
    let latency = Latency { count: latencies.len(), median: latencies[latencies.len() / 2], max };
    Ok((latency, result))
}

/// Opens idle connections to both ports of the metadata leader. They must be closed, and the cluster must keep working.
async fn open_idle_connections_to_leader(
    cluster: &mut ProcessCluster,
    client: &Client,
    report: &mut Report,
) -> Result<()> {
    let leader = cluster.leader().await?;
    let node = &cluster.nodes[leader];
    let before = node.process.resident_bytes()?;
    let mut connections = Vec::new();
    let openings = ["", "PRI * HT", "GET /healthz HTTP/1.1\r\nhost"];
    for address in [&node.http, &node.address] {
        for opening in openings.into_iter().cycle().take(NODE_CONNECTIONS) {
            connections.push(connect_and_send(address, opening.as_bytes()).await?);
        }
        connect_and_send(address, &[0xff; 10_000]).await.map(drop)?;
    }
    let closing = async {
        wait::until("the node responds in spite of idle connections", async || {
            Ok(wait::get(&node.http, "/healthz").await.filter(|(status, _)| *status == 200))
        })
        .await?;
        wait_until_closed(connections).await
    };
    let (latency, ()) = measure_during(client, closing).await.context("idle connections to the leader")?;
    report.add(format!(
        "{} idle connections to the metadata leader were closed; {} records were appended, \
         maximum latency {:.1} s; memory: {} MiB before, {} MiB after",
        2 * NODE_CONNECTIONS,
        latency.count,
        latency.max.as_secs_f64(),
        before / MIB,
        node.process.resident_bytes()? / MIB
    ));
    Ok(())
}
