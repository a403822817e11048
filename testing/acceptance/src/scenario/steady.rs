//! Appends to many partitions at a constant rate, with a short retention and frequent merges.
//!
//! The number of objects, the memory and the snapshot of the metadata, and the time of a fetch must not grow.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use crate::api::{Api, Call};
use crate::bucket::{self, Contents};
use crate::cluster::{Plan, ProcessCluster};
use crate::random::Random;
use crate::report::Report;
use crate::setup::{Settings, alter_settings};

const TOPIC: &str = "steady";
const PARTITIONS: u32 = 1_000;
const REQUESTS_PER_SECOND: u32 = 20;
/// Each request appends one record to each of this many partitions.
const PARTITIONS_PER_REQUEST: u64 = 40;
const VALUE_BYTES: usize = 200;
const REQUESTS_IN_FLIGHT_MAX: usize = 16;
/// The retention is this part of the duration of the scenario.
const RETENTION_DIVISOR: u32 = 6;
const SAMPLES_MAX: u32 = 150;
/// Fetches per sample from each position.
const FETCHES: usize = 9;
/// The shortest run whose growth is checked.
const CHECKED_SECONDS_MIN: usize = 120;
/// The maximum mean of the last quarter, relative to the third.
const GROWTH_MAX: f64 = 1.2;
/// The same for times, which vary with the load of the machine.
const TIME_GROWTH_MAX: f64 = 1.5;
const MIB: f64 = 1_048_576.0;

/// One row of the output file.
#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    seconds: f64,
    records: u64,
    contents: Contents,
    live_segments: f64,
    dead_segments: f64,
    slices: f64,
    node_bytes: u64,
    frontend_bytes: u64,
    appended_bytes: f64,
    merged_bytes: f64,
    fetch_times: FetchTimes,
}

/// Median times of fetches in milliseconds.
#[derive(Debug, Clone, Copy, Default)]
struct FetchTimes {
    earliest: f64,
    latest: f64,
    /// The duration of a fetch that returns no records.
    empty: f64,
}

/// A measured value whose growth is limited.
struct Series {
    name: &'static str,
    value: fn(&Sample) -> f64,
    growth_max: f64,
}

const SERIES: [Series; 7] = [
    Series { name: "segments", value: |sample| sample.contents.segments as f64, growth_max: GROWTH_MAX },
    Series {
        name: "segment MiB",
        value: |sample| sample.contents.segment_bytes as f64 / MIB,
        growth_max: GROWTH_MAX,
    },
    Series { name: "slices", value: |sample| sample.slices, growth_max: GROWTH_MAX },
    Series {
        name: "memory of the largest metadata node, MiB",
        value: |sample| sample.node_bytes as f64 / MIB,
        growth_max: GROWTH_MAX,
    },
    Series {
        name: "snapshot MiB",
        value: |sample| sample.contents.snapshot_bytes as f64 / MIB,
        growth_max: GROWTH_MAX,
    },
    Series {
        name: "fetch of the earliest records, relative to an empty fetch",
        value: |sample| sample.fetch_times.earliest / sample.fetch_times.empty,
        growth_max: TIME_GROWTH_MAX,
    },
    Series {
        name: "fetch of the latest record, relative to an empty fetch",
        value: |sample| sample.fetch_times.latest / sample.fetch_times.empty,
        growth_max: TIME_GROWTH_MAX,
    },
];

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("steady");
    let duration = Duration::from_secs(u64::try_from(settings.rounds)?);
    let retention = (duration / RETENTION_DIVISOR).max(Duration::from_secs(2));
    let variables = vec![("CARNAX_BACKUP_SNAPSHOT_BYTES", (1_024 * 1_024).to_string())];
    let mut cluster = ProcessCluster::start(&Plan { variables, ..Plan::new(&settings.binaries) }).await?;
    let client = cluster.client(&[0, 1])?;
    let retention_ms = retention.as_millis().to_string();
    let cluster_settings = [
        ("merge.slices", "8".to_owned()),
        ("delete.grace.ms", (retention / 10).max(Duration::from_secs(1)).as_millis().to_string()),
        // The ids of segments are kept in memory for this time.
        ("commit.deadline.ms", retention_ms.clone()),
        ("orphan.age.ms", (2 * retention).as_millis().to_string()),
    ];
    alter_settings(&client, &cluster_settings).await?;
    client.admin().create_topic(TOPIC, PARTITIONS, &[("retention.ms", &retention_ms)]).await?;
    let api = cluster.api();
    let is_checked = settings.rounds >= CHECKED_SECONDS_MIN;
    if is_checked {
        fill_log_caches(&api).await.context("failed to fill the caches of the Raft log")?;
    }
    let records = Arc::new(AtomicU64::new(0));
    let appending = append(&api, &records, duration);
    let sampling = take_samples(&mut cluster, &api, &records, duration, settings.seed);
    let ((), samples) = tokio::try_join!(appending, sampling)?;
    if let Some(folder) = &settings.output {
        write_samples(folder, &samples).context("failed to write the samples")?;
    }
    let last = samples.last().context("no samples")?;
    ensure!(last.records > 0 && last.appended_bytes > 0.0, "no records were appended");
    report.add(format!(
        "{} records in {duration:?}, retention {retention:?}; bytes written per byte appended: {:.2}",
        last.records,
        (last.appended_bytes + last.merged_bytes) / last.appended_bytes
    ));
    for series in SERIES {
        let quarter = samples.len() / 4;
        let (others, last) = samples.split_at(samples.len() - quarter);
        let before = series.mean(&others[others.len() - quarter..]);
        let after = series.mean(last);
        report.add(format!("{}: {before:.1} in the third quarter, {after:.1} in the last", series.name));
        ensure!(
            !is_checked || after <= before * series.growth_max,
            "{} grows from {before:.1} to {after:.1}",
            series.name
        );
    }
    cluster.end()?;
    Ok(report)
}

/// Fills the caches of the newest 128 MiB of the Raft log, which would otherwise grow during the whole run. Offset
/// commits with long metadata are the fastest way and leave nothing else behind.
async fn fill_log_caches(api: &Api) -> Result<()> {
    const COMMITS: usize = 160;
    const OFFSETS_PER_COMMIT: usize = 250;
    const METADATA_BYTES: usize = 4_000;
    let commit = |offset: Option<u64>, metadata: &str| {
        let offsets: Vec<Value> = (0..OFFSETS_PER_COMMIT)
            .map(|partition| {
                json!({"topic": TOPIC, "partition": partition, "offset": offset, "metadata": metadata})
            })
            .collect();
        Call::post(format!("/v1/groups/{TOPIC}/offsets"), &json!({ "offsets": offsets }))
    };
    let metadata = "-".repeat(METADATA_BYTES);
    for number in 0..COMMITS {
        api.call::<Value>(number % api.count(), &commit(Some(0), &metadata)?).await?;
    }
    api.call::<Value>(0, &commit(None, "")?).await?;
    Ok(())
}

async fn append(api: &Api, records: &Arc<AtomicU64>, duration: Duration) -> Result<()> {
    let mut interval = tokio::time::interval(Duration::from_secs(1) / REQUESTS_PER_SECOND);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let started = Instant::now();
    let mut in_flight: JoinSet<Result<()>> = JoinSet::new();
    let mut request: u64 = 0;
    while started.elapsed() < duration {
        interval.tick().await;
        while in_flight.len() >= REQUESTS_IN_FLIGHT_MAX {
            in_flight.join_next().await.context("no request in flight")???;
        }
        let value = format!("{request:0>VALUE_BYTES$}");
        let first = request * PARTITIONS_PER_REQUEST;
        let body: Vec<Value> = (first..first + PARTITIONS_PER_REQUEST)
            .map(|number| json!({ "partition": number % u64::from(PARTITIONS), "value": value }))
            .collect();
        let call = Call::post(format!("/v1/topics/{TOPIC}/records"), &json!({ "records": body }))?;
        let frontend = usize::try_from(request)? % api.count();
        let api = api.clone();
        let records = Arc::clone(records);
        in_flight.spawn(async move {
            api.call::<Value>(frontend, &call).await.context("failed to append")?;
            records.fetch_add(PARTITIONS_PER_REQUEST, Ordering::Relaxed);
            Ok(())
        });
        request += 1;
    }
    while let Some(result) = in_flight.join_next().await {
        result??;
    }
    Ok(())
}

async fn take_samples(
    cluster: &mut ProcessCluster,
    api: &Api,
    records: &AtomicU64,
    duration: Duration,
    seed: u64,
) -> Result<Vec<Sample>> {
    let mut random = Random::new(seed);
    let mut interval = tokio::time::interval((duration / SAMPLES_MAX).max(Duration::from_secs(1)));
    let started = Instant::now();
    let mut samples = Vec::new();
    loop {
        interval.tick().await;
        let is_last = started.elapsed() >= duration;
        let mut sample = measure_cluster(cluster).await?;
        sample.seconds = started.elapsed().as_secs_f64();
        sample.records = records.load(Ordering::Relaxed);
        sample.fetch_times = FetchTimes {
            earliest: measure_fetch(api, "at=earliest", &mut random).await?,
            latest: measure_fetch(api, "last=1", &mut random).await?,
            empty: measure_fetch(api, "at=latest", &mut random).await?,
        };
        samples.push(sample);
        if is_last {
            return Ok(samples);
        }
    }
}

async fn measure_cluster(cluster: &mut ProcessCluster) -> Result<Sample> {
    let leader = cluster.leader().await?;
    let metadata = bucket::metrics(&cluster.nodes[leader].http).await;
    let frontends = bucket::frontend_metrics(cluster).await;
    let metadata = |name: &str| metadata.get(name).copied().unwrap_or(f64::NAN);
    let frontends = |name: &str| frontends.get(name).copied().unwrap_or(f64::NAN);
    let mut sample = Sample {
        contents: Contents::of(cluster)?,
        live_segments: metadata("carnax_metadata_segments"),
        dead_segments: metadata("carnax_metadata_dead_segments"),
        slices: metadata("carnax_metadata_slices"),
        appended_bytes: frontends("carnax_frontend_appended_bytes_total"),
        merged_bytes: frontends("carnax_frontend_merged_bytes_total"),
        ..Sample::default()
    };
    for node in &cluster.nodes {
        sample.node_bytes = sample.node_bytes.max(node.process.resident_bytes()?);
    }
    for frontend in &cluster.frontends {
        sample.frontend_bytes = sample.frontend_bytes.max(frontend.process.resident_bytes()?);
    }
    Ok(sample)
}

/// The median time of fetches of up to 100 records from random partitions, in milliseconds.
async fn measure_fetch(api: &Api, position: &str, random: &mut Random) -> Result<f64> {
    let mut times = Vec::new();
    for number in 0..FETCHES {
        let partition = random.below(usize::try_from(PARTITIONS)?);
        let path = format!("/v1/topics/{TOPIC}/partitions/{partition}/records?{position}&max_records=100");
        let started = Instant::now();
        let response: Value =
            api.call(number % api.count(), &Call::get(path)).await.context("failed to fetch")?;
        times.push(started.elapsed().as_secs_f64() * 1_000.0);
        let records = response["records"].as_array().context("response without records")?.iter();
        let offsets: Vec<u64> = records.filter_map(|record| record["offset"].as_u64()).collect();
        let is_dense = offsets.windows(2).all(|pair| pair[1] == pair[0] + 1);
        ensure!(is_dense, "missing offsets in partition {partition}: {offsets:?}");
    }
    times.sort_by(f64::total_cmp);
    Ok(times[times.len() / 2])
}

impl Series {
    fn mean(&self, samples: &[Sample]) -> f64 {
        samples.iter().map(self.value).sum::<f64>() / samples.len().max(1) as f64
    }
}

fn write_samples(folder: &Path, samples: &[Sample]) -> Result<()> {
    let mut table = String::from(
        "second,records,objects,object_bytes,live_segments,dead_segments,slices,metadata_bytes,\
         frontend_bytes,snapshot_bytes,appended_bytes,merged_bytes,fetch_earliest_ms,\
         fetch_latest_ms,fetch_nothing_ms\n",
    );
    for sample in samples {
        let Sample { contents, fetch_times, .. } = sample;
        writeln!(
            table,
            "{:.1},{},{},{},{},{},{},{},{},{},{},{},{:.2},{:.2},{:.2}",
            sample.seconds,
            sample.records,
            contents.segments,
            contents.segment_bytes,
            sample.live_segments,
            sample.dead_segments,
            sample.slices,
            sample.node_bytes,
            sample.frontend_bytes,
            contents.snapshot_bytes,
            sample.appended_bytes,
            sample.merged_bytes,
            fetch_times.earliest,
            fetch_times.latest,
            fetch_times.empty
        )?;
    }
    std::fs::write(folder.join("long-life.csv"), table)?;
    Ok(())
}
